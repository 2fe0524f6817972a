//! The peer client: openraft's network traits over gRPC.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt as _, Stream, StreamExt as _, stream};
use meridian_proto::raft as proto;
use meridian_proto::raft::peer_service_client::PeerServiceClient;
use openraft::OptionalSend;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::v2::RaftNetworkV2;
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use parking_lot::Mutex;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::dial::{CertificateSlot, Dialler, Expected};
use super::drill::{self, Drills};
use super::failure_detector::FailureDetector;
use super::identity::{IdentityInterceptor, LocalIdentity};
use super::piggyback::piggyback_commits;
use super::reversion::ReversionLog;
use super::route::Routes;
use super::snapshot::{self, Sending};
use super::tls::PeerTls;
use super::{BULK, CONTROL, MAX_MESSAGE_BYTES};
use crate::failpoint::planted;
use crate::storage::snapshot::{Snapshot, SnapshotFile};
use crate::timing::Timing;
use crate::types::{Member, TypeConfig, Vote};
use crate::wire::{MalformedError, Wire};

pub(crate) type Client = PeerServiceClient<InterceptedService<Channel, IdentityInterceptor>>;

type RpcError = RPCError<TypeConfig>;

/// Bounds the opening of an append stream. Appends in it have no deadline: HTTP/2 keepalive detects a dead
/// peer, and resending would not help a peer whose disk is stuck.
const OPEN_STREAM_TIMEOUT: Duration = Duration::from_secs(3);

/// Asking a node to take over must not hang on a dead one. Slow timers lengthen it to a lease.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// Fills a packet of 1,500 bytes, which a path with a wrong MTU loses. It is twice that, because h2 may make two writes of it.
const PADDING: &[u8] = &[0; 3_000];

/// All connections to other nodes, kept open between uses. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Peers {
    identity: LocalIdentity,
    dialler: Dialler,
    /// One for each contacted member. [`Peers::update`] drops members that left.
    links: Arc<Mutex<HashMap<u64, Arc<Link>>>>,
    pub(crate) sending: Sending,
    pub(crate) drills: Drills,
    pub(crate) detector: Arc<FailureDetector>,
}

/// The connections to one peer. Holders of a link follow the peer to a new address.
#[derive(Debug)]
struct Link {
    incarnation: [u8; 16],
    gate: drill::PeerGate,
    reversions: ReversionLog,
    connections: Mutex<Connections>,
}

/// The three connections to one address.
#[derive(Debug)]
struct Connections {
    address: String,
    control: Client,
    append: Client,
    snapshot: Client,
}

impl Peers {
    pub(crate) fn new(identity: LocalIdentity, tls: Option<PeerTls>, timing: Timing) -> Self {
        let cluster_id = identity.cluster_id.clone();
        let lease = Duration::from_millis(timing.election_timeout_max_ms);
        let dialler = Dialler { cluster_id, tls, voters: Arc::default(), routes: Routes::default(), lease };
        let drills = Drills::new(identity.node_id);
        Self {
            identity,
            dialler,
            links: Arc::default(),
            sending: Sending::default(),
            drills,
            detector: Arc::new(FailureDetector::new(timing)),
        }
    }

    pub(super) fn cluster_id(&self) -> &str {
        &self.identity.cluster_id
    }

    pub(crate) fn routes(&self) -> &Routes {
        &self.dialler.routes
    }

    pub(crate) fn authorities(&self) -> Vec<meridian_proto::raft::TrustedAuthority> {
        self.dialler.tls.as_ref().map(|tls| tls.configs().authorities.clone()).unwrap_or_default()
    }

    pub(super) fn has_learner_authorities(&self) -> bool {
        self.dialler.tls.as_ref().is_some_and(|tls| tls.configs().voters.is_some())
    }

    /// New connections to these nodes need the certificate of a voter.
    pub(super) fn set_voters(&self, voters: impl Iterator<Item = u64>) {
        *self.dialler.voters.lock() = voters.collect();
    }

    pub(crate) fn control(&self, node_id: u64, member: &Member) -> Client {
        self.link(node_id, member).connections.lock().control.clone()
    }

    pub(crate) async fn status(
        &self,
        node_id: u64,
        member: &Member,
    ) -> Result<proto::StatusResponse, Status> {
        Ok(self.control(node_id, member).status(proto::StatusRequest::default()).await?.into_inner())
    }

    /// Takes the snapshots' connection, because a lost packet must not hold up votes or entries.
    pub(crate) async fn padded_status(
        &self,
        node_id: u64,
        member: &Member,
    ) -> Result<proto::StatusResponse, Status> {
        let mut client = self.link(node_id, member).connections.lock().snapshot.clone();
        Ok(client.status(proto::StatusRequest { padding: PADDING.into() }).await?.into_inner())
    }

