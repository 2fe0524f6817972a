//! Operator tokens of the replicated state. The client generates a token, and the node keeps only its hash
//! and prefix.
//!
//! A new token never exceeds its creator's scopes, role or validity.

use meridian_model::credential::{
    ApprovalRight, Grant, Operator, SecretError, parse_operator_name, parse_secret,
};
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
use super::change::{overlap, validity_after_rotation};
use crate::{status, wire};

/// What `meridian.admin.v1` cannot ask of a new token.
#[derive(Clone, Copy, Default)]
pub(super) struct Terms {
    pub(super) is_policy_only: bool,
    pub(super) approvals: ApprovalRight,
    pub(super) renewal: Renewal,
}

/// Who can extend a token that expires.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Renewal {
    Nobody,
    #[default]
    Admin,
    Holder,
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
        .and_then(|grant| grant.with_approvals(terms.approvals))
        .map_err(|error| Status::invalid_argument(error.to_string()))?;
    let (hash, prefix) = new_secret(caller, parse_secret(&request.token))?;
    let valid_for_ms = caller.validity_to_give(&hash, request.valid_for_ms)?;
    if terms.renewal == Renewal::Nobody && valid_for_ms.is_none() {
        return Err(Status::invalid_argument("a token that is not renewable needs an end: add --expires"));
    }
    if terms.renewal == Renewal::Holder {
        must_be_renewable(caller, "create a renewable token")?;
    }
    // Otherwise the caller could outlive its own end by a token that it creates.
    let own = caller.operator.token();
    let ends_by_ms = match own.expires_at_ms {
        Some(end_ms) if own.keeps_end => Some(end_ms),
        _ => (terms.renewal != Renewal::Holder && valid_for_ms.is_some()).then_some(u64::MAX),
    };
    let is_extendable = ends_by_ms.is_some() && terms.renewal == Renewal::Admin;
    let mutation = Mutation::CreateOperator {
        hash,
        prefix,
        name,
        role,
        projects,
        narrowing,
        valid_for_ms,
        ends_by_ms,
        is_extendable,
    };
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
    let is_own = id == caller.operator.id();
    if !is_own {
        must_be_renewable(caller, "rotate another token")?;
    }
    let overlap_ms = overlap(request.overlap_ms)?;
    let (hash, prefix) = new_secret(caller, parse_secret(&request.token))?;
    // Without the barrier, a new leader may not know the old token, and would give the new one no end.
    caller.outcome(change.id).await?;
    let directory = &caller.view()?.directory;
    let (replaced, made) = (directory.operator_by_id(id), directory.operator(&hash));
    // A retry finds the new token, and must propose the same as the first attempt.
    let model = made.or(replaced);
    let moves_end = !is_own && model.is_some_and(|token| token.is_extendable);
    let valid_for_ms =
        if request.valid_for_ms.is_none() && !moves_end && model.is_some_and(|token| token.keeps_end) {
            // The log keeps the end.
            None
        } else {
            let lifetime_ms =
                model.and_then(|token| Some(token.expires_at_ms?.saturating_sub(token.created_at_ms)));
            let kept_ms =
                lifetime_ms.map(|old_ms| old_ms.min(caller.operator.longest_ms().unwrap_or(old_ms)));
            caller.validity_to_give(&hash, validity_after_rotation(request.valid_for_ms, kept_ms)?)?
        };
    let old = operator_by_id(caller, id);
    change.commit(Mutation::RotateOperator { id, hash, prefix, overlap_ms, valid_for_ms, moves_end }).await?;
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
        "the token of {} expires and is not renewable, so it cannot {to}: use a lasting token, or one that was created with \
         --renewable",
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
