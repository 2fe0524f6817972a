#![allow(clippy::unwrap_used)]

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::StreamExt as _;
use http_body_util::{BodyExt as _, StreamBody};
use tokio::time::Instant;

use super::*;
use crate::listener::door::Signals;
use crate::listener::socket::GuardedSocket;
use crate::listener::tests::{ORIGIN, options};

/// Each frame is a delay in seconds and a size in bytes.
async fn received(frames: Vec<(u64, usize)>) -> Result<usize, BodyTimeoutError> {
    let frames = futures::stream::iter(frames).then(|(after_s, bytes)| async move {
        tokio::time::sleep(Duration::from_secs(after_s)).await;
        Ok::<_, BoxError>(Frame::data(Bytes::from(vec![0; bytes])))
    });
    let mut options = options();
    options.header_timeout = Duration::from_secs(10);
    options.floor.bytes_per_s = 1_000;
    let (_, guard) = GuardedSocket::new(tokio::io::empty());
    let state = Arc::new(ConnectionState::new(&options, ORIGIN, guard, Signals::new()));
    let body = TimedBody::new(StreamBody::new(Box::pin(frames)), ORIGIN.address, state);
    match body.collect().await {
        Ok(body) => Ok(body.to_bytes().len()),
        Err(error) => Err(*error.downcast::<BodyTimeoutError>().unwrap()),
    }
}

#[tokio::test(start_paused = true)]
async fn request_body_below_min_throughput_times_out() {
    for (frames, expected) in [
        (vec![], Ok(0)),
        (vec![(0, 5_000)], Ok(5_000)),
        (vec![(9, 1)], Ok(1)),
        (vec![(11, 1)], Err(BodyTimeoutError)),
        // A body at the minimum throughput has no deadline.
        (vec![(9, 9_000); 10], Ok(90_000)),
        // A fast start earns no silence.
        (vec![(1, 1_000_000), (11, 1)], Err(BodyTimeoutError)),
        // A trickle times out.
        (vec![(3, 1); 10], Err(BodyTimeoutError)),
    ] {
        assert_eq!(received(frames.clone()).await, expected, "{frames:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn slow_bodies_are_bounded_and_yield_to_another_connection() {
    let options = options();
    let (_, guard) = GuardedSocket::new(tokio::io::empty());
    let state = Arc::new(ConnectionState::new(&options, ORIGIN, guard, Signals::new()));
    let mut bodies = Vec::new();
    for port in [1; 9].into_iter().chain([2]) {
        let silent = StreamBody::new(futures::stream::pending::<Result<Frame<Bytes>, Infallible>>());
        let from = SocketAddr::new(ORIGIN.address.ip(), port);
        bodies.push(tokio::spawn(TimedBody::new(silent, from, state.clone()).collect()));
        tokio::time::sleep(2 * QUICK_BODY).await;
    }
    let failed: Vec<_> = (0..bodies.len()).filter(|index| bodies[*index].is_finished()).collect();
    assert_eq!(failed, [0, options.places.count()]);
}

/// Drops a body after `read` of its `frames`. Returns the bytes consumed and the time taken.
async fn taken(
    expects_continue: bool,
    read: usize,
    frames: usize,
    bytes: usize,
    pause: Duration,
) -> (usize, Duration) {
    let count = Arc::new(AtomicUsize::default());
    let counted = count.clone();
    let frames = futures::stream::repeat(Bytes::from(vec![0; bytes])).take(frames).then(move |frame| {
        let counted = counted.clone();
        async move {
            tokio::time::sleep(pause).await;
            counted.fetch_add(frame.len(), Ordering::Relaxed);
            Ok::<_, Infallible>(Frame::data(frame))
        }
    });
    let began = Instant::now();
    let mut body = DrainOnDrop::new(StreamBody::new(Box::pin(frames)), expects_continue);
    for _ in 0..read {
        body.frame().await;
    }
    drop(body);
    // The drain task holds the other reference.
    while Arc::strong_count(&count) > 1 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    (count.load(Ordering::Relaxed), began.elapsed())
}

#[tokio::test(start_paused = true)]
async fn dropped_body_is_drained_within_bounds() {
    let ms = Duration::from_millis;
    for (expects_continue, read, frames, bytes, pause, expected) in [
        (false, 0, 3, 5, ms(100), 15),
        (false, 1, 3, 5, ms(100), 15),
        (false, 4, 3, 5, ms(100), 15),
        // `expect: 100-continue`, before and after the first read.
        (true, 0, 3, 5, ms(100), 0),
        (true, 1, 3, 5, ms(100), 15),
        // An endless body, and a stalled one.
        (false, 0, usize::MAX, 1 << 20, ms(1), MAX_DRAIN_BYTES),
        (false, 0, usize::MAX, 1, ms(1_001), 0),
    ] {
        let (taken, took) = taken(expects_continue, read, frames, bytes, pause).await;
        assert_eq!(taken, expected, "{expects_continue} {read} {frames} {bytes} {pause:?}");
        assert!(took < ms(1_100), "{took:?}");
    }
}
