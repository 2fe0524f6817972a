//! hyper at both ends of a generated link, on a paused clock.
#![allow(clippy::unwrap_used)]

use std::time::Duration;

use proptest::prelude::*;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio::time::{Instant, sleep, timeout};

use crate::frames::RECEIPT_FRAME;
use crate::{Link, MAX_PING_TIMEOUT, Meter, Metered, Pings, Transfers};
use ends::{Ends, Judge, Setup};
use wire::Wire;

mod ends;
mod wire;

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

const READER: Pings = Pings { interval: ms(350), timeout: ms(550) };
const PEER: Pings = Pings { interval: ms(2_000), timeout: ms(3_000) };
const PUBLIC_PORT: Pings = Pings { interval: ms(25_000), timeout: ms(20_000) };

/// Timers round up to a millisecond.
const ROUNDING: Duration = ms(10);

prop_compose! {
    fn setups()(
        (client, server) in prop::sample::select(&[(READER, PUBLIC_PORT), (READER, PEER), (PEER, PEER)][..]),
        has_tls: bool,
        bytes_per_s in prop_oneof![16_000..40_000_u32, 40_000..1_000_000_u32],
        delay_ms in 0..100_u64,
        packet_bytes in 500..1_500_usize,
        buffer_bits in 12..21_u32,
        stall_ms in prop_oneof![Just(0), 0..1_500_u64],
    ) -> Setup {
        let wire = Wire { bytes_per_s, delay: ms(delay_ms), packet_bytes, buffer_bytes: 1 << buffer_bits, stall: ms(stall_ms) };
        Setup { wire, has_tls, client, server, client_judge: Judge::Link, server_judge: Judge::Link }
    }
}

fn sizes() -> impl Strategy<Value = usize> {
    prop_oneof![Just(0), 0..500_000_usize]
}

fn paused(test: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap()
        .block_on(test);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn connection_lives_while_bytes_arrive_and_ends_in_silence(setup in setups(), up in sizes(), down in sizes(), rest_ms in 6_000..30_000_u64) {
        paused(async {
            let ends = Ends::connect(setup).await;
            let allowed = 2 * (setup.wire.time_of(up + down + 1_000) + setup.wire.stall) + 6 * setup.wire.delay + 2 * ROUNDING;
            timeout(allowed, ends.exchange(up, down)).await.unwrap().unwrap();
            sleep(ms(rest_ms)).await;
            ends.assert_end_after_cut(|pings| pings.timeout).await;
        });
    }

    #[test]
    fn silence_within_a_transfer_ends_the_connection(setup in setups(), is_upload: bool, sent in 0..300_000_usize) {
        paused(async {
            let ends = Ends::connect(setup).await;
            let (up, down) = if is_upload { (500_000, 0) } else { (0, 500_000) };
            let exchange = tokio::spawn(ends.exchange(up, down));
            sleep(2 * setup.wire.delay + ms(50) + setup.wire.time_of(sent) / 2).await;
            ends.assert_end_after_cut(|pings| pings.timeout.max(MAX_PING_TIMEOUT)).await;
            exchange.await.unwrap().unwrap_err();
        });
    }

    #[test]
    fn answer_to_a_receipt_is_removed_wherever_the_packets_end(packet_bytes in 1..60_usize) {
        paused(async {
            let (mut link, mut far) = receiving_slowly().await;
            link.flush().await.unwrap();
            assert_eq!(take(&mut far).await, RECEIPT_FRAME);
            let mut answer = *RECEIPT_FRAME;
            answer[4] = 1;
            let mut got = Vec::new();
            for packet in [b"c", SETTINGS, &answer, SETTINGS, &answer].concat().chunks(packet_bytes) {
                far.write_all(packet).await.unwrap();
                got.extend(take(&mut link).await);
            }
            assert_eq!(got, [b"c", SETTINGS, SETTINGS, &answer].concat());
        });
    }
}

