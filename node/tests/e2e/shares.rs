//! One project floods the operators' API, and another one goes on working.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::{StreamExt as _, stream};
use http_body_util::StreamBody;
use meridian_proto::admin::{
    CreateEnvironmentRequest, PublishRequest, TailEventsRequest, admin_service_client,
};
use meridian_proto::admin_v2::admin_service_client::AdminServiceClient;
use meridian_proto::admin_v2::write_request::What;
use meridian_proto::admin_v2::{GetProjectsRequest, ListChange, WriteRequest};
use meridian_proto::config::Format;
use serde_json::Value;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tower::ServiceExt as _;

use super::support::{Cluster, CommandOutput, admin, bearer, channel, file, meridian_with, until};

/// A project with the environment `live`, and the token of its admin.
struct Tenant<'a> {
    cluster: &'a Cluster,
    project: &'static str,
    token: String,
}

#[derive(Clone, Copy, Debug)]
enum Call {
    Publish,
    DryRun,
    Refused,
    Environment,
    Id,
}

/// Calls until it is dropped, and heeds no delay.
struct Flood {
    _clients: JoinSet<()>,
    sent: Arc<AtomicU64>,
}

impl<'a> Tenant<'a> {
    fn new(cluster: &'a Cluster, project: &'static str) -> Self {
        cluster.environment(project);
        let token =
            cluster.meridian(&["operator", "create", project, "--role", "admin", "--project", project]);
        Self { cluster, project, token: token.ok().trim().to_owned() }
    }

    fn run(&self, line: &str) -> CommandOutput {
        let variables = [("MERIDIAN_ENDPOINTS", self.cluster.solo()), ("MERIDIAN_TOKEN", &self.token)];
        meridian_with(&variables, &line.split_whitespace().collect::<Vec<_>>())
    }

    /// Each client repeats one of the calls.
    fn flood(&self, runtime: &Runtime, calls: &[Call], clients: usize) -> Flood {
        let sent = Arc::new(AtomicU64::new(0));
        let connections = (0..8).map(|_| runtime.block_on(channel(self.cluster.solo()))).collect::<Vec<_>>();
        let mut running = JoinSet::new();
        for (&call, connection) in calls.iter().cycle().zip(connections.iter().cycle()).take(clients) {
            let mut client = admin_service_client::AdminServiceClient::new(connection.clone());
            let mut writer = AdminServiceClient::new(connection.clone());
            let (project, token, sent) = (self.project, self.token.clone(), sent.clone());
            let calling = async move {
                loop {
                    let number = sent.fetch_add(1, Ordering::Relaxed);
                    let mut publish = publish(project, "live", number);
                    match call {
                        Call::DryRun => publish.validate_only = true,
                        Call::Refused => publish.expect_version = Some(u64::MAX),
                        Call::Publish | Call::Environment | Call::Id => {}
                    }
                    let _ = match call {
                        Call::Environment => {
                            let request = environment(project, &format!("e{number}"));
                            client.create_environment(bearer(&token, request)).await.map(drop)
                        }
                        Call::Id => {
                            let mut list = ListChange::default();
                            list.name = "many".to_owned();
                            list.added = number.to_be_bytes()[2..].to_vec().into();
                            let request = WriteRequest::new(project, "live", What::List(list));
                            writer.write(bearer(&token, request)).await.map(drop)
                        }
                        Call::Publish | Call::DryRun | Call::Refused => {
                            client.publish(bearer(&token, publish)).await.map(drop)
                        }
                    };
                }
            };
            running.spawn_on(calling, runtime.handle());
        }
        Flood { _clients: running, sent }
    }
}

fn publish(project: &str, environment: &str, number: u64) -> PublishRequest {
    PublishRequest {
        project: project.to_owned(),
        environment: environment.to_owned(),
        format: Format::Json.into(),
        document: format!("[{number}]").into(),
        ..Default::default()
    }
}

fn environment(project: &str, name: &str) -> CreateEnvironmentRequest {
    CreateEnvironmentRequest {
        project: project.to_owned(),
        environment: name.to_owned(),
        ..Default::default()
    }
}

