#![allow(clippy::unwrap_used)]

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use axum::Router;
use axum::routing::get;
use hyper_util::rt::TokioIo;
use meridian_ratelimit::min_throughput::MinThroughput;
use meridian_testing::DEADLINE;
use prometheus_client::encoding::text;
use prometheus_client::registry::Registry;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::sync::CancellationToken;
use tonic::transport::{Channel, Endpoint};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;
use tonic_health::server::{HealthReporter, HealthService};
use tonic_health::{ServingStatus, pb::health_server::HealthServer};
use tower::service_fn;

use super::material::provider;
use super::testing::{Authority, ClientAuth, ServerAuth, Signed, Template, write, year};
use super::*;
use crate::config::{Clients, ForwardedHeader, IpFilter};
use crate::lifecycle::ServingState;
use crate::listener::{self, ConnectionLimits};

const OWN: &str = "node-1.acme.meridian";

fn own() -> Template<'static> {
    Template { names: &[OWN], ..Template::default() }
}

fn peer_files(folder: &Path) -> settings::PeerTls {
    settings::PeerTls {
        certificate_file: folder.join("node.pem"),
        key_file: folder.join("node.key"),
        ca_file: folder.join("ca.pem"),
        learner_ca_file: None,
    }
}

/// Applies `change` to valid files and asserts the resulting error.
fn check_files(change: impl FnOnce(&Path, &Authority), expected_key: &str, expected: &str) {
    let (folder, authority) = (TempDir::new().unwrap(), Authority::new("acme"));
    authority.sign(own()).write(folder.path(), &authority.pem);
    change(folder.path(), &authority);
    let wrong = Peers::read(&peer_files(folder.path()), OWN, UnixTime::now()).map(|_| ()).unwrap_err();
    let text = wrong.to_string();
    assert!(text.starts_with(expected_key), "{text}");
    assert!(wrong.path.exists() || expected.contains("cannot be read"), "{text}");
    assert!(text.contains(expected), "{text:?} does not say {expected:?}");
}

#[test]
fn tls_unusable_file_is_refused_with_remedy() {
    const CERTIFICATE: &str = "peer_tls.certificate_file = ";
    const KEY: &str = "peer_tls.key_file = ";
    const CA: &str = "peer_tls.ca_file = ";
    let put = |name: &'static str, text: &'static str| {
        move |folder: &Path, _: &Authority| drop(write(&folder.join(name), text))
    };
    let sign = |wanted: fn() -> Template<'static>| {
        move |folder: &Path, authority: &Authority| authority.sign(wanted()).write(folder, &authority.pem)
    };
    check_files(
        |folder, _| std::fs::remove_file(folder.join("node.pem")).unwrap(),
        CERTIFICATE,
        "cannot be read",
    );
    check_files(put("node.pem", ""), CERTIFICATE, "holds no certificate");
    check_files(put("node.key", "secret"), KEY, "holds no private key");
    check_files(put("ca.pem", "\n\n"), CA, "holds no certificate");
    let encrypted = "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n";
    check_files(put("node.key", encrypted), KEY, "without a passphrase");
    check_files(
        put("node.pem", "-----BEGIN CERTIFICATE-----\n%%%\n-----END CERTIFICATE-----\n"),
        CERTIFICATE,
        "base64",
    );
    check_files(put("node.pem", "-----BEGIN CERTIFICATE-----\nAAAA\n"), CERTIFICATE, "no END line");
    let empty = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    check_files(put("node.pem", empty), CERTIFICATE, "no usable certificate");
    check_files(put("ca.pem", empty), CA, "no usable certificate");
    check_files(|folder, _| drop(write(&folder.join("ca.pem"), &"#".repeat((1 << 20) + 1))), CA, "is over");
    let another_key = |folder: &Path, authority: &Authority| {
        write(&folder.join("node.key"), &authority.sign(own()).key);
    };
    check_files(another_key, KEY, "does not belong to the first certificate");
    let another_authority = |folder: &Path, _: &Authority| {
        write(&folder.join("ca.pem"), &Authority::new("other").pem);
    };
    check_files(another_authority, CERTIFICATE, "is not signed by an authority in peer_tls.ca_file");
    let another_node = || Template { names: &["node-2.acme.meridian"], ..Template::default() };
    check_files(sign(another_node), CERTIFICATE, "needs the DNS name node-1.acme.meridian");
    let for_clients = || Template { purposes: &[ClientAuth], ..own() };
    check_files(sign(for_clients), CERTIFICATE, "serverAuth and clientAuth");
    let for_servers = || Template { purposes: &[ServerAuth], ..own() };
    check_files(sign(for_servers), CERTIFICATE, "serverAuth and clientAuth");
}

