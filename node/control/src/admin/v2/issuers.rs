//! Sets and lists issuers and their rules, and ends the token of a sign-in.

use meridian_api::provider::safe_url;
use meridian_model::bounds::MAX_SIGN_IN_MS;
use meridian_model::credential::Grant;
use meridian_model::issuer::{Condition, Issuer, People, Rule};
use meridian_model::{Mutation, Name, Role};
use meridian_proto::admin_v2 as pb;
use meridian_proto::admin_v2::{
    ListIssuersRequest, ListIssuersResponse, SetIssuerRequest, SetIssuerResponse, SetIssuerRuleRequest,
    SetIssuerRuleResponse, SignOutRequest, SignOutResponse,
};
use meridian_serve::grpc::lookup;
use tonic::Status;

use crate::admin::caller::Caller;
use crate::identity::{IdentityError, rules};
use crate::{status, wire};

/// A working day.
const PEOPLE_VALID_FOR_MS: u64 = 8 * 3_600 * 1_000;

/// A command that waits for longer signs in again.
const PIPELINE_VALID_FOR_MS: u64 = 3_600 * 1_000;

/// Bounds each text, because a sign-in carries its issuer and its rules into the log.
const MAX_TEXT_BYTES: usize = 256;

/// Bounds the scopes and the consoles of an issuer, and the conditions of a rule.
const MAX_ITEMS: usize = 16;

pub(super) async fn set_issuer(
    caller: &Caller,
    request: SetIssuerRequest,
) -> Result<SetIssuerResponse, Status> {
    let change = caller.change(&request.request_id)?;
    let asked = request.issuer.unwrap_or_default();
    let name = lookup::name("issuer", &asked.name)?;
    let mut response = SetIssuerResponse::default();
    if request.remove {
        change.commit(Mutation::SetIssuer { name, issuer: None }).await?;
        return Ok(response);
    }
    let issuer = issuer_from_proto(asked)?;
    response.issuer = Some(issuer_to_proto(&name, &issuer));
    change.commit(Mutation::SetIssuer { name, issuer: Some(Box::new(issuer.clone())) }).await?;
    response.warnings.extend(obstacle(caller, &issuer).await);
    Ok(response)
}

/// What will keep sign-ins from working, as far as the leader can tell.
async fn obstacle(caller: &Caller, issuer: &Issuer) -> Option<String> {
    match caller.shared.identities.issuers.published(&issuer.url).await {
        Ok(published) => (issuer.people.is_some() && published.metadata.authorization_endpoint.is_none())
            .then(|| "the issuer offers no code flow, so the console cannot use it".to_owned()),
        Err(IdentityError::Provider(error)) => Some(format!("sign-ins will fail, because {error}")),
        Err(_) => Some("the issuer has not answered the leader yet: try a sign-in".to_owned()),
    }
}

pub(super) async fn set_issuer_rule(
    caller: &Caller,
    request: SetIssuerRuleRequest,
) -> Result<SetIssuerRuleResponse, Status> {
    let change = caller.change(&request.request_id)?;
    let asked = request.rule.unwrap_or_default();
    let issuer = lookup::name("issuer", &asked.issuer)?;
    let name = lookup::name("rule", &asked.name)?;
    let rule = (!request.remove).then(|| rule_from_proto(asked)).transpose()?;
    let url = issuer_url(caller, &issuer).await?;
    if let Some(rule) = &rule {
        rules::check_breadth(&url, &rule.conditions).map_err(Status::invalid_argument)?;
    }
    change.commit(Mutation::SetIssuerRule { issuer, name, rule }).await?;
    Ok(SetIssuerRuleResponse::default())
}

/// Waits for earlier commits, because a new leader may not have applied the issuer yet.
async fn issuer_url(caller: &Caller, name: &Name) -> Result<String, Status> {
    caller.check_leader()?;
    caller.barrier().await?;
    let view = caller.view()?;
    Ok(view.directory.find_issuer(name).map_err(|missing| status::refusal(&missing))?.url.clone())
}

pub(super) async fn list_issuers(
    caller: &Caller,
    _: ListIssuersRequest,
) -> Result<ListIssuersResponse, Status> {
    let directory = &caller.view()?.directory;
    let mut response = ListIssuersResponse::default();
    response.issuers = directory.issuers().map(|(name, issuer)| issuer_to_proto(name, issuer)).collect();
    response.rules =
        directory.issuer_rules().map(|((of, name), rule)| rule_to_proto(of, name, rule)).collect();
    Ok(response)
}

pub(super) async fn sign_out(caller: &Caller, request: SignOutRequest) -> Result<SignOutResponse, Status> {
    let id = caller.operator.id();
    if caller.operator.token().signed_in.is_none() {
        return Err(Status::invalid_argument(format!(
            "the token of {} is not from a sign-in, so there is no session to end",
            caller.operator
        )));
    }
    caller.change(&request.request_id)?.commit(Mutation::SignOut { id }).await?;
    Ok(SignOutResponse::default())
}

