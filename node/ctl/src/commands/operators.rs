//! `meridian operator` and `meridian whoami`: operator tokens.

use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use meridian_api::secret::Kind;
use meridian_client::proto::admin::{
    self, CreateOperatorRequest, RevokeOperatorRequest, RotateOperatorRequest,
};
use meridian_client::proto::admin_v2::describe_operators_request::Selection;
use meridian_client::proto::admin_v2::{ApprovalRight, DescribedOperator, IssueTokenRequest};
use meridian_client::{Client, Error, Secret};
use serde::Serialize;

use super::by_name;
use super::keys::new_secret;
use super::last_use::{self, WithLastUse};
use crate::error::CommandError;
use crate::exit::examples;
use crate::flags::{Retry, Validity, or_empty, overlap, rotated_lifetime};
use crate::names::{self, EnvironmentName, Name};
use crate::output::{Exit, Output};
use crate::table::Column;
use crate::text::{age, clean, millis, now_ms, until};
use crate::view::{View, line, list};

const LIFETIME: &str = "Lifetime, e.g. 90d, 10w [default: that of your own token]";

#[derive(Clone, Debug, Subcommand)]
pub enum OperatorCommand {
    /// Create a token for a person or a pipeline, and print it once on stdout. The cluster stores only a hash
    ///
    /// The new token cannot exceed your own in role, scope or lifetime.
    #[command(after_help = examples!(
        "meridian operator create ci --role publisher --project shop --expires 90d > token",
        "meridian operator create deploy --role publisher --project shop/production --policy-only",
        "meridian operator create alice --role admin"
    ))]
    #[command(mut_arg("expires", |flag| flag.help(LIFETIME)))]
    Create {
        /// The name of the person or pipeline, as the audit log will show it
        name: String,
        /// The token's role
        #[arg(long, value_enum)]
        role: Role,
        /// Restrict the token to these projects or environments [default: all projects and the cluster itself]
        #[arg(long = "project", value_name = "PROJECT[/ENV],…", value_delimiter = ',', value_parser = names::scope)]
        projects: Vec<String>,
        /// For a publisher: forbid --now, --accept, --over, --rollout, --replace, --again, `rollout advance` and
        /// `pin remove`
        #[arg(long)]
        policy_only: bool,
        #[command(flatten)]
        approvals: Approvals,
        /// Let the holder extend the token by rotating it, and create tokens that outlast it. By default only an admin's
        /// rotation extends a token
        #[arg(long, conflicts_with = "not_renewable")]
        renewable: bool,
        /// Keep the expiry date even when an admin rotates the token
        #[arg(long)]
        not_renewable: bool,
        #[command(flatten)]
        validity: Validity,
    },
    /// List the tokens, without their secrets
    ///
    /// LAST USED is the newest use that a member recorded. Uses at edges are not included.
    #[command(after_help = examples!("meridian operator list", "meridian operator list --project shop"))]
    List {
        /// List all who have a role in this project, also those that you do not manage. Needs its admin
        #[arg(long)]
        project: Option<Name>,
    },
    /// Revoke a token
    #[command(after_help = examples!("meridian operator revoke ci", "meridian operator revoke 9f86d081884c7d65"))]
    Revoke {
        /// The token's name or id, from `operator list`
        #[arg(value_name = "NAME|ID")]
        id: String,
        #[command(flatten)]
        retry: Retry,
    },
    /// Replace a token and print the new one once on stdout. The old token stays valid during the overlap
    #[command(after_help = examples!(
        "MERIDIAN_TOKEN=$(meridian operator rotate)",
        "meridian operator rotate 9f86d081884c7d65 --overlap 10m --expires 90d > token"
    ))]
    #[command(mut_arg("expires", rotated_lifetime))]
    Rotate {
        /// The old token's name or id, from `operator list` [default: the current token]
        #[arg(value_name = "NAME|ID")]
        id: Option<String>,
        /// How long the old token stays valid, at most 90d
        #[arg(long, value_name = "TIME", default_value = "1h", value_parser = overlap)]
        overlap: Duration,
        #[command(flatten)]
        validity: Validity,
    },
}

#[derive(Clone, Copy, Debug, Args)]
pub struct Approvals {
    /// For a publisher: allow approving the changes of others
    #[arg(long)]
    approver: bool,
    /// For a publisher, such as a pipeline whose changes are reviewed in git: need no approval
    #[arg(long, conflicts_with = "approver")]
    skips_approval: bool,
}

