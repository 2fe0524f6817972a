//! Invalid and unfinished TLS handshakes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::target::Target;
use super::{SHORT_TIMEOUT_MS, send};
use crate::support::SOON;

/// A TLS node, and a connector that trusts it.
struct Encrypted {
    target: Target,
    connector: TlsConnector,
    _files: TempDir,
}

impl Encrypted {
    fn start(more: &[(&str, &str)]) -> Self {
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let files = tempfile::tempdir().unwrap();
        let path = |name: &str| files.path().join(name).to_str().unwrap().to_owned();
        let (certificate, key) = (path("server.pem"), path("server.key"));
        std::fs::write(&certificate, made.cert.pem()).unwrap();
        std::fs::write(&key, made.signing_key.serialize_pem()).unwrap();
        let settings = [("MERIDIAN_TLS__CERTIFICATE_FILE", &*certificate), ("MERIDIAN_TLS__KEY_FILE", &key)];
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from(made.cert.der().to_vec())).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let connector = TlsConnector::from(Arc::new(config));
        Self { target: Target::start_bare(&[&settings, more].concat()), connector, _files: files }
    }

    async fn is_serving(&self) -> bool {
        let asked = async {
            let socket = TcpStream::connect(self.target.http()).await.unwrap();
            let name = ServerName::try_from("127.0.0.1").unwrap();
            let mut stream = self.connector.connect(name, socket).await.unwrap();
            stream.write_all(b"GET / HTTP/1.1\r\nhost: node\r\nconnection: close\r\n\r\n").await.unwrap();
            let mut answer = [0; 12];
            stream.read_exact(&mut answer).await.unwrap();
            &answer == b"HTTP/1.1 404"
        };
        tokio::time::timeout(SOON, asked).await.expect("an answer in time")
    }

    /// Runs many attacks at once, and asserts that a valid client is served meanwhile.
    async fn check(&self, reason: &str, attack: impl AsyncFn(SocketAddr)) {
        const EACH: usize = 300;
        let before = self.target.refused("http", reason);
        let attacks = join_all((0..EACH).map(|_| attack(self.target.http())));
        let beside = async {
            tokio::time::sleep(Duration::from_millis(100)).await;
            self.is_serving().await
        };
        let ((), served) = tokio::join!(
            async { drop(tokio::time::timeout(SOON, attacks).await.expect("the node ends the attack")) },
            beside
        );
        assert!(served);
        self.target.wait_refused("http", reason, before + EACH as u64);
    }
}

/// Captures a real ClientHello.
async fn client_hello(connector: &TlsConnector) -> Vec<u8> {
    let (near, mut far) = tokio::io::duplex(16 << 10);
    let name = ServerName::try_from("127.0.0.1").unwrap();
    let connecting = tokio::spawn(connector.connect(name, near));
    let mut hello = vec![0; 5];
    far.read_exact(&mut hello).await.unwrap();
    let rest = usize::from(u16::from_be_bytes([hello[3], hello[4]]));
    hello.resize(5 + rest, 0);
    far.read_exact(&mut hello[5..]).await.unwrap();
    connecting.abort();
    hello
}

#[tokio::test(flavor = "multi_thread")]
async fn garbage_handshakes_are_refused() {
    let node = Encrypted::start(&[]);
    assert!(node.is_serving().await);
    let hello = client_hello(&node.connector).await;
    for garbage in [
        b"GET / HTTP/1.1\r\nhost: node\r\n\r\n".to_vec(),
        vec![0xff; 4_096],
        [&hello[..], &[0x16, 3, 3, 0, 32], &[0xaa; 32]].concat(),
        // A record of maximum size, with a handshake message that claims to be longer.
        [&[0x16, 3, 1, 0x40, 0, 1, 0xff, 0xff, 0xff][..], &[0; 16_380]].concat(),
    ] {
        let attack = async |address| drop(send(address, std::iter::once(garbage.clone())).await);
        node.check("HandshakeFailed", attack).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn client_that_hangs_up_is_not_counted_as_refused() {
    let node = Encrypted::start(&[]);
    let mut socket = TcpStream::connect(node.target.http()).await.unwrap();
    socket.write_all(&client_hello(&node.connector).await).await.unwrap();
    socket.shutdown().await.unwrap();
    socket.read_to_end(&mut Vec::new()).await.unwrap();
    assert!(node.is_serving().await);
    assert_eq!(node.target.refused("http", "HandshakeFailed"), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn unfinished_handshakes_time_out() {
    let node = Encrypted::start(&[("MERIDIAN_NETWORK__HANDSHAKE_TIMEOUT_MS", SHORT_TIMEOUT_MS)]);
    let hello = client_hello(&node.connector).await;
    for beginning in [Vec::new(), hello[..40].to_vec(), hello] {
        let attack = async |address| drop(send(address, std::iter::once(beginning.clone())).await);
        node.check("HandshakeLate", attack).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_handshakes_keep_no_handshake_of_their_address_waiting() {
    let node = Encrypted::start(&[
        ("MERIDIAN_LIMITS__CONNECTIONS", "300"),
        ("MERIDIAN_NETWORK__HANDSHAKE_TIMEOUT_MS", "600000"),
    ]);
    let mut stalled = Vec::new();
    for _ in 0..350 {
        let mut socket = TcpStream::connect(node.target.http()).await.unwrap();
        socket.write_all(&[0x16]).await.unwrap();
        stalled.push(socket);
    }
    assert!(node.is_serving().await);
}
