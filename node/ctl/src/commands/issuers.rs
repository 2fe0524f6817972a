//! `meridian issuer`: the issuers whose identity tokens the cluster trusts, and their rules.

use std::io::{self, Write};
use std::time::Duration;

use clap::Subcommand;
use meridian_api::provider::code_flow::{LOOPBACK_PORT, console_redirect_uri, loopback_redirect_uri};
use meridian_client::proto::admin;
use meridian_client::proto::admin_v2::{self as pb, SetIssuerRequest, SetIssuerRuleRequest};
use meridian_client::proto::reason;
use meridian_client::{Client, Error};
use serde::Serialize;

use super::operators::{Approvals, Role, describe_role, right_name, role_name};
use crate::error::CommandError;
use crate::exit::examples;
use crate::flags::{Retry, up_to_a_day};
use crate::names::{self, Name};
use crate::output::{Exit, Output};
use crate::table::{Column, write_table};
use crate::text::{millis, span};
use crate::view::{View, line};

mod claim_warnings;

#[derive(Clone, Debug, Subcommand)]
pub enum IssuerCommand {
    /// Trust an issuer, or replace its settings. Without a rule it admits no token
    #[command(after_help = examples!(
        "meridian issuer set company --url https://id.example.com --client-id meridian --console https://ops.example.com/meridian/",
        "meridian issuer set github --url https://token.actions.githubusercontent.com --audience meridian-prod"
    ))]
    Set {
        /// The issuer's name in commands and on the console's button
        name: Name,
        /// The claim `iss` of its tokens, exactly as it appears in them
        #[arg(long)]
        url: String,
        /// For people: the id of the client at the issuer. Its secret, if any, is the file NAME.secret in each node's
        /// `auth.client_secrets_dir`
        #[arg(long, value_name = "ID", required_unless_present = "audience")]
        client_id: Option<String>,
        /// For pipelines: the claim `aud` of their tokens. Give each cluster its own
        #[arg(long, conflicts_with_all = ["client_id", "consoles", "scopes"])]
        audience: Option<String>,
        /// An address at which people open the console. The client needs the redirect URI URL/console/signed-in.html
        #[arg(long = "console", value_name = "URL")]
        consoles: Vec<String>,
        /// What a person's sign-in asks for besides `openid` [default: email,profile]
        #[arg(long = "scope", value_name = "SCOPE,…", value_delimiter = ',')]
        scopes: Vec<String>,
        /// Lifetime of a token from a sign-in, at most 24h [default: 8h for people, 1h for pipelines]
        #[arg(long, value_name = "TIME", value_parser = up_to_a_day)]
        expires: Option<Duration>,
        /// The team that a person without a rule is told to ask
        #[arg(long, value_name = "TEXT")]
        contact: Option<String>,
        #[command(flatten)]
        retry: Retry,
    },
    /// Give a role to the identity tokens that have all of the given claims
    ///
    /// Replaces the rule of that name, which ends the tokens from it. If several rules match, the highest role
    /// counts, in the projects of all matching rules with that role. A person also reads the projects of the other rules.
    #[command(after_help = examples!(
        "meridian issuer allow company shop-team --claim groups=shop --role publisher --project shop",
        "meridian issuer allow github plan --claim repository=acme/configs --role reader"
    ))]
    Allow {
        /// The issuer's name
        issuer: Name,
        /// The rule's name
        rule: Name,
        /// `*` stands for any text, one element of a list is enough, and a dot in the name leads into an object
        #[arg(long = "claim", value_name = "NAME=VALUE", value_parser = condition, required = true)]
        conditions: Vec<pb::ClaimCondition>,
        /// The role of the tokens
        #[arg(long, value_enum)]
        role: Role,
        /// Restrict the tokens to these projects or environments [default: all projects and the cluster itself]
        #[arg(long = "project", value_name = "PROJECT[/ENV],…", value_delimiter = ',', value_parser = names::scope)]
        projects: Vec<String>,
        /// For a publisher: forbid every option that bypasses a policy, a check or overwrite protection, as `operator
        /// create` does
        #[arg(long)]
        policy_only: bool,
        #[command(flatten)]
        approvals: Approvals,
        #[command(flatten)]
        retry: Retry,
    },
    /// List the issuers and their rules
    #[command(after_help = examples!("meridian issuer list"))]
    List,
    /// Remove an issuer with its rules, or one rule. The tokens that they granted become invalid immediately
    #[command(after_help = examples!("meridian issuer remove company --rule shop-team", "meridian issuer remove github"))]
    Remove {
        /// The issuer's name
        issuer: Name,
        /// Remove only this rule
        #[arg(long, value_name = "NAME")]
        rule: Option<Name>,
        #[command(flatten)]
        retry: Retry,
    },
}

