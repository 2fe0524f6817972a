//! One gRPC call on its own HTTP/2 connection. Bytes are counted as they leave the socket, below TLS.

use std::io::Read as _;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context as _, bail, ensure};
use bytes::{Buf as _, Bytes};
use flate2::read::GzDecoder;
use h2::client::{Builder, SendRequest};
use h2::{RecvStream, SendStream};
use http::HeaderMap;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_util::io::InspectReader;
use tonic::{Code, Status};

/// No server has to wait for a window update in the middle of a message.
const WINDOW_BYTES: u32 = 16 << 20;

pub(super) struct Call {
    pub(super) path: &'static str,
    pub(super) token: Option<String>,
    pub(super) offers_gzip: bool,
    /// With its gRPC prefix.
    pub(super) message: Bytes,
    /// The client's side stays open after the message.
    pub(super) is_bidirectional: bool,
}

pub(super) struct Connector {
    server: SocketAddr,
    tls: Option<TlsConnector>,
    /// The sum of all connections.
    pub(super) received_bytes: Arc<AtomicU64>,
}

impl Connector {
    pub(super) fn new(server: SocketAddr, ca: Option<&Path>) -> anyhow::Result<Self> {
        Ok(Self { server, tls: ca.map(trusting).transpose()?, received_bytes: Arc::default() })
    }

    pub(super) async fn connect(&self) -> anyhow::Result<Connection> {
        let server = self.server;
        let socket =
            TcpStream::connect(server).await.with_context(|| format!("cannot connect to {server}"))?;
        socket.set_nodelay(true)?;
        let received_bytes = self.received_bytes.clone();
        let socket = InspectReader::new(socket, move |read: &[u8]| {
            received_bytes.fetch_add(read.len() as u64, Ordering::Relaxed);
        });
        match &self.tls {
            None => handshake(socket, format!("http://{server}")).await,
            Some(tls) => {
                let socket = tls.connect(ServerName::from(server.ip()), socket).await?;
                handshake(socket, format!("https://{server}")).await
            }
        }
    }
}

fn trusting(ca: &Path) -> anyhow::Result<TlsConnector> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(ca)?)?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    let mut config = builder.with_root_certificates(roots).with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config).into())
}

async fn handshake(
    socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    origin: String,
) -> anyhow::Result<Connection> {
    let (sender, connection) = Builder::new()
        .initial_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .handshake(socket)
        .await?;
    // The call on the connection reports its error.
    tokio::spawn(async move { drop(connection.await) });
    Ok(Connection { sender, origin })
}

pub(super) struct Connection {
    sender: SendRequest<Bytes>,
    origin: String,
}

impl Connection {
    pub(super) async fn call(self, call: &Call) -> anyhow::Result<Messages> {
        let mut head = http::Request::post(self.origin + call.path)
            .header("te", "trailers")
            .header("content-type", "application/grpc");
        if let Some(token) = &call.token {
            head = head.header("authorization", format!("Bearer {token}"));
        }
        if call.offers_gzip {
            head = head.header("grpc-accept-encoding", "gzip");
        }
        let (response, mut request) = self.sender.ready().await?.send_request(head.body(())?, false)?;
        request.send_data(call.message.clone(), !call.is_bidirectional)?;
        let (head, body) = response.await?.into_parts();
        ensure!(head.status.is_success(), "the server answers with the http status {}", head.status);
        check_status(&head.headers)?;
        let is_gzip = head.headers.get("grpc-encoding").is_some_and(|coding| coding == "gzip");
        ensure!(call.offers_gzip || !is_gzip, "the server sends gzip to a client that does not offer it");
        Ok(Messages { body, unread: Bytes::new(), is_gzip, _request: request })
    }
}

fn check_status(headers: &HeaderMap) -> anyhow::Result<()> {
    match Status::from_header_map(headers) {
        Some(status) if status.code() != Code::Ok => bail!("{:?}: {}", status.code(), status.message()),
        _ => Ok(()),
    }
}

pub(super) struct Messages {
    body: RecvStream,
    unread: Bytes,
    is_gzip: bool,
    _request: SendStream<Bytes>,
}

impl Messages {
    pub(super) async fn next(&mut self, keeps_content: bool) -> anyhow::Result<Message> {
        let mut prefix = Vec::new();
        self.read(5, Some(&mut prefix)).await?;
        let mut prefix = prefix.as_slice();
        let is_compressed = prefix.get_u8() != 0;
        let length = prefix.get_u32() as usize;
        ensure!(self.is_gzip || !is_compressed, "a message is compressed without `grpc-encoding: gzip`");
        let mut content = keeps_content.then(Vec::new);
        self.read(length, content.as_mut()).await?;
        Ok(Message { length, is_compressed, content })
    }

    /// Reads the response of a unary call, and fails unless its status is OK.
    pub(super) async fn finish(mut self) -> anyhow::Result<()> {
        self.next(false).await?;
        while self.body.data().await.transpose()?.is_some() {}
        check_status(&self.body.trailers().await?.context("the response has no status")?)
    }

    async fn read(&mut self, mut missing: usize, mut kept: Option<&mut Vec<u8>>) -> anyhow::Result<()> {
        while missing > 0 {
            if self.unread.is_empty() {
                let Some(chunk) = self.body.data().await.transpose()? else {
                    check_status(&self.body.trailers().await?.unwrap_or_default())?;
                    bail!("the server has ended a stream");
                };
                self.body.flow_control().release_capacity(chunk.len())?;
                self.unread = chunk;
            }
            // Taking all of a chunk frees h2's buffer for the next read.
            let taken = if missing < self.unread.len() {
                self.unread.split_to(missing)
            } else {
                std::mem::take(&mut self.unread)
            };
            missing -= taken.len();
            if let Some(kept) = &mut kept {
                kept.extend_from_slice(&taken);
            }
        }
        Ok(())
    }
}

pub(super) struct Message {
    pub(super) length: usize,
    is_compressed: bool,
    content: Option<Vec<u8>>,
}

impl Message {
    /// Returns `None` if the content was not kept.
    pub(super) fn decompressed(&self) -> Option<std::io::Result<Vec<u8>>> {
        let content = self.content.as_deref()?;
        if !self.is_compressed {
            return Some(Ok(content.to_vec()));
        }
        let mut plain = Vec::new();
        Some(GzDecoder::new(content).read_to_end(&mut plain).map(|_| plain))
    }
}
