//! `meridian.relay.v1.RelayService`: what edges follow, to serve what this node serves.
//!
//! One stream for each edge, however many environments there are; what goes over it is decided in
//! [`meridian_replication::edge`]. It takes an operator token with the role of an edge, and tells of its projects. Of keys and
//! tokens only hashes are told.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::BoxStream;
use meridian_model::{Digest, KeyHash, Role};
use meridian_proto::relay::relay_service_server::RelayService;
use meridian_proto::relay::{FollowRequest, FollowResponse, ProveRequest, ProveResponse};
use meridian_replication::edge::{Scope, SendError, Sender};
use tokio::time::{Instant, sleep_until};
use tonic::{Extensions, Request, Response, Status};

use super::access::{Access, Call};
use super::{Backend, lookup, status};
use crate::auth::{self, Operator, Reason};
use crate::lifecycle::serving_state::Departure;
use crate::millis;
use crate::observability::telemetry;
use crate::reads::access::Ended;
use crate::reads::streams::Open;

/// For the leader to confirm that it leads. Edges ask with the patience of their readers, which is no longer.
const CONFIRMATION: Duration = Duration::from_millis(1_500);

/// Serves edges.
pub(super) struct Relays {
    pub(super) access: Arc<Access>,
    pub(super) state: Backend,
}

#[tonic::async_trait]
impl RelayService for Relays {
    type FollowStream = BoxStream<'static, Result<FollowResponse, Status>>;

    async fn follow(&self, request: Request<FollowRequest>) -> Result<Response<Self::FollowStream>, Status> {
        let (_, extensions, asked) = request.into_parts();
        let operator = self.edge(&extensions)?;
        self.access.serves(Call::Stream)?;
        let region = lookup::name("region", &asked.region)?;
        let catalog = self.access.replica.catalog();
        if self.state.member().is_none() && region != *catalog.region() {
            return Err(Status::failed_precondition(format!(
                "this edge has what region {} serves, and not what {region} does: follow a node of the cluster",
                catalog.region()
            )));
        }
        let open = self.access.streams.open(operator.holder())?;
        telemetry::let_in(&extensions, None).await;
        let scope = Scope { region, projects: operator.token().projects.clone() };
        let supply =
            Sender::new(self.access.replica.clone(), self.state.cluster_id(), scope, digests(&asked.held)?);
        let follower = Follower {
            supply,
            access: self.access.clone(),
            token: *operator.hash(),
            departure: self.access.health.service().departure(),
            ends: Instant::now() + self.access.admission.stream_age(),
            _open: open,
        };
        let messages = futures::stream::try_unfold(follower, |mut follower| async {
            let message = follower.next().await?;
            Ok(Some((message, follower)))
        });
        Ok(Response::new(messages.boxed()))
    }

    async fn prove(&self, request: Request<ProveRequest>) -> Result<Response<ProveResponse>, Status> {
        self.edge(request.extensions())?;
        self.access.ready()?;
        let replica = &self.access.replica;
        let (revision, staleness_ms) = if request.get_ref().confirm {
            let confirmed = replica.barrier(CONFIRMATION).await;
            (confirmed.map_err(|error| status::barrier(&error))?, 0)
        } else {
            // In this order: what is proved in between may not be in an older view.
            let staleness = replica.staleness().ok_or_else(|| {
                Status::unavailable("this node has heard from no leader since it started: it cannot tell")
            })?;
            (replica.catalog().view().revision, millis(staleness) + 1)
        };
        let leader_clock_ms = replica.leader_clock().map_or(0, |clock| clock.at(Instant::now()));
        Ok(Response::new(ProveResponse { revision, staleness_ms, leader_clock_ms }))
    }
}

impl Relays {
    /// Whose token it is, if it is an edge's. The interceptor in front of the service has looked it up.
    fn edge<'a>(&self, extensions: &'a Extensions) -> Result<&'a Operator, Status> {
        let shown = extensions.get::<Operator>();
        let operator = shown.ok_or_else(|| Status::unauthenticated("following takes an operator token"))?;
        operator.must_somewhere(Role::Edge).map_err(|lack| {
            self.access.auth.denials().note(lack.reason(), auth::origin(extensions), Some(operator));
            Status::permission_denied(format!(
                "{lack}; make a token with `meridian operator create NAME --role edge`"
            ))
        })?;
        Ok(operator)
    }
}

/// One edge.
struct Follower {
    supply: Sender,
    access: Arc<Access>,
    token: KeyHash,
    departure: Departure,
    ends: Instant,
    /// Counts the stream for as long as it lives.
    _open: Open,
}

impl Follower {
    async fn next(&mut self) -> Result<FollowResponse, Status> {
        let message = tokio::select! {
            message = self.supply.next() => message.map_err(|error| begin_anew(&error))?,
            away = self.departure.due() => return Err(status::away(&away)),
            () = sleep_until(self.ends) => return Err(Ended::Aged.into()),
        };
        // There is a message each second while a leader ticks, and without one nobody revokes anything.
        if self.access.auth.operator(&self.token).is_none() {
            self.access.auth.denials().note(Reason::Revoked, None, None);
            return Err(Status::permission_denied("this operator token was revoked, or it expired"));
        }
        Ok(message)
    }
}

fn begin_anew(error: &SendError) -> Status {
    match error {
        SendError::Behind => Status::unavailable(format!("{error}: begin anew")),
        SendError::Read(error) => status::read(error),
    }
}

fn digests(held: &[u8]) -> Result<HashSet<Digest>, Status> {
    let (digests, rest) = held.as_chunks::<32>();
    match rest {
        [] => Ok(digests.iter().copied().map(Digest).collect()),
        _ => Err(Status::invalid_argument("held is no list of SHA-256 digests: each has 32 bytes")),
    }
}
