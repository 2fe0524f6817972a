//! Measures loss and delay of a route with numbered datagrams. Unlike ping, it tests a single direction.

use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

use anyhow::Context as _;
use tokio::time::{Instant, sleep, timeout_at};

use super::{Network, Route};

/// The discard service.
const PORT: u16 = 9;

/// A probe's id and a number.
pub(crate) const SMALL_DATAGRAM_BYTES: usize = 20;

/// Nearly fills a packet.
pub(crate) const LARGE_DATAGRAM_BYTES: usize = 1_450;

/// Spreads the datagrams, because a burst would sample only one moment.
const PAUSE: Duration = Duration::from_millis(5);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ProbeResult {
    pub(crate) sent: u32,
    pub(crate) arrived: u32,
    /// Zero if no datagram arrived.
    pub(crate) median: Duration,
}

pub(super) fn bind(address: Ipv4Addr) -> anyhow::Result<UdpSocket> {
    let socket = UdpSocket::bind((address, PORT)).context("cannot open a socket")?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

impl Network {
    /// Probes to the same host must not overlap.
    pub(crate) async fn probe(
        &self,
        route: Route,
        datagrams: u32,
        max_wait: Duration,
    ) -> anyhow::Result<ProbeResult> {
        self.probe_with(route, datagrams, SMALL_DATAGRAM_BYTES, max_wait).await
    }

    pub(crate) async fn probe_with(
        &self,
        (from, to): Route,
        datagrams: u32,
        bytes: usize,
        max_wait: Duration,
    ) -> anyhow::Result<ProbeResult> {
        let (sender, receiver) = (&self.probes[from], &self.probes[to]);
        let address = self.hosts[to].at(PORT);
        let began = Instant::now();
        // Separates these datagrams from late ones of earlier probes.
        let nonce = uuid::Uuid::new_v4();
        let send = async {
            let mut sent = Vec::new();
            for number in 0..datagrams {
                sent.push(began.elapsed());
                let mut datagram = [&nonce.as_bytes()[..], &number.to_be_bytes()].concat();
                datagram.resize(bytes, 0);
                sender.send_to(&datagram, address).await.context("cannot send a datagram")?;
                sleep(PAUSE).await;
            }
            anyhow::Ok(sent)
        };
        let deadline = began + PAUSE * datagrams + max_wait;
        let receive = async {
            let mut arrived = Vec::new();
            let mut datagram = [0; LARGE_DATAGRAM_BYTES];
            while arrived.len() < datagrams as usize {
                let Ok(received) = timeout_at(deadline, receiver.recv(&mut datagram)).await else { break };
                if received.context("cannot receive a datagram")? == bytes
                    && datagram[..16] == *nonce.as_bytes()
                {
                    let number = u32::from_be_bytes([datagram[16], datagram[17], datagram[18], datagram[19]]);
                    arrived.push((number, began.elapsed()));
                }
            }
            anyhow::Ok(arrived)
        };
        let (sent, arrived) = tokio::try_join!(send, receive)?;
        let took =
            arrived.iter().filter_map(|(number, at)| Some(at.saturating_sub(*sent.get(*number as usize)?)));
        let mut took: Vec<_> = took.collect();
        took.sort_unstable();
        let median = took.get(took.len() / 2).copied().unwrap_or_default();
        Ok(ProbeResult { sent: datagrams, arrived: u32::try_from(took.len())?, median })
    }
}