#[test]
fn project_works_while_another_floods() {
    let cluster = Cluster::start(&["--regions", "solo"]);
    let [loud, calm] = ["loud", "calm"].map(|project| Tenant::new(&cluster, project));
    let runtime = Runtime::new().unwrap();
    let tail = |tenant: &Tenant<'_>| {
        let request = TailEventsRequest { project: tenant.project.to_owned(), after: Vec::new() };
        runtime
            .block_on(async { admin(cluster.solo()).await.tail_events(bearer(&tenant.token, request)).await })
    };
    let streams = (0..16).map(|_| tail(&loud).unwrap()).collect::<Vec<_>>();
    assert!(tail(&loud).unwrap_err().message().contains("too many open event streams of project loud"));
    tail(&calm).unwrap();
    drop(streams);

    let calls = [Call::Publish, Call::DryRun, Call::Refused, Call::Environment, Call::Id];
    let flood = loud.flood(&runtime, &calls, 64);
    until("the flood is under way", || flood.sent.load(Ordering::Relaxed) > 128);
    let document = file(r#"{"cart": {"enabled": true}}"#);
    calm.run(&format!("publish calm/live {} --format json", document.path().display())).ok();
    calm.run("flag disable calm/live cart --now --reason broken").ok();
    let ids = file("u1\n");
    calm.run(&format!("list add calm/live blocked {}", ids.path().display())).says(&["1 added"]);
    drop(flood);

    let records = calm.run("audit tail --output json").ok();
    let action = |line: &str| serde_json::from_str::<Value>(line).unwrap()["action"].clone();
    let actions = records.lines().map(action).collect::<Vec<_>>();
    assert_eq!(actions[actions.len() - 3..], ["publish", "publish-now", "change-id-list"]);
    cluster.meridian(&["audit", "verify"]).ok();
}

#[test]
fn request_bytes_of_a_project_leave_capacity_for_another() {
    let cluster = Cluster::start(&["--regions", "solo"]);
    let [loud, calm] = ["loud", "calm"].map(|project| Tenant::new(&cluster, project));
    let tokens =
        (0..5).map(|nth| loud.run(&format!("operator create ci-{nth} --role publisher --project loud")).ok());
    let tokens = tokens.collect::<Vec<_>>();
    let runtime = Runtime::new().unwrap();
    let channel = runtime.block_on(channel(cluster.solo()));
    // Each upload declares 4 MiB and then stalls. Together they would take more than the node has.
    let mut uploads = JoinSet::new();
    for token in tokens.iter().cycle().take(20) {
        let prefix = hyper::body::Frame::data(bytes::Bytes::from_static(&[0, 0, 0x40, 0, 0]));
        let body = StreamBody::new(stream::iter([Ok::<_, Infallible>(prefix)]).chain(stream::pending()));
        let request = hyper::Request::post("/meridian.admin.v1.AdminService/Publish")
            .header("content-type", "application/grpc")
            .header("authorization", format!("Bearer {}", token.trim()));
        let request = request.body(tonic::body::Body::new(body)).unwrap();
        uploads.spawn_on(channel.clone().oneshot(request), runtime.handle());
    }
    for _ in 0..12 {
        let response = runtime.block_on(uploads.join_next()).unwrap().unwrap().unwrap();
        let status = tonic::Status::from_header_map(response.headers()).unwrap();
        assert!(status.message().contains("has too many request bytes"), "{status}");
    }
    let document = file(format!("[{}0]", "0,".repeat(50_000)));
    calm.run(&format!("publish calm/live {} --format json", document.path().display())).ok();
}

#[test]
fn node_tells_a_project_what_it_holds_and_nothing_of_others() {
    let cluster = Cluster::start(&["--regions", "solo"]);
    let [shop, blog] = ["shop", "blog"].map(|project| Tenant::new(&cluster, project));
    for (tenant, ids) in [(&shop, "u1\nu2\n"), (&blog, "u3\n")] {
        let ids = file(ids);
        tenant.run(&format!("list add {}/live blocked {}", tenant.project, ids.path().display())).ok();
    }
    let mut request = GetProjectsRequest::default();
    request.projects = ["blog", "shop", "Not a name", "wiki"].map(str::to_owned).into();
    let found = Runtime::new().unwrap().block_on(async {
        let mut client = AdminServiceClient::new(channel(cluster.solo()).await);
        client.get_projects(bearer(&shop.token, request)).await.unwrap().into_inner()
    });
    assert_eq!(found.projects.iter().map(|project| &*project.name).collect::<Vec<_>>(), ["shop"]);
    let own = &found.usage["shop"];
    assert_eq!((found.usage.len(), own.environments, own.lists, own.ids), (1, 1, 1, 2));
    assert_eq!(found.total.unwrap().ids, 3);
}