fn condition(text: &str) -> Result<pb::ClaimCondition, &'static str> {
    let (claim, pattern) = text.split_once('=').ok_or("write NAME=VALUE, such as groups=shop")?;
    let mut condition = pb::ClaimCondition::default();
    condition.claim = claim.to_owned();
    condition.pattern = pattern.to_owned();
    Ok(condition)
}

pub(crate) async fn run(client: &Client, command: IssuerCommand, output: Output) -> Result<(), Exit> {
    match command {
        IssuerCommand::Set { name, url, client_id, audience, consoles, scopes, expires, contact, retry } => {
            let mut request = SetIssuerRequest::default();
            request.request_id = retry.id();
            let issuer = request.issuer.insert(pb::Issuer::default());
            issuer.name = name.to_string();
            issuer.url = url;
            issuer.is_for_people = client_id.is_some();
            issuer.audience = client_id.or(audience).unwrap_or_default();
            issuer.consoles = consoles;
            issuer.scopes = if scopes.is_empty() && issuer.is_for_people {
                vec!["email".to_owned(), "profile".to_owned()]
            } else {
                scopes.into_iter().filter(|scope| scope != "openid").collect()
            };
            issuer.valid_for_ms = expires.map_or(0, millis);
            issuer.contact = contact.unwrap_or_default();
            let of_login = issuer.is_for_people.then(|| loopback_redirect_uri(LOOPBACK_PORT));
            let lacks_consoles = issuer.consoles.is_empty() && issuer.is_for_people;
            let response = client.set_issuer(request).await.map_err(|error| explain_address(error, &name))?;
            if lacks_consoles {
                output.note("it has no --console, so people can sign in only with `meridian login`");
            }
            let issuer = Issuer::from(response.issuer.unwrap_or_default());
            let redirect_uris = issuer.redirect_uris.clone();
            output.show(&line(issuer, |it, _| {
                format!("issuer {} is {}, for {}", it.name, it.url, it.signs_in)
            }))?;
            for uri in redirect_uris.into_iter().chain(of_login) {
                output.note(&format!("its client needs the redirect URI {uri}"));
            }
            response.warnings.iter().for_each(|warning| output.warn(warning));
            Ok(())
        }
        IssuerCommand::Allow {
            issuer,
            rule: name,
            conditions,
            role,
            projects,
            policy_only,
            approvals,
            retry,
        } => {
            let mut rule = named_rule(&issuer, &name);
            rule.conditions = conditions;
            rule.role = admin::Role::from(role).into();
            rule.projects = projects;
            rule.policy_only = policy_only;
            rule.set_approvals(approvals.right());
            let mut request = SetIssuerRuleRequest::default();
            request.request_id = retry.id();
            request.rule = Some(rule.clone());
            client.set_issuer_rule(request).await?;
            claim_warnings::of(&rule.conditions).iter().for_each(|warning| output.warn(warning));
            output.show(&line(Rule::from(rule), |it, _| {
                format!(
                    "rule {} of {}: {} gives {} of {}",
                    it.name,
                    it.issuer,
                    it.claims(),
                    it.role(),
                    it.scope()
                )
            }))
        }
        IssuerCommand::List => {
            let listed = client.issuers().await?;
            output.show(&Listed {
                issuers: listed.issuers.into_iter().map(Issuer::from).collect(),
                rules: listed.rules.into_iter().map(Rule::from).collect(),
            })
        }
        IssuerCommand::Remove { issuer, rule, retry } => {
            if let Some(rule) = &rule {
                let mut request = SetIssuerRuleRequest::default();
                request.request_id = retry.id();
                request.rule = Some(named_rule(&issuer, rule));
                request.remove = true;
                client.set_issuer_rule(request).await?;
            } else {
                let mut request = SetIssuerRequest::default();
                request.request_id = retry.id();
                request.issuer.insert(pb::Issuer::default()).name = issuer.to_string();
                request.remove = true;
                client.set_issuer(request).await?;
            }
            let removed = Removed { issuer: issuer.to_string(), rule: rule.map(|rule| rule.to_string()) };
            output.show(&line(removed, |Removed { issuer, rule }, _| {
                let rule = rule.as_ref().map(|rule| format!("rule {rule} of ")).unwrap_or_default();
                format!("removed {rule}issuer {issuer}, and ended the tokens from it")
            }))
        }
    }
}

