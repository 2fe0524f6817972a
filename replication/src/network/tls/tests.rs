//! Handshakes between a running member and a peer client or a bare socket.

#![allow(clippy::unwrap_used)]

use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use futures::StreamExt as _;
use meridian_proto::raft::{self as proto, IdentifyRequest};
use meridian_testing::DEADLINE;
use rcgen::ExtendedKeyUsagePurpose;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;

use super::*;
use crate::network::acceptor::{Acceptor, AddressFilter};
use crate::network::identify::identify_peer;
use crate::network::identity::LocalIdentity;
use crate::network::peer::Peers;
use crate::{Handle, Options};

#[path = "../../../tests/cluster/certificates.rs"]
mod certificates;

use certificates::{Authority, VALID, Years, trust};

fn tls(authority: &Authority, name: &str, years: Years, trusted: &[&Authority]) -> PeerTls {
    let identity = authority.sign(name, years);
    PeerTls::new(identity.chain, identity.key, trust(trusted)).unwrap()
}

fn node(authority: &Authority, node_id: u64) -> PeerTls {
    tls(authority, &peer_name("test", node_id), VALID, &[authority])
}

/// Node 1, in a cluster of one.
struct Member {
    handle: Handle,
    address: SocketAddr,
    _disk: tempfile::TempDir,
}

impl Member {
    fn start(tls: Option<PeerTls>, admits: Option<AddressFilter>) -> Self {
        let disk = tempfile::tempdir().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let options = Options { tls, admits, ..Options::lone(&listener, disk.path()) };
        let address = listener.local_addr().unwrap();
        Self { handle: crate::start(options, listener).unwrap(), address, _disk: disk }
    }

    /// Calls this node as node 2, on a new connection.
    async fn answers(&self, tls: Option<PeerTls>) -> Result<(), String> {
        let peers = node_2(tls);
        let mut client = peers.by_address(1, &self.address.to_string());
        let answer = tokio::time::timeout(DEADLINE, client.identify(IdentifyRequest {})).await.unwrap();
        answer.map(|_| ()).map_err(|status| format!("{:?}: {}", status.code(), status.message()))
    }
}

async fn assert_closed(mut stream: TcpStream) {
    let end = tokio::time::timeout(DEADLINE, stream.read(&mut [0])).await.expect("it is closed");
    assert!(matches!(end, Ok(0) | Err(_)), "{end:?}");
}

fn node_2(tls: Option<PeerTls>) -> Peers {
    let identity = LocalIdentity { cluster_id: "test".to_owned(), node_id: 2, incarnation: [2; 16] };
    Peers::new(identity, tls, Default::default())
}

