//! `meridian.relay.v1.RelayService`: streams this node's state to edges.
//!
//! An edge has one stream for all environments. It needs an operator token with the edge role and receives
//! the projects of that token. Keys and tokens are sent as hashes only.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use axum::http::HeaderMap;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use meridian_model::row::RowKey;
use meridian_model::{Digest, KeyHash, Role};
use meridian_proto::relay::relay_service_server::RelayService;
use meridian_proto::relay::{
    FollowRequest, FollowResponse, ProveRequest, ProveResponse, ReportUptakeRequest, ReportUptakeResponse,
};
use meridian_proto::relay::{
    OfferDocumentsRequest, OfferDocumentsResponse, PassEventsRequest, PassEventsResponse,
};
use meridian_proto::{formats, reason};
use meridian_replication::Replica;
use meridian_replication::edge::{Patcher, Scope, SendError, Sender};
use tokio::time::{Instant, sleep_until};
use tonic::{Code, Extensions, Request, Response, Status};

use super::{Backend, CallKind, lookup, status};
use crate::adoption::Offerer;
use crate::auth::{self, Operator, Reason};
use crate::claimant::Claimant;
use crate::events;
use crate::intake::{IntakeError, Upload};
use crate::lifecycle::StreamDeadline;
use crate::millis;
use crate::observability::telemetry;
use crate::reads::access::{Access, AccessError};
use crate::reads::streams::StreamPermit;
use crate::render::cache::Renderings;
use crate::render::coding::Coding;

/// Time for the leader to confirm its leadership. The readers of an edge wait no longer.
const CONFIRM_TIMEOUT: Duration = Duration::from_millis(1_500);

pub(super) struct EdgeService {
    pub(super) access: Arc<Access>,
    pub(super) state: Backend,
}

#[tonic::async_trait]
impl RelayService for EdgeService {
    type FollowStream = BoxStream<'static, Result<FollowResponse, Status>>;

    async fn follow(&self, request: Request<FollowRequest>) -> Result<Response<Self::FollowStream>, Status> {
        let (metadata, extensions, request) = request.into_parts();
        let operator = authorize(&self.access, &extensions)?;
        self.access.serves(CallKind::Stream)?;
        let region = lookup::name("region", &request.region)?;
        let catalog = self.access.replica.catalog();
        if self.state.member().is_none() && region != *catalog.region() {
            return Err(Status::failed_precondition(format!(
                "this edge has what region {} serves, and not what {region} does: follow a node of the cluster",
                catalog.region()
            )));
        }
        let open = self.access.streams.claim(Claimant::Token(operator.id()), auth::origin(&extensions))?;
        telemetry::set_project(&extensions, None).await;
        // An edge that cannot read the stream never gets as far as a proof.
        let address = || auth::origin(&extensions).map(|at| at.ip().to_string()).unwrap_or_default();
        catalog.edge_versions().report(state_version(metadata.as_ref()), address);
        let scope = Scope { region, projects: operator.token().projects.clone() };
        let replica = &self.access.replica;
        let patcher = takes_patch(metadata.as_ref()).then(|| patcher(self.access.renderings.clone()));
        let sender =
            Sender::new(replica.clone(), replica.cluster_id(), scope, digests(&request.held)?, patcher);
        let stream = EdgeStream {
            sender,
            state_version: state_version(metadata.as_ref()),
            access: self.access.clone(),
            token: *operator.hash(),
            stream_deadline: self.access.health.service().stream_deadline(),
            ends: Instant::now() + self.access.admission.stream_age(),
            open,
        };
        let messages = futures::stream::try_unfold(stream, |mut stream| async {
            let message = stream.next().await?;
            Ok(Some((message, stream)))
        });
        Ok(Response::new(messages.boxed()))
    }

    async fn prove(&self, request: Request<ProveRequest>) -> Result<Response<ProveResponse>, Status> {
        authorize(&self.access, request.extensions())?;
        self.access.ready()?;
        let replica = &self.access.replica;
        let address = || auth::origin(request.extensions()).map(|at| at.ip().to_string()).unwrap_or_default();
        replica.catalog().edge_versions().report(state_version(request.metadata().as_ref()), address);
        Ok(Response::new(proof(&**replica, request.get_ref().confirm).await?))
    }

    async fn report_uptake(
        &self,
        request: Request<ReportUptakeRequest>,
    ) -> Result<Response<ReportUptakeResponse>, Status> {
        let (_, extensions, report) = request.into_parts();
        let scope = &authorize(&self.access, &extensions)?.token().projects;
        let address = auth::origin(&extensions).map(|at| at.ip().to_string()).unwrap_or_default();
        Ok(Response::new(self.access.adoption.edge_reported(report, &address, scope)))
    }

