//! A member forwards a command to a leader that the client cannot reach: once, and for one hop.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use futures::future::join_all;
use meridian_client::forward::{FORWARD_TO, FORWARDED_FOR};
use meridian_client::{Client, Error, Options, Resolver};
use meridian_proto::admin::{CreateProjectRequest, ListAuditRequest, Role};
use meridian_proto::admin_v2::admin_service_client::AdminServiceClient;
use meridian_proto::admin_v2::admin_service_server::{AdminService, AdminServiceServer};
use meridian_proto::admin_v2::amend_request::Amendment;
use meridian_proto::admin_v2::write_request::What;
use meridian_proto::admin_v2::{AmendRequest, Document, WriteRequest, WriteResponse};
use meridian_proto::config::Format;
use meridian_proto::formats::MAX_DOCUMENT_BYTES;
use meridian_testing::{DEADLINE, Port};
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::watch;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::metadata::MetadataMap;
use tonic::transport::Server;
use tonic::{Code, Request, Response, Status};

use crate::client::*;
use crate::daemon::{Cluster, Daemon, post, until};
use crate::node::{OPERATOR, bearing, operator, publish};

const REGIONS: [&str; 3] = ["a", "b", "c"];

const ID: &str = "67e55044-10b1-426f-9247-bb680e5fe0c8";

const FORWARDED: &str = "127.0.0.1 for 127.0.0.1";

fn by_name(grpc: SocketAddr) -> String {
    format!("localhost:{}", grpc.port())
}

/// A client that reaches only a follower. The names that the nodes advertise lead it to `elsewhere`.
async fn through_a_tunnel(cluster: &Cluster, elsewhere: SocketAddr, timeouts: Options) -> Client {
    let follower = &cluster.nodes[(cluster.leader().await + 1) % 3];
    let names = cluster.nodes.iter().map(|node| by_name(node.listen.grpc));
    let addresses = [follower.listen.grpc.to_string()].into_iter().chain(names);
    let options = Options {
        token: Some(OPERATOR.into()),
        deadline: DEADLINE,
        resolver: Resolver::new(move |_, _| async move { Ok(vec![elsewhere]) }),
        attempt_timeout: timeouts.attempt_timeout,
        keepalive: timeouts.keepalive,
        ..Options::new(addresses.map(|address| format!("http://{address}").parse().unwrap()))
    };
    Client::new(options).unwrap()
}

async fn origins(node: &Daemon, action: &str) -> Vec<String> {
    let audit = node.admin().list_audit(operator(ListAuditRequest::default())).await.unwrap().into_inner();
    audit.records.into_iter().filter(|record| record.action == action).map(|record| record.origin).collect()
}

fn write(content: String) -> WriteRequest {
    let mut document = Document::default();
    document.format = "json".to_owned();
    document.content = content.into();
    let mut request = WriteRequest::default();
    request.project = shop();
    request.environment = live();
    request.what = Some(What::Document(document));
    request
}