pub(in crate::admin) fn issuer_to_proto(name: &Name, issuer: &Issuer) -> pb::Issuer {
    let Issuer { url, audience, people, valid_for_ms, contact } = issuer.clone();
    let mut message = pb::Issuer::default();
    message.name = name.to_string();
    message.url = url;
    message.audience = audience;
    message.valid_for_ms = valid_for_ms;
    message.contact = contact;
    if let Some(People { scopes, consoles }) = people {
        message.is_for_people = true;
        message.scopes = scopes;
        message.consoles = consoles;
    }
    message
}

fn issuer_from_proto(asked: pb::Issuer) -> Result<Issuer, Status> {
    address("the issuer's address", &asked.url)?;
    let scopes = each("scopes", asked.scopes, |scope| text("a scope", scope))?;
    let consoles = each("consoles", asked.consoles, |given| {
        // A person copies the address from the browser.
        let page = address("the console's address", &given)?;
        let page = page.trim_end_matches('/');
        Ok(format!("{}/", page.strip_suffix("/console").filter(|it| !it.ends_with('/')).unwrap_or(page)))
    })?;
    if !(asked.is_for_people || scopes.is_empty() && consoles.is_empty()) {
        return Err(Status::invalid_argument("scopes and consoles are only for an issuer of people"));
    }
    let valid_for_ms = match asked.valid_for_ms {
        0 if asked.is_for_people => PEOPLE_VALID_FOR_MS,
        0 => PIPELINE_VALID_FOR_MS,
        given_ms @ 1_000..=MAX_SIGN_IN_MS => given_ms,
        _ => {
            return Err(Status::invalid_argument(
                "a token from a sign-in is valid for 1s to 24h, because the issuer cannot end it",
            ));
        }
    };
    Ok(Issuer {
        url: asked.url,
        audience: text("the audience", asked.audience)?,
        people: asked.is_for_people.then_some(People { scopes, consoles }),
        valid_for_ms,
        contact: if asked.contact.is_empty() { asked.contact } else { text("the contact", asked.contact)? },
    })
}

fn rule_to_proto(issuer: &Name, name: &Name, rule: &Rule) -> pb::IssuerRule {
    let condition = |Condition { claim, pattern }| {
        let mut message = pb::ClaimCondition::default();
        message.claim = claim;
        message.pattern = pattern;
        message
    };
    let mut message = pb::IssuerRule::default();
    message.issuer = issuer.to_string();
    message.name = name.to_string();
    message.conditions = rule.conditions.iter().cloned().map(condition).collect();
    message.role = wire::role(rule.grant.role).into();
    message.projects = rule.grant.scopes().iter().map(ToString::to_string).collect();
    message.policy_only = rule.grant.narrowing.is_policy_only;
    message.set_approvals(super::wire::approvals(rule.grant.narrowing.approvals));
    message
}

fn rule_from_proto(asked: pb::IssuerRule) -> Result<Rule, Status> {
    let role = wire::parse_role(asked.role).filter(|role| *role != Role::Edge);
    let condition = |it: pb::ClaimCondition| {
        Ok(Condition { claim: text("a claim", it.claim)?, pattern: text("a pattern", it.pattern)? })
    };
    let role =
        role.ok_or_else(|| Status::invalid_argument("a rule gives the role reader, publisher or admin"))?;
    let grant = Grant::parse(role, &asked.projects, asked.policy_only);
    let grant = grant.and_then(|grant| grant.with_approvals(super::wire::parse_approvals(asked.approvals())));
    Ok(Rule {
        grant: grant.map_err(|error| Status::invalid_argument(error.to_string()))?,
        conditions: each("claims", asked.conditions, condition)?,
    })
}

/// Returns the address as a browser writes it.
fn address(what: &str, given: &str) -> Result<String, Status> {
    let refused = |why| Status::invalid_argument(format!("{what} is refused, because {why}"));
    let url = safe_url(&text(what, given.to_owned())?).map_err(refused)?;
    // A semicolon would end the path of a cookie.
    if given.contains(['?', '#', ';', ' ']) {
        Err(refused("it has `?`, `#`, `;` or a space"))
    } else {
        Ok(url.into())
    }
}

fn text(what: &str, given: String) -> Result<String, Status> {
    let fits = (1..=MAX_TEXT_BYTES).contains(&given.len()) && given.trim() == given;
    if fits && !given.chars().any(char::is_control) {
        Ok(given)
    } else {
        Err(Status::invalid_argument(format!(
            "{what} needs 1 to {MAX_TEXT_BYTES} bytes, with no control character and no space at the ends"
        )))
    }
}

fn each<T, U>(what: &str, given: Vec<T>, parse: impl Fn(T) -> Result<U, Status>) -> Result<Vec<U>, Status> {
    if given.len() > MAX_ITEMS {
        return Err(Status::invalid_argument(format!(
            "there are {} {what}: give at most {MAX_ITEMS}",
            given.len()
        )));
    }
    given.into_iter().map(parse).collect()
}
