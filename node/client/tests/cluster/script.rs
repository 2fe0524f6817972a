//! A scripted node. It serves the real contracts and records its requests.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use meridian_client::Endpoint;
use meridian_client::forward::FORWARD_TO;
use meridian_proto::admin::admin_service_server::{AdminService, AdminServiceServer};
use meridian_proto::admin::*;
use meridian_proto::admin_v2 as v2;
use meridian_proto::config::config_service_server::{ConfigService, ConfigServiceServer};
use meridian_proto::config::*;
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, JoinSet};
use tokio_stream::wrappers::{ReceiverStream, UnboundedReceiverStream};
use tokio_stream::{Stream, StreamExt as _};
use tonic::{Code, Request, Response, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

/// A node's reaction to a call.
#[derive(Clone, Default)]
pub(crate) enum Act {
    /// Answers; a publish is version 1.
    #[default]
    Serve,
    /// Answers after a while.
    Late(Duration),
    /// Refuses as a follower, with an optional leader hint.
    Follow(Option<String>),
    /// Serves a call that asks it to forward to this leader, and names the leader to any other.
    Forward(String),
    /// Never answers.
    Hang,
    /// Answers with this status.
    Say(Status),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Asked {
    pub(crate) call: &'static str,
    pub(crate) request_id: String,
    pub(crate) authorization: Option<String>,
}

/// A stream message. An error ends the stream.
pub(crate) type Push = Result<WatchConfigResponse, Status>;

pub(crate) struct Node {
    pub(crate) endpoint: Endpoint,
    pub(crate) address: SocketAddr,
    state: Arc<State>,
    /// Owns the listener and all connections.
    accepting: JoinHandle<()>,
}

#[derive(Default)]
struct State {
    act: Mutex<Act>,
    asked: Mutex<Vec<Asked>>,
    since: Mutex<Vec<u64>>,
    reports: Mutex<Vec<(u64, Option<String>)>>,
    /// The answers to the next reports, last first. `Code::Ok` says that the report is not counted.
    report_faults: Mutex<Vec<tonic::Code>>,
    patch: Mutex<Bytes>,
    connections: AtomicUsize,
    config: Mutex<(u64, Bytes)>,
    region: Mutex<String>,
    demands: Mutex<Vec<Demand>>,
    backup: Mutex<Vec<Result<BackupPart, Status>>>,
    /// One stream's worth of messages per connection of a watcher, in order.
    streams: Mutex<Vec<mpsc::Receiver<Push>>>,
}

impl Node {
    pub(crate) fn serve<S>(
        address: SocketAddr,
        mut incoming: impl Stream<Item = io::Result<S>> + Send + Unpin + 'static,
        act: Act,
    ) -> Self
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let config = Mutex::new((1, document(1).into()));
        let state = Arc::new(State { act: Mutex::new(act), config, ..State::default() });
        let (to_server, pipes) = mpsc::unbounded_channel();
        let server = tonic::transport::Server::builder()
            .add_service(AdminServiceServer::from_arc(state.clone()))
            .add_service(v2::admin_service_server::AdminServiceServer::from_arc(state.clone()))
            .add_service(ConfigServiceServer::from_arc(state.clone()));
        tokio::spawn(server.serve_with_incoming(UnboundedReceiverStream::new(pipes)));
        let counting = state.clone();
        let accepting = tokio::spawn(async move {
            // The server gets only pipes, because its tasks would keep the sockets of a killed node open.
            let mut connections = JoinSet::new();
            while let Some(Ok(mut socket)) = incoming.next().await {
                counting.connections.fetch_add(1, Ordering::Relaxed);
                let (mut near, far) = tokio::io::duplex(64 << 10);
                to_server.send(io::Result::Ok(far)).unwrap();
                connections.spawn(async move { tokio::io::copy_bidirectional(&mut socket, &mut near).await });
            }
        });
        Self { endpoint: address.into(), address, state, accepting }
    }

    /// The reported versions, each with the reason of its rejection.
    pub(crate) fn reports(&self) -> Vec<(u64, Option<String>)> {
        self.state.reports.lock().unwrap().clone()
    }

    pub(crate) fn loses_reports(&self, faults: Vec<tonic::Code>) {
        *self.state.report_faults.lock().unwrap() = faults;
    }

    pub(crate) fn in_region(&self, region: &str) -> Endpoint {
        *self.state.region.lock().unwrap() = region.to_owned();
        format!("{region}={}", self.address).parse().unwrap()
    }

    /// Sets the config that fetches return.
    pub(crate) fn serves(&self, version: u64, document: impl Into<Bytes>) {
        *self.state.config.lock().unwrap() = (version, document.into());
    }

    /// Sends this instead of documents, to readers who take patches.
    pub(crate) fn sends_patch(&self, patch: &'static [u8]) {
        *self.state.patch.lock().unwrap() = patch.into();
    }

    pub(crate) fn sends_backup(&self, parts: Vec<Result<BackupPart, Status>>) {
        *self.state.backup.lock().unwrap() = parts;
    }

    pub(crate) fn will(&self, act: Act) {
        *self.state.act.lock().unwrap() = act;
    }

    /// Starts to serve after it has received this many requests.
    pub(crate) async fn serve_after(&self, requests: usize) {
        while self.asked().len() < requests {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        self.will(Act::Serve);
    }

    pub(crate) fn asked(&self) -> Vec<Asked> {
        self.state.asked.lock().unwrap().clone()
    }

    pub(crate) fn connections(&self) -> usize {
        self.state.connections.load(Ordering::Relaxed)
    }

    /// The versions with which watches began.
    pub(crate) fn since(&self) -> Vec<u64> {
        self.state.since.lock().unwrap().clone()
    }

    pub(crate) fn demands(&self) -> Vec<Demand> {
        self.state.demands.lock().unwrap().clone()
    }

    /// Serves the next watch from what is sent here; dropping the sender ends the stream.
    pub(crate) fn next_stream(&self) -> mpsc::Sender<Push> {
        let (sender, receiver) = mpsc::channel(16);
        self.state.streams.lock().unwrap().push(receiver);
        sender
    }

    /// Like [`Self::next_stream`], with these versions already queued.
    pub(crate) fn pushes(&self, versions: &[u64]) -> mpsc::Sender<Push> {
        let stream = self.next_stream();
        for version in versions {
            stream.try_send(pushed(*version)).unwrap();
        }
        stream
    }

    pub(crate) fn kill(&mut self) {
        self.accepting.abort();
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

pub(crate) fn document(version: u64) -> String {
    format!(r#"{{"version":{version}}}"#)
}

pub(crate) fn release(version: u64) -> Release {
    let digest = hex::encode(Sha256::digest(document(version)));
    Release { version, digest, ..Release::default() }
}

pub(crate) fn pushed(version: u64) -> Push {
    let document = document(version).into();
    Ok(WatchConfigResponse { release: Some(release(version)), document, ..WatchConfigResponse::default() })
}

/// A message with nothing but the freshness.
pub(crate) fn stamp(staleness_ms: u64) -> Push {
    let freshness = Freshness { staleness_ms: Some(staleness_ms), ..Freshness::default() };
    let freshness = Some(freshness);
    Ok(WatchConfigResponse { freshness, not_modified: true, ..WatchConfigResponse::default() })
}

/// The refusal of a node at this version that misses a consistency requirement.
pub(crate) fn stale(version: u64) -> Status {
    let freshness = Freshness { fresh_as_of_ms: version * 1_000, ..Freshness::default() };
    let stale = Stale { freshness: Some(freshness), version, reason: format!("only at {version}") };
    detailed(Code::FailedPrecondition, "meridian.config.v1.Stale", &stale)
}

/// The refusal of a node that has heard from no leader for this time.
pub(crate) fn cut_off(staleness_ms: u64) -> Status {
    let degraded = "has heard from no leader".to_owned();
    let freshness = Freshness { staleness_ms: Some(staleness_ms), degraded, ..Freshness::default() };
    let stale = Stale { freshness: Some(freshness), ..Stale::default() };
    detailed(Code::FailedPrecondition, "meridian.config.v1.Stale", &stale)
}

pub(crate) fn refused(code: Code, reason: &str) -> Status {
    let refusal = Refusal { reason: reason.to_owned(), ..Refusal::default() };
    detailed(code, "meridian.admin.v1.Refusal", &refusal)
}

/// A refusal with a retry-after.
pub(crate) fn limited(reason: &str, retry_after: Duration) -> Status {
    let mut details = ErrorDetails::with_error_info(reason, "meridian", []);
    details.set_retry_info(Some(retry_after));
    Status::with_error_details(Code::ResourceExhausted, format!("no room: {reason}"), details)
}

fn detailed(code: Code, name: &str, message: &impl prost::Message) -> Status {
    let type_url = format!("type.googleapis.com/{name}");
    let any = prost_types::Any { type_url, value: message.encode_to_vec() };
    let details = tonic_types::Status { code: code.into(), message: "no".into(), details: vec![any] };
    Status::with_details(code, "no", details.encode_to_vec().into())
}

impl State {
    async fn act<M>(
        &self,
        call: &'static str,
        request: &Request<M>,
        request_id: String,
    ) -> Result<(), Status> {
        let authorization = request.metadata().get("authorization");
        let authorization = authorization.map(|value| value.to_str().unwrap().to_owned());
        self.asked.lock().unwrap().push(Asked { call, request_id, authorization });
        let asks_for = |leader: &str| request.metadata().get(FORWARD_TO).is_some_and(|asked| asked == leader);
        let act = match self.act.lock().unwrap().clone() {
            Act::Forward(leader) if !asks_for(&leader) => Act::Follow(Some(leader)),
            act => act,
        };
        match act {
            Act::Serve | Act::Forward(_) => Ok(()),
            Act::Late(delay) => {
                tokio::time::sleep(delay).await;
                Ok(())
            }
            Act::Hang => std::future::pending().await,
            Act::Say(status) => Err(status),
            Act::Follow(leader) => {
                let mut status = Status::unavailable("this node does not lead");
                if let Some(leader) = leader {
                    status.metadata_mut().insert("meridian-leader", leader.parse().unwrap());
                }
                Err(status)
            }
        }
    }
}

/// The admin service, each call with its answer; `id` names where the message holds its request id.
macro_rules! admin_service {
    ($($name:ident($request:ty $(, id $id:ident)?) -> $answer:ty = $make:expr;)*) => {
        #[tonic::async_trait]
        impl AdminService for State {
            $(async fn $name(&self, request: Request<$request>) -> Result<Response<$answer>, Status> {
                let id = String::new() $(+ &request.get_ref().$id)?;
                self.act(stringify!($name), &request, id).await?;
                Ok(Response::new($make))
            })*

            async fn publish(&self, request: Request<PublishRequest>) -> Result<Response<PublishResponse>, Status> {
                self.act("publish", &request, request.get_ref().request_id.clone()).await?;
                Ok(Response::new(PublishResponse { release: Some(release(1)), ..Default::default() }))
            }

            type BackupStream = tokio_stream::Iter<std::vec::IntoIter<Result<BackupPart, Status>>>;

            async fn backup(
                &self,
                request: Request<BackupRequest>,
            ) -> Result<Response<Self::BackupStream>, Status> {
                self.act("backup", &request, String::new()).await?;
                Ok(Response::new(tokio_stream::iter(self.backup.lock().unwrap().clone())))
            }

            type GetIdListStream = tokio_stream::Empty<Result<IdListPart, Status>>;

            async fn get_id_list(
                &self,
                _: Request<GetIdListRequest>,
            ) -> Result<Response<Self::GetIdListStream>, Status> {
                Ok(Response::new(tokio_stream::empty()))
            }

            type TailEventsStream = ReceiverStream<Result<TailEventsResponse, Status>>;

            async fn tail_events(
                &self,
                request: Request<TailEventsRequest>,
            ) -> Result<Response<Self::TailEventsStream>, Status> {
                self.act("tail_events", &request, String::new()).await?;
                let TailEventsRequest { project, after } = request.into_inner();
                let after = after.first().map_or(0, |after| after.next);
                // One message, and then it breaks off; in a quiet project nothing more comes.
                let next = vec![EventPosition { node: 1, memory: 7, next: after + 1 }];
                let message = TailEventsResponse { next, ..Default::default() };
                let (events, stream) = mpsc::channel(2);
                events.try_send(Ok(message)).unwrap();
                match project.as_str() {
                    "quiet" => drop(tokio::spawn(async move { events.closed().await })),
                    _ => events.try_send(Err(Status::unavailable("gone"))).unwrap(),
                }
                Ok(Response::new(ReceiverStream::new(stream)))
            }
        }
    };
}

admin_service! {
    create_project(CreateProjectRequest, id request_id) -> CreateProjectResponse =
        CreateProjectResponse { project: Some(Project::default()) };
    list_projects(ListProjectsRequest) -> ListProjectsResponse =
        ListProjectsResponse { projects: vec![Project::default()] };
    create_environment(CreateEnvironmentRequest, id request_id) -> CreateEnvironmentResponse = Default::default();
    create_key(CreateKeyRequest, id request_id) -> CreateKeyResponse =
        CreateKeyResponse { key: Some(SdkKey::default()) };
    create_bound_key(CreateBoundKeyRequest) -> CreateBoundKeyResponse = Default::default();
    get_payload(GetPayloadRequest) -> GetConfigResponse = Default::default();
    list_key_targets(ListKeysRequest) -> ListKeyTargetsResponse = Default::default();
    list_keys(ListKeysRequest) -> ListKeysResponse = Default::default();
    revoke_key(RevokeKeyRequest, id request_id) -> RevokeKeyResponse =
        RevokeKeyResponse { key: Some(SdkKey::default()) };
    list_releases(ListReleasesRequest) -> ListReleasesResponse = Default::default();
    get_release(GetReleaseRequest) -> GetReleaseResponse = Default::default();
    cluster_status(ClusterStatusRequest) -> ClusterStatusResponse = Default::default();
    get_service_levels(GetServiceLevelsRequest) -> GetServiceLevelsResponse = Default::default();
    get_outcome(GetOutcomeRequest, id request_id) -> GetOutcomeResponse =
        GetOutcomeResponse { state: get_outcome_response::State::Done.into(), version: 7, time_ms: 8, ..Default::default() };
    change_members(ChangeMembersRequest) -> ChangeMembersResponse = Default::default();
    transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse = TransferLeaderResponse { leader: 2 };
    drain(DrainRequest, id request_id) -> DrainResponse = DrainResponse { nodes: vec![1] };
    get_placement(GetPlacementRequest) -> GetPlacementResponse =
        GetPlacementResponse { placement: Some(Placement::default()) };
    set_placement(SetPlacementRequest, id request_id) -> SetPlacementResponse =
        SetPlacementResponse { placement: Some(Placement { version: 1, ..Default::default() }) };
    list_events(ListEventsRequest) -> ListEventsResponse = ListEventsResponse { events: vec![Event::default()] };
    rotate_key(RotateKeyRequest, id request_id) -> RotateKeyResponse =
        RotateKeyResponse { key: Some(SdkKey::default()), old: Some(SdkKey::default()) };
    who_am_i(WhoAmIRequest) -> WhoAmIResponse = WhoAmIResponse { operator: Some(Operator::default()) };
    create_operator(CreateOperatorRequest, id request_id) -> CreateOperatorResponse =
        CreateOperatorResponse { operator: Some(Operator::default()) };
    get_last_use(GetLastUseRequest) -> GetLastUseResponse = Default::default();
    list_expired(ListExpiredRequest) -> ListExpiredResponse = Default::default();
    reinstate(ReinstateRequest, id request_id) -> ReinstateResponse = Default::default();
    list_operators(ListOperatorsRequest) -> ListOperatorsResponse = Default::default();
    revoke_operator(RevokeOperatorRequest, id request_id) -> RevokeOperatorResponse =
        RevokeOperatorResponse { operator: Some(Operator::default()) };
    rotate_operator(RotateOperatorRequest, id request_id) -> RotateOperatorResponse =
        RotateOperatorResponse { operator: Some(Operator::default()), old: Some(Operator::default()) };
    set_limit(SetLimitRequest, id request_id) -> SetLimitResponse =
        SetLimitResponse { limit: Some(Limit::default()) };
    list_limits(ListLimitsRequest) -> ListLimitsResponse = Default::default();
    set_rollout_policy(SetRolloutPolicyRequest, id request_id) -> SetRolloutPolicyResponse = Default::default();
    use_rollout_policy(UseRolloutPolicyRequest, id request_id) -> UseRolloutPolicyResponse = Default::default();
    list_rollouts(ListRolloutsRequest) -> ListRolloutsResponse = Default::default();
    change_rollout(ChangeRolloutRequest, id request_id) -> ChangeRolloutResponse = Default::default();
    list_objects(ListObjectsRequest) -> ListObjectsResponse = Default::default();
    get_objects(GetObjectsRequest) -> GetObjectsResponse = Default::default();
    list_references(ListReferencesRequest) -> ListReferencesResponse = Default::default();
    list_id_lists(ListIdListsRequest) -> ListIdListsResponse = Default::default();
    hold_drill(HoldDrillRequest) -> HoldDrillResponse = Default::default();
    list_audit(ListAuditRequest) -> ListAuditResponse = Default::default();
    verify_audit(VerifyAuditRequest) -> VerifyAuditResponse = Default::default();
}

/// Version 2 of the admin service. The listed calls have an empty answer.
macro_rules! admin_service_v2 {
    ($($name:ident($request:ident) -> $answer:ident;)*) => {
        #[tonic::async_trait]
        impl v2::admin_service_server::AdminService for State {
            $(async fn $name(&self, request: Request<v2::$request>) -> Result<Response<v2::$answer>, Status> {
                self.act(stringify!($name), &request, String::new()).await?;
                Ok(Response::new(Default::default()))
            })*

            async fn write(&self, request: Request<v2::WriteRequest>) -> Result<Response<v2::WriteResponse>, Status> {
                self.act("write", &request, request.get_ref().request_id.clone()).await?;
                let mut written = v2::WriteResponse::default();
                written.set_effect(v2::Effect::Released);
                written.release = Some(release(1));
                Ok(Response::new(written))
            }

            async fn issue_key(&self, request: Request<v2::IssueKeyRequest>) -> Result<Response<v2::IssueKeyResponse>, Status> {
                self.act("issue_key", &request, request.get_ref().base.clone().unwrap().request_id).await?;
                let mut issued = v2::IssueKeyResponse::default();
                issued.key = Some(SdkKey::default());
                Ok(Response::new(issued))
            }

            async fn describe_operators(
                &self,
                request: Request<v2::DescribeOperatorsRequest>,
            ) -> Result<Response<v2::DescribeOperatorsResponse>, Status> {
                self.act("describe_operators", &request, String::new()).await?;
                let mut described = v2::DescribeOperatorsResponse::default();
                described.operators.push_mut(Default::default()).base = Some(Operator::default());
                Ok(Response::new(described))
            }

            async fn issue_token(&self, request: Request<v2::IssueTokenRequest>) -> Result<Response<v2::IssueTokenResponse>, Status> {
                self.act("issue_token", &request, request.get_ref().base.clone().unwrap().request_id).await?;
                let mut issued = v2::IssueTokenResponse::default();
                issued.operator.get_or_insert_default().base = Some(Operator::default());
                Ok(Response::new(issued))
            }
        }
    };
}

admin_service_v2! {
    history(HistoryRequest) -> HistoryResponse;
    describe_objects(DescribeObjectsRequest) -> DescribeObjectsResponse;
    compare_objects(CompareObjectsRequest) -> CompareObjectsResponse;
    list_schemas(ListSchemasRequest) -> ListSchemasResponse;
    describe_use(DescribeUseRequest) -> DescribeUseResponse;
    try_user(TryUserRequest) -> TryUserResponse;
    get_projects(GetProjectsRequest) -> GetProjectsResponse;
    list_environments(ListEnvironmentsRequest) -> ListEnvironmentsResponse;
    amend(AmendRequest) -> AmendResponse;
    list_mirrors(ListMirrorsRequest) -> ListMirrorsResponse;
    report_look(ReportLookRequest) -> ReportLookResponse;
    finish_upgrade(FinishUpgradeRequest) -> FinishUpgradeResponse;
    describe_cluster(DescribeClusterRequest) -> DescribeClusterResponse;
    get_offer(GetOfferRequest) -> GetOfferResponse;
    get_progress(GetProgressRequest) -> GetProgressResponse;
    force_placement(ForcePlacementRequest) -> ForcePlacementResponse;
    set_policy(SetPolicyRequest) -> SetPolicyResponse;
    describe_rollouts(DescribeRolloutsRequest) -> DescribeRolloutsResponse;
    pass_check(PassCheckRequest) -> PassCheckResponse;
    list_key_kinds(ListKeyKindsRequest) -> ListKeyKindsResponse;
    delete(DeleteRequest) -> DeleteResponse;
    undelete(UndeleteRequest) -> UndeleteResponse;
    purge(PurgeRequest) -> PurgeResponse;
    list_deleted(ListDeletedRequest) -> ListDeletedResponse;
    set_issuer(SetIssuerRequest) -> SetIssuerResponse;
    set_issuer_rule(SetIssuerRuleRequest) -> SetIssuerRuleResponse;
    list_issuers(ListIssuersRequest) -> ListIssuersResponse;
    sign_out(SignOutRequest) -> SignOutResponse;
}

#[tonic::async_trait]
impl ConfigService for State {
    async fn get_config(
        &self,
        request: Request<GetConfigRequest>,
    ) -> Result<Response<GetConfigResponse>, Status> {
        self.demands.lock().unwrap().extend(request.get_ref().demand);
        self.act("get_config", &request, String::new()).await?;
        let (version, document) = self.config.lock().unwrap().clone();
        let region = self.region.lock().unwrap().clone();
        let freshness = Some(Freshness { region, ..Freshness::default() });
        let digest = hex::encode(Sha256::digest(&document));
        let release = Some(Release { version, digest, ..Release::default() });
        let patch = self.patch.lock().unwrap().clone();
        Ok(Response::new(if version <= request.get_ref().since_version {
            GetConfigResponse { release, freshness, not_modified: true, ..Default::default() }
        } else if request.get_ref().takes_patch && !patch.is_empty() {
            GetConfigResponse { release, freshness, patch, ..Default::default() }
        } else {
            GetConfigResponse { release, freshness, document, ..Default::default() }
        }))
    }

    async fn report_config(
        &self,
        request: Request<ReportConfigRequest>,
    ) -> Result<Response<ReportConfigResponse>, Status> {
        if let Some(code) = self.report_faults.lock().unwrap().pop() {
            let mut not_counted = Response::new(ReportConfigResponse {});
            not_counted.metadata_mut().insert("meridian-not-counted", "true".parse().unwrap());
            return if code == tonic::Code::Ok { Ok(not_counted) } else { Err(Status::new(code, "a fault")) };
        }
        let report = request.into_inner();
        self.reports.lock().unwrap().push((report.version, report.rejected));
        Ok(Response::new(ReportConfigResponse {}))
    }

    type WatchConfigStream = ReceiverStream<Push>;

    async fn watch_config(
        &self,
        request: Request<WatchConfigRequest>,
    ) -> Result<Response<Self::WatchConfigStream>, Status> {
        self.demands.lock().unwrap().extend(request.get_ref().demand);
        self.act("watch_config", &request, String::new()).await?;
        self.since.lock().unwrap().push(request.get_ref().since_version);
        let mut streams = self.streams.lock().unwrap();
        if streams.is_empty() {
            return Err(Status::unavailable("no stream is scripted"));
        }
        Ok(Response::new(ReceiverStream::new(streams.remove(0))))
    }
}