#[test]
fn tls_certificate_outside_validity_warns() {
    let (folder, authority) = (TempDir::new().unwrap(), Authority::new("acme"));
    let said = |now: UnixTime| {
        let signed = authority.sign(Template { years: 2030..2031, ..own() });
        signed.write(folder.path(), &authority.pem);
        let info = Peers::read(&peer_files(folder.path()), OWN, now).unwrap().info;
        warnings_of(info, now)
    };
    let check = |now: UnixTime, expected: &str| {
        let said = said(now);
        assert_eq!(said.len(), 1, "{said:?}");
        assert!(said[0].starts_with("peer_tls.certificate_file") && said[0].contains(expected), "{said:?}");
    };
    let days = |time: UnixTime, days: i64| {
        UnixTime::since_unix_epoch(Duration::from_secs(time.as_secs().strict_add_signed(days * 86_400)))
    };
    check(days(year(2030), -30), "is valid only in 30 days");
    assert_eq!(said(days(year(2030), 100)), Vec::<String>::new());
    check(days(year(2031), -5), "expires in 5 days");
    check(days(year(2031), 11), "expired 11 days ago");
}

#[test]
fn tls_expired_ca_beside_valid_ca_is_accepted() {
    let (folder, authority) = (TempDir::new().unwrap(), Authority::new("acme"));
    let past = Authority::valid("acme of the past", 2000..2001).pem;
    let info = |authorities: &str| {
        authority.sign(own()).write(folder.path(), authorities);
        Peers::read(&peer_files(folder.path()), OWN, UnixTime::now()).map(|peers| peers.info)
    };
    let both = info(&format!("{past}{}", authority.pem)).unwrap();
    assert_eq!(both.validity_errors, []);
    assert_eq!(both.validities.last().unwrap().1.until, year(4000));
    assert!(info(&past).is_err());
}

#[test]
fn tls_world_readable_key_warns() {
    use std::os::unix::fs::PermissionsExt as _;
    let (folder, authority) = (TempDir::new().unwrap(), Authority::new("acme"));
    authority.sign(own()).write(folder.path(), &authority.pem);
    let files = peer_files(folder.path());
    let warnings = || Peers::read(&files, OWN, UnixTime::now()).unwrap().info.warnings;
    assert_eq!(warnings(), Vec::<String>::new());
    std::fs::set_permissions(&files.key_file, std::fs::Permissions::from_mode(0o644)).unwrap();
    assert!(warnings()[0].contains("chmod 600"), "{:?}", warnings());
}

/// TLS listeners with certificates on disk.
struct Node {
    folder: TempDir,
    authority: Authority,
    tls: Tls,
    grpc: SocketAddr,
    http: SocketAddr,
    health: HealthReporter,
    registry: Registry,
    metrics: Metrics,
    stopping: CancellationToken,
}

impl Node {
    async fn start(clients: impl FnOnce(&Path) -> Clients) -> Self {
        let (folder, authority) = (TempDir::new().unwrap(), Authority::new("servers"));
        authority.sign(Template::default()).write(folder.path(), &authority.pem);
        let files = settings::Tls {
            certificate_file: folder.path().join("node.pem"),
            key_file: folder.path().join("node.key"),
            clients: clients(folder.path()),
        };
        let mut tls = Tls {
            poll_requested: Arc::default(),
            listeners: None,
            peers: None,
            admin_uses_tls: true,
            watched: Vec::new(),
        };
        tls.open_listeners(&files, UnixTime::now()).unwrap();
        let (stopping, health, mut registry) =
            (CancellationToken::new(), HealthReporter::new(), Registry::default());
        let service = HealthServer::new(HealthService::from_health_reporter(health.clone()));
        let router = tonic::service::Routes::new(service).into_axum_router();
        let grpc = serve(router, crate::grpc::PROTOCOL, tls.grpc().unwrap(), &stopping).await;
        let router = Router::new().route("/", get(async || "here"));
        let http = serve(router, crate::http::PROTOCOL, tls.http().unwrap(), &stopping).await;
        let metrics = Metrics::register(&mut registry, None);
        Self { folder, authority, tls, grpc, http, health, registry, metrics, stopping }
    }