/// Waits until so many connections were refused.
async fn counted(tls: &PeerTls, expected: u64) {
    let deadline = Instant::now() + DEADLINE;
    while tls.refused() != expected {
        assert!(Instant::now() < deadline, "{} counted, not {expected}", tls.refused());
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Expects a refusal that contains these texts.
async fn check(what: &str, member: &Member, tls: Option<PeerTls>, expected: &[&str]) {
    let refusal = member.answers(tls).await.expect_err(what);
    for text in expected {
        assert!(refusal.contains(text), "{what}: {refusal:?} does not say {text:?}");
    }
    assert!(!refusal.contains("BEGIN"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread")]
async fn caller_with_wrong_certificate_is_refused() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let ours_and = |name: &str, years| Some(tls(&ours, name, years, &[&ours]));
    let member = Member::start(Some(node(&ours, 1)), None);
    let own = peer_name("test", 2);

    member.answers(ours_and(&own, VALID)).await.unwrap();
    let refuses = "it refuses this node's certificate";
    check("expired", &member, ours_and(&own, 2000..2001), &[refuses, "CertificateExpired"]).await;
    check("not yet valid", &member, ours_and(&own, 3000..4000), &[refuses, "CertificateExpired"]).await;
    let foreign = tls(&theirs, &own, VALID, &[&ours]);
    check("of another authority", &member, Some(foreign), &[refuses, "UnknownCA"]).await;
    let another = ours_and(&peer_name("test", 3), VALID);
    let both = ["PermissionDenied", "node-3.test.meridian", "node-2.test.meridian"];
    check("of another node", &member, another, &both).await;
    let elsewhere = ours_and(&peer_name("other", 2), VALID);
    check("of another cluster", &member, elsewhere, &["PermissionDenied", "node-2.other.meridian"]).await;
    check("plaintext", &member, None, &[]).await;
    assert!(member.answers(ours_and(&own, VALID)).await.is_ok(), "the others are not in its way");
    member.handle.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn server_with_wrong_certificate_is_refused() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let caller = || Some(node(&ours, 2));
    let first = peer_name("test", 1);
    for (what, tls, expected) in [
        ("expired", Some(tls(&ours, &first, 2000..2001, &[&ours])), "certificate expired"),
        ("not yet valid", Some(tls(&ours, &first, 3000..4000, &[&ours])), "not valid yet"),
        ("of another authority", Some(tls(&theirs, &first, VALID, &[&ours])), "UnknownIssuer"),
        ("of another node", Some(node(&ours, 3)), "node-3.test.meridian"),
        ("plaintext", None, "it speaks no TLS there"),
    ] {
        let member = Member::start(tls, None);
        check(what, &member, caller(), &["no TLS with node-1.test.meridian", expected]).await;
        member.handle.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn identify_checks_claimed_id_against_certificate() {
    let ours = Authority::new("ours");
    let peers = node_2(Some(node(&ours, 2)));
    let honest = Member::start(Some(node(&ours, 1)), None);
    assert_eq!(identify_peer(&peers, &honest.address.to_string()).await.unwrap().node_id, 1);
    honest.handle.stop().await;

    let impostor = Member::start(Some(node(&ours, 3)), None);
    let refused = identify_peer(&peers, &impostor.address.to_string()).await.unwrap_err().to_string();
    assert!(
        refused.contains("node-3.test.meridian") && refused.contains("node-1.test.meridian"),
        "{refused}"
    );
    impostor.handle.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn single_purpose_certificate_is_refused() {
    let ours = Authority::new("ours");
    let signed_for = |name: &str, end: ExtendedKeyUsagePurpose| {
        let identity = ours.sign_for(name, VALID, &[end]);
        PeerTls::new(identity.chain, identity.key, trust(&[&ours])).unwrap()
    };
    let own = node(&ours, 1);
    let member = Member::start(Some(own.clone()), None);
    // The handshake fails even if the certificate has a node's name.
    for (refused, name) in [(1, "an-sdk.test"), (2, &peer_name("test", 2))] {
        let client = signed_for(name, ExtendedKeyUsagePurpose::ClientAuth);
        let refuses = "it refuses this node's certificate";
        check("of a client", &member, Some(client), &[refuses, "UnsupportedCertificate"]).await;
        counted(&own, refused).await;
    }
    member.handle.stop().await;

    let peers = node_2(Some(node(&ours, 2)));
    for name in ["node1.example", &peer_name("test", 1)] {
        let public = Member::start(Some(signed_for(name, ExtendedKeyUsagePurpose::ServerAuth)), None);
        let refused = identify_peer(&peers, &public.address.to_string()).await.unwrap_err().to_string();
        assert!(refused.contains("no TLS with"), "{refused}");
        public.handle.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn caller_without_certificate_is_refused_and_counted() {
    let ours = Authority::new("ours");
    let own = node(&ours, 1);
    let member = Member::start(Some(own.clone()), None);
    // A client that trusts the cluster, but has no certificate.
    let provider = Arc::new(aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(trust(&[&ours]))
        .with_no_client_auth();
    let stream = TcpStream::connect(member.address).await.unwrap();
    let name = peer_name("test", 1).try_into().unwrap();
    let mut stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await.unwrap();
    let error = stream.read(&mut [0]).await.unwrap_err();
    assert!(error.to_string().contains("CertificateRequired"), "{error}");

    let mut stream = TcpStream::connect(member.address).await.unwrap();
    stream.write_all(b"GET / HTTP/1.1\r\nHost: here\r\n\r\n").await.unwrap();
    let mut heard = Vec::new();
    let _ = stream.read_to_end(&mut heard).await;
    assert!(!heard.starts_with(b"HTTP"), "{heard:?}");
    counted(&own, 2).await;
    member.handle.stop().await;
}

#[tokio::test]
async fn idle_handshakes_time_out_without_blocking_peers() {
    meridian_testing::skip_stalls();
    let ours = Authority::new("ours");
    let own = node(&ours, 1);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let mut incoming = Box::pin(Acceptor { tls: Some(own.clone()), admits: None }.incoming(listener));
    // Below the bound per address, so that a peer from the same address still connects.
    let mut silent = Vec::new();
    for _ in 0..12 {
        silent.push(TcpStream::connect(address).await.unwrap());
    }
    let peers = node_2(Some(node(&ours, 2)));
    let mut peer = peers.by_address(1, &address.to_string());
    tokio::select! {
        _ = incoming.next() => assert_eq!(own.refused(), 0, "the peer has waited for the strangers"),
        ended = peer.identify(IdentifyRequest {}) => panic!("the peer does not connect: {ended:?}"),
    }
    drop((peer, peers));
    tokio::spawn(incoming.count());
    for stream in silent {
        assert_closed(stream).await;
    }
    counted(&own, 12).await;

    let mut crowd = Vec::new();
    for _ in 0..40 {
        crowd.push(TcpStream::connect(address).await.unwrap());
    }
    let last = crowd.pop().unwrap();
    let begun = Instant::now();
    assert_closed(last).await;
    assert!(
        begun.elapsed() < Duration::from_secs(1),
        "one address has too many places: {:?}",
        begun.elapsed()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn filtered_address_is_closed_before_handshake() {
    let ours = Authority::new("ours");
    let own = node(&ours, 1);
    let admits = AddressFilter::new(|address| address != std::net::Ipv4Addr::LOCALHOST);
    let member = Member::start(Some(own.clone()), Some(admits));
    assert!(member.answers(Some(node(&ours, 2))).await.is_err());
    assert_eq!(own.refused(), 0, "no handshake was begun");
    assert_closed(TcpStream::connect(member.address).await.unwrap()).await;
    member.handle.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replaced_certificate_affects_only_new_connections() {
    let (old, new) = (Authority::new("old"), Authority::new("new"));
    let own = node(&old, 1);
    let member = Member::start(Some(own.clone()), None);
    let caller = node(&old, 2);
    let peers = node_2(Some(caller.clone()));
    let address = member.address.to_string();
    let mut open = peers.by_address(1, &address);
    open.identify(IdentifyRequest {}).await.unwrap();

    // The member is renewed first, and still trusts the old authority.
    let renewed = new.sign(&peer_name("test", 1), VALID);
    let certificate = renewed.chain[0].clone();
    own.replace(renewed.chain, renewed.key, trust(&[&old, &new])).unwrap();
    open.identify(IdentifyRequest {}).await.expect("the connection is still there");
    let refused = identify_peer(&peers, &address).await.unwrap_err().to_string();
    assert!(refused.contains("UnknownIssuer"), "a new connection shows the new one: {refused}");

    let identity = old.sign(&peer_name("test", 2), VALID);
    caller.replace(identity.chain, identity.key, trust(&[&old, &new])).unwrap();
    let (mut client, shown) = peers.unidentified(&address);
    client.identify(IdentifyRequest {}).await.unwrap();
    assert!(shown.certificate().unwrap().is(&certificate), "the renewed certificate is what a caller sees");
    open.identify(IdentifyRequest {}).await.expect("and the old connection is there all the same");
    member.handle.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_authority_ends_open_connections_at_either_end() {
    let authorities = ["first", "second"].map(Authority::new);
    let both = authorities.each_ref();
    for dropping in [0, 1] {
        let name = |index: usize| peer_name("test", index as u64 + 1);
        let ends = [0, 1].map(|index: usize| tls(both[index], &name(index), VALID, &both));
        let own: Vec<_> = ends[dropping].configs().authorities.iter().map(|it| it.is_own).collect();
        assert_eq!(own, [dropping == 0, dropping == 1]);
        let member = Member::start(Some(ends[0].clone()), None);
        let mut open = node_2(Some(ends[1].clone())).by_address(1, &member.address.to_string());
        open.identify(IdentifyRequest {}).await.unwrap();

        let identity = both[dropping].sign(&name(dropping), VALID);
        ends[dropping].replace(identity.chain, identity.key, trust(&[both[dropping]])).unwrap();
        open.identify(IdentifyRequest {}).await.unwrap_err();
        member.handle.stop().await;
    }
}

#[tokio::test]
async fn stalled_handshakes_of_many_addresses_yield_to_a_peer() {
    meridian_testing::skip_stalls();
    let ours = Authority::new("ours");
    let own = node(&ours, 1);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let mut incoming = Box::pin(Acceptor { tls: Some(own.clone()), admits: None }.incoming(listener));
    let clients = async {
        let mut stalled = Vec::new();
        for index in 0..=u8::MAX {
            let socket = tokio::net::TcpSocket::new_v4().unwrap();
            socket.bind(([127, 0, 0, 2 + index % 16], 0).into()).unwrap();
            stalled.push(socket.connect(address).await.unwrap());
        }
        node_2(Some(node(&ours, 2))).by_address(1, &address.to_string()).identify(IdentifyRequest {}).await
    };
    tokio::select! {
        _ = incoming.next() => assert_eq!(own.refused(), 1),
        ended = clients => panic!("the peer does not connect: {ended:?}"),
    }
}

#[test]
fn unusable_certificate_keeps_previous_one() {
    let (ours, name) = (Authority::new("ours"), peer_name("test", 1));
    let own = node(&ours, 1);
    let before = own.configs();
    let (one, other) = (ours.sign(&name, VALID), ours.sign(&name, VALID));
    let mismatched = own.replace(one.chain, other.key, trust(&[&ours]));
    assert!(matches!(mismatched, Err(TlsError::Unusable(_))), "{mismatched:?}");
    let identity = ours.sign(&name, VALID);
    let refused = own.replace(identity.chain, identity.key, RootCertStore::empty());
    assert!(matches!(refused, Err(TlsError::NoAuthority)), "{refused:?}");
    assert!(Arc::ptr_eq(&before, &own.configs()));
    assert!(!format!("{own:?}").contains("key"));
}

#[tokio::test(flavor = "multi_thread")]
async fn learner_certificate_acting_as_voter_is_refused() {
    let (voters, learners) = (Authority::new("voters"), Authority::new("learners"));
    let signed = |authority: &Authority, node_id| {
        let identity = authority.sign(&peer_name("test", node_id), VALID);
        let authorities = Authorities { voters: trust(&[&voters]), learners: trust(&[&learners]) };
        Some(PeerTls::new(identity.chain, identity.key, authorities).unwrap())
    };
    let member = Member::start(signed(&voters, 1), None);
    let address = member.address.to_string();
    let deadline = Instant::now() + DEADLINE;
    while member.handle.leader().is_none() {
        assert!(Instant::now() < deadline, "node 1 does not lead");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    member.answers(signed(&learners, 2)).await.unwrap();

    let mut learner = node_2(signed(&learners, 2)).by_address(1, &address);
    let identity = LocalIdentity { cluster_id: "test".to_owned(), node_id: 1, incarnation: [1; 16] };
    let mut with_voter_id =
        Peers::new(identity, signed(&learners, 1), Default::default()).by_address(1, &address);
    let (misissued, caller) = (Member::start(signed(&learners, 1), None), node_2(signed(&voters, 2)));
    caller.set_voters([1].into_iter());
    let refusals = [
        learner.vote(proto::VoteRequest::default()).await.err(),
        learner.pre_vote(proto::VoteRequest::default()).await.err(),
        learner.append(proto::AppendRequest::default()).await.err(),
        learner.append_stream(futures::stream::empty()).await.err(),
        learner.install_snapshot(futures::stream::empty()).await.err(),
        learner.transfer_leader(proto::TransferLeaderRequest::default()).await.err(),
        with_voter_id.join(proto::JoinRequest::default()).await.err(),
        with_voter_id.status(proto::StatusRequest::default()).await.err(),
        caller.by_address(1, &misissued.address.to_string()).identify(IdentifyRequest {}).await.err(),
    ];
    for (index, refusal) in refusals.iter().enumerate() {
        assert!(
            refusal.as_ref().is_some_and(|it| it.message().contains("learner_ca_file")),
            "{index}: {refusal:?}"
        );
    }
}
