//! A TCP proxy that can be slow, or go silent while all connections stay open.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, split};
use tokio::sync::watch;

use super::network::{TcpStream, listen};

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
        Self::start(vec![node], delay)
    }

    /// Takes turns among the nodes.
    pub(crate) fn balancing(nodes: Vec<SocketAddr>) -> Self {
        Self::start(nodes, Duration::ZERO)
    }

    fn start(nodes: Vec<SocketAddr>, delay: Duration) -> Self {
        let (mut listener, address) = listen();
        let passes = watch::Sender::new(true);
        let watched = passes.subscribe();
        tokio::spawn(async move {
            for node in nodes.into_iter().cycle() {
                let Some(near) = listener.recv().await else { return };
                let Ok(far) = TcpStream::connect(node).await else { continue };
                let (near_reads, near_writes) = split(near);
                let (far_reads, far_writes) = split(far);
                tokio::spawn(carry(near_reads, far_writes, delay, watched.clone()));
                tokio::spawn(carry(far_reads, near_writes, delay, watched.clone()));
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
    mut passes: watch::Receiver<bool>,
) {
    let mut bytes = vec![0; 64 << 10];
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
