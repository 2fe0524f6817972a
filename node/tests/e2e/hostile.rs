//! Abusive clients are disconnected in bounded time and counted, while a bystander is served.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use futures::FutureExt as _;
use futures::future::join_all;
use meridian_proto::config::WatchConfigRequest;
use meridian_proto::config::config_service_client::ConfigServiceClient;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tonic::Code;
use tonic::transport::Endpoint;

use super::support::{SOON, bearer, until};

pub(crate) mod frames;
pub(crate) mod target;
mod tls;

use frames::{PING, PREFACE, call, frame, hello, message, post};
use target::{Target, connect_from};

/// Small enough for any window.
pub(crate) const DOCUMENT: &str = "\"a config\"";

/// A test shortens only the timeout that ends its attack, because the bystander has to meet it too.
const SHORT_TIMEOUT_MS: &str = "3000";

const SHORT_HEADER_TIMEOUT: (&str, &str) = ("MERIDIAN_NETWORK__HEADER_TIMEOUT_MS", SHORT_TIMEOUT_MS);

const SHORT_FLOOR_GRACE: (&str, &str) = ("MERIDIAN_LIMITS__FLOOR_GRACE_MS", SHORT_TIMEOUT_MS);

/// Asserts that the node ends the attack, counts it `at_least` times, and keeps serving the bystander.
pub(crate) async fn check(target: &Target, listener: &str, reason: &str, at_least: u64, attack: impl Future) {
    let before = target.refused(listener, reason);
    let bystander = target.bystander().await;
    tokio::time::timeout(SOON, attack).await.expect("the node ends the attack");
    target.wait_refused(listener, reason, before + at_least);
    bystander.was_served().await;
}

/// Sends until the node closes the connection, and returns the bytes received.
pub(crate) async fn send(address: SocketAddr, parts: impl Iterator<Item = Vec<u8>>) -> Vec<u8> {
    let (mut read, mut write) = TcpStream::connect(address).await.unwrap().into_split();
    let mut received = Vec::new();
    let speak = async {
        for part in parts {
            if write.write_all(&part).await.is_err() {
                break;
            }
        }
        // Leaves closing to the node.
        std::future::pending::<()>().await;
    };
    let listen = read.read_to_end(&mut received);
    tokio::select! {
        () = speak => {}
        _ = listen => {}
    }
    received
}

