//! The gRPC service for peers: checks the caller, decodes the request, and passes it on.

use std::sync::Arc;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use meridian_link::HYPER_PING_TIMEOUT;
use meridian_proto::raft as proto;
use meridian_proto::raft::peer_service_server::{PeerService, PeerServiceServer};
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Server;
use tonic::{Request, Response, Status, Streaming};

use super::MemberState;
use crate::NotReady;
use crate::error::FatalError;
use crate::membership::enrollment;
use crate::membership::failover::StreamGuard;
use crate::network::acceptor::{Acceptor, PeerInfo};
use crate::network::certificate::cannot_vote;
use crate::network::identity::{Caller, IdentityCheck};
use crate::network::{
    BULK, CONNECTION_WINDOW_BYTES, MAX_MESSAGE_BYTES, STREAM_WINDOW_BYTES, read_index, snapshot,
};
use crate::platform::TcpListener;
use crate::raft::Engine;
use crate::trace::Step;
use crate::types::TypeConfig;
use crate::wire::{MalformedError, Wire as _};

/// Bounds the open calls on one connection. A healthy peer has three.
const MAX_STREAMS_PER_CONNECTION: u32 = 64;

/// The leader resets each heartbeat that times out. At h2's default of 20, a stall of 1.5 s would close the
/// connection that votes use too.
const MAX_PENDING_RESETS: usize = 1_024;

pub(super) async fn serve(state: Arc<MemberState>, acceptor: Acceptor, listener: TcpListener) {
    let check = IdentityCheck::new(state.identity.clone(), acceptor.tls.is_some());
    let service = PeerServiceServer::new(Service { state: state.clone(), receiving: Arc::default() })
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES);
    let server = Server::builder()
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_keepalive_interval(Some(BULK.interval))
        .http2_keepalive_timeout(Some(HYPER_PING_TIMEOUT))
        .max_concurrent_streams(MAX_STREAMS_PER_CONNECTION)
        .http2_max_pending_accept_reset_streams(Some(MAX_PENDING_RESETS))
        .add_service(InterceptedService::new(service, check));
    if let Err(error) = server.serve_with_incoming(acceptor.incoming(listener)).await {
        state.fatal.raise(FatalError::Raft(format!("the peer listener failed: {error}")));
    }
}

#[derive(Clone)]
struct Service {
    state: Arc<MemberState>,
    /// Admits one snapshot at a time, because the partial file has one writer.
    receiving: Arc<tokio::sync::Mutex<()>>,
}

impl Service {
    /// Refuses removed nodes, callers that do not name this node's incarnation, and on a voter callers with a
    /// changed incarnation.
    fn check_caller<T>(&self, request: &Request<T>) -> Result<(), Status> {
        self.check_voter_id(request)?;
        let caller = caller(request)?;
        if caller.node_id == self.state.identity.node_id {
            // openraft panics on a call from its own id.
            return Err(Status::failed_precondition(
                "the caller has this node's id: check `node_id` and the peer addresses",
            ));
        }
        if !caller.names_incarnation {
            return Err(Status::failed_precondition("the call does not name this node: call Identify first"));
        }
        if self.state.coordinator.retired_at_ms(caller.node_id).is_some() {
            return Err(Status::failed_precondition(format!(
                "node {} was removed from the cluster",
                caller.node_id
            )));
        }
        let stored = self.state.raft.membership();
        let membership = stored.membership();
        // A learner has no vote to protect. It may also know only the caller's incarnation from before a
        // recovery, and would never receive the entry that updates it.
        let votes = membership.voter_ids().any(|voter| voter == self.state.identity.node_id);
        match membership.get_node(&caller.node_id) {
            Some(member) if votes && member.incarnation != caller.incarnation => {
                Err(Status::failed_precondition(format!(
                    "node {} is known with another data directory: its disk was wiped or replaced",
                    caller.node_id
                )))
            }
            _ => Ok(()),
        }
    }

