//! Operator tokens of the replicated state. The client generates a token, and the node keeps only its hash
//! and prefix.
//!
//! A new token never exceeds its creator's scopes, role or validity.

use meridian_model::credential::{Grant, Operator, SecretError, parse_operator_name, parse_secret};
use meridian_model::{KeyHash, KeyId, Mutation, Refusal, Role};
use meridian_proto::admin::{
    self, CreateOperatorRequest, CreateOperatorResponse, ListOperatorsResponse, RevokeOperatorRequest,
    RevokeOperatorResponse, RotateOperatorRequest, RotateOperatorResponse, WhoAmIResponse,
};
use meridian_proto::reason;
use meridian_serve::auth;
use meridian_serve::grpc::lookup;
use tonic::{Code, Status};

use super::caller::Caller;
use super::change::overlap;
use crate::{status, wire};

/// What `meridian.admin.v1` cannot ask of a new token.
#[derive(Clone, Copy, Default)]
pub(super) struct Terms {
    pub(super) is_policy_only: bool,
    pub(super) keeps_end: bool,
}

/// Works on a node that is not ready too, if it knows the token.
pub(super) fn who_am_i(caller: &Caller) -> WhoAmIResponse {
    let operator = wire::operator(caller.operator.token(), caller.operator.configured());
    WhoAmIResponse { operator: Some(operator) }
}

pub(super) async fn create_operator(
    caller: &Caller,
    request: CreateOperatorRequest,
    terms: Terms,
) -> Result<CreateOperatorResponse, Status> {
    let change = caller.change(&request.request_id)?;
    let name =
        parse_operator_name(&request.name).map_err(|error| Status::invalid_argument(error.to_string()))?;
    let role = wire::parse_role(request.role).ok_or_else(|| {
        Status::invalid_argument("role is unknown to this node: use reader, publisher, admin or edge")
    })?;
    let Grant { role, projects, narrowing } = Grant::parse(role, &request.projects, terms.is_policy_only)
        .map_err(|error| Status::invalid_argument(error.to_string()))?;
    let (hash, prefix) = new_secret(caller, parse_secret(&request.token))?;
    let valid_for_ms = caller.validity_to_give(&hash, request.valid_for_ms)?;
    if terms.keeps_end && valid_for_ms.is_none() {
        return Err(Status::invalid_argument("a token that is not renewable needs an end: add --expires"));
    }
    // Otherwise the caller could outlive its own end by a token that it creates.
    let own = caller.operator.token();
    let ends_by_ms = match own.expires_at_ms {
        Some(end_ms) if own.keeps_end => Some(end_ms),
        _ => terms.keeps_end.then_some(u64::MAX),
    };
    let mutation =
        Mutation::CreateOperator { hash, prefix, name, role, projects, narrowing, valid_for_ms, ends_by_ms };
    change.commit(mutation).await?;
    // A retry after the token's revocation gets only the id.
    Ok(CreateOperatorResponse { operator: Some(operator_by_id(caller, hash.id())) })
}

pub(super) fn list_operators(caller: &Caller) -> Result<ListOperatorsResponse, Status> {
    let operators = each_operator(caller, |token, configured| {
        sees_token(caller, token).then(|| wire::operator(token, configured))
    })?;
    Ok(ListOperatorsResponse { operators })
}

/// Describes the configured tokens, and then the others by name.
pub(super) fn each_operator<T>(
    caller: &Caller,
    describe: impl Fn(&Operator, bool) -> Option<T>,
) -> Result<Vec<T>, Status> {
    let view = caller.view()?;
    let mut of_table: Vec<_> =
        view.directory.operators().filter_map(|it| Some((it, describe(it, false)?))).collect();
    of_table.sort_by(|(a, _), (b, _)| {
        (&a.name, a.created_at_ms, a.hash).cmp(&(&b.name, b.created_at_ms, b.hash))
    });
    let configured = caller.access().auth.configured().iter().filter_map(|it| describe(it.token(), true));
    Ok(configured.chain(of_table.into_iter().map(|(_, described)| described)).collect())
}

