//! The first check of each call of an operator or an edge.
//!
//! A node denies a token only if the whole cluster does not know it, because clients take a denial as final.

use axum::http::{Extensions, HeaderMap};
use tonic::Status;

use crate::auth::{self, Operator, Reason};
use crate::reads::access::Access;

/// Authenticates the sender before the body is read, and stores the operator in `extensions`.
pub async fn authenticate(
    access: &Access,
    headers: &HeaderMap,
    extensions: &mut Extensions,
) -> Result<(), Status> {
    match identify(access, headers).await {
        Ok(operator) => {
            extensions.insert(operator);
            Ok(())
        }
        Err((reason, status)) => {
            access.auth.denials().note(reason, auth::origin(extensions), None);
            Err(status)
        }
    }
}

async fn identify(access: &Access, headers: &HeaderMap) -> Result<Operator, (Reason, Status)> {
    let auth = &access.auth;
    let Some(token) = auth::bearer(headers) else {
        let text = "send an operator token as `authorization: Bearer …`";
        return Err((Reason::NoCredential, Status::unauthenticated(text)));
    };
    if let Some(operator) = auth.identify(token) {
        return Ok(operator);
    }
    access.ready().map_err(|not_ready| (Reason::NotReady, not_ready))?;
    let is_key = auth.evaluator(token).is_some();
    if !is_key {
        let caught_up = access.checker.catch_up_unless_stale().await;
        if let Some(operator) = auth.identify(token) {
            return Ok(operator);
        }
        caught_up.map_err(|why| {
            let text =
                format!("this node cannot determine whether the token is valid, so ask another one: {why}");
            (Reason::NotReady, Status::unavailable(text))
        })?;
    }
    let text = if !auth.has_operators() {
        "this node knows no operator token: list the SHA-256 of one under `auth.operator_token_sha256` in its \
         configuration"
    } else if auth.is_retired(token) {
        "this first token is retired, because it has left the files of all voters: use its successor, or make one with \
         `meridian token`"
    } else if is_key {
        "this is an sdk key: administration needs an operator token"
    } else if token.starts_with(meridian_proto::SIGN_IN_PREFIX) {
        "this sign-in has ended: sign in again, in a terminal with `meridian login`"
    } else {
        "this operator token is not known: it was never created, it expired, or it was revoked"
    };
    Err((Reason::Unknown, Status::permission_denied(text)))
}