fn explain_address(error: Error, name: &Name) -> CommandError {
    if matches!(&error, Error::Refused { reason, .. } if reason == reason::EXISTS) {
        let hint = format!(
            "an issuer keeps its address, because its rules are written for that one: see `meridian issuer list`, and \
             begin anew after `meridian issuer remove {name}`"
        );
        return CommandError::from(error).hint(hint);
    }
    error.into()
}

fn named_rule(issuer: &Name, name: &Name) -> pb::IssuerRule {
    let mut rule = pb::IssuerRule::default();
    rule.issuer = issuer.to_string();
    rule.name = name.to_string();
    rule
}

#[derive(Serialize)]
struct Issuer {
    name: String,
    url: String,
    /// `people` or `pipelines`.
    signs_in: &'static str,
    audience: String,
    scopes: Vec<String>,
    consoles: Vec<String>,
    redirect_uris: Vec<String>,
    valid_for_ms: u64,
    contact: String,
}

impl From<pb::Issuer> for Issuer {
    fn from(issuer: pb::Issuer) -> Self {
        let pb::Issuer {
            name, url, audience, is_for_people, scopes, consoles, valid_for_ms, contact, ..
        } = issuer;
        let signs_in = if is_for_people { "people" } else { "pipelines" };
        let redirect_uris = consoles.iter().map(|console| console_redirect_uri(console)).collect();
        Self { name, url, signs_in, audience, scopes, consoles, redirect_uris, valid_for_ms, contact }
    }
}

#[derive(Serialize)]
struct Rule {
    issuer: String,
    name: String,
    conditions: Vec<Condition>,
    role: &'static str,
    /// Each is a project or `project/environment`. Empty: all of them, and the cluster itself.
    projects: Vec<String>,
    policy_only: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    approvals: Option<&'static str>,
}

#[derive(Serialize)]
struct Condition {
    claim: String,
    pattern: String,
}

impl From<pb::IssuerRule> for Rule {
    fn from(rule: pb::IssuerRule) -> Self {
        let role = role_name(rule.role());
        let approvals = right_name(rule.approvals());
        let conditions =
            rule.conditions.into_iter().map(|it| Condition { claim: it.claim, pattern: it.pattern });
        Self {
            issuer: rule.issuer,
            name: rule.name,
            conditions: conditions.collect(),
            role,
            projects: rule.projects,
            policy_only: rule.policy_only,
            approvals,
        }
    }
}

impl Rule {
    fn claims(&self) -> String {
        self.conditions
            .iter()
            .map(|it| format!("{}={}", it.claim, it.pattern))
            .collect::<Vec<_>>()
            .join(" and ")
    }

    fn role(&self) -> String {
        describe_role(self.role, self.policy_only, self.approvals)
    }

    fn scope(&self) -> String {
        if self.projects.is_empty() { "everything".to_owned() } else { self.projects.join(",") }
    }
}

#[derive(Serialize)]
struct Removed {
    issuer: String,
    rule: Option<String>,
}

#[derive(Serialize)]
struct Listed {
    issuers: Vec<Issuer>,
    rules: Vec<Rule>,
}

impl View for Listed {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        const ISSUERS: &[Column<Issuer>] = &[
            ("ISSUER", |row, _| row.name.clone()),
            ("FOR", |row, _| row.signs_in.to_owned()),
            ("URL", |row, _| row.url.clone()),
            ("AUDIENCE", |row, _| row.audience.clone()),
            ("LIFETIME", |row, _| span(row.valid_for_ms)),
            (
                "CONSOLES",
                |row, _| if row.consoles.is_empty() { "-".to_owned() } else { row.consoles.join(",") },
            ),
        ];
        const RULES: &[Column<Rule>] = &[
            ("ISSUER", |row, _| row.issuer.clone()),
            ("RULE", |row, _| row.name.clone()),
            ("ROLE", |row, _| row.role()),
            ("PROJECTS", |row, _| row.scope()),
            ("CLAIMS", |row, _| row.claims()),
        ];
        write_table(ISSUERS, &self.issuers, now_ms, to)?;
        writeln!(to)?;
        write_table(RULES, &self.rules, now_ms, to)
    }
}