pub(super) async fn revoke_operator(
    caller: &Caller,
    request: RevokeOperatorRequest,
) -> Result<RevokeOperatorResponse, Status> {
    let change = caller.change(&request.request_id)?;
    let id = lookup::id(&request.id)?;
    must_be_of_table(caller, id)?;
    // Looked up before the revocation. A retry gets only the id.
    let operator = operator_by_id(caller, id);
    change.commit(Mutation::RevokeOperator { id }).await?;
    Ok(RevokeOperatorResponse { operator: Some(operator) })
}

pub(super) async fn rotate_operator(
    caller: &Caller,
    request: RotateOperatorRequest,
) -> Result<RotateOperatorResponse, Status> {
    let change = caller.change(&request.request_id)?;
    let id = caller.own_or(&request.id)?;
    must_be_of_table(caller, id)?;
    if id != caller.operator.id() {
        must_be_renewable(caller, "rotate another token")?;
    }
    let overlap_ms = overlap(request.overlap_ms)?;
    let (hash, prefix) = new_secret(caller, parse_secret(&request.token))?;
    let valid_for_ms = caller.validity_to_give(&hash, request.valid_for_ms)?;
    let old = operator_by_id(caller, id);
    change.commit(Mutation::RotateOperator { id, hash, prefix, overlap_ms, valid_for_ms }).await?;
    let operator = operator_by_id(caller, hash.id());
    // Without an overlap, the old token is gone already.
    let view = caller.handle().catalog().view();
    let old = view.directory.operator_by_id(id).map_or(old, |old| wire::operator(old, false));
    Ok(RotateOperatorResponse { operator: Some(operator), old: Some(old) })
}

/// Returns the hash and prefix of a new secret. Refuses a configured token, because it would keep all
/// rights whatever the state says.
pub(super) fn new_secret(
    caller: &Caller,
    parsed: Result<(KeyHash, String), SecretError>,
) -> Result<(KeyHash, String), Status> {
    let (hash, prefix) = parsed.map_err(|error| Status::invalid_argument(error.to_string()))?;
    match configured(caller, hash.id()) {
        Some(operator) => Err(status::refusal(&Refusal::Exists(operator.to_string()))),
        None => Ok((hash, prefix)),
    }
}

/// Refuses a way to a token that ends later than the caller's, if that one keeps its end.
pub(super) fn must_be_renewable(caller: &Caller, to: &str) -> Result<(), Status> {
    if !caller.operator.token().keeps_end {
        return Ok(());
    }
    Err(Status::permission_denied(format!(
        "the token of {} is from a sign-in or not renewable, so it cannot {to}: use a lasting token",
        caller.operator
    )))
}

fn must_be_of_table(caller: &Caller, id: KeyId) -> Result<(), Status> {
    let Some(operator) = configured(caller, id) else { return Ok(()) };
    Err(status::because(
        Code::FailedPrecondition,
        reason::CONFIGURED_OPERATOR,
        format!(
            "{operator} is in the configuration of this node: replace it under `auth.operator_token_sha256` on \
             every node"
        ),
    ))
}

/// Whether the token is the caller's own, or one that the caller manages.
pub(super) fn sees_token(caller: &Caller, token: &Operator) -> bool {
    let own = caller.operator.token();
    let manages = match token.scopes().as_slice() {
        [] => own.may(Role::Admin, None),
        scopes => scopes.iter().all(|scope| own.may_in_scope(Role::Admin, scope)),
    };
    manages || token.hash == *caller.operator.hash()
}

pub(super) fn configured(caller: &Caller, id: KeyId) -> Option<&auth::Operator> {
    caller.access().auth.configured().iter().find(|operator| operator.id() == id)
}

fn operator_by_id(caller: &Caller, id: KeyId) -> admin::Operator {
    let view = caller.handle().catalog().view();
    let gone = || admin::Operator { id: id.to_string(), ..Default::default() };
    view.directory
        .rows_with(id)
        .known_operator(id)
        .map_or_else(gone, |operator| wire::operator(operator, false))
}
