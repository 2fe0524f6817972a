#![allow(clippy::unwrap_used)]

use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicU64, Ordering};

use axum::Extension;
use axum::http::StatusCode;
use axum::routing::get;
use futures::StreamExt as _;
use meridian_model::{EnvironmentRef, KeyId};
use prometheus_client::encoding::text;
use prometheus_client::registry::Registry;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::*;
use crate::claimant::Claimant;

mod full;
mod let_go;
mod lost;
mod proxies;

const HEADER_TIMEOUT: Duration = Duration::from_secs(20);

const GET: &[u8] = b"GET / HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n";

struct Served {
    address: SocketAddr,
    stopping: CancellationToken,
    ended: JoinHandle<Result<(), Infallible>>,
    registry: Registry,
}

pub(super) const ORIGIN: Origin = Origin {
    address: SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 1),
    is_local: true,
    certified: false,
    is_forwarded: false,
};

pub(super) fn networks(text: &str) -> Vec<ipnet::IpNet> {
    text.split_whitespace().map(|network| network.parse().unwrap()).collect()
}

pub(super) fn options() -> Options {
    Options {
        protocol: crate::http::PROTOCOL,
        ip_filter: IpFilter::default(),
        places: ConnectionLimits::new(8, 8),
        tls: None,
        handshake_timeout: Duration::from_secs(10),
        header_timeout: HEADER_TIMEOUT,
        idle_timeout: Duration::from_secs(620),
        forwarded_header: ForwardedHeader::XForwardedFor,
        floor: MinThroughput { bytes_per_s: 16 << 10, grace: Duration::from_secs(20) },
        service: ServingState::default(),
        age: Duration::from_secs(3_600),
        counts: Metrics::default().of("test"),
    }
}

async fn start(change: impl FnOnce(&mut Options)) -> Served {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let stopping = CancellationToken::new();
    let mut registry = Registry::default();
    let mut options = Options { counts: Metrics::register(&mut registry).of("test"), ..options() };
    change(&mut options);
    let (counted, doors) = (Arc::new(AtomicU64::new(0)), Arc::new(Notify::new()));
    let (gate, opened) = (doors.clone(), doors);
    let count = counted.clone();
    let service = options.service.clone();
    let shop = || EnvironmentRef::parse("shop", "live").unwrap();
    let router = Router::new()
        .route("/as/server", get(async move || show(Claimant::Server(&shop(), KeyId([1; 8])))))
        .route("/as/visitor", get(async move || show(Claimant::ClientSide(&shop(), KeyId([2; 8])))))
        .route("/", get(|| async { "here" }))
        .route("/who", get(|Extension(origin): Extension<Origin>| async move { format!("{origin:?}") }))
        .route("/count", get(async move || count.fetch_add(1, Ordering::Relaxed).to_string()))
        .route("/counted", get(async move || counted.load(Ordering::Relaxed).to_string()))
        .route("/wait", get(async move || gate.notified().await))
        .route("/open", get(async move || opened.notify_waiters()))
        .route("/stream", get(async move || stream_until_let_go(&service)))
        .route("/endless", get(async || body_ending_with(std::future::pending::<()>())))
        .route("/panic", get(panics));
    let ended = tokio::spawn(serve(listener, router, options, stopping.clone()));
    Served { address, stopping, ended, registry }
}

/// Ends as soon as a round begins, whatever its window.
fn stream_until_let_go(service: &ServingState) -> axum::body::Body {
    let (service, arrival) = (service.clone(), service.now().arrival());
    body_ending_with(async move {
        while service.now().lets_go_by(arrival).is_none() {
            tokio::time::sleep(Duration::from_millis(250)).await;
        }
    })
}

fn body_ending_with(end: impl Future<Output = ()> + Send + 'static) -> axum::body::Body {
    let first = futures::stream::iter([Ok::<_, Infallible>("here")]);
    axum::body::Body::from_stream(first.chain(futures::stream::pending()).take_until(end))
}

async fn panics() -> &'static str {
    panic!("a broken handler")
}

impl Served {
    /// Sends the bytes and reads until the server closes.
    async fn exchange(&self, sent: &[u8]) -> Vec<u8> {
        let mut socket = TcpStream::connect(self.address).await.unwrap();
        // The server may close before it has read everything.
        let _ = socket.write_all(sent).await;
        let mut answer = Vec::new();
        let _ = socket.read_to_end(&mut answer).await;
        answer
    }

