#![allow(clippy::unwrap_used)]

use std::future::poll_fn;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;

const FLOOR: MinThroughput = MinThroughput { bytes_per_s: 1_000, grace: Duration::from_secs(5) };

#[tokio::test(start_paused = true)]
async fn reader_is_overdue_only_with_backlog() {
    let (near, mut far) = tokio::io::duplex(1_000);
    let (mut near, guard) = GuardedSocket::new(near);
    near.write_all(&[0; 1_000]).await.unwrap();
    tokio::time::advance(Duration::from_secs(3_600)).await;
    assert!(!guard.is_overdue(&FLOOR), "all of it fitted");

    assert!(near.write(&[0; 1]).now_or_never().is_none());
    tokio::time::advance(Duration::from_secs(5)).await;
    assert!(!guard.is_overdue(&FLOOR));
    // Reading earns time.
    far.read_exact(&mut [0; 1_000]).await.unwrap();
    near.write_all(&[0; 1_000]).await.unwrap();
    tokio::time::advance(Duration::from_secs(1)).await;
    assert!(!guard.is_overdue(&FLOOR));
    tokio::time::advance(Duration::from_millis(1)).await;
    assert!(guard.is_overdue(&FLOOR));
    near.flush().await.unwrap();
    assert!(!guard.is_overdue(&FLOOR), "nothing is left to write");
}

#[tokio::test(start_paused = true)]
async fn stalled_reader_is_detected() {
    let (near, _far) = tokio::io::duplex(1_000);
    let (mut near, guard) = GuardedSocket::new(near);
    let watch = guard.clone();
    let overdue = tokio::spawn(async move { watch.overdue(&FLOOR).await });
    near.write_all(&[0; 1_000]).await.unwrap();
    tokio::time::sleep(Duration::from_secs(3_600)).await;
    assert!(!overdue.is_finished());
    let began = Instant::now();
    assert!(near.write(&[0; 1]).now_or_never().is_none());
    overdue.await.unwrap();
    assert!((5..=8).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
}

#[derive(Clone)]
enum Step {
    Received(u64),
    Sent(u64),
    Asked,
    Answered(u64),
    Uploaded(u64),
    Waited(u64),
}

#[tokio::test(start_paused = true)]
async fn control_frames_over_budget_count_as_flood() {
    use Step::{Answered, Asked, Received, Sent, Uploaded, Waited};
    const HALF: u64 = MAX_CONTROL_BYTES / 2;
    for (steps, expected) in [
        (vec![Received(MAX_CONTROL_BYTES)], false),
        (vec![Received(MAX_CONTROL_BYTES), Received(1)], true),
        (vec![Received(MAX_CONTROL_BYTES), Asked, Received(MAX_CONTROL_BYTES)], false),
        (vec![Received(HALF), Uploaded(HALF), Received(HALF), Received(HALF)], false),
        // A proxy that acknowledges and times a heartbeat per second on each of 5,000 streams.
        ([Received(5_000 * 100), Answered(5_000), Waited(1)].into_iter().cycle().take(300).collect(), false),
        ([Received(5_000 * 200), Answered(5_000), Waited(1)].into_iter().cycle().take(300).collect(), true),
        // One body byte in each frame of ten bytes.
        (vec![Received(HALF), Uploaded(HALF / 10), Received(HALF), Received(HALF)], true),
        (vec![Received(MAX_CONTROL_BYTES), Waited(32), Received(HALF)], false),
        (vec![Received(MAX_CONTROL_BYTES), Waited(31), Received(HALF)], true),
        // Idle time earns no credit.
        (vec![Waited(3_600), Received(MAX_CONTROL_BYTES), Received(1)], true),
        // Acknowledgements for four gigabytes.
        (vec![Received(HALF), Sent(4 << 30), Received(MAX_CONTROL_BYTES)], false),
        // Pings are answered byte for byte.
        (vec![Received(HALF), Sent(HALF), Received(HALF), Sent(HALF), Received(HALF)], true),
    ] {
        let (_, guard) = GuardedSocket::new(tokio::io::empty());
        let mut sent_bytes = 0;
        for step in &steps {
            match step {
                Received(bytes) => drop(guard.traffic.lock().received(*bytes as usize, &mut sent_bytes)),
                Sent(bytes) => sent_bytes += *bytes,
                Asked => guard.on_request(),
                Answered(parts) => (0..*parts).for_each(|_| guard.on_response_frame()),
                Uploaded(bytes) => guard.on_body_frame(*bytes as usize),
                Waited(seconds) => tokio::time::advance(Duration::from_secs(*seconds)).await,
            }
        }
        assert_eq!(guard.is_flooded(), expected);
    }
}

/// Records the size of each write.
#[derive(Default)]
struct Recorder {
    writes: Vec<usize>,
    max_write: usize,
}

impl AsyncWrite for Recorder {
    fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let taken = bytes.len().min(self.max_write);
        self.writes.push(taken);
        Poll::Ready(Ok(taken))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

#[tokio::test]
async fn writer_coalesces_writes_of_one_turn() {
    for (parts, max_write, writes) in [
        (&[][..], 1_000, &[][..]),
        (&[100, 200, 300], 1_000, &[600]),
        (&[1_500], 1_000, &[1_000, 500]),
        (&[MAX_BUFFER_BYTES - 1, 1, 1], usize::MAX, &[MAX_BUFFER_BYTES, 1]),
        (&[1, MAX_BUFFER_BYTES + 1, 1], usize::MAX, &[1, MAX_BUFFER_BYTES + 1, 1]),
    ] {
        let writer = CoalescingWriter::new(Recorder { max_write, ..Recorder::default() });
        let mut stream = writer.clone();
        for bytes in parts {
            stream.write_all(&vec![0; *bytes]).await.unwrap();
            stream.flush().await.unwrap();
        }
        poll_fn(|context| writer.end_turn(context)).await.unwrap();
        assert_eq!(writer.0.lock().stream.writes, writes, "{parts:?}");
        assert!(writer.0.lock().buffer.is_empty());
    }
}

#[tokio::test]
async fn writer_flushes_until_a_full_socket_has_taken_everything() {
    for bytes in [1_000, MAX_BUFFER_BYTES + 1] {
        let (socket, mut client) = tokio::io::duplex(bytes - 1);
        // Like TLS, it takes more than the socket does.
        let mut writer = CoalescingWriter::new(tokio::io::BufWriter::with_capacity(2 * bytes, socket));
        writer.write_all(&vec![0; bytes]).await.unwrap();
        assert!(poll_fn(|context| writer.end_turn(context)).now_or_never().is_none());
        client.read_exact(&mut vec![0; bytes - 1]).await.unwrap();
        poll_fn(|context| writer.end_turn(context)).await.unwrap();
        assert!(client.read_u8().now_or_never().is_some(), "the end of {bytes} bytes has stayed behind");
    }
}

#[tokio::test]
async fn writer_does_not_copy_http1() {
    let mut writer = CoalescingWriter::new(Recorder { max_write: 1_000, ..Recorder::default() });
    writer.write_all(b"HTTP/1.1 200 OK").await.unwrap();
    writer.write_all(b"more").await.unwrap();
    assert_eq!(writer.0.lock().stream.writes, [15, 4]);
}

#[tokio::test]
async fn writer_flushes_on_shutdown() {
    let writer = CoalescingWriter::new(Recorder { max_write: 10, ..Recorder::default() });
    let mut stream = writer.clone();
    stream.write_all(&[0; 15]).await.unwrap();
    stream.shutdown().await.unwrap();
    assert_eq!(writer.0.lock().stream.writes, [10, 5]);
}