    async fn pass_events(
        &self,
        request: Request<PassEventsRequest>,
    ) -> Result<Response<PassEventsResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let edge = authorize(&self.access, &extensions)?;
        let scope = &edge.token().projects;
        let at = lookup::environment_name(&request.project, &request.environment)?;
        if !scope.is_empty() && !scope.contains(&at.project) {
            return Err(Status::permission_denied(format!("this edge's token is not for {}", at.project)));
        }
        let sender =
            if request.is_of_public_key { events::Sender::ClientSide } else { events::Sender::Server };
        let PassEventsRequest { body, coding, session_id, .. } = request;
        let coding = Coding::named(&coding).map_err(IntakeError::from)?;
        let intake = &self.access.intake;
        // The batch counts for its project, because an edge passes on those of all projects.
        let mut claim = intake.reserve(Claimant::Server(&at, edge.id()), auth::origin(&extensions), sender);
        claim.grow(body.len()).map_err(IntakeError::from)?;
        let is_kept = intake
            .take(at, Upload { body, coding, session_id, sender, key: None, is_counted: true, claim })
            .await?;
        Ok(Response::new(PassEventsResponse { is_kept }))
    }

    async fn offer_documents(
        &self,
        request: Request<OfferDocumentsRequest>,
    ) -> Result<Response<OfferDocumentsResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let scope = &authorize(&self.access, &extensions)?.token().projects;
        let address = auth::origin(&extensions).map(|at| at.ip().to_string()).unwrap_or_default();
        let from = Offerer {
            name: format!("the edge at {address}"),
            is_partial: false,
            reads: &|at| scope.is_empty() || scope.contains(&at.project),
        };
        Ok(Response::new(self.access.adoption.offers.take(request.offers, &from)))
    }
}

pub(super) async fn proof(replica: &dyn Replica, confirm: bool) -> Result<ProveResponse, Status> {
    let (revision, staleness_ms) = if confirm {
        let confirmed = replica.barrier(CONFIRM_TIMEOUT).await;
        (confirmed.map_err(|error| status::barrier(&error))?, 0)
    } else {
        // Reads the staleness first, because a later proof may not hold for an earlier view.
        let staleness = replica.staleness().ok_or_else(|| {
            Status::unavailable(
                "this node has heard from no leader since it started, so its data may be out of date",
            )
        })?;
        (replica.catalog().view().revision, millis(staleness) + 1)
    };
    let leader_clock_ms = replica.leader_clock().map_or(0, |clock| clock.at(Instant::now()));
    Ok(ProveResponse { revision, staleness_ms, leader_clock_ms })
}

/// The authenticated operator, if it has the edge role.
pub(super) fn authorize<'a>(access: &Access, extensions: &'a Extensions) -> Result<&'a Operator, Status> {
    let shown = extensions.get::<Operator>();
    let operator = shown
        .ok_or_else(|| Status::unauthenticated("an edge needs an operator token to follow this node"))?;
    operator.must_somewhere(Role::Edge).map_err(|lack| {
        access.auth.denials().note(lack.reason(), auth::origin(extensions), Some(operator));
        Status::permission_denied(format!(
            "{lack}; make a token with `meridian operator create NAME --role edge`"
        ))
    })?;
    Ok(operator)
}

struct EdgeStream {
    sender: Sender,
    state_version: u32,
    access: Arc<Access>,
    token: KeyHash,
    stream_deadline: StreamDeadline,
    ends: Instant,
    open: StreamPermit,
}

impl EdgeStream {
    async fn next(&mut self) -> Result<FollowResponse, Status> {
        let message = tokio::select! {
            message = self.sender.next() => message.map_err(|error| sender_status(&error))?,
            end = self.stream_deadline.due() => return Err(AccessError::from(end).into()),
            () = sleep_until(self.ends) => return Err(AccessError::Aged.into()),
            () = self.open.displaced() => return Err(AccessError::Displaced.into()),
        };
        // A check per message suffices: a leader ticks each second, and a revocation needs a leader.
        if self.access.auth.operator(&self.token).is_none() {
            self.access.auth.denials().note(Reason::Revoked, None, None);
            return Err(Status::permission_denied("this operator token was revoked, or it expired"));
        }
        let is_unknown = |key: &[u8]| RowKey::state_version(key) > self.state_version;
        if message.rows.iter().any(|row| is_unknown(&row.key)) {
            let text = "the cluster uses a feature that this edge's program does not know: upgrade the edge";
            return Err(status::because(Code::FailedPrecondition, reason::UPGRADE_NEEDED, text));
        }
        Ok(message)
    }
}

fn patcher(renderings: Renderings) -> Patcher {
    Box::new(move |old, new| {
        let renderings = renderings.clone();
        Box::pin(async move { renderings.patch_from(&old, &new).await })
    })
}

pub(super) fn takes_patch(headers: &HeaderMap) -> bool {
    headers.get(formats::TAKES_PATCH_METADATA).is_some_and(|value| value == "true")
}

fn state_version(headers: &HeaderMap) -> u32 {
    headers.get(formats::STATE_METADATA).and_then(|value| value.to_str().ok()?.parse().ok()).unwrap_or(1)
}

fn sender_status(error: &SendError) -> Status {
    match error {
        SendError::Behind => Status::unavailable(format!("{error}: begin anew")),
        SendError::Read(error) => status::read(error),
    }
}

pub(super) fn digests(held: &[u8]) -> Result<HashSet<Digest>, Status> {
    let (digests, rest) = held.as_chunks::<32>();
    match rest {
        [] => Ok(digests.iter().copied().map(Digest).collect()),
        _ => Err(Status::invalid_argument("held is not a list of SHA-256 digests: each has 32 bytes")),
    }
}