    /// Like [`Self::check_caller`], but also refuses a caller that a drill cuts off.
    fn check_raft_caller<T>(&self, request: &Request<T>) -> Result<(), Status> {
        self.check_caller(request)?;
        self.state.peers.drills.gate(caller(request)?.node_id).open()
    }

    /// Like [`Self::check_raft_caller`], for the calls of candidates and leaders.
    fn check_voting_caller<T>(&self, request: &Request<T>) -> Result<(), Status> {
        check_may_vote(request)?;
        self.check_raft_caller(request)
    }

    /// Refuses the id of a voter with the certificate of a learner.
    fn check_voter_id<T>(&self, request: &Request<T>) -> Result<(), Status> {
        let node_id = caller(request)?.node_id;
        let votes = self.state.raft.membership().voter_ids().any(|voter| voter == node_id);
        if votes { check_may_vote(request) } else { Ok(()) }
    }

    fn append_request(
        &self,
        message: proto::AppendRequest,
    ) -> Result<AppendEntriesRequest<TypeConfig>, Status> {
        let request = AppendEntriesRequest::<TypeConfig>::from_message(message).map_err(malformed)?;
        if request.vote.leader_id.node_id == self.state.identity.node_id {
            return Err(Status::invalid_argument("an append in this node's own name"));
        }
        let commit = request.leader_commit.map_or(0, |id| id.index);
        self.state.catch_up.hear_leader(Some(commit), self.state.prover.staleness());
        Ok(request)
    }

    fn engine(&self) -> Result<Engine, Status> {
        self.state.raft.engine().map_err(stopped)
    }

    /// For every vote and append, because the node may not lose its log after them.
    fn initialized_engine(&self) -> Result<Engine, Status> {
        let engine = self.engine()?;
        self.state
            .mark_initialized()
            .inspect_err(|error| self.state.raft.suspend(error.to_string()))
            .map_err(stopped)?;
        Ok(engine)
    }
}