    async fn serves_other_address(&self) -> bool {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.2:0".parse().unwrap()).unwrap();
        let mut socket = socket.connect(self.address).await.unwrap();
        socket.write_all(GET).await.unwrap();
        let mut response = Vec::new();
        socket.read_to_end(&mut response).await.unwrap();
        response.ends_with(b"here")
    }

    async fn is_serving(&self) -> bool {
        self.exchange(GET).await.ends_with(b"here")
    }

    fn refused(&self, reason: &str) -> u64 {
        self.counter(&format!(r#"refused_total{{listener="test",reason="{reason}"}}"#))
    }

    fn counter(&self, series: &str) -> u64 {
        let mut shown = String::new();
        text::encode(&mut shown, &self.registry).unwrap();
        let line = format!("meridian_listener_{series} ");
        shown.lines().find_map(|shown| shown.strip_prefix(&line)).unwrap().parse().unwrap()
    }
}

#[tokio::test]
async fn garbage_closes_only_its_connection() {
    let served = start(|_| ()).await;
    let huge_header = [&b"GET / HTTP/1.1\r\nx: "[..], &[b'a'; 100_000], b"\r\n\r\n"].concat();
    let h2_garbage = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &[0xff; 64]].concat();
    let tls_hello = b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03".repeat(20);
    let all: [&[u8]; 5] =
        [&[0; 1_000], b"\r\n\r\n\r\n\r\nx y z\r\n\r\n", &huge_header, &h2_garbage, &tls_hello];
    for (before, garbage) in all.into_iter().enumerate() {
        assert_eq!(served.refused("Protocol"), before as u64);
        let answer = served.exchange(garbage).await;
        assert!(!answer.starts_with(b"HTTP/1.1 2"), "{:?}", String::from_utf8_lossy(&answer));
        assert!(served.is_serving().await);
    }
    assert_eq!(served.refused("Protocol"), all.len() as u64);
    assert!(!served.ended.is_finished());
}

#[tokio::test]
async fn http1_panic_closes_only_its_connection() {
    let served = start(|options| options.places = ConnectionLimits::new(1, 1)).await;
    assert_eq!(served.exchange(b"GET /panic HTTP/1.1\r\nhost: a\r\n\r\n").await, b"");
    assert!(served.is_serving().await);
}

type Answer = Result<StatusCode, h2::Error>;

/// Requests all paths concurrently on one HTTP/2 connection. Also returns whether the server closed it.
async fn ask_at_once(served: &Served, paths: &[&str]) -> (Vec<Answer>, bool) {
    let socket = TcpStream::connect(served.address).await.unwrap();
    let mut builder = h2::client::Builder::new();
    let (client, connection) =
        builder.initial_max_send_streams(paths.len()).handshake::<_, Bytes>(socket).await.unwrap();
    let connection = tokio::spawn(connection);
    let mut client = client.ready().await.unwrap();
    let answers = paths.iter().map(|path| {
        let request = Request::get(format!("http://node{path}")).body(()).unwrap();
        client.send_request(request, true).unwrap().0
    });
    let answers = futures::future::join_all(answers.collect::<Vec<_>>()).await;
    let answers = answers.into_iter().map(|answer| answer.map(|response| response.status())).collect();
    let ended = tokio::time::timeout(Duration::from_secs(1), connection).await;
    (answers, ended.is_ok())
}

#[tokio::test]
async fn http2_panic_resets_only_its_stream() {
    let served = start(|_| ()).await;
    let (answers, has_ended) = ask_at_once(&served, &["/", "/panic", "/"]).await;
    assert_eq!(answers[0].as_ref().unwrap(), &StatusCode::OK);
    assert!(answers[1].as_ref().unwrap_err().is_reset());
    assert_eq!(answers[2].as_ref().unwrap(), &StatusCode::OK);
    assert!(!has_ended);
}

/// The test has one thread, so a connection that never yields would starve the other.
#[tokio::test]
async fn request_burst_does_not_starve_other_connections() {
    const REQUESTS: usize = 4_000;
    let served = start(|options| options.protocol.streams_per_connection = REQUESTS as u32).await;
    let mut other = TcpStream::connect(served.address).await.unwrap();
    let other = async {
        loop {
            other.write_all(b"GET /counted HTTP/1.1\r\nhost: a\r\n\r\n").await.unwrap();
            let mut answer = [0; 1_000];
            let bytes = other.read(&mut answer).await.unwrap();
            let answer = str::from_utf8(&answer[..bytes]).unwrap();
            // Waits for the first response during the burst.
            match answer.lines().last().unwrap().parse::<usize>().unwrap() {
                0 => {}
                counted => return counted,
            }
        }
    };
    let ((answers, _), counted) = tokio::join!(ask_at_once(&served, &["/count"; REQUESTS]), other);
    assert!(answers.iter().all(|answer| answer.as_ref().is_ok_and(StatusCode::is_success)));
    assert!(counted < REQUESTS, "{counted} were answered before another client was");
}

/// Opens more streams than the budget of one turn allows.
#[tokio::test]
async fn pending_streams_beyond_task_budget_are_woken() {
    const STREAMS: usize = 1_000;
    let served = start(|options| options.protocol.streams_per_connection = STREAMS as u32 + 1).await;
    let paths = [["/wait"; STREAMS].as_slice(), &["/open"]].concat();
    let answered = tokio::time::timeout(HEADER_TIMEOUT, ask_at_once(&served, &paths)).await;
    let (answers, _) = answered.expect("all of them are answered");
    assert!(answers.iter().all(|answer| answer.as_ref().is_ok_and(StatusCode::is_success)));
}

#[tokio::test]
async fn connection_closes_after_response_when_draining_or_old() {
    meridian_testing::skip_stalls();
    let leaving = |options: &mut Options| options.service.drain(Duration::ZERO);
    let old = |options: &mut Options| options.age = Duration::ZERO;
    for (change, is_last) in
        [(&(|_: &mut Options| ()) as &dyn Fn(&mut Options), false), (&leaving, true), (&old, true)]
    {
        let served = start(change).await;
        let (answers, has_ended) = ask_at_once(&served, &["/", "/"]).await;
        assert!(answers.iter().all(Result::is_ok), "those that came before are answered: {answers:?}");
        assert_eq!(has_ended, is_last);
        let mut http1 = TcpStream::connect(served.address).await.unwrap();
        http1.write_all(b"GET / HTTP/1.1\r\nhost: a\r\n\r\n").await.unwrap();
        let mut answer = Vec::new();
        while !answer.ends_with(b"here") {
            http1.read_buf(&mut answer).await.unwrap();
        }
        assert_eq!(String::from_utf8(answer).unwrap().contains("connection: close"), is_last);
    }
}

#[tokio::test(start_paused = true)]
async fn silent_client_times_out_and_frees_slot() {
    for http1 in [true, false] {
        let served = start(|options| {
            options.places = ConnectionLimits::new(1, 1);
            options.protocol.http1 = http1;
        })
        .await;
        for (before, says) in ["", "PRI * HT", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"].into_iter().enumerate() {
            assert_eq!(served.refused("RequestLate"), before as u64);
            let began = tokio::time::Instant::now();
            let answer = served.exchange(says.as_bytes()).await;
            assert!(!answer.starts_with(b"HTTP"), "{says:?}");
            assert!(began.elapsed() >= HEADER_TIMEOUT, "{says:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn trickling_header_times_out() {
    let served = start(|_| ()).await;
    let mut socket = TcpStream::connect(served.address).await.unwrap();
    let began = tokio::time::Instant::now();
    socket.write_all(b"GET / HTTP/1.1\r\n").await.unwrap();
    while socket.write_all(b"x: y\r\n").await.is_ok() {
        assert!(began.elapsed() < 2 * HEADER_TIMEOUT);
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(served.refused("RequestLate"), 1);
}

#[tokio::test]
async fn denied_network_is_closed() {
    let served =
        start(|options| options.ip_filter = IpFilter::new(vec![], vec!["127.0.0.0/8".parse().unwrap()]))
            .await;
    assert_eq!(served.exchange(GET).await, b"");
    assert_eq!(served.refused("Denied"), 1);
}

#[tokio::test]
async fn request_carries_origin() {
    let served = start(|_| ()).await;
    let answer = served.exchange(b"GET /who HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n").await;
    let answer = String::from_utf8(answer).unwrap();
    assert!(answer.contains("Origin { address: 127.0.0.1:"), "{answer}");
    assert!(answer.ends_with("certified: false, is_forwarded: false }"), "{answer}");
}

#[tokio::test]
async fn listener_stops_with_idle_clients() {
    let served = start(|_| ()).await;
    let mut idle = TcpStream::connect(served.address).await.unwrap();
    idle.write_all(b"GET / HTTP/1.1\r\nhost: a\r\n\r\n").await.unwrap();
    let mut answer = [0; 8];
    idle.read_exact(&mut answer).await.unwrap();
    served.stopping.cancel();
    served.ended.await.unwrap().unwrap();
    assert!(TcpStream::connect(served.address).await.is_err());
}
