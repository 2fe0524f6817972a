//! gRPC clients of a node or an edge, and the requests that many tests send.

use std::net::SocketAddr;

use meridian_client::{Keepalive, Options};
use meridian_model::KeyHash;
use meridian_proto::admin::admin_service_client::AdminServiceClient;
use meridian_proto::admin::*;
use meridian_proto::admin_v2::{WriteRequest, WriteResponse};
use meridian_proto::config::config_service_client::ConfigServiceClient;
use meridian_proto::config::{
    Format, GetConfigRequest, GetConfigResponse, Release, WatchConfigRequest, WatchConfigResponse,
};
use meridian_proto::statsig::ConfigSpecRequest;
use meridian_proto::statsig::config_spec_request::ApiVersion;
use meridian_proto::statsig::statsig_forward_proxy_client::StatsigForwardProxyClient;
use meridian_testing::DEADLINE;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status, Streaming};

use crate::node::{KEY, accepting_all, bearing, next, operator, write_document};

/// Each call opens its own connection.
pub(crate) trait GrpcServer {
    fn grpc_address(&self) -> SocketAddr;

    fn channel(&self) -> Channel {
        Endpoint::from_shared(format!("http://{}", self.grpc_address())).unwrap().connect_lazy()
    }

    fn admin_v2(&self) -> meridian_proto::admin_v2::admin_service_client::AdminServiceClient<Channel> {
        meridian_proto::admin_v2::admin_service_client::AdminServiceClient::new(self.channel())
    }

    fn admin(&self) -> AdminServiceClient<Channel> {
        AdminServiceClient::new(self.channel())
    }

    fn config(&self) -> ConfigServiceClient<Channel> {
        ConfigServiceClient::new(self.channel())
    }

    fn statsig(&self) -> StatsigForwardProxyClient<Channel> {
        StatsigForwardProxyClient::new(self.channel())
    }

    async fn add_project(&self, project: &str) {
        let request = CreateProjectRequest { project: project.to_owned(), ..Default::default() };
        self.admin().create_project(operator(request)).await.unwrap();
    }

    /// Creates a project with the environment `live` and one key.
    async fn add_tenant(&self, project: &str, secret: &str) {
        self.add_project(project).await;
        let project = || project.to_owned();
        let request =
            CreateEnvironmentRequest { project: project(), environment: live(), ..Default::default() };
        self.admin().create_environment(operator(request)).await.unwrap();
        self.add_key(CreateKeyRequest { project: project(), ..new_key(secret, None) }).await;
    }

    async fn add_key(&self, request: CreateKeyRequest) -> SdkKey {
        self.admin().create_key(operator(request)).await.unwrap().into_inner().key.unwrap()
    }

    async fn revoke(&self, secret: &str) {
        let request = RevokeKeyRequest { id: KeyHash::of(secret).id().to_string(), ..Default::default() };
        self.admin().revoke_key(operator(request)).await.unwrap();
    }

    async fn add_operator(&self, token: &str, role: Role, projects: &[&str]) -> Operator {
        let made = self.admin().create_operator(operator(new_operator(token, role, projects))).await;
        made.unwrap().into_inner().operator.unwrap()
    }

    async fn submit(&self, request: WriteRequest) -> Result<WriteResponse, Status> {
        self.admin_v2().write(operator(request)).await.map(tonic::Response::into_inner)
    }

    /// Publishes to `shop/live`, accepting another format and an empty document.
    async fn publish(&self, format: Format, document: &str) -> Release {
        self.submit(accepting_all(write_document(format, document))).await.unwrap().release.unwrap()
    }

    /// Fetches `shop/live`.
    async fn read(&self, credential: &str) -> Result<GetConfigResponse, Code> {
        let request = GetConfigRequest { project: shop(), environment: live(), ..Default::default() };
        let response = self.config().get_config(bearing(request, credential)).await;
        response.map(tonic::Response::into_inner).map_err(|status| status.code())
    }

    async fn reads(&self, credential: &str) -> Result<(), Code> {
        self.read(credential).await.map(drop)
    }

    /// The served version of `shop/live`, or 0 if the read fails.
    async fn version(&self) -> u64 {
        self.read(KEY).await.map_or(0, |response| response.release.unwrap().version)
    }

    /// Watches `shop/live`.
    async fn watch(&self, credential: &str) -> Streaming<WatchConfigResponse> {
        let request = WatchConfigRequest { project: shop(), environment: live(), ..Default::default() };
        self.config().watch_config(bearing(request, credential)).await.unwrap().into_inner()
    }
}

/// The options of a client that waits for a slow node.
pub(crate) fn patient(credential: &str, nodes: impl IntoIterator<Item = SocketAddr>) -> Options {
    Options {
        token: Some(credential.into()),
        deadline: DEADLINE,
        attempt_timeout: DEADLINE,
        keepalive: Keepalive { timeout: DEADLINE, ..Keepalive::default() },
        ..Options::new(nodes.into_iter().map(Into::into))
    }
}

pub(crate) fn shop() -> String {
    "shop".to_owned()
}

pub(crate) fn live() -> String {
    "live".to_owned()
}

pub(crate) fn new_key(secret: &str, valid_for_ms: Option<u64>) -> CreateKeyRequest {
    let secret = secret.to_owned();
    CreateKeyRequest { project: shop(), environment: live(), secret, valid_for_ms, ..Default::default() }
}

/// The operator is named after the token.
pub(crate) fn new_operator(token: &str, role: Role, projects: &[&str]) -> CreateOperatorRequest {
    let (name, token) = (token.to_owned(), token.to_owned());
    let projects = projects.iter().map(|project| (*project).to_owned()).collect();
    CreateOperatorRequest { name, role: role.into(), projects, token, ..Default::default() }
}

/// With `since_time`, the SDK holds a project, so a release in another format is not an error.
pub(crate) fn spec_request(key: &str, since_time: Option<u64>) -> ConfigSpecRequest {
    let version = Some(ApiVersion::V2.into());
    ConfigSpecRequest { sdk_key: key.to_owned(), since_time, version, zstd_dict_id: None }
}

#[track_caller]
pub(crate) fn assert_refused(status: &Status, code: Code, says: &str) {
    assert_eq!(status.code(), code, "{status}");
    assert!(status.message().contains(says), "{:?} should contain {says:?}", status.message());
}

/// Returns the stream of a successful call after its first message.
pub(crate) async fn past_first<T>(call: Result<tonic::Response<Streaming<T>>, Status>) -> Streaming<T> {
    let mut stream = call.unwrap().into_inner();
    next(&mut stream).await.unwrap();
    stream
}

/// Skips messages until the stream ends.
pub(crate) async fn end_of<T>(stream: &mut Streaming<T>) -> Status {
    loop {
        if let Err(status) = next(stream).await {
            return status;
        }
    }
}