impl Approvals {
    pub(super) fn right(self) -> ApprovalRight {
        if self.approver {
            ApprovalRight::Approves
        } else if self.skips_approval {
            ApprovalRight::Skips
        } else {
            ApprovalRight::Unspecified
        }
    }
}

/// The name of a right in JSON.
pub(super) fn right_name(right: ApprovalRight) -> Option<&'static str> {
    match right {
        ApprovalRight::Approves => Some("approver"),
        ApprovalRight::Skips => Some("skips-approval"),
        _ => None,
    }
}

/// A role with what sets a token apart, such as `policy-only publisher (approver)`.
pub(super) fn describe_role(role: &str, is_policy_only: bool, approvals: Option<&str>) -> String {
    let right = approvals.map(|right| format!(" ({right})"));
    format!("{}{role}{}", if is_policy_only { "policy-only " } else { "" }, or_empty(right))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Role {
    /// Read configs, their history and the status
    Reader,
    /// Also publish and roll back
    Publisher,
    /// Also manage environments, keys, quotas and operators; without --project, the cluster too
    Admin,
    /// Only copy and serve configs, for `meridian edge`
    Edge,
}

impl From<Role> for admin::Role {
    fn from(role: Role) -> Self {
        match role {
            Role::Reader => Self::Reader,
            Role::Publisher => Self::Publisher,
            Role::Admin => Self::Admin,
            Role::Edge => Self::Edge,
        }
    }
}

pub(crate) async fn run(client: &Client, command: OperatorCommand, output: Output) -> Result<(), Exit> {
    match command {
        OperatorCommand::Create {
            name,
            role,
            projects,
            policy_only,
            approvals,
            renewable,
            not_renewable,
            validity,
        } => {
            let token = new_secret(Kind::OperatorToken)?;
            let mut request = IssueTokenRequest::default();
            request.policy_only = policy_only;
            request.set_approvals(approvals.right());
            request.renewable = renewable;
            request.not_renewable = not_renewable;
            request.base = Some(CreateOperatorRequest {
                name,
                role: admin::Role::from(role).into(),
                projects,
                token: token.expose().to_owned(),
                valid_for_ms: validity.valid_for_ms(),
                request_id: String::new(),
            });
            let hint = "the token may have been created, but its secret is lost: find it with \
                        `meridian operator list`, revoke it and create another";
            let created = client.issue_token(request).await;
            let operator =
                Operator::from(created.map_err(|error| CommandError::hint_if_unknown(error, hint))?);
            let (name, id) = (clean(&operator.name), clean(&operator.id));
            output.note(&format!("operator {name} with token {id}: it is shown this once"));
            note_inherited_expiry(&validity, operator.expires_at_ms, output);
            output.show(&issued(operator, token, None))
        }
        OperatorCommand::List { project } => {
            let selection = project.map(|project| Selection::Project(project.to_string()));
            let operators =
                client.describe_operators(selection).await?.into_iter().map(Operator::from).collect();
            let mut rows = last_use::add(client, output, operators, |operator| &operator.id).await;
            rows.iter_mut().for_each(|row| row.last_use_complete &= !row.item.partial);
            output.show(&listed(rows))
        }
        OperatorCommand::Revoke { id, retry } => {
            let request =
                RevokeOperatorRequest { id: by_name::token(client, &id).await?, request_id: retry.id() };
            output.show(&revoked(client.revoke_operator(request).await?))
        }
        OperatorCommand::Rotate { id, overlap, validity } => {
            let id = match id {
                Some(name) => by_name::token(client, &name).await?,
                None => String::new(),
            };
            let token = new_secret(Kind::OperatorToken)?;
            let request = RotateOperatorRequest {
                id,
                token: token.expose().to_owned(),
                overlap_ms: millis(overlap),
                valid_for_ms: validity.valid_for_ms(),
                request_id: String::new(),
            };
            let hint = "it may have been rotated, and the new token is lost: if `meridian operator list` \
                        shows a new one, revoke it and rotate again with --expires, before the old one expires";
            let rotated = client.rotate_operator(request).await;
            let (operator, old) = rotated.map_err(|error| CommandError::hint_if_unknown(error, hint))?;
            let (new, old_id) = (clean(&operator.id), clean(&old.id));
            output.note(&format!("token {new} replaces {old_id}: it is shown this once"));
            if let Some(end_ms) = operator.expires_at_ms {
                let is_kept = validity.valid_for_ms().is_some_and(|asked_ms| {
                    asked_ms == 0 || end_ms < operator.created_at_ms.saturating_add(asked_ms)
                });
                let why = if is_kept { ", because this rotation cannot extend it" } else { "" };
                output.note(&format!("it expires {}{why}", until(now_ms(), Some(end_ms))));
            }
            output.show(&issued(operator, token, Some(old)))
        }
    }
}

/// An operator who asks for no expiry expects none, and would not rotate the token in time.
fn note_inherited_expiry(validity: &Validity, expires_at_ms: Option<u64>, output: Output) {
    if validity.valid_for_ms().is_none() && expires_at_ms.is_some() {
        let end = until(now_ms(), expires_at_ms);
        output.note(&format!("it expires {end}, because it cannot last longer than your own token"));
    }
}

pub(crate) async fn own(client: &Client) -> Result<DescribedOperator, Error> {
    let mut own = client.describe_operators(Some(Selection::Own(true))).await?;
    own.pop().ok_or(Error::Malformed { missing: "operator" })
}

/// Whether a token's role and scope allow writes to this environment.
pub(crate) fn is_publisher_of(token: &DescribedOperator, at: &EnvironmentName) -> bool {
    let is_in_scope = |scope: &String| scope == at.project.as_str() || *scope == at.to_string();
    token.base.as_ref().is_some_and(|token| {
        token.role() != admin::Role::Reader
            && (token.projects.is_empty() || token.projects.iter().any(is_in_scope))
    })
}

#[derive(Serialize)]
pub(crate) struct Operator {
    id: String,
    name: String,
    prefix: String,
    role: &'static str,
    /// Each is a project or `project/environment`. Empty: all of them, and the cluster itself.
    projects: Vec<String>,
    created_at_ms: u64,
    /// Absent: until it is revoked.
    expires_at_ms: Option<u64>,
    /// Whether the token comes from the responding node's configuration.
    configured: bool,
    /// The answers to a rotation and a revocation lack this.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    policy_only: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    approvals: Option<&'static str>,
    /// The answers to a rotation and a revocation lack this too.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    not_renewable: bool,
    /// The caller does not manage the token, and sees no prefix, times or other projects of it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    partial: bool,
    /// Where a person reads, if that is more than `projects`. `*` is the whole cluster.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    reads: Vec<String>,
}

impl Operator {
    pub(super) fn describe(&self, now_ms: u64) -> String {
        let Operator { id, name, expires_at_ms, configured, .. } = self;
        let origin = if *configured { ", by the configuration of the node that answered" } else { "" };
        let expiry = expires_at_ms.map(|at| format!(", expires {}", until(now_ms, Some(at))));
        format!("{name} (token {id}): {} of {}{origin}{}", self.role(), self.scope(), or_empty(expiry))
    }

    fn role(&self) -> String {
        describe_role(self.role, self.policy_only, self.approvals)
    }

    fn scope(&self) -> String {
        let own = if self.projects.is_empty() { "everything".to_owned() } else { self.projects.join(",") };
        match self.reads.join(",").as_str() {
            "" => own,
            "*" => format!("{own} (reads everything)"),
            scopes => format!("{own} (reads {scopes})"),
        }
    }
}

pub(super) fn role_name(role: admin::Role) -> &'static str {
    match role {
        admin::Role::Reader => "reader",
        admin::Role::Publisher => "publisher",
        admin::Role::Admin => "admin",
        admin::Role::Edge => "edge",
        admin::Role::Unspecified => "unknown",
    }
}