    pub(super) fn append(&self, node_id: u64, member: &Member) -> Client {
        self.link(node_id, member).connections.lock().append.clone()
    }

    /// Those of these peers that have recently lacked entries which they had acknowledged.
    pub(crate) fn reverted(&self, peers: impl Iterator<Item = u64>) -> Vec<u64> {
        let links = self.links.lock();
        peers.filter(|id| links.get(id).is_some_and(|link| link.reversions.is_recent())).collect()
    }

    /// Applies address changes and drops the links to former members. A connection closes with its last user.
    pub(super) fn update<'m>(&self, member: impl Fn(u64) -> Option<&'m Member>) {
        self.detector.retain(|node_id| member(node_id).is_some());
        let mut links = self.links.lock();
        links.retain(|node_id, link| match member(*node_id) {
            Some(member) if member.incarnation == link.incarnation => {
                self.update_address(link, *node_id, member);
                true
            }
            _ => false,
        });
    }

    fn update_address(&self, link: &Link, node_id: u64, member: &Member) {
        let mut connections = link.connections.lock();
        if connections.address != member.peer_address {
            *connections = self.connect(node_id, member);
        }
    }

    /// Returns a client for a node of unknown incarnation, which accepts only `Identify` and `Join`.
    pub(crate) fn by_address(&self, node_id: u64, address: &str) -> Client {
        let interceptor = IdentityInterceptor::new(&self.identity, Some(node_id), None);
        client(self.dialler.channel(address, Expected::Node(node_id), CONTROL), interceptor)
    }

    /// Returns a client for an unknown node, which accepts only `Identify`, and the slot for its certificate.
    pub(crate) fn unidentified(&self, address: &str) -> (Client, CertificateSlot) {
        let (interceptor, shown) =
            (IdentityInterceptor::new(&self.identity, None, None), CertificateSlot::default());
        (client(self.dialler.channel(address, Expected::AnyNode(shown.clone()), CONTROL), interceptor), shown)
    }

    fn connect(&self, node_id: u64, member: &Member) -> Connections {
        let interceptor = IdentityInterceptor::new(&self.identity, Some(node_id), Some(member.incarnation));
        let interceptor = interceptor.with_gate(self.drills.gate(node_id));
        let address = &member.peer_address;
        let connect = |keepalive| {
            client(self.dialler.channel(address, Expected::Node(node_id), keepalive), interceptor.clone())
        };
        Connections {
            address: address.clone(),
            control: connect(CONTROL),
            append: connect(BULK),
            snapshot: connect(BULK),
        }
    }

    fn link(&self, node_id: u64, member: &Member) -> Arc<Link> {
        let mut links = self.links.lock();
        if let Some(link) = links.get(&node_id)
            && link.incarnation == member.incarnation
        {
            self.update_address(link, node_id, member);
            return link.clone();
        }
        let link = Arc::new(Link {
            incarnation: member.incarnation,
            gate: self.drills.gate(node_id),
            reversions: ReversionLog::new(node_id),
            connections: Mutex::new(self.connect(node_id, member)),
        });
        links.insert(node_id, link.clone());
        link
    }
}

fn client(channel: Channel, interceptor: IdentityInterceptor) -> Client {
    PeerServiceClient::with_interceptor(channel, interceptor)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}

/// Gives openraft its [`Peer`]s.
pub(crate) struct PeerFactory {
    pub(crate) peers: Peers,
    pub(crate) lease: Duration,
}