/// Shows that the wire provokes the fault, and what works beside a release that leaves the verdict to hyper.
#[tokio::test(start_paused = true)]
async fn hyper_alone_breaks_off_a_document_on_a_thin_link() {
    let wire = Wire {
        bytes_per_s: 32_000,
        delay: ms(35),
        packet_bytes: 1_448,
        buffer_bytes: 128 << 10,
        stall: ms(0),
    };
    for (client_judge, server_judge, up, down, arrives) in [
        (Judge::Hyper, Judge::Hyper, 0, 461_000, false),
        (Judge::Link, Judge::Hyper, 0, 461_000, true),
        (Judge::Link, Judge::Hyper, 461_000, 0, false),
        (Judge::Link, Judge::Link, 461_000, 0, true),
    ] {
        let setup =
            Setup { wire, has_tls: true, client: READER, server: PUBLIC_PORT, client_judge, server_judge };
        let ends = Ends::connect(setup).await;
        assert_eq!(ends.exchange(up, down).await.is_ok(), arrives, "{up} up and {down} down in {setup:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn receipt_waits_for_the_end_of_a_frame_and_of_its_headers() {
    let (mut link, mut far) = receiving_slowly().await;
    far.write_all(b"c\0\0\x09\0\0\0\0\0\x01").await.unwrap();
    let headers = b"\0\0\x01\x01\0\0\0\0\x01h";
    let last_headers = b"\0\0\0\x09\x04\0\0\0\x01";
    for (written, receipt) in [(&headers[..4], &b""[..]), (&headers[4..], b""), (last_headers, RECEIPT_FRAME)]
    {
        link.write_all(written).await.unwrap();
        sleep(ms(200)).await;
        far.write_all(b"d").await.unwrap();
        take(&mut link).await;
        link.flush().await.unwrap();
        assert_eq!(take(&mut far).await, [written, receipt].concat());
    }
}

#[tokio::test(start_paused = true)]
async fn answer_to_another_ping_does_not_end_the_wait() {
    let (mut link, mut far) = receiving_slowly().await;
    link.write_all(b"\0\0\x08\x06\0\0\0\0\0question").await.unwrap();
    far.write_all(b"c\0\0\x08\x06\x01\0\0\0\0stranger").await.unwrap();
    let began = Instant::now();
    timeout(ms(60_000), link.read_to_end(&mut Vec::new())).await.unwrap().unwrap_err();
    assert_eq!(began.elapsed().as_secs(), 45);
}

#[tokio::test(start_paused = true)]
async fn transfer_clock_gives_a_trickle_only_the_time_of_its_bytes() {
    for (bytes, is_unfinished, expected_ms) in [(32_000, true, 1_000), (800, true, 100), (32_000, false, 0)] {
        let transfers = Transfers::default();
        let clock = transfers.start_clock();
        transfers.record(bytes, is_unfinished);
        sleep(ms(1_000)).await;
        assert_eq!(clock.elapsed(), ms(expected_ms));
    }
}

const SETTINGS: &[u8] = b"\0\0\0\x04\0\0\0\0\0";

/// Returns a server that owes a receipt and lacks the last byte of a frame, and its client's socket.
async fn receiving_slowly() -> (Link<Metered<DuplexStream>>, DuplexStream) {
    let (near, mut far) = duplex(1 << 10);
    let meter = Meter::default();
    let mut link = Link::server(meter.attach(near), meter, PUBLIC_PORT);
    link.write_all(SETTINGS).await.unwrap();
    take(&mut far).await;
    for packet in [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\x03\0\0\0\0\0\x01a"[..], b"b"] {
        sleep(ms(200)).await;
        far.write_all(packet).await.unwrap();
        take(&mut link).await;
    }
    (link, far)
}

/// Reads all that has arrived.
async fn take(stream: &mut (impl tokio::io::AsyncRead + Unpin)) -> Vec<u8> {
    let mut bytes = Vec::new();
    timeout(ms(1), stream.read_to_end(&mut bytes)).await.unwrap_err();
    bytes
}