fn with<T>(mut request: Request<T>, metadata: &[(&'static str, &str)]) -> Request<T> {
    for (name, value) in metadata {
        request.metadata_mut().insert(*name, value.parse().unwrap());
    }
    request
}

#[tokio::test]
async fn commands_reach_the_leader_through_a_follower() {
    let cluster = Cluster::advertising(&REGIONS, by_name).await;
    let refusing = Port::reserve();
    let client = through_a_tunnel(&cluster, refusing.address(), patient(OPERATOR, [])).await;

    let mut request = publish(Format::Json, "{}");
    request.request_id = ID.to_owned();
    for _ in 0..2 {
        assert_eq!(client.publish(request.clone()).await.unwrap().release.version, 1);
    }
    assert_eq!(origins(cluster.leader_node().await, "publish").await, [FORWARDED]);
    let refused = client.create_project(CreateProjectRequest { project: shop(), ..Default::default() }).await;
    assert!(matches!(&refused, Err(Error::Refused { reason, .. }) if reason == "exists"), "{refused:?}");

    client.finish_upgrade().await.unwrap();
    let mut amend = AmendRequest::default();
    amend.project = shop();
    amend.environment = live();
    amend.amendment = Some(Amendment::SetLargeDocuments(true));
    client.amend(amend).await.unwrap();
    let large = write(format!(r#"{{"text": "{}"}}"#, "x".repeat(MAX_DOCUMENT_BYTES)));
    assert_eq!(client.write(large).await.unwrap().newest_version, 2);

    let to = (cluster.leader().await as u64 + 2) % 3 + 1;
    assert_eq!(client.transfer_leader(to).await.unwrap(), to);
    cluster.stop().await;
}

#[tokio::test]
async fn audit_has_both_addresses_behind_a_silent_link_and_from_the_console() {
    let cluster = Cluster::advertising(&REGIONS, by_name).await;
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = through_a_tunnel(&cluster, silent.local_addr().unwrap(), Options::new([])).await;
    client.publish(publish(Format::Json, r#"{"a": 1}"#)).await.unwrap();

    let follower = &cluster.nodes[(cluster.leader().await + 1) % 3];
    let headers = [("authorization", &*format!("Bearer {OPERATOR}")), (FORWARDED_FOR, "192.0.2.7")];
    let changed =
        post(follower.listen.admin, "/objects/shop/live", &headers, br#"{"put": {"entry/a": 2}}"#).await;
    assert_eq!(changed.status, 200, "{changed:?}");

    let leader = cluster.leader_node().await;
    let audit =
        leader.admin().list_audit(operator(ListAuditRequest { limit: 2, ..Default::default() })).await;
    let records = audit.unwrap().into_inner().records;
    assert_eq!(records.iter().map(|record| &record.origin).collect::<Vec<_>>(), [FORWARDED; 2]);

    for (project, reported) in [("blog", "192.0.2.7"), ("wiki", "not an address")] {
        let request = operator(CreateProjectRequest { project: project.to_owned(), ..Default::default() });
        leader.admin().create_project(with(request, &[(FORWARDED_FOR, reported)])).await.unwrap();
    }
    assert_eq!(origins(leader, "create-project").await[1..], ["127.0.0.1 for 192.0.2.7", "127.0.0.1"]);
    cluster.stop().await;
}

/// Stands at the addresses that the nodes advertise. It records each write, and fails it once it is told to answer.
struct StandIn {
    writes: Mutex<Vec<MetadataMap>>,
    answers: watch::Sender<bool>,
}

#[tonic::async_trait]
impl AdminService for StandIn {
    async fn write(&self, request: Request<WriteRequest>) -> Result<Response<WriteResponse>, Status> {
        assert_eq!(request.get_ref().request_id, ID);
        self.writes.lock().unwrap().push(request.metadata().clone());
        self.answers.subscribe().wait_for(|answers| *answers).await.unwrap();
        Err(Status::internal("the outcome is lost"))
    }
}

#[tokio::test]
async fn member_forwards_once_and_only_what_it_has_admitted() {
    let stand_in = Arc::new(StandIn { writes: Mutex::default(), answers: watch::Sender::new(true) });
    let cluster = Cluster::advertising(&REGIONS, |_| {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = socket.local_addr().unwrap().to_string();
        let server = Server::builder().add_service(AdminServiceServer::from_arc(stand_in.clone()));
        tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(socket.listen(64).unwrap())));
        address
    })
    .await;
    let reader = "operator-who-only-reads";
    let create = operator(new_operator(reader, Role::Reader, &[]));
    cluster.leader_node().await.admin().create_operator(create).await.unwrap();
    let follower = &cluster.nodes[(cluster.leader().await + 1) % 3];
    let send = async |token: &str, metadata: &[(&'static str, &str)]| {
        let mut message = write("{}".to_owned());
        message.request_id = ID.to_owned();
        let request = with(bearing(message, token), metadata);
        AdminServiceClient::new(follower.channel()).write(request).await.unwrap_err()
    };
    let refusal = send(OPERATOR, &[]).await;
    let asks = (FORWARD_TO, refusal.metadata().get("meridian-leader").unwrap().to_str().unwrap());
    let own_address = follower.listen.grpc.to_string();

    for (token, metadata, code) in [
        (OPERATOR, &[][..], Code::Unavailable),
        (OPERATOR, &[(FORWARD_TO, own_address.as_str())], Code::Unavailable),
        (OPERATOR, &[asks, (FORWARDED_FOR, "192.0.2.7")], Code::Unavailable),
        (reader, &[asks], Code::PermissionDenied),
        ("operator-of-a-stranger", &[asks], Code::PermissionDenied),
    ] {
        assert_eq!(send(token, metadata).await.code(), code, "{token} {metadata:?}");
    }
    assert!(stand_in.writes.lock().unwrap().is_empty());

    let failed = send(OPERATOR, &[asks, ("grpc-timeout", "20S"), ("x-forwarded-for", "192.0.2.7")]).await;
    assert_refused(&failed, Code::Internal, "the outcome is lost");
    let [sent] = &std::mem::take(&mut *stand_in.writes.lock().unwrap())[..] else { panic!("not sent once") };
    let header = |name| sent.get(name).map(|value| value.to_str().unwrap());
    assert_eq!(header("authorization"), Some(&*format!("Bearer {OPERATOR}")));
    assert_eq!([FORWARDED_FOR, FORWARD_TO, "x-forwarded-for"].map(header), [Some("127.0.0.1"), None, None]);
    let timeout_ms: u64 = header("grpc-timeout").unwrap().trim_end_matches('m').parse().unwrap();
    assert!(timeout_ms < 20_000, "{timeout_ms}");

    stand_in.answers.send_replace(false);
    let metadata = [asks, ("grpc-timeout", "60S")];
    let one_too_many = async {
        until("the token has no place left", async || stand_in.writes.lock().unwrap().len() == 8).await;
        assert_refused(&send(OPERATOR, &metadata).await, Code::Unavailable, "too many");
        stand_in.answers.send_replace(true);
    };
    tokio::join!(join_all((0..8).map(|_| send(OPERATOR, &metadata))), one_too_many);
    cluster.stop().await;
}