impl From<admin::Operator> for Operator {
    fn from(operator: admin::Operator) -> Self {
        let role = role_name(operator.role());
        let admin::Operator { id, name, prefix, role: _, projects, created_at_ms, expires_at_ms, configured } =
            operator;
        Self {
            id,
            name,
            prefix,
            role,
            projects,
            created_at_ms,
            expires_at_ms,
            configured,
            policy_only: false,
            approvals: None,
            not_renewable: false,
            partial: false,
            reads: Vec::new(),
        }
    }
}

impl From<DescribedOperator> for Operator {
    fn from(described: DescribedOperator) -> Self {
        let approvals = right_name(described.approvals());
        let base = described.base.unwrap_or_default().into();
        Self {
            policy_only: described.policy_only,
            approvals,
            not_renewable: described.not_renewable,
            partial: described.is_partial,
            reads: described.reads,
            ..base
        }
    }
}

fn listed(operators: Vec<WithLastUse<Operator>>) -> impl View {
    const COLUMNS: &[Column<WithLastUse<Operator>>] = &[
        ("ID", |row, _| row.item.id.clone()),
        ("NAME", |row, _| row.item.name.clone()),
        (
            "PREFIX",
            |row, _| if row.item.prefix.is_empty() { "-".into() } else { format!("{}…", row.item.prefix) },
        ),
        ("ROLE", |row, _| row.item.role()),
        ("PROJECTS", |row, _| row.item.scope()),
        ("CREATED", |row, now_ms| {
            if row.item.configured {
                "configured".into()
            } else if row.item.partial {
                "?".into()
            } else {
                age(now_ms, row.item.created_at_ms)
            }
        }),
        (
            "EXPIRES",
            |row, now_ms| if row.item.partial { "?".into() } else { until(now_ms, row.item.expires_at_ms) },
        ),
        ("LAST USED", WithLastUse::text),
    ];
    list("operators", operators, COLUMNS)
}

