//! Loads against a scripted server.

#![allow(clippy::unwrap_used)]

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use h2::server::SendResponse;
use http::{HeaderMap, HeaderValue, Response};
use meridian_load::Error;
use meridian_load::call::{Method, Request};
use meridian_load::flood::{Flood, Schedule};
use meridian_load::report::Report;
use meridian_load::watchers::Watchers;
use tokio::net::TcpListener;
use tokio::sync::broadcast;

/// A message of three bytes.
const CONFIG: Bytes = Bytes::from_static(&[0, 0, 0, 0, 3, 1, 2, 3]);

const PUSHBACK_MS: u64 = 250;

enum Action {
    Serve,
    Refuse,
    /// Sends one message and keeps the stream open.
    Hold,
    /// Sends one message, and another for each broadcast.
    Push(broadcast::Receiver<()>),
    Disconnect,
}

/// Starts a server that treats each request according to its number, counted over all connections.
async fn server(action: impl Fn(usize) -> Action + Send + Sync + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (action, requests) = (Arc::new(action), Arc::new(AtomicUsize::new(0)));
    tokio::spawn(async move {
        loop {
            let (socket, _) = listener.accept().await.unwrap();
            let (action, requests) = (action.clone(), requests.clone());
            tokio::spawn(async move {
                let mut connection = h2::server::handshake(socket).await.unwrap();
                let mut held = Vec::new();
                while let Some(Ok((_, mut response))) = connection.accept().await {
                    match action(requests.fetch_add(1, Ordering::Relaxed)) {
                        Action::Serve => {
                            let ok = [("grpc-status".parse().unwrap(), HeaderValue::from(0))];
                            send_config(&mut response).send_trailers(HeaderMap::from_iter(ok)).unwrap();
                        }
                        Action::Refuse => refuse(&mut response),
                        Action::Hold => held.push(send_config(&mut response)),
                        Action::Push(mut published) => {
                            let mut body = send_config(&mut response);
                            tokio::spawn(async move {
                                while published.recv().await.is_ok() {
                                    body.send_data(CONFIG, false).unwrap();
                                }
                            });
                        }
                        Action::Disconnect => return,
                    }
                }
            });
        }
    });
    address
}

fn send_config(response: &mut SendResponse<Bytes>) -> h2::SendStream<Bytes> {
    let mut body = response.send_response(Response::new(()), false).unwrap();
    body.send_data(CONFIG, false).unwrap();
    body
}

fn refuse(response: &mut SendResponse<Bytes>) {
    let refusal = Response::builder().header("grpc-status", 8).header("grpc-retry-pushback-ms", PUSHBACK_MS);
    response.send_response(refusal.body(()).unwrap(), true).unwrap();
}

fn fetches(address: SocketAddr, schedule: Schedule, count: usize) -> Flood {
    Flood {
        targets: vec![address.into(); 2],
        method: Method::FETCH,
        requests: Box::new(std::iter::repeat_n(Request::read("sdk-1", 0).unwrap(), count)),
        schedule,
        in_flight: if schedule == Schedule::Closed { 8 } else { 1_000 },
        duration: Duration::from_secs(60),
    }
}

/// An open loop that lasts until the server has got `count` requests, because a load that stalls leaves some unsent.
async fn open_loop(count: usize, action: fn(usize) -> Action) -> Flood {
    let received = Arc::new(AtomicUsize::new(0));
    let counter = received.clone();
    let address = server(move |_| action(counter.fetch_add(1, Ordering::Relaxed))).await;
    let flood = fetches(address, Schedule::PerSecond(1_000), usize::MAX);
    Flood {
        requests: Box::new(flood.requests.take_while(move |_| received.load(Ordering::Relaxed) < count)),
        ..flood
    }
}

/// Runs a load and checks that its report counts each due request once.
async fn check(flood: Flood) -> Report {
    let report = flood.start().unwrap().report().await.unwrap();
    let failed: u64 = report.failed.values().sum();
    assert_eq!(report.sent, report.served.count + report.refused.count + failed, "{report:?}");
    let seconds = report.timeline.iter();
    let of_seconds: u64 = seconds.map(|second| second.served + second.refused + second.failed).sum();
    assert_eq!(of_seconds, report.sent + report.unsent, "{report:?}");
    report
}

