//! This node's end for the others: each call is checked by its passport, decoded, and handed to openraft.

use std::sync::Arc;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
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
use crate::error::Fatal;
use crate::membership::enrollment;
use crate::network::acceptor::Door;
use crate::network::identity::{Caller, Control};
use crate::network::{
    CONNECTION_WINDOW_BYTES, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, MAX_MESSAGE_BYTES, STREAM_WINDOW_BYTES,
    read_index, snapshot,
};
use crate::platform::TcpListener;
use crate::trace::Step;
use crate::types::TypeConfig;
use crate::wire::{Malformed, Wire as _};

/// Calls that one peer may have open on one connection. A healthy one has three.
const PEER_STREAMS_MAX: u32 = 64;

pub(super) async fn serve(state: Arc<MemberState>, door: Door, listener: TcpListener) {
    let check = Control::new(state.home.clone(), door.tls.is_some());
    let service = PeerServiceServer::new(Service { state: state.clone(), receiving: Arc::default() })
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES);
    let server = Server::builder()
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
        .max_concurrent_streams(PEER_STREAMS_MAX)
        .add_service(InterceptedService::new(service, check));
    if let Err(error) = server.serve_with_incoming(door.incoming(listener)).await {
        state.alarm.ring(Fatal::Raft(format!("the peer listener failed: {error}")));
    }
}

/// Answers other nodes for this member.
#[derive(Clone)]
struct Service {
    state: Arc<MemberState>,
    /// One snapshot comes in at a time: the partial file has one writer.
    receiving: Arc<tokio::sync::Mutex<()>>,
}

