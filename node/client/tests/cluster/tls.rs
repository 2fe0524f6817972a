//! TLS handshakes with valid and invalid certificates.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use meridian_client::proto::admin::CreateProjectRequest;
use meridian_client::tls::{Identity, Tls};
use meridian_client::{Client, Error, Event, Options, Resolver};
use rcgen::{BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};
use rustls::RootCertStore;
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use rustls::server::WebPkiClientVerifier;
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;

use super::network::TcpStream;
use super::support::{Act, Node, listen};

struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: rcgen::Certificate,
}

struct Pair {
    certificate: rcgen::Certificate,
    key: KeyPair,
}

impl Authority {
    fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let certificate = params.self_signed(&key).unwrap();
        Self { issuer: Issuer::new(params, key), certificate }
    }

    fn issue(&self, name: &str, change: impl FnOnce(&mut CertificateParams)) -> Pair {
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        Pair { certificate, key }
    }

    fn client(&self) -> Identity {
        let purpose = ExtendedKeyUsagePurpose::ClientAuth;
        let pair = self.issue("operator.test", |params| params.extended_key_usages.push(purpose));
        let (certificate_pem, key_pem) = (pair.certificate.pem().into(), pair.key.serialize_pem().into());
        Identity { certificate_pem, key_pem }
    }

    fn trusted(&self) -> Tls {
        Tls { ca_pem: Some(self.certificate.pem().into()), ..Tls::default() }
    }
}

/// Starts a TLS proxy for a node. With `clients` it requires a client certificate from that authority.
fn in_front_of(node: &Node, pair: Pair, clients: Option<&Authority>) -> SocketAddr {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ServerConfig::builder_with_provider(provider.clone());
    let config = config.with_safe_default_protocol_versions().unwrap();
    let config = match clients {
        None => config.with_no_client_auth(),
        Some(authority) => {
            let mut roots = RootCertStore::empty();
            roots.add(authority.certificate.der().clone()).unwrap();
            let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider);
            config.with_client_cert_verifier(verifier.build().unwrap())
        }
    };
    let key = PrivateKeyDer::try_from(pair.key.serialize_der()).unwrap();
    let mut config = config.with_single_cert(vec![pair.certificate.der().clone()], key).unwrap();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let ((mut listener, address), node) = (listen(), node.address);
    tokio::spawn(async move {
        while let Some(socket) = listener.recv().await {
            let acceptor = acceptor.clone();
            tokio::spawn(async move {
                let Ok(mut near) = acceptor.accept(socket).await else { return };
                let mut far = TcpStream::connect(node).await.unwrap();
                let _ = tokio::io::copy_bidirectional(&mut near, &mut far).await;
            });
        }
    });
    address
}

fn options(endpoint: &str, tls: Option<Tls>) -> Options {
    Options { tls, deadline: Duration::from_secs(8), ..Options::new([endpoint.parse().unwrap()]) }
}

#[track_caller]
fn client(endpoint: &str, tls: Option<Tls>) -> Client {
    Client::new(options(endpoint, tls)).unwrap()
}