#[tokio::test]
async fn open_loop_keeps_rate_and_counts_refusals() {
    let action = |number| if number % 4 == 0 { Action::Refuse } else { Action::Serve };
    let report = check(open_loop(400, action).await).await;
    assert_eq!((report.refused.count, report.failed.len()), (report.sent.div_ceil(4), 0));
    assert_eq!(report.served.bytes, report.served.count * CONFIG.len() as u64);
    assert!(
        report.unsent == 0 || report.seconds >= 1.0,
        "only a delay of a second drops a request: {report:?}"
    );
    assert!(report.sent >= 400 && report.sent as f64 <= 1_000.0 * report.seconds + 1.0, "{report:?}");
    let pause = report.refusals["ResourceExhausted"].retry_after.unwrap();
    assert_eq!(pause.p50_ms.round(), PUSHBACK_MS as f64);
}

#[tokio::test]
async fn closed_loop_sends_all_requests() {
    let report = check(fetches(server(|_| Action::Serve).await, Schedule::Closed, 500)).await;
    assert_eq!((report.served.count, report.unsent), (500, 0));
}

#[tokio::test]
async fn broken_connection_fails_its_requests_and_reopens() {
    let action = |number| if [99, 199].contains(&number) { Action::Disconnect } else { Action::Serve };
    let report = check(open_loop(600, action).await).await;
    assert!(report.reconnects > 0 && report.failures() > 0, "{report:?}");
    assert!(report.served.count > 200, "{report:?}");
}

#[tokio::test]
async fn flood_needs_one_reachable_target() {
    let port = meridian_testing::Port::reserve();
    let dead = port.address();
    let targets = vec![dead.into(), server(|_| Action::Serve).await.into()];
    let report = check(Flood { targets, ..fetches(dead, Schedule::Closed, 100) }).await;
    assert_eq!((report.served.count, report.closed), (100, 1), "{report:?}");
    let result = fetches(dead, Schedule::Closed, 100).start().unwrap().report().await;
    assert!(matches!(result, Err(Error::Connect { .. })), "{result:?}");
}

#[tokio::test]
async fn streams_stay_open_up_to_their_bound() {
    let mut flood = open_loop(10, |_| Action::Hold).await;
    flood.requests =
        Box::new(flood.requests.chain(std::iter::repeat_n(Request::read("sdk-1", 0).unwrap(), 190)));
    let report = check(Flood { method: Method::WATCH, in_flight: 10, ..flood }).await;
    assert_eq!((report.served.count, report.open, report.sent), (10, 10, 10));
    assert!(report.unsent >= 190, "{report:?}");
}

#[tokio::test]
async fn herd_honours_retry_after() {
    const STREAMS: usize = 200;
    let action = |number| if number < STREAMS { Action::Refuse } else { Action::Hold };
    let flood = fetches(server(action).await, Schedule::Herd, usize::MAX);
    let report = check(Flood { method: Method::WATCH, in_flight: STREAMS, ..flood }).await;
    assert_eq!((report.sent, report.open, report.refusals["ResourceExhausted"].count), (400, 200, 200));
    assert!(report.served.latency.p50_ms >= PUSHBACK_MS as f64, "{report:?}");
}

#[tokio::test]
async fn watchers_record_one_arrival_per_stream_and_publish() {
    let (publish, published) = broadcast::channel(4);
    let targets = vec![server(move |_| Action::Push(published.resubscribe())).await.into(); 3];
    let watchers = Watchers::open(targets, 10, Request::read("sdk-1", 0).unwrap()).await.unwrap();
    for _ in 0..2 {
        watchers.reset();
        let since = Instant::now();
        publish.send(()).unwrap();
        let arrivals = watchers.arrivals(Duration::from_secs(60)).await;
        assert_eq!(arrivals.len(), 10);
        assert!(arrivals.iter().all(|at| (since..=Instant::now()).contains(at)));
    }
    assert_eq!(watchers.arrivals(Duration::from_millis(20)).await, [], "nothing was published");
}
