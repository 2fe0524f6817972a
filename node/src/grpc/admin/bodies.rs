//! Admits the request bodies of operators and edges: first by role, then by a byte budget.
//!
//! A call holds its declared length from the prefix of its message to its response. A call that does not fit
//! is refused instead of queued, because its unread bytes would stall the other streams of its connection.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::http::request::Parts;
use axum::http::{Request, Response};
use futures::future::BoxFuture;
use http_body_util::{BodyExt as _, Full};
use meridian_model::{KeyId, Name, Role};
use meridian_proto::admin::admin_service_server::SERVICE_NAME;
use tonic::Status;
use tonic::body::Body;
use tonic::server::NamedService;
use tower::{Service, ServiceExt as _};

use super::permission::{self, UPLOADS};
use crate::auth::{self, Operator};
use crate::grpc::response::PREFIX_BYTES;
use crate::grpc::shares::{Share, Shares};
use crate::grpc::{MAX_UPLOAD_BYTES, edge, status};
use crate::reads::access::Access;

/// Bounds calls without a document. Fits the digests of 20,000 documents, or the ids of all keys of a list.
const MAX_REQUEST_BYTES: usize = 1 << 20;

/// What a call holds besides its message. It bounds the number of small calls.
const MIN_CHARGE_BYTES: usize = 8 << 10;

/// Fits the requests that an operator needs in an incident, such as a rollback or a revocation.
const MAX_SMALL_BYTES: usize = 64 << 10;

/// Metadata by which a client announces `validate_only`, which comes after the document in the message.
const DRY_RUN: &str = "meridian-dry-run";

/// A part of the budget. Calls in one lane never take room from another.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Lane {
    may_change: bool,
    is_small: bool,
}

#[derive(Clone, PartialEq, Eq, Hash)]
enum Account {
    Operator(KeyId),
    /// A project in the token's scope. The request's project is known only after the body.
    Project(Name),
    Node,
}

#[derive(Clone)]
pub(in crate::grpc) struct Bodies {
    access: Arc<Access>,
    held: Shares<(Lane, Account)>,
}

/// A service with one request message per call, behind [`Bodies`].
#[derive(Clone)]
pub(in crate::grpc) struct Admitted<S>(Bodies, S);

impl Bodies {
    pub(in crate::grpc) fn new(access: Arc<Access>) -> Self {
        Self { access, held: Shares::new() }
    }

    /// [`OperatorsOnly`](super::OperatorsOnly) must run before the result.
    pub(in crate::grpc) fn guard<S>(&self, service: S) -> Admitted<S> {
        Admitted(self.clone(), service)
    }

    async fn read(
        &self,
        service: &str,
        head: &Parts,
        mut body: Body,
    ) -> Result<(Body, Share<(Lane, Account)>), Status> {
        let method = head.uri.path().rsplit('/').next().unwrap_or_default();
        let operator = match service {
            SERVICE_NAME => self.authorize(method, head)?,
            _ => edge::authorize(&self.access, &head.extensions)?,
        };
        let mut bytes = Vec::new();
        read_up_to(PREFIX_BYTES, &mut body, &mut bytes).await?;
        let Some(&[_, length @ ..]) = bytes.first_chunk::<PREFIX_BYTES>() else {
            return Err(Status::invalid_argument("the call has no message"));
        };
        let length = u32::from_be_bytes(length) as usize;
        let limit = if UPLOADS.contains(&method) { MAX_UPLOAD_BYTES } else { MAX_REQUEST_BYTES };
        if length > limit {
            return Err(Status::out_of_range(format!(
                "the message has {length} bytes: send {limit} at most"
            )));
        }
        let share = self.reserve(operator, head.headers.contains_key(DRY_RUN), length)?;
        let total = PREFIX_BYTES + length;
        bytes.reserve_exact(total.saturating_sub(bytes.len()));
        read_up_to(total + 1, &mut body, &mut bytes).await?;
        if bytes.len() != total {
            return Err(Status::invalid_argument("the call takes one message, and all of it"));
        }
        Ok((Body::new(Full::from(bytes)), share))
    }

    fn authorize<'a>(&self, method: &str, head: &'a Parts) -> Result<&'a Operator, Status> {
        let operator = head.extensions.get::<Operator>();
        let operator =
            operator.ok_or_else(|| Status::unauthenticated("administration needs an operator token"))?;
        permission::check_role(operator, method).map_err(|lack| {
            self.access.auth.denials().note(lack.reason(), auth::origin(&head.extensions), Some(operator));
            Status::permission_denied(lack.to_string())
        })?;
        Ok(operator)
    }

    /// An operator gets a quarter of a lane, and a project half of it.
    fn reserve(
        &self,
        operator: &Operator,
        is_dry_run: bool,
        bytes: usize,
    ) -> Result<Share<(Lane, Account)>, Status> {
        let token = operator.token();
        let lane = Lane {
            may_change: token.role.includes(Role::Publisher) && !is_dry_run,
            is_small: bytes <= MAX_SMALL_BYTES,
        };
        // Two of the largest documents for dry runs, and four for publishes.
        let own_bytes = if lane.may_change { 2 * MAX_UPLOAD_BYTES } else { MAX_UPLOAD_BYTES };
        let mut limits = vec![
            ((lane, Account::Operator(operator.id())), own_bytes),
            ((lane, Account::Node), 4 * own_bytes),
        ];
        limits.extend(
            token.projects.iter().map(|project| ((lane, Account::Project(project.clone())), 2 * own_bytes)),
        );
        self.held.take(bytes.max(MIN_CHARGE_BYTES), limits).map_err(|(_, full)| {
            let holder = match full {
                Account::Operator(_) => operator.to_string(),
                Account::Project(project) => format!("project {project}"),
                Account::Node => "this node".to_owned(),
            };
            status::busy(format!("{holder} has too many request bytes under way: send fewer calls at once"))
        })
    }
}

/// Appends frames until `bytes` has this length or the body ends.
async fn read_up_to(length: usize, body: &mut Body, bytes: &mut Vec<u8>) -> Result<(), Status> {
    while bytes.len() < length
        && let Some(frame) = body.frame().await
    {
        bytes.extend_from_slice(&frame?.into_data().unwrap_or_default());
    }
    Ok(())
}

impl<S: NamedService> NamedService for Admitted<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<Request<Body>> for Admitted<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send>,
    S: NamedService + Clone + Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let (Self(bodies, service), (head, body)) = (self.clone(), request.into_parts());
        Box::pin(async move {
            match bodies.read(S::NAME, &head, body).await {
                Ok((body, _share)) => service.oneshot(Request::from_parts(head, body)).await,
                Err(refused) => Ok(refused.into_http()),
            }
        })
    }
}
