//! hyper's client and server, put together as Meridian's programs do.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http2::SendRequest;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::ROUNDING;
use super::wire::Wire;
use crate::{HYPER_PING_TIMEOUT, Link, Meter, Pings};

/// No window update, which would be a sign of life too, falls into a transfer.
const WINDOW_BYTES: u32 = 8 << 20;

static DOCUMENT: LazyLock<Bytes> = LazyLock::new(|| (0..=250).cycle().take(500_000).collect());

#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    pub(super) wire: Wire,
    pub(super) has_tls: bool,
    pub(super) client: Pings,
    pub(super) server: Pings,
    pub(super) client_judge: Judge,
    pub(super) server_judge: Judge,
}

/// What decides that the other end is silent.
#[derive(Clone, Copy, Debug)]
pub(super) enum Judge {
    Link,
    Hyper,
}

pub(super) struct Ends {
    setup: Setup,
    requests: SendRequest<Full<Bytes>>,
    server: JoinHandle<hyper::Result<()>>,
    is_cut: Arc<AtomicBool>,
}

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

impl Ends {
    pub(super) async fn connect(setup: Setup) -> Self {
        let is_cut = Arc::default();
        let (near, far) = setup.wire.lay(&is_cut);
        let near_meter = Meter::default();
        let far_meter = Meter::default();
        let mut near: Box<dyn Socket> = Box::new(near_meter.attach(near));
        let mut far: Box<dyn Socket> = Box::new(far_meter.attach(far));
        if setup.has_tls {
            (near, far) = secure(near, far).await;
        }
        let (near, client_timeout): (Box<dyn Socket>, _) = match setup.client_judge {
            Judge::Link => (Box::new(Link::client(near, near_meter, setup.client)), HYPER_PING_TIMEOUT),
            Judge::Hyper => (near, setup.client.timeout),
        };
        let (far, server_timeout): (Box<dyn Socket>, _) = match setup.server_judge {
            Judge::Link => (Box::new(Link::server(far, far_meter, setup.server)), HYPER_PING_TIMEOUT),
            Judge::Hyper => (far, setup.server.timeout),
        };
        let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .keep_alive_interval(setup.server.interval)
            .keep_alive_timeout(server_timeout)
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .serve_connection(TokioIo::new(far), service_fn(answer));
        let server = tokio::spawn(server);
        let (requests, client) = hyper::client::conn::http2::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .keep_alive_interval(setup.client.interval)
            .keep_alive_timeout(client_timeout)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .handshake(TokioIo::new(near))
            .await
            .unwrap();
        tokio::spawn(client);
        Self { setup, requests, server, is_cut }
    }

    /// Sends so many bytes, and then receives so many.
    pub(super) fn exchange(&self, up: usize, down: usize) -> impl Future<Output = hyper::Result<()>> + use<> {
        let request = Request::post(format!("http://node/{down}")).body(Full::new(DOCUMENT.slice(..up)));
        let mut requests = self.requests.clone();
        async move {
            let body = requests.send_request(request.unwrap()).await?.collect().await?.to_bytes();
            assert!(body == DOCUMENT[..down]);
            Ok(())
        }
    }

    /// Both ends must live until now, and end within their interval and this timeout.
    pub(super) async fn assert_end_after_cut(&self, timeout: impl Fn(Pings) -> Duration) {
        assert!(!self.requests.is_closed() && !self.server.is_finished(), "an end has left a live link");
        self.is_cut.store(true, Relaxed);
        let cut_at = Instant::now();
        let due = |pings: Pings| cut_at + pings.interval + timeout(pings) + ROUNDING;
        sleep_until(due(self.setup.client)).await;
        assert!(self.requests.is_closed(), "the client stays");
        sleep_until(due(self.setup.server)).await;
        assert!(self.server.is_finished(), "the server stays");
    }
}

async fn answer(request: Request<Incoming>) -> hyper::Result<Response<Full<Bytes>>> {
    let down: usize = request.uri().path()[1..].parse().unwrap();
    assert!(DOCUMENT.starts_with(&request.collect().await?.to_bytes()));
    Ok(Response::new(Full::new(DOCUMENT.slice(..down))))
}

async fn secure(near: Box<dyn Socket>, far: Box<dyn Socket>) -> (Box<dyn Socket>, Box<dyn Socket>) {
    let own = rcgen::generate_simple_self_signed(["node".to_owned()]).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut roots = RootCertStore::empty();
    roots.add(own.cert.der().clone()).unwrap();
    let client = ClientConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions();
    let client = client.unwrap().with_root_certificates(roots).with_no_client_auth();
    let key = own.signing_key.serialize_der().try_into().unwrap();
    let server = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let server = server.unwrap().with_no_client_auth().with_single_cert(vec![own.cert.der().clone()], key);
    let near = TlsConnector::from(Arc::new(client)).connect("node".try_into().unwrap(), near);
    let far = TlsAcceptor::from(Arc::new(server.unwrap())).accept(far);
    let (near, far) = tokio::try_join!(near, far).unwrap();
    (Box::new(near), Box::new(far))
}
