//! The first check of each call of an operator or an edge.

use std::sync::Arc;

use tonic::service::Interceptor;
use tonic::{Request, Status};

use crate::auth::{self, Reason};
use crate::reads::access::Access;

/// Authenticates operators before the body is read, and stores the operator in the request.
#[derive(Clone)]
pub struct OperatorsOnly(pub Arc<Access>);

impl OperatorsOnly {
    /// Explains the denial of a token. A lagging node may not have received it yet.
    fn unknown(&self, token: &str) -> (Reason, Status) {
        let auth = &self.0.auth;
        if let Err(not_ready) = self.0.ready() {
            return (Reason::NotReady, not_ready);
        }
        let text = if !auth.has_operators() {
            "this node knows no operator token: list the SHA-256 of one under `auth.operator_token_sha256` in its \
             configuration"
        } else if auth.evaluator(token).is_some() {
            "this is an sdk key: administration needs an operator token"
        } else if token.starts_with(meridian_proto::SIGN_IN_PREFIX) {
            "this sign-in has ended: sign in again, in a terminal with `meridian login`"
        } else {
            "this operator token is not known: it was never created, it expired, or it was revoked"
        };
        (Reason::Unknown, Status::permission_denied(text))
    }
}

impl Interceptor for OperatorsOnly {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let known = match auth::bearer(request.metadata().as_ref()) {
            Some(token) => self.0.auth.identify(token).ok_or_else(|| self.unknown(token)),
            None => {
                let text = "send an operator token as `authorization: Bearer …`";
                Err((Reason::NoCredential, Status::unauthenticated(text)))
            }
        };
        match known {
            Ok(operator) => {
                request.extensions_mut().insert(operator);
                Ok(request)
            }
            Err((reason, status)) => {
                self.0.auth.denials().note(reason, auth::origin(request.extensions()), None);
                Err(status)
            }
        }
    }
}