    fn watch(&self) {
        let watch = self.tls.clone().watch_every(
            Duration::from_millis(20),
            self.metrics.clone(),
            self.stopping.clone(),
        );
        tokio::spawn(watch);
    }

    /// Whether an HTTP request and a gRPC call succeed with this client certificate.
    async fn answers(&self, shown: Option<&Signed>) -> (bool, bool) {
        let http = async {
            let mut stream = dial(self.http, client(&self.authority, shown, b"http/1.1")).await?;
            stream.write_all(b"GET / HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n").await?;
            let mut answer = Vec::new();
            stream.read_to_end(&mut answer).await?;
            io::Result::Ok(answer.ends_with(b"here"))
        };
        let mut grpc = HealthClient::new(channel(self.grpc, &self.authority, shown));
        let (http, grpc) = tokio::join!(http, grpc.check(HealthCheckRequest { service: String::new() }));
        (http.unwrap_or(false), grpc.is_ok())
    }

    async fn count(&self, metric: &str, expected: u64) {
        let line = format!("meridian_tls_{metric}_total {expected}\n");
        let deadline = Instant::now() + DEADLINE;
        loop {
            let mut shown = String::new();
            text::encode(&mut shown, &self.registry).unwrap();
            if shown.contains(&line) {
                return;
            }
            assert!(Instant::now() < deadline, "{shown} does not have {line}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.stopping.cancel();
    }
}

async fn serve(
    router: Router,
    protocol: listener::Protocol,
    tls: ServerTls,
    stopping: &CancellationToken,
) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let options = listener::Options {
        protocol,
        ip_filter: IpFilter::default(),
        places: ConnectionLimits::new(64, 64),
        tls: Some(tls),
        handshake_timeout: DEADLINE,
        header_timeout: DEADLINE,
        idle_timeout: DEADLINE,
        forwarded_header: ForwardedHeader::XForwardedFor,
        floor: MinThroughput { bytes_per_s: 16 << 10, grace: DEADLINE },
        service: ServingState::default(),
        age: DEADLINE,
        counts: listener::Metrics::register(&mut Registry::default()).of("test"),
    };
    tokio::spawn(listener::serve(listener, router, options, stopping.clone()));
    address
}

fn client(trusted: &Authority, shown: Option<&Signed>, protocol: &[u8]) -> Arc<ClientConfig> {
    let builder =
        ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions().unwrap();
    let builder = builder.with_root_certificates(trusted.roots());
    let mut config = match shown {
        Some(signed) => builder.with_client_auth_cert(signed.chain(), signed.private_key()).unwrap(),
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![protocol.to_vec()];
    Arc::new(config)
}

async fn dial(to: SocketAddr, config: Arc<ClientConfig>) -> io::Result<TlsStream<TcpStream>> {
    let protocol = config.alpn_protocols[0].clone();
    let name = ServerName::try_from("localhost").unwrap();
    let stream = TlsConnector::from(config).connect(name, TcpStream::connect(to).await?).await?;
    assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&*protocol));
    Ok(stream)
}

fn channel(to: SocketAddr, trusted: &Authority, shown: Option<&Signed>) -> Channel {
    let config = client(trusted, shown, b"h2");
    Endpoint::from_static("http://localhost").connect_with_connector_lazy(service_fn(move |_| {
        let config = config.clone();
        async move { dial(to, config).await.map(TokioIo::new) }
    }))
}