#[derive(Serialize)]
struct IssuedToken {
    #[serde(flatten)]
    operator: Operator,
    token: String,
    /// The token that a rotation replaces, with its new expiry.
    #[serde(skip_serializing_if = "Option::is_none")]
    old: Option<Operator>,
}

/// The text form is the bare token, so that a shell can assign it to a variable.
fn issued(operator: impl Into<Operator>, token: Secret, old: Option<admin::Operator>) -> impl View {
    let (token, old) = (token.expose().to_owned(), old.map(Operator::from));
    line(IssuedToken { operator: operator.into(), token, old }, |issued, _| issued.token.clone())
}

fn revoked(operator: admin::Operator) -> impl View {
    line(Operator::from(operator), |Operator { id, name, .. }, _| format!("revoked token {id} of {name}"))
}

pub(crate) fn identity(operator: impl Into<Operator>) -> impl View {
    line(operator.into(), Operator::describe)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::golden::{NOW_MS, check};

    fn ci() -> admin::Operator {
        admin::Operator {
            id: "9f86d081884c7d65".into(),
            name: "ci".into(),
            prefix: "op-A1b2C".into(),
            role: admin::Role::Publisher.into(),
            projects: vec!["shop".into(), "web".into()],
            created_at_ms: NOW_MS - 60_000,
            expires_at_ms: Some(NOW_MS + 7_200_000),
            configured: false,
        }
    }

    fn root() -> admin::Operator {
        admin::Operator {
            id: "60303ae22b998861".into(),
            name: "root\u{1b}".into(),
            role: admin::Role::Admin.into(),
            configured: true,
            ..admin::Operator::default()
        }
    }

    const CI: &str = r#""id":"9f86d081884c7d65","name":"ci","prefix":"op-A1b2C","role":"publisher","projects":["shop","web"],"created_at_ms":1727999940000,"expires_at_ms":1728007200000,"configured":false"#;
    const ROOT: &str = r#""id":"60303ae22b998861","name":"root\u001b","prefix":"","role":"admin","projects":[],"created_at_ms":0,"expires_at_ms":null,"configured":true"#;

    #[test]
    fn operator_output_matches_golden() {
        const UNKNOWN: &str = r#""last_used_at_ms":null,"last_use_complete":false"#;
        let unknown = |item| WithLastUse { item, last_used_at_ms: None, last_use_complete: false };
        check(
            &listed(vec![unknown(root().into()), unknown(ci().into())]),
            "ID                NAME        PREFIX     ROLE       PROJECTS    CREATED     EXPIRES  LAST USED\n\
             60303ae22b998861  root\\u{1b}  -          admin      everything  configured  -        ?\n\
             9f86d081884c7d65  ci          op-A1b2C…  publisher  shop,web    60s ago     in 2h    ?\n",
            &format!(r#"{{"operators":[{{{ROOT},{UNKNOWN}}},{{{CI},{UNKNOWN}}}]}}"#),
        );
        check(
            &issued(ci(), "op-A1b2C3".into(), None),
            "op-A1b2C3\n",
            &format!(r#"{{{CI},"token":"op-A1b2C3"}}"#),
        );
        check(
            &issued(ci(), "op-A1b2C3".into(), Some(ci())),
            "op-A1b2C3\n",
            &format!(r#"{{{CI},"token":"op-A1b2C3","old":{{{CI}}}}}"#),
        );
        check(&revoked(ci()), "revoked token 9f86d081884c7d65 of ci\n", &format!("{{{CI}}}"));
    }

    #[test]
    fn whoami_matches_golden() {
        check(
            &identity(ci()),
            "ci (token 9f86d081884c7d65): publisher of shop,web, expires in 2h\n",
            &format!("{{{CI}}}"),
        );
        check(
            &identity(root()),
            "root\\u{1b} (token 60303ae22b998861): admin of everything, by the configuration of the node that answered\n",
            &format!("{{{ROOT}}}"),
        );
    }
}
