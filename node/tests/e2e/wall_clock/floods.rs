//! A node ends a flood before it has to shed or delay a bystander.

use std::time::Duration;

use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use crate::hostile::frames::{
    CONTINUATION, DATA, END_HEADERS, END_STREAM, HEADERS, PING, PRIORITY, RST_STREAM, SETTINGS,
    WINDOW_UPDATE, call, field, frame, hello,
};
use crate::hostile::target::Target;
use crate::hostile::{DOCUMENT, check, send};
use crate::support::run_alone;

/// Normal variation of resident memory.
const NOISE_BYTES: u64 = 48 << 20;

/// A node that sheds load, at the highest lag that its settings accept.
fn target_alone() -> Target {
    run_alone();
    let shedding = [
        ("MERIDIAN_LIMITS__SHED_FETCHES_AFTER_MS", "400"),
        ("MERIDIAN_LIMITS__SHED_STREAMS_AFTER_MS", "400"),
    ];
    let mut target = Target::start(&shedding, DOCUMENT);
    target.response_timeout = Duration::from_secs(5);
    target
}

#[tokio::test(flavor = "multi_thread")]
async fn huge_headers_are_refused() {
    let target = target_alone();
    let line = [&b"GET / HTTP/1.1\r\nx: "[..], &[b'a'; 1 << 20], b"\r\n\r\n"].concat();
    check(&target, "http", "Protocol", 1, send(target.http(), std::iter::once(line))).await;
    let lines =
        std::iter::once(b"GET / HTTP/1.1\r\n".to_vec()).chain(std::iter::repeat(b"x: y\r\n".repeat(100)));
    check(&target, "http", "Protocol", 1, send(target.http(), lines)).await;

    let block = field("x", &[b'a'; 200_000]);
    let mut parts = block.chunks(16_384);
    let mut bytes = [hello(65_535), frame(HEADERS, END_STREAM, 1, parts.next().unwrap())].concat();
    bytes.extend(parts.flat_map(|part| frame(CONTINUATION, 0, 1, part)));
    bytes.extend(frame(CONTINUATION, END_HEADERS, 1, &[]));
    check(&target, "grpc", "Protocol", 1, send(target.grpc(), std::iter::once(bytes))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn continuation_flood_is_disconnected() {
    let target = target_alone();
    for part in [Vec::new(), field("x", b"y")] {
        let before = target.resident_bytes();
        let first = [hello(65_535), frame(HEADERS, 0, 1, &field("x", b"y"))].concat();
        let more = std::iter::repeat(frame(CONTINUATION, 0, 1, &part).repeat(100));
        let endless = send(target.grpc(), std::iter::once(first).chain(more));
        check(&target, "grpc", "Protocol", 1, endless).await;
        assert!(target.resident_bytes() < before + NOISE_BYTES);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tiny_frame_flood_is_disconnected() {
    const FRAMES: usize = 1_000_000;
    const AT_ONCE: usize = 1_000;
    let target = target_alone();
    let before = target.resident_bytes();
    let one = 1_u32.to_be_bytes();
    let kinds = [
        ("ping", frame(PING, 0, 0, &[0; 8])),
        ("settings", frame(SETTINGS, 0, 0, &[])),
        ("connection window", frame(WINDOW_UPDATE, 0, 0, &one)),
        ("stream window", frame(WINDOW_UPDATE, 0, 1, &one)),
        ("priority", frame(PRIORITY, 0, 3, &[0, 0, 0, 0, 7])),
        ("empty data", frame(DATA, 0, 1, &[])),
        ("one byte of data", frame(DATA, 0, 1, &[0])),
        ("of no known kind", frame(0xee, 0, 0, &[])),
        ("reset", frame(RST_STREAM, 0, 1, &[0; 4])),
    ];
    for (kind, tiny) in kinds {
        println!("{kind}");
        // Opens a call first, so that the header timeout does not end the connection.
        let first = [hello(65_535), call(1, &target.key, 0)].concat();
        let flood = std::iter::repeat_n(tiny.repeat(AT_ONCE), FRAMES / AT_ONCE);
        let flood = send(target.grpc(), std::iter::once(first).chain(flood));
        check(&target, "grpc", "Protocol", 1, flood).await;
    }
    let after = target.resident_bytes();
    assert!(after < before + NOISE_BYTES, "from {before} to {after} bytes");
}

#[tokio::test(flavor = "multi_thread")]
async fn rapid_reset_is_disconnected() {
    let target = target_alone();
    let before = target.resident_bytes();
    // `GET http:///` in HPACK. All pairs come in one write, because a node that keeps up sees mere requests.
    let pairs = (0..100_000_u32).map(|n| 2 * n + 1).flat_map(|stream| {
        let request = frame(HEADERS, END_HEADERS | END_STREAM, stream, &[0x82, 0x86, 0x84]);
        [request, frame(RST_STREAM, 0, stream, &8_u32.to_be_bytes())].concat()
    });
    let flood = send(target.grpc(), [hello(65_535), pairs.collect()].into_iter());
    check(&target, "grpc", "Protocol", 1, flood).await;
    assert!(target.resident_bytes() < before + NOISE_BYTES);
}

#[tokio::test(flavor = "multi_thread")]
async fn ping_flood_without_reading_is_disconnected() {
    let target = target_alone();
    let before = target.resident_bytes();
    let flood = async {
        let mut socket = TcpStream::connect(target.grpc()).await.unwrap();
        let _ = socket.write_all(&[hello(65_535), call(1, &target.key, 0)].concat()).await;
        let pings = frame(PING, 0, 0, &[0; 8]).repeat(1_000);
        while socket.write_all(&pings).await.is_ok() {}
    };
    check(&target, "grpc", "Protocol", 1, flood).await;
    assert!(target.resident_bytes() < before + NOISE_BYTES);
}
