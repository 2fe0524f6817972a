//! A TCP proxy that can be slow, or go silent while all connections stay open.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, split};
use tokio::sync::watch;

use super::network::{TcpStream, listen};

const READ_BYTES: usize = 64 << 10;
const PACKET_BYTES: usize = 1_400;

pub(crate) struct Proxy {
    pub(crate) address: SocketAddr,
    passes: watch::Sender<bool>,
}

impl Proxy {
    pub(crate) fn to(node: SocketAddr) -> Self {
        Self::delaying(node, Duration::ZERO)
    }

    /// Holds back what it reads for this long, in each direction.
    pub(crate) fn delaying(node: SocketAddr, delay: Duration) -> Self {
        Self::start(vec![node], delay, READ_BYTES)
    }

    /// Passes one packet at a time.
    pub(crate) fn thin(node: SocketAddr, bytes_per_s: u32) -> Self {
        Self::start(vec![node], Duration::from_secs(PACKET_BYTES as u64) / bytes_per_s, PACKET_BYTES)
    }

    /// Takes turns among the nodes.
    pub(crate) fn balancing(nodes: Vec<SocketAddr>) -> Self {
        Self::start(nodes, Duration::ZERO, READ_BYTES)
    }

    fn start(nodes: Vec<SocketAddr>, delay: Duration, read_bytes: usize) -> Self {
        let (mut listener, address) = listen();
        let passes = watch::Sender::new(true);
        let watched = passes.subscribe();
        tokio::spawn(async move {
            for node in nodes.into_iter().cycle() {
                let Some(near) = listener.recv().await else { return };
                let Ok(far) = TcpStream::connect(node).await else { continue };
                let (near_reads, near_writes) = split(near);
                let (far_reads, far_writes) = split(far);
                tokio::spawn(carry(near_reads, far_writes, delay, read_bytes, watched.clone()));
                tokio::spawn(carry(far_reads, near_writes, delay, read_bytes, watched.clone()));
            }
        });
        Self { address, passes }
    }

    pub(crate) fn silence(&self) {
        self.passes.send_replace(false);
    }

    pub(crate) fn heal(&self) {
        self.passes.send_replace(true);
    }
}

async fn carry(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    delay: Duration,
    read_bytes: usize,
    mut passes: watch::Receiver<bool>,
) {
    let mut bytes = vec![0; read_bytes];
    while let Ok(count @ 1..) = from.read(&mut bytes).await {
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        if passes.wait_for(|passes| *passes).await.is_err() || to.write_all(&bytes[..count]).await.is_err() {
            break;
        }
    }
    let _ = to.shutdown().await;
}