impl PeerFactory {
    fn peer(&self, node_id: u64, member: &Member, pipelined: bool) -> Peer {
        let Self { peers, lease } = self;
        Peer {
            link: peers.link(node_id, member),
            pipelined,
            sending: peers.sending.clone(),
            lease: *lease,
            acknowledged: None,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for PeerFactory {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, node: &Member) -> Peer {
        self.peer(target, node, true)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Member) -> Peer {
        self.peer(target, node, false)
    }
}

/// openraft's handle to a [`Link`].
#[derive(Debug)]
pub(crate) struct Peer {
    link: Arc<Link>,
    /// Replication streams its appends; heartbeats are single calls on the control connection.
    pipelined: bool,
    sending: Sending,
    lease: Duration,
    /// The last index that the append streams have stored. openraft makes new handles for each term.
    acknowledged: Option<u64>,
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = SnapshotFile;

    /// Sends a heartbeat. openraft counts a late answer from the sending, so the answer is of use for one lease.
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RpcError> {
        let mut client = self.link.connections.lock().control.clone();
        let answer = within(self.lease, client.append(request.into_message())).await?;
        let result = AppendResult::from_message(answer).map_err(malformed)?;
        // A heartbeat names an entry that the follower has acknowledged.
        if let Err(AppendError::Conflict { log_id, .. }) = &result {
            self.link.reversions.note(log_id.index);
        }
        Ok(result)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<TypeConfig>, RpcError>>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        if planted("ack-before-quorum") {
            let end = |request: AppendEntriesRequest<TypeConfig>| {
                request.entries.last().map(|last| last.log_id).or(request.prev_log_id)
            };
            return Box::pin(async move { Ok(Box::pin(requests.map(end).map(Ok).map(Ok)) as _) });
        }
        if !self.pipelined {
            return stream_append_sequential(self, requests, option);
        }
        let mut client = self.link.connections.lock().append.clone();
        Box::pin(async move {
            let call = client.append_stream(piggyback_commits(requests).map(Wire::into_message));
            let responses = within(OPEN_STREAM_TIMEOUT, call).await?;
            let Link { gate, reversions, .. } = &*self.link;
            let acknowledged = &mut self.acknowledged;
            let results = stream::try_unfold(responses, move |mut responses| async move {
                let response = tokio::select! {
                    response = responses.message() => response,
                    cut = gate.closed() => Err(cut),
                };
                let Some(message) = response.map_err(rpc_error)? else { return Ok(None) };
                Ok::<_, RpcError>(Some((AppendResult::from_message(message).map_err(malformed)?, responses)))
            });
            let results = results.inspect(move |result| match result {
                Ok(Ok(stored)) => *acknowledged = stored.map(|log_id| log_id.index),
                Ok(Err(AppendError::Conflict { log_id, .. })) => {
                    if acknowledged.take_if(|index| log_id.index <= *index).is_some() {
                        reversions.note(log_id.index);
                    }
                }
                Ok(Err(AppendError::HigherVote(_))) | Err(_) => {}
            });
            Ok(Box::pin(results) as BoxStream<'s, _>)
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let mut client = self.link.connections.lock().control.clone();
        let answer = within(option.hard_ttl(), client.vote(request.into_message())).await?;
        VoteResponse::from_message(answer).map_err(malformed)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let mut client = self.link.connections.lock().control.clone();
        let answer = within(option.hard_ttl(), client.pre_vote(request.into_message())).await?;
        VoteResponse::from_message(answer).map_err(malformed)
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        let mut client = self.link.connections.lock().control.clone();
        let answer =
            within(TRANSFER_TIMEOUT.max(self.lease), client.transfer_leader(request.into_message())).await?;
        match answer.refused {
            refused if refused.is_empty() => Ok(Ok(())),
            refused => Err(RPCError::Network(NetworkError::from_string(refused))),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let client = self.link.connections.lock().snapshot.clone();
        tokio::select! {
            closed = cancel => Err(closed.into()),
            cut = self.link.gate.closed() => Err(rpc_error(cut).into()),
            sent = snapshot::send(client, vote, snapshot, &self.sending) => {
                Ok(SnapshotResponse::new(sent.map_err(rpc_error)?))
            }
        }
    }

    /// Starts short for a restarting peer, and grows to one second for a dead one.
    fn backoff(&self) -> Option<Backoff> {
        let growing = [50, 100, 200, 400].into_iter().chain(std::iter::repeat(1_000));
        Some(Backoff::new(growing.map(Duration::from_millis)))
    }
}

async fn within<T>(
    budget: Duration,
    call: impl Future<Output = Result<tonic::Response<T>, Status>> + Send,
) -> Result<T, RpcError> {
    match tokio::time::timeout(budget, call.boxed()).await {
        Ok(answer) => Ok(answer.map_err(rpc_error)?.into_inner()),
        Err(_) => Err(rpc_error(Status::deadline_exceeded(format!("no answer within {budget:?}")))),
    }
}

/// openraft backs off after `Unreachable`, and retries soon after `Network`.
fn rpc_error(status: Status) -> RpcError {
    match status.code() {
        // The peer is down or refuses this node. Neither changes quickly.
        Code::Unavailable
        | Code::FailedPrecondition
        | Code::InvalidArgument
        | Code::PermissionDenied
        | Code::Unimplemented => RPCError::Unreachable(Unreachable::new(&status)),
        _ => RPCError::Network(NetworkError::new(&status)),
    }
}

fn malformed(error: MalformedError) -> RpcError {
    RPCError::Network(NetworkError::new(&error))
}

/// Finds a node in the membership that a peer reported.
pub(crate) fn member_of(answer: &proto::IdentifyResponse, node_id: u64) -> Option<&proto::Member> {
    answer.members.iter().find(|member| member.id == node_id)
}