/// Sends `first` and then repeats `then`, one byte at a time, until the node closes the connection.
async fn trickle(address: SocketAddr, first: &[u8], then: &[u8]) {
    const SEND_INTERVAL: Duration = Duration::from_millis(150);
    let mut socket = TcpStream::connect(address).await.unwrap();
    let _ = socket.set_nodelay(true);
    for byte in first.iter().chain(then.iter().cycle()) {
        if socket.write_all(&[*byte]).await.is_err() {
            return;
        }
        tokio::time::sleep(SEND_INTERVAL).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_headers_time_out() {
    const EACH: usize = 50;
    let target = Target::start(&[SHORT_HEADER_TIMEOUT], DOCUMENT);
    let slow = (0..EACH).map(|_| trickle(target.http(), b"GET / HTTP/1.1\r\n", b"x: y\r\n"));
    check(&target, "http", "RequestLate", EACH as u64, join_all(slow)).await;
    // Clients that never finish the HTTP/2 preface, then clients that finish it and send no request.
    let ping = frame(PING, 0, 0, &[0; 8]);
    let slow = (0..EACH).map(|_| trickle(target.grpc(), PREFACE, &ping));
    check(&target, "grpc", "RequestLate", EACH as u64, join_all(slow)).await;
    let silent = (0..EACH).map(|_| send(target.grpc(), std::iter::once(hello(65_535))));
    check(&target, "grpc", "RequestLate", EACH as u64, join_all(silent)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_body_times_out() {
    const EACH: u32 = 50;
    let target = Target::start(&[SHORT_HEADER_TIMEOUT], DOCUMENT);
    let calls = (0..EACH).flat_map(|n| call(2 * n + 1, &target.key, 0));
    let half = async {
        let mut socket = TcpStream::connect(target.grpc()).await.unwrap();
        socket.write_all(&[hello(65_535), calls.collect()].concat()).await.unwrap();
        target.wait_refused("grpc", "BodyLate", EACH.into());
    };
    check(&target, "grpc", "BodyLate", u64::from(EACH), half).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_readers_are_disconnected() {
    const EACH: usize = 6;
    /// Enough to fill the kernel's socket buffers.
    const ANSWERS: u32 = 4;
    // A large byte budget, because this test is about the minimum throughput.
    let settings = [("MERIDIAN_LIMITS__DELIVERY_BYTES", "1000000000"), SHORT_FLOOR_GRACE];
    let target = Target::start(&settings, &format!("\"{}\"", "x".repeat(4_000_000)));
    let before = target.resident_bytes();
    let get = format!(
        "GET /v1/projects/shop/environments/live/config HTTP/1.1\r\nhost: node\r\nauthorization: Bearer {}\r\n\r\n",
        target.key
    );
    let get = get.repeat(ANSWERS as usize).into_bytes();
    let stopped = (0..EACH).map(|_| stop_reading(target.http(), &get, b"G"));
    check(&target, "http", "TooSlow", EACH as u64, join_all(stopped)).await;

    // The first clients open their windows and never read. The others read and never reopen their windows.
    let streams = (0..ANSWERS).map(|n| 2 * n + 1);
    let ask: Vec<u8> = streams.flat_map(|n| [call(n, &target.key, 0), message(n)].concat()).collect();
    let open = [hello((1 << 31) - 1), ask.clone()].concat();
    let ping = frame(PING, 0, 0, &[0; 8]);
    let stopped = (0..EACH).map(|_| stop_reading(target.grpc(), &open, &ping));
    check(&target, "grpc", "TooSlow", EACH as u64, join_all(stopped)).await;
    let shut = [hello(1_000), ask].concat();
    let stopped = (0..EACH).map(|_| send(target.grpc(), std::iter::once(shut.clone())));
    check(&target, "grpc", "TooSlow", EACH as u64, join_all(stopped)).await;
    // Allows the documents of two rounds, but not of three.
    let after = target.resident_bytes();
    assert!(after < before + (200 << 20), "from {before} to {after} bytes");
}

/// A proxy multiplexes many clients on one connection, and one of them stalls.
#[tokio::test(flavor = "multi_thread")]
async fn stalled_stream_is_reset_without_closing_connection() {
    let target = Target::start(&[SHORT_FLOOR_GRACE], &format!("\"{}\"", "x".repeat(1_000_000)));
    let proxy = Endpoint::from_shared(format!("http://{}", target.grpc())).unwrap();
    let proxy = proxy.initial_stream_window_size(65_535).initial_connection_window_size(1 << 24);
    let mut proxy = ConfigServiceClient::new(proxy.connect_lazy());
    let mut watch = async || {
        let watch = proxy.watch_config(bearer(&target.key, WatchConfigRequest::default())).await;
        watch.unwrap().into_inner()
    };
    let (mut asleep, mut awake) = (watch().await, watch().await);
    awake.message().await.unwrap().expect("the config");
    let cut = async {
        while target.refused("grpc", "TooSlow") == 0 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    check(&target, "grpc", "TooSlow", 1, cut).await;
    // `Cancelled` means a stream reset. A closed connection gives another code.
    assert_eq!(asleep.message().await.unwrap_err().code(), Code::Cancelled);
    assert!(awake.message().now_or_never().is_none(), "it lives, and there is nothing new");
}

/// Sends the bytes and never reads. Keeps writing `poke`, because only a write detects a close behind unread
/// data.
async fn stop_reading(address: SocketAddr, bytes: &[u8], poke: &[u8]) {
    const SMALL: u32 = 4_096;
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(SMALL).unwrap();
    let mut socket = socket.connect(address).await.unwrap();
    socket.write_all(bytes).await.unwrap();
    while socket.write_all(poke).await.is_ok() {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// A proxy shares one connection between tenants, so one tenant over its quota must not close it.
#[tokio::test(flavor = "multi_thread")]
async fn late_bodies_of_rate_limited_calls_keep_connection() {
    let began = Instant::now();
    // The burst, plus one request per second of the test.
    let admitted = || 51 + began.elapsed().as_secs();
    let settings = [("MERIDIAN_LIMITS__PEER_PER_S", "1"), ("MERIDIAN_LIMITS__PEER_BURST", "50")];
    let target = Target::start(&settings, DOCUMENT);
    let refused = || target.metric(r#"meridian_admission_decisions_total{limit="peer",outcome="refused"}"#);
    send_bodies_late(
        target.grpc(),
        |stream| call(stream, &target.key, 0),
        |sent| refused() >= u64::from(sent).saturating_sub(admitted()),
    )
    .await;
}

/// A tenant with a revoked key must not close a shared connection either.
#[tokio::test(flavor = "multi_thread")]
async fn late_bodies_of_unauthenticated_events_keep_connection() {
    let target = Target::start(&[], DOCUMENT);
    let denied = |reason| target.metric(&format!(r#"meridian_auth_denied_total{{reason="{reason}"}}"#));
    send_bodies_late(
        target.http(),
        |stream| post(stream, "/v1/log_event", "nobody", 0),
        // A node that pauses for half a second cannot tell whether the key is new, and refuses it as not ready.
        |sent| denied("Unknown") + denied("NotReady") >= sent.into(),
    )
    .await;
    assert!(denied("Unknown") > denied("NotReady"));
}

/// Sends each request body only after the node has responded, and asserts that the connection survives.
async fn send_bodies_late(
    address: SocketAddr,
    head: impl Fn(u32) -> Vec<u8>,
    are_answered: impl Fn(u32) -> bool,
) {
    const AT_ONCE: u32 = 50;
    const REQUESTS: u32 = 500;
    let (mut read, mut write) = connect_from(9, address).await.into_split();
    write.write_all(&hello(65_535)).await.unwrap();
    let last_words = frame(PING, 0, 0, b"the last");
    let speak = async {
        for first in (0..REQUESTS).step_by(AT_ONCE as usize) {
            let streams = || (first..first + AT_ONCE).map(|n| 2 * n + 1);
            let heads: Vec<u8> = streams().flat_map(&head).collect();
            write.write_all(&heads).await.unwrap();
            until("they are refused", || are_answered(first + AT_ONCE));
            let bodies: Vec<u8> = streams().flat_map(message).collect();
            write.write_all(&bodies).await.unwrap();
        }
        write.write_all(&last_words).await.unwrap();
        std::future::pending::<()>().await;
    };
    let listen = async {
        let mut received = Vec::new();
        while !received.windows(8).any(|part| part == b"the last") {
            let more = read.read_buf(&mut received).await.unwrap();
            assert!(more > 0, "the connection was ended: {}", String::from_utf8_lossy(&received));
        }
    };
    tokio::select! {
        () = speak => {}
        ended = tokio::time::timeout(SOON, listen) => ended.expect("an answer to the last words"),
    }
}

/// Simulates a proxy that fails with all its clients.
#[tokio::test(flavor = "multi_thread")]
async fn abandoned_long_polls_release_all_resources() {
    /// Few enough that a busy machine opens all of them before the first one ends.
    const POLLS: u64 = 3_000;
    /// The bystander waits behind a whole batch.
    const BATCH: u64 = 250;
    /// Memory for one connection, request and stream in a debug build.
    const POLL_BYTES: u64 = 64 << 10;
    /// Allocator fragmentation per poll.
    const GAP_BYTES: u64 = 12 << 10;
    /// Tasks and descriptors of the bystander and of metric scrapes.
    const OTHERS: u64 = 20;
    // Admits all polls, even on a busy machine.
    let settings = [
        ("MERIDIAN_LIMITS__PEER_PER_S", "0"),
        ("MERIDIAN_LIMITS__PROJECT_PER_S", "0"),
        ("MERIDIAN_LIMITS__KEY_PER_S", "0"),
    ];
    let target = Target::start(&settings, DOCUMENT);
    target::open_many_files();
    let bystander = target.bystander().await;
    let holds = || {
        ["meridian_grpc_streams", "meridian_runtime_tasks", "process_open_fds"]
            .map(|name| target.metric(name))
    };
    let poll = format!(
        "GET /v1/projects/shop/environments/live/config?since=1&wait=60s HTTP/1.1\r\nhost: node\r\n\
         authorization: Bearer {}\r\n\r\n",
        target.key
    );
    let (before, mut resident) = (holds(), vec![target.resident_bytes()]);
    for _ in 0..2 {
        let mut clients = Vec::new();
        for opened in 1..=POLLS {
            let mut client = connect_from(10, target.http()).await;
            client.write_all(poll.as_bytes()).await.unwrap();
            clients.push(client);
            if opened.is_multiple_of(BATCH) {
                until("all of them wait", || target.metric("meridian_grpc_streams") == before[0] + opened);
            }
        }
        resident.push(target.resident_bytes());
        drop(clients);
        until("nothing is left of them", || {
            let after = holds();
            let is_left = |(before, after): (&u64, &u64)| *after > before + OTHERS;
            after[0] == before[0] && !before.iter().zip(&after).any(is_left)
        });
    }
    bystander.was_served().await;
    println!("resident before, and with {POLLS} polls, twice: {resident:?}");
    assert!(resident[1] < resident[0] + POLLS * POLL_BYTES, "{resident:?}");
    assert!(
        resident[2] < resident[1] + POLLS * GAP_BYTES,
        "those before left something behind: {resident:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_over_per_address_limit_are_refused() {
    const ALLOWED: usize = 200;
    const ATTEMPTS: usize = 3_000;
    let settings = [("MERIDIAN_LIMITS__CONNECTIONS_PER_PEER", &*ALLOWED.to_string())];
    let target = Target::start(&settings, DOCUMENT);
    // A lower bound, because connections of the setup commands may still be open.
    let refused = (ATTEMPTS - ALLOWED) as u64;
    let mut held = Vec::new();
    let flood = async {
        for _ in 0..ATTEMPTS {
            held.push(TcpStream::connect(target.grpc()).await.unwrap());
        }
        target.wait_refused("grpc", "Peer", refused);
    };
    check(&target, "grpc", "Peer", refused, flood).await;
    assert!(target.refused("grpc", "Peer") < refused + 20);
    let received = target.end();
    assert!(received.lines().count() < 60, "a flood does not fill the log: {received}");
}

#[tokio::test(flavor = "multi_thread")]
async fn full_listener_evicts_silent_connections() {
    const PLACES: usize = 20;
    let settings = [("MERIDIAN_LIMITS__CONNECTIONS", &*PLACES.to_string())];
    let target = Target::start(&settings, DOCUMENT);
    let mut held = Vec::new();
    for _ in 0..3 * PLACES {
        held.push(TcpStream::connect(target.grpc()).await.unwrap());
    }
    let bystander = tokio::time::timeout(SOON, target.bystander()).await.expect("a place");
    bystander.was_served().await;
    let evicted = || target.metric("meridian_listener_full_total{listener=\"grpc\"}");
    until("the others are closed", || evicted() > 2 * PLACES as u64);
}

#[tokio::test(flavor = "multi_thread")]
async fn denied_addresses_get_no_response() {
    let settings =
        [("MERIDIAN_NETWORK__GRPC__DENY", "127.0.0.9"), ("MERIDIAN_NETWORK__HTTP__ALLOW", "127.0.0.2/31")];
    let target = Target::start(&settings, DOCUMENT);
    let denied = async |last: u8, address| {
        let mut socket = connect_from(last, address).await;
        let _ = socket.write_all(PREFACE).await;
        let mut received = Vec::new();
        let _ = socket.read_to_end(&mut received).await;
        assert_eq!(received, b"");
    };
    check(&target, "grpc", "Denied", 1, denied(9, target.grpc())).await;
    check(&target, "http", "Denied", 1, denied(4, target.http())).await;
    let mut allowed = connect_from(3, target.http()).await;
    allowed.write_all(b"GET / HTTP/1.1\r\nhost: node\r\nconnection: close\r\n\r\n").await.unwrap();
    let mut received = Vec::new();
    allowed.read_to_end(&mut received).await.unwrap();
    assert!(received.starts_with(b"HTTP/1.1 404"), "{}", String::from_utf8_lossy(&received));
}

/// Client load must not starve Raft.
#[test]
#[cfg(target_os = "linux")]
fn raft_runs_on_dedicated_threads() {
    let threads = Target::start_bare(&[]).threads();
    for name in ["raft", "raft-worker", "serve"] {
        assert!(threads.iter().any(|thread| thread == name), "{name} in {threads:?}");
    }
}