#[tokio::test]
async fn tls_client_certificate_is_verified_per_mode() {
    let known = Authority::new("clients");
    let bundle = |folder: &Path| write(&folder.join("clients.pem"), &known.pem);
    let good = known.sign(Template { purposes: &[ClientAuth], ..Template::default() });
    let late = known.sign(Template { years: 2000..2001, ..Template::default() });
    let early = known.sign(Template { years: 3000..4000, ..Template::default() });
    let server = known.sign(Template { purposes: &[ServerAuth], ..Template::default() });
    let foreign = Authority::new("others").sign(Template::default());
    let all: [(&str, Option<&Signed>, [bool; 3]); 6] = [
        // The certificate, and whether the modes none, optional and required accept it.
        ("nothing", None, [true, true, false]),
        ("a good one", Some(&good), [true, true, true]),
        ("an expired one", Some(&late), [true, false, false]),
        ("one of the future", Some(&early), [true, false, false]),
        ("a server's", Some(&server), [true, false, false]),
        ("one of another authority", Some(&foreign), [true, false, false]),
    ];
    let nodes = [
        Node::start(|_| Clients::Unasked).await,
        Node::start(|folder| Clients::Optional(bundle(folder))).await,
        Node::start(|folder| Clients::Required(bundle(folder))).await,
    ];
    for (what, shown, expected) in all {
        for (node, expected) in nodes.iter().zip(expected) {
            assert_eq!(node.answers(shown).await, (expected, expected), "{what} to {:?}", node.tls);
        }
    }
}

#[tokio::test]
async fn tls_reload_keeps_streams_and_applies_to_new_connections() {
    let node = Node::start(|_| Clients::Unasked).await;
    node.watch();
    let mut watcher = HealthClient::new(channel(node.grpc, &node.authority, None));
    let request = HealthCheckRequest { service: String::new() };
    let mut stream = watcher.watch(request).await.unwrap().into_inner();
    assert_eq!(stream.message().await.unwrap().unwrap().status(), ServingStatus::Serving.into());

    let renewed = Authority::new("renewed");
    let signed = renewed.sign(Template::default());
    signed.write(node.folder.path(), &renewed.pem);
    node.count("reloads", 1).await;
    assert!(dial(node.http, client(&node.authority, None, b"h2")).await.is_err(), "the old one is not shown");
    let fresh = dial(node.http, client(&renewed, None, b"h2")).await.unwrap();
    assert_eq!(fresh.get_ref().1.peer_certificates().unwrap(), signed.chain());

    node.health.set_service_status("", ServingStatus::NotServing).await;
    let next = tokio::time::timeout(DEADLINE, stream.message()).await.unwrap();
    assert_eq!(next.unwrap().unwrap().status(), ServingStatus::NotServing.into(), "the stream goes on");
}

#[tokio::test]
async fn tls_failed_reload_counts_once_and_keeps_certificate() {
    let node = Node::start(|_| Clients::Unasked).await;
    node.watch();
    let expired = node.authority.sign(Template { years: 2000..2001, ..Template::default() });
    expired.write(node.folder.path(), &node.authority.pem);
    node.count("reload_failures", 1).await;
    assert_eq!(node.answers(None).await, (true, true));
    write(&node.folder.path().join("node.pem"), "nothing of use");
    node.count("reload_failures", 2).await;
    std::fs::remove_file(node.folder.path().join("node.key")).unwrap();
    node.count("reload_failures", 3).await;
    assert_eq!(node.answers(None).await, (true, true));
    node.authority.sign(Template::default()).write(node.folder.path(), &node.authority.pem);
    node.count("reloads", 1).await;
    node.count("reload_failures", 3).await;
    assert_eq!(node.answers(None).await, (true, true));
}

#[tokio::test]
async fn tls_reload_closes_only_the_clients_of_a_dropped_authority() {
    let [old, new] = ["old", "new"].map(Authority::new);
    let both = format!("{}{}", old.pem, new.pem);
    let node = Node::start(|folder| Clients::Required(write(&folder.join("clients.pem"), &both))).await;
    node.watch();
    let watch = async |authority: &Authority| {
        let shown = authority.sign(Template::default());
        let mut client = HealthClient::new(channel(node.grpc, &node.authority, Some(&shown)));
        let mut stream = client.watch(HealthCheckRequest::default()).await.unwrap().into_inner();
        stream.message().await.unwrap();
        stream
    };
    let mut dropped = watch(&old).await;
    let mut kept = watch(&new).await;
    write(&node.folder.path().join("clients.pem"), &new.pem);
    assert!(tokio::time::timeout(DEADLINE, dropped.message()).await.unwrap().is_err());
    node.health.set_service_status("", ServingStatus::NotServing).await;
    assert!(kept.message().await.unwrap().is_some());
}