type RpcResult<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl PeerService for Service {
    type AppendStreamStream = BoxStream<'static, Result<proto::AppendResponse, Status>>;
    type InstallSnapshotStream = ReceiverStream<Result<proto::SnapshotProgress, Status>>;

    async fn identify(&self, request: Request<proto::IdentifyRequest>) -> RpcResult<proto::IdentifyResponse> {
        let caller = caller(&request)?;
        let identity = &self.state.identity;
        let leader_peer_address = self.state.raft.leader_peer_address();
        let stored = self.state.raft.membership();
        let members = stored.membership().nodes();
        let members: Vec<_> = members.map(|(id, member)| (*id, member.clone()).into_message()).collect();
        Ok(Response::new(proto::IdentifyResponse {
            cluster_id: identity.cluster_id.clone(),
            node_id: identity.node_id,
            incarnation: identity.incarnation.to_vec().into(),
            initialized: !members.is_empty(),
            members,
            self_: Some((identity.node_id, self.state.local.member.clone()).into_message()),
            caller_removed_at_ms: self
                .state
                .coordinator
                .retired_at_ms(caller.node_id)
                .map_or(0, |at_ms| at_ms.max(1)),
            leader_peer_address,
            state_version: self.state.coordinator.max_state_version,
            oldest_edge: self.state.catalog.edge_versions().oldest_message(),
            settings: Some(self.state.coordinator.settings.clone()),
            recovery: self.state.recovery.clone(),
        }))
    }

    async fn vote(&self, request: Request<proto::VoteRequest>) -> RpcResult<proto::VoteResponse> {
        self.check_voting_caller(&request)?;
        let vote = VoteRequest::from_message(request.into_inner()).map_err(malformed)?;
        let answer = self.initialized_engine()?.vote(vote).await.map_err(stopped)?;
        Ok(Response::new(answer.into_message()))
    }

    async fn pre_vote(&self, request: Request<proto::VoteRequest>) -> RpcResult<proto::VoteResponse> {
        self.check_voting_caller(&request)?;
        let vote = VoteRequest::from_message(request.into_inner()).map_err(malformed)?;
        let answer = self.engine()?.pre_vote(vote).await.map_err(stopped)?;
        Ok(Response::new(answer.into_message()))
    }

    async fn append(&self, request: Request<proto::AppendRequest>) -> RpcResult<proto::AppendResponse> {
        self.check_voting_caller(&request)?;
        let append = self.append_request(request.into_inner())?;
        let answer = self.initialized_engine()?.append_entries(append).await.map_err(stopped)?;
        Ok(Response::new(answer.into_message()))
    }

    async fn append_stream(
        &self,
        request: Request<Streaming<proto::AppendRequest>>,
    ) -> RpcResult<Self::AppendStreamStream> {
        self.check_voting_caller(&request)?;
        let engine = self.initialized_engine()?;
        // A malformed request ends the stream with its error, after the earlier responses. If it were
        // skipped, the leader would wait for its response forever.
        let broken = Arc::new(Mutex::new(None));
        let note = broken.clone();
        let service = self.clone();
        let (gate, cut) = (self.state.peers.drills.gate(caller(&request)?.node_id), broken.clone());
        let cut = async move {
            let status = gate.closed().await;
            *cut.lock() = Some(status);
        };
        let requests = request.into_inner().map(move |message| service.append_request(message?));
        let requests = requests.scan(note, |note, request| {
            let request = request.map_err(|status| {
                *note.lock() = Some(status);
            });
            std::future::ready(request.ok())
        });
        // A slow disk holds the leader back through flow control.
        let flushes = self.state.store.flushes.clone();
        let requests = requests.then(move |request| {
            let flushes = flushes.clone();
            async move {
                flushes.wait_for_capacity().await;
                request
            }
        });
        let requests = requests.take_until(cut);
        let answers = engine.stream_append(requests).map(|answer| match answer {
            Ok(result) => Ok(result.into_message()),
            Err(fatal) => Err(stopped(fatal)),
        });
        let guard = StreamGuard(self.state.append_stream_closed.clone());
        let last = stream::once(async move {
            drop(guard);
            broken.lock().take()
        })
        .filter_map(|status| std::future::ready(status.map(Err)));
        Ok(Response::new(Box::pin(answers.chain(last))))
    }

    async fn transfer_leader(
        &self,
        request: Request<proto::TransferLeaderRequest>,
    ) -> RpcResult<proto::TransferLeaderResponse> {
        self.check_voting_caller(&request)?;
        let transfer = TransferLeaderRequest::from_message(request.into_inner()).map_err(malformed)?;
        let answer = self.engine()?.handle_transfer_leader(transfer).await.map_err(stopped)?;
        let refused = answer.err().map(|error| error.to_string()).unwrap_or_default();
        Ok(Response::new(proto::TransferLeaderResponse { refused }))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<proto::SnapshotPart>>,
    ) -> RpcResult<Self::InstallSnapshotStream> {
        self.check_voting_caller(&request)?;
        let engine = self.initialized_engine()?;
        let receiving = self.receiving.clone().try_lock_owned();
        let receiving = receiving.map_err(|_| Status::aborted("another snapshot is coming in"))?;
        let state = self.state.clone();
        let mut parts = request.into_inner();
        let (progress, answers) = mpsc::channel(1);
        // The task ends with the transfer, because a lost sender fails the next message.
        tokio::spawn(async move {
            let _receiving = receiving;
            let installed = async {
                let report = |received_bytes, size_bytes| {
                    state.catch_up.hear_leader(None, state.prover.staleness());
                    *state.local.receiving.lock() = Some(NotReady::Receiving { received_bytes, size_bytes });
                };
                let received =
                    snapshot::receive(&state.store.snapshots, &mut parts, &progress, report).await?;
                state.catch_up.hear_leader(None, state.prover.staleness());
                let offset = received.file.size_bytes();
                let snapshot =
                    crate::storage::snapshot::Snapshot { meta: received.meta, snapshot: received.file };
                let installing = engine.install_full_snapshot(received.vote, snapshot);
                let answer = snapshot::with_progress(&progress, offset, installing).await.map_err(stopped)?;
                Ok(proto::SnapshotProgress { offset, installed: Some(answer.vote.into_message()) })
            };
            let last: Result<_, Status> = installed.await;
            *state.local.receiving.lock() = None;
            if let Err(status) = &last {
                tracing::warn!(error = status.message(), "a snapshot transfer failed");
            }
            let _ = progress.send(last).await;
        });
        Ok(Response::new(ReceiverStream::new(answers)))
    }

    async fn status(&self, request: Request<proto::StatusRequest>) -> RpcResult<proto::StatusResponse> {
        self.check_caller(&request)?;
        Ok(Response::new(self.state.status()))
    }

    async fn join(&self, request: Request<proto::JoinRequest>) -> RpcResult<proto::JoinResponse> {
        self.check_voter_id(&request)?;
        let caller = caller(&request)?;
        if !caller.names_id {
            return Err(Status::failed_precondition("the call does not name this node: call Identify first"));
        }
        Ok(Response::new(enrollment::join(&self.state.coordinator, caller, request.into_inner()).await))
    }

    async fn leave(&self, request: Request<proto::LeaveRequest>) -> RpcResult<proto::LeaveResponse> {
        self.check_raft_caller(&request)?;
        Ok(Response::new(enrollment::leave(&self.state.coordinator, caller(&request)?).await))
    }

    async fn read_index(
        &self,
        request: Request<proto::ReadIndexRequest>,
    ) -> RpcResult<proto::ReadIndexResponse> {
        self.check_raft_caller(&request)?;
        let _step = Step::of_call("confirm leadership", request.metadata());
        Ok(Response::new(read_index::serve(&self.state.raft, request.into_inner()).await))
    }

    async fn activity(&self, request: Request<proto::ActivityRequest>) -> RpcResult<proto::ActivityResponse> {
        self.check_caller(&request)?;
        Ok(Response::new(self.state.daemon.activity(request.into_inner()).await))
    }

    async fn uptake(&self, request: Request<proto::UptakeRequest>) -> RpcResult<proto::UptakeResponse> {
        self.check_raft_caller(&request)?;
        Ok(Response::new(self.state.daemon.adoption(request.into_inner()).await))
    }

    async fn sampled(&self, request: Request<proto::SampledRequest>) -> RpcResult<proto::SampledResponse> {
        self.check_caller(&request)?;
        if let Some(handler) = self.state.daemon.on_sampled.get() {
            handler(request.into_inner());
        }
        Ok(Response::new(proto::SampledResponse {}))
    }

    async fn service_levels(
        &self,
        request: Request<proto::ServiceLevelsRequest>,
    ) -> RpcResult<proto::ServiceLevelsResponse> {
        self.check_caller(&request)?;
        Ok(Response::new(self.state.daemon.service_levels.lock().clone()))
    }
}

fn caller<T>(request: &Request<T>) -> Result<Caller, Status> {
    let caller = request.extensions().get::<Caller>();
    caller.copied().ok_or_else(|| Status::internal("a call bypassed the identity check"))
}

fn check_may_vote<T>(request: &Request<T>) -> Result<(), Status> {
    let certificate = request.extensions().get::<PeerInfo>().and_then(|peer| peer.certificate.as_ref());
    if certificate.is_none_or(|certificate| certificate.may_vote) {
        Ok(())
    } else {
        Err(Status::permission_denied(cannot_vote(caller(request)?.node_id)))
    }
}

fn malformed(error: MalformedError) -> Status {
    Status::invalid_argument(error.to_string())
}

/// openraft fails a call only after it has stopped. The status has the reason.
fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("raft has stopped: {error}"))
}

#[cfg(test)]
mod tests;