impl Service {
    /// Refuses whoever left the cluster, or is known to a voter with another data directory, and whoever does not know ours.
    fn admit<T>(&self, request: &Request<T>) -> Result<(), Status> {
        let caller = caller(request)?;
        if caller.node_id == self.state.home.node_id {
            // openraft takes a call from itself for a bug of its own, and panics.
            return Err(Status::failed_precondition(
                "the caller has this node's id: check `node_id` and the peer addresses",
            ));
        }
        if !caller.knows_us {
            return Err(Status::failed_precondition("ask who this is first"));
        }
        if self.state.coordinator.retired_at_ms(caller.node_id).is_some() {
            return Err(Status::failed_precondition(format!(
                "node {} was removed from the cluster: nobody speaks to it but to tell it so",
                caller.node_id
            )));
        }
        let stored = self.state.raft.membership();
        let membership = stored.membership();
        // Without a vote there is none to protect. And a newcomer may have read the log only up to where the caller still had
        // the directory that it was recovered from: it would never get to the entry that says so.
        let votes = membership.voter_ids().any(|voter| voter == self.state.home.node_id);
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

    /// As [`Service::admit`], unless a drill cuts this node off from the caller.
    fn hear<T>(&self, request: &Request<T>) -> Result<(), Status> {
        self.admit(request)?;
        self.state.peers.drills.way(caller(request)?.node_id).open()
    }

    fn append_request(
        &self,
        message: proto::AppendRequest,
    ) -> Result<AppendEntriesRequest<TypeConfig>, Status> {
        let request = AppendEntriesRequest::<TypeConfig>::from_message(message).map_err(malformed)?;
        if request.vote.leader_id.node_id == self.state.home.node_id {
            return Err(Status::invalid_argument("an append in this node's own name"));
        }
        Ok(request)
    }

    /// From the first promise on, this node may not lose its log: says so on disk before the promise is given.
    fn promise(&self) -> Result<(), Status> {
        self.state.mark_initialized().map_err(|error| {
            let text = error.to_string();
            // A write that failed is not tried again at the next call.
            self.state.alarm.ring(error);
            Status::unavailable(text)
        })
    }
}

type RpcResult<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl PeerService for Service {
    type AppendStreamStream = BoxStream<'static, Result<proto::AppendResponse, Status>>;
    type InstallSnapshotStream = ReceiverStream<Result<proto::SnapshotProgress, Status>>;

    async fn identify(&self, request: Request<proto::IdentifyRequest>) -> RpcResult<proto::IdentifyResponse> {
        let caller = caller(&request)?;
        let home = &self.state.home;
        let leader_peer_address = self.state.raft.leader_peer_address();
        let stored = self.state.raft.membership();
        let members = stored.membership().nodes();
        let members: Vec<_> = members.map(|(id, member)| (*id, member.clone()).into_message()).collect();
        Ok(Response::new(proto::IdentifyResponse {
            cluster_id: home.cluster_id.clone(),
            node_id: home.node_id,
            incarnation: home.incarnation.to_vec().into(),
            initialized: !members.is_empty(),
            members,
            self_: Some((home.node_id, self.state.local.member.clone()).into_message()),
            caller_removed_at_ms: self
                .state
                .coordinator
                .retired_at_ms(caller.node_id)
                .map_or(0, |at_ms| at_ms.max(1)),
            leader_peer_address,
        }))
    }

    async fn vote(&self, request: Request<proto::VoteRequest>) -> RpcResult<proto::VoteResponse> {
        self.hear(&request)?;
        let vote = VoteRequest::from_message(request.into_inner()).map_err(malformed)?;
        self.promise()?;
        let answer = self.state.raft.vote(vote).await.map_err(stopped)?;
        Ok(Response::new(answer.into_message()))
    }

    async fn pre_vote(&self, request: Request<proto::VoteRequest>) -> RpcResult<proto::VoteResponse> {
        self.hear(&request)?;
        let vote = VoteRequest::from_message(request.into_inner()).map_err(malformed)?;
        let answer = self.state.raft.pre_vote(vote).await.map_err(stopped)?;
        Ok(Response::new(answer.into_message()))
    }

    async fn append(&self, request: Request<proto::AppendRequest>) -> RpcResult<proto::AppendResponse> {
        self.hear(&request)?;
        let append = self.append_request(request.into_inner())?;
        self.promise()?;
        let answer = self.state.raft.append_entries(append).await.map_err(stopped)?;
        Ok(Response::new(answer.into_message()))
    }

    async fn append_stream(
        &self,
        request: Request<Streaming<proto::AppendRequest>>,
    ) -> RpcResult<Self::AppendStreamStream> {
        self.hear(&request)?;
        self.promise()?;
        // A request that cannot be read ends the stream with its error, after the answers to those before it: left
        // out silently, its answer would be awaited for ever.
        let broken = Arc::new(Mutex::new(None));
        let note = broken.clone();
        let service = self.clone();
        let (way, cut) = (self.state.peers.drills.way(caller(&request)?.node_id), broken.clone());
        let cut = async move {
            let status = way.closed().await;
            *cut.lock() = Some(status);
        };
        let requests = request.into_inner().map(move |message| service.append_request(message?));
        let requests = requests.scan(note, |note, request| {
            let request = request.map_err(|status| {
                *note.lock() = Some(status);
            });
            std::future::ready(request.ok())
        });
        let requests = requests.take_until(cut);
        let answers = self.state.raft.stream_append(requests).map(|answer| match answer {
            Ok(result) => Ok(result.into_message()),
            Err(fatal) => Err(stopped(fatal)),
        });
        let last = stream::once(async move { broken.lock().take() })
            .filter_map(|status| std::future::ready(status.map(Err)));
        Ok(Response::new(Box::pin(answers.chain(last))))
    }

    async fn transfer_leader(
        &self,
        request: Request<proto::TransferLeaderRequest>,
    ) -> RpcResult<proto::TransferLeaderResponse> {
        self.hear(&request)?;
        let transfer = TransferLeaderRequest::from_message(request.into_inner()).map_err(malformed)?;
        let answer = self.state.raft.handle_transfer_leader(transfer).await.map_err(stopped)?;
        let refused = answer.err().map(|error| error.to_string()).unwrap_or_default();
        Ok(Response::new(proto::TransferLeaderResponse { refused }))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<proto::SnapshotPart>>,
    ) -> RpcResult<Self::InstallSnapshotStream> {
        self.hear(&request)?;
        self.promise()?;
        let receiving = self.receiving.clone().try_lock_owned();
        let receiving = receiving.map_err(|_| Status::aborted("another snapshot is coming in"))?;
        let state = self.state.clone();
        let mut parts = request.into_inner();
        let (progress, answers) = mpsc::channel(1);
        // Ends with the transfer: either side going away fails its next message.
        tokio::spawn(async move {
            let _receiving = receiving;
            let installed = async {
                let received = snapshot::receive(&state.files.snapshots, &mut parts, &progress).await?;
                let offset = received.file.0.size_bytes();
                let snapshot = crate::types::Snapshot { meta: received.meta, snapshot: received.file };
                let installing = state.raft.install_full_snapshot(received.vote, snapshot);
                let answer = snapshot::meanwhile(&progress, offset, installing).await.map_err(stopped)?;
                Ok(proto::SnapshotProgress { offset, installed: Some(answer.vote.into_message()) })
            };
            let last: Result<_, Status> = installed.await;
            if let Err(status) = &last {
                tracing::warn!(error = status.message(), "a snapshot transfer failed");
            }
            let _ = progress.send(last).await;
        });
        Ok(Response::new(ReceiverStream::new(answers)))
    }

    async fn status(&self, request: Request<proto::StatusRequest>) -> RpcResult<proto::StatusResponse> {
        self.admit(&request)?;
        Ok(Response::new(self.state.status()))
    }

    async fn join(&self, request: Request<proto::JoinRequest>) -> RpcResult<proto::JoinResponse> {
        let caller = caller(&request)?;
        if !caller.names_us {
            return Err(Status::failed_precondition("ask who this is first"));
        }
        Ok(Response::new(enrollment::join(&self.state.coordinator, caller, request.into_inner()).await))
    }

    async fn leave(&self, request: Request<proto::LeaveRequest>) -> RpcResult<proto::LeaveResponse> {
        self.hear(&request)?;
        Ok(Response::new(enrollment::leave(&self.state.coordinator, caller(&request)?).await))
    }

    async fn read_index(
        &self,
        request: Request<proto::ReadIndexRequest>,
    ) -> RpcResult<proto::ReadIndexResponse> {
        self.hear(&request)?;
        let _step = Step::of_call("confirm leadership", request.metadata());
        Ok(Response::new(read_index::serve(&self.state.raft, request.into_inner()).await))
    }

    async fn activity(&self, request: Request<proto::ActivityRequest>) -> RpcResult<proto::ActivityResponse> {
        self.admit(&request)?;
        Ok(Response::new(self.state.daemon.activity(request.into_inner()).await))
    }

    async fn sampled(&self, request: Request<proto::SampledRequest>) -> RpcResult<proto::SampledResponse> {
        self.admit(&request)?;
        if let Some(handler) = self.state.daemon.on_sampled.get() {
            handler(request.into_inner());
        }
        Ok(Response::new(proto::SampledResponse {}))
    }

    async fn service_levels(
        &self,
        request: Request<proto::ServiceLevelsRequest>,
    ) -> RpcResult<proto::ServiceLevelsResponse> {
        self.admit(&request)?;
        Ok(Response::new(self.state.daemon.service_levels.lock().clone()))
    }
}

fn caller<T>(request: &Request<T>) -> Result<Caller, Status> {
    let caller = request.extensions().get::<Caller>();
    caller.copied().ok_or_else(|| Status::internal("a call came past the passport check"))
}

fn malformed(error: Malformed) -> Status {
    Status::invalid_argument(error.to_string())
}

/// openraft refuses only when it has stopped; the alarm has the reason.
fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("raft has stopped: {error}"))
}