/// Asserts that reads, changes and watches fail at once with this handshake error.
async fn check_handshake_error(endpoint: &str, tls: Option<Tls>, reported: &str) {
    // Repeats, because the node's alert races with the closing of the connection.
    for _ in 0..5 {
        let begun = Instant::now();
        let client = client(endpoint, tls.clone());
        let read = client.projects().await.unwrap_err();
        let change = client.create_project(CreateProjectRequest::default()).await.unwrap_err();
        for error in [read, change] {
            assert!(
                matches!(&error, Error::Handshake { message } if message.contains(reported)),
                "{error:?}"
            );
        }
        let Event::Disconnected { why, .. } = client.watch("shop", "live", 0).next().await.unwrap() else {
            panic!("{reported}: a watch is connected");
        };
        assert!(why.contains(reported), "{why}");
        assert!(begun.elapsed() < Duration::from_secs(4), "{reported}: only after {:?}", begun.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn tls_verifies_address_name_and_override() {
    let (authority, node) = (Authority::new("ours"), Node::start(Act::Serve));
    let by_address = in_front_of(&node, authority.issue("127.0.0.1", |_| {}), None);
    let by_name = in_front_of(&node, authority.issue("nodes.test", |_| {}), None);
    let tls = authority.trusted();
    for endpoint in [format!("https://{by_address}"), by_address.to_string()] {
        client(&endpoint, Some(tls.clone())).projects().await.unwrap();
    }
    let named = Tls { server_name: Some("nodes.test".into()), ..tls.clone() };
    client(&format!("a=https://{by_name}"), Some(named)).projects().await.unwrap();

    let resolver = Resolver::new(move |_, _| async move { Ok(vec![by_name]) });
    let options = Options { resolver, ..options("https://nodes.test:7400", Some(tls)) };
    let client = Client::new(options).unwrap();
    client.projects().await.unwrap();
    let _stream = node.pushes(&[1]);
    let mut watch = client.watch("shop", "live", 0);
    assert!(matches!(watch.next().await, Ok(Event::Connected { .. })));
    assert!(matches!(watch.next().await, Ok(Event::Config(_))));
}

#[tokio::test(start_paused = true)]
async fn tls_invalid_certificate_fails_handshake() {
    let (authority, stranger) = (Authority::new("ours"), Authority::new("a stranger's"));
    let node = Node::start(Act::Serve);
    let long_ago = |params: &mut CertificateParams| params.not_after = rcgen::date_time_ymd(2001, 1, 1);
    let not_yet = |params: &mut CertificateParams| params.not_before = rcgen::date_time_ymd(2999, 1, 1);
    for (pair, reported) in [
        (stranger.issue("127.0.0.1", |_| {}), "authority that is not trusted"),
        (authority.issue("127.0.0.1", long_ago), "not valid any more"),
        (authority.issue("127.0.0.1", not_yet), "not valid yet"),
        (authority.issue("127.0.0.2", |_| {}), "for another name"),
    ] {
        let address = in_front_of(&node, pair, None);
        check_handshake_error(&format!("https://{address}"), Some(authority.trusted()), reported).await;
    }
    assert!(node.asked().is_empty());
}

#[tokio::test(start_paused = true)]
async fn tls_against_plaintext_fails_handshake() {
    let (authority, node) = (Authority::new("ours"), Node::start(Act::Serve));
    let plain = format!("https://{}", node.address);
    check_handshake_error(&plain, Some(authority.trusted()), "does not speak TLS").await;
    let address = in_front_of(&node, authority.issue("127.0.0.1", |_| {}), None);
    check_handshake_error(&format!("http://{address}"), Some(authority.trusted()), "speaks TLS at this port")
        .await;
    check_handshake_error(&address.to_string(), None, "write https://").await;
    assert!(node.asked().is_empty());
}

#[tokio::test(start_paused = true)]
async fn tls_presents_client_certificate() {
    let (authority, stranger) = (Authority::new("ours"), Authority::new("a stranger's"));
    let node = Node::start(Act::Serve);
    let address = in_front_of(&node, authority.issue("127.0.0.1", |_| {}), Some(&authority));
    let endpoint = format!("https://{address}");
    let known = Tls { identity: Some(authority.client()), ..authority.trusted() };
    client(&endpoint, Some(known)).projects().await.unwrap();
    let asked = node.asked().len();

    check_handshake_error(&endpoint, Some(authority.trusted()), "wants a client certificate").await;
    let unknown = Tls { identity: Some(stranger.client()), ..authority.trusted() };
    check_handshake_error(&endpoint, Some(unknown), "does not accept the client certificate").await;
    assert_eq!(node.asked().len(), asked);
}

#[tokio::test(start_paused = true)]
async fn tls_refused_client_connects_with_replaced_certificates() {
    let (authority, stranger) = (Authority::new("ours"), Authority::new("a stranger's"));
    let node = Node::start(Act::Serve);
    let address = in_front_of(&node, authority.issue("127.0.0.1", |_| {}), Some(&authority));
    let signed_by = |issuer: &Authority| Tls { identity: Some(issuer.client()), ..authority.trusted() };
    let client = client(&format!("https://{address}"), Some(signed_by(&stranger)));
    client.projects().await.unwrap_err();
    client.replace_certificates(&signed_by(&authority)).unwrap();
    let torn = Tls { ca_pem: Some(Vec::new()), ..signed_by(&authority) };
    assert!(matches!(client.replace_certificates(&torn), Err(Error::Tls(_))));
    client.projects().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn tls_dropped_authority_ends_the_open_connection() {
    let [old, new] = ["old", "new"].map(Authority::new);
    let node = Node::start(Act::Serve);
    let address = in_front_of(&node, old.issue("127.0.0.1", |_| {}), None);
    let client = client(&format!("https://{address}"), Some(old.trusted()));
    client.projects().await.unwrap();
    let both = old.certificate.pem() + &new.certificate.pem();
    client.replace_certificates(&Tls { ca_pem: Some(both.into()), ..Tls::default() }).unwrap();
    client.projects().await.unwrap();
    client.replace_certificates(&new.trusted()).unwrap();
    let refused = client.projects().await.unwrap_err().to_string();
    assert!(refused.contains("authority that is not trusted"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn tls_applies_to_leader_hint() {
    let authority = Authority::new("ours");
    let leader = Node::start(Act::Serve);
    let leads = in_front_of(&leader, authority.issue("127.0.0.1", |_| {}), None);
    let follower = Node::start(Act::Follow(Some(leads.to_string())));
    let follows = in_front_of(&follower, authority.issue("127.0.0.1", |_| {}), None);
    let client = client(&format!("https://{follows}"), Some(authority.trusted()));
    client.create_project(CreateProjectRequest::default()).await.unwrap();
    assert_eq!((follower.asked().len(), leader.asked().len()), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn tls_failure_at_one_node_fails_over() {
    let (authority, stranger) = (Authority::new("ours"), Authority::new("a stranger's"));
    let node = Node::start(Act::Serve);
    let strange = in_front_of(&node, stranger.issue("127.0.0.1", |_| {}), None);
    let good = in_front_of(&node, authority.issue("127.0.0.1", |_| {}), None);
    let endpoints = [strange, good].map(|address| format!("https://{address}").parse().unwrap());
    let tls = Some(authority.trusted());
    let client = Client::new(Options { tls, ..Options::new(endpoints) }).unwrap();
    client.create_project(CreateProjectRequest::default()).await.unwrap();
    client.projects().await.unwrap();
}
