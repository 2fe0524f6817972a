//! TCP over a thin link, as two programs see it.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf, duplex, split};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

/// A queue has overflowed after it has carried bytes for this long.
const STALL_AFTER: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug)]
pub(super) struct Wire {
    pub(super) bytes_per_s: u32,
    pub(super) delay: Duration,
    pub(super) packet_bytes: usize,
    /// The sender's buffer. As in Linux, a blocked writer goes on only when much of it is free.
    pub(super) buffer_bytes: usize,
    /// Nothing arrives for this long, once in each direction, as after a lost packet.
    pub(super) stall: Duration,
}

impl Wire {
    pub(super) fn time_of(&self, bytes: usize) -> Duration {
        Duration::from_secs(bytes as u64) / self.bytes_per_s
    }

    /// No end learns that the other one has closed, so each must find a silence itself.
    pub(super) fn lay(self, is_cut: &Arc<AtomicBool>) -> (DuplexStream, DuplexStream) {
        let (client, near) = duplex(self.buffer_bytes / 2);
        let (server, far) = duplex(self.buffer_bytes / 2);
        let (near_reads, near_writes) = split(near);
        let (far_reads, far_writes) = split(far);
        tokio::spawn(self.carry(near_reads, far_writes, is_cut.clone()));
        tokio::spawn(self.carry(far_reads, near_writes, is_cut.clone()));
        (client, server)
    }

    async fn carry(
        self,
        mut from: ReadHalf<DuplexStream>,
        mut to: WriteHalf<DuplexStream>,
        is_cut: Arc<AtomicBool>,
    ) {
        let (packets, mut in_flight) = mpsc::unbounded_channel();
        let send = async {
            let mut buffer = vec![0; self.buffer_bytes / 2];
            let mut stall = Some(self.stall);
            let mut bulk_bytes = 0;
            while !is_cut.load(Relaxed)
                && let Ok(count @ 1..) = from.read(&mut buffer).await
            {
                let mut free_at = Instant::now();
                for packet in buffer[..count].chunks(self.packet_bytes) {
                    if packet.len() == self.packet_bytes {
                        bulk_bytes += packet.len();
                    }
                    if self.time_of(bulk_bytes) > STALL_AFTER {
                        free_at += stall.take().unwrap_or_default();
                    }
                    free_at += self.time_of(packet.len());
                    packets.send((free_at + self.delay, packet.to_vec())).unwrap();
                }
                sleep_until(free_at).await;
            }
        };
        let deliver = async {
            while let Some((arrival, packet)) = in_flight.recv().await {
                sleep_until(arrival).await;
                if is_cut.load(Relaxed) || to.write_all(&packet).await.is_err() {
                    break;
                }
            }
        };
        tokio::join!(send, deliver, pending::<()>());
    }
}
