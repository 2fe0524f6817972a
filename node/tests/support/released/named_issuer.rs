//! An issuer whose URL is the same in every run, because a cluster cannot change the URL of a recorded issuer.
//!
//! The node reaches it through a proxy on loopback, so it needs no fixed port and looks up no name.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::pki_types::PrivatePkcs8KeyDer;
use serde_json::Value;
use tempfile::NamedTempFile;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio_rustls::TlsAcceptor;

use crate::support::file;
use crate::support::issuer::Issuer;

pub(crate) const URL: &str = "https://issuer.test";

/// Listens until it is dropped.
pub(crate) struct NamedIssuer {
    issuer: Issuer,
    proxy_url: String,
    certificate: NamedTempFile,
    _runtime: Runtime,
}

impl NamedIssuer {
    pub(crate) fn start() -> Self {
        let issuer = Issuer::named(|_| URL.to_owned());
        let made = rcgen::generate_simple_self_signed([URL.replace("https://", "")]).unwrap();
        let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let config = config.unwrap().with_no_client_auth();
        let config = config.with_single_cert(vec![made.cert.der().clone()], key.into()).unwrap();
        let (tls, address) = (TlsAcceptor::from(Arc::new(config)), issuer.address);

        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let proxy_url = format!("http://{}", listener.local_addr().unwrap());
        runtime.spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                tokio::spawn(tunnel(socket, tls.clone(), address));
            }
        });
        Self { issuer, proxy_url, certificate: file(made.cert.pem()), _runtime: runtime }
    }

    /// The environment in which a node reaches and trusts this issuer.
    pub(crate) fn variables(&self) -> [(&str, &str); 3] {
        let certificate = self.certificate.path().to_str().unwrap();
        [("HTTPS_PROXY", &self.proxy_url), ("NO_PROXY", "127.0.0.1"), ("SSL_CERT_FILE", certificate)]
    }

    /// The identity token of a push to the main branch of acme/configs, with other claims over it.
    pub(crate) fn token(&self, other: &Value) -> String {
        self.issuer.signer.token(other)
    }
}

/// Answers a `CONNECT` to any host, ends TLS, and passes the rest on to the issuer.
async fn tunnel(socket: TcpStream, tls: TlsAcceptor, issuer: SocketAddr) -> io::Result<()> {
    let (mut socket, mut head) = (BufReader::new(socket), String::new());
    while socket.read_line(&mut head).await? > "\r\n".len() {}
    socket.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
    copy_bidirectional(&mut tls.accept(socket).await?, &mut TcpStream::connect(issuer).await?).await.map(drop)
}
