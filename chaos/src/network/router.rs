//! Forwards packets between the TUN devices, on its own thread so that other work does not delay them.

use std::sync::Arc;
use std::time::Instant;

use anyhow::Context as _;
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::sleep_until;
use tokio_tun::Tun;

use super::link::{Counts, Link, Packet, Quality};
use super::{OPERATOR, Route, device};
use crate::random::Random;

/// At 1,500 bytes and 100 ms this allows 60 MB/s per link, more than a run sends.
const MAX_QUEUED_PACKETS: usize = 4_096;

pub(super) struct Links {
    hosts: usize,
    links: Vec<Mutex<Link>>,
}

impl Links {
    pub(super) fn new(hosts: usize, quality: impl Fn(Route) -> Quality, seed: u64) -> Self {
        let routes = (0..hosts).flat_map(|from| (0..hosts).map(move |to| (from, to)));
        let is_free = |(from, to)| from == OPERATOR || to == OPERATOR || from == to;
        let qualities = routes.map(|route| if is_free(route) { Quality::default() } else { quality(route) });
        // Each route has its own random stream, so that traffic on one does not affect another.
        let links = (1..)
            .zip(qualities)
            .map(|(stream, quality)| Mutex::new(Link::new(quality, Random::new(seed, stream))));
        Self { hosts, links: links.collect() }
    }

    fn link(&self, (from, to): Route) -> MutexGuard<'_, Link> {
        self.links[from * self.hosts + to].lock()
    }

    pub(super) fn change(
        &self,
        routes: impl IntoIterator<Item = Route>,
        change: impl Fn(&mut Quality),
    ) -> Vec<(Route, Quality)> {
        let changed = routes.into_iter().map(|route| {
            let quality = &mut self.link(route).quality;
            let before = *quality;
            change(quality);
            (route, before)
        });
        changed.collect()
    }

    pub(super) fn restore(&self, before: Vec<(Route, Quality)>) {
        // In reverse, because a route may be listed twice.
        before.into_iter().rev().for_each(|(route, quality)| self.link(route).quality = quality);
    }

    pub(super) fn counts(&self, routes: impl IntoIterator<Item = Route>) -> Counts {
        routes.into_iter().fold(Counts::default(), |sum, route| {
            let Counts { passed, cut, lost, overflowed } = self.link(route).counts;
            Counts {
                passed: sum.passed + passed,
                cut: sum.cut + cut,
                lost: sum.lost + lost,
                overflowed: sum.overflowed + overflowed,
            }
        })
    }
}

/// Dropping this stops the router.
pub(super) struct Router {
    /// Devices must be created within this runtime.
    pub(super) runtime: Handle,
    devices: mpsc::Sender<Vec<Tun>>,
}

impl Router {
    pub(super) fn start(links: Arc<Links>) -> anyhow::Result<Self> {
        let (devices, mut connected) = mpsc::channel::<Vec<Tun>>(1);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let route = async move {
            let mut tasks = JoinSet::new();
            // Ends with the other end of the channel.
            while let Some(devices) = connected.recv().await {
                let devices: Arc<[Tun]> = devices.into();
                for from in 0..devices.len() {
                    tasks.spawn(read(from, devices.clone(), links.clone()));
                }
            }
        };
        std::thread::Builder::new()
            .name("router".to_owned())
            .spawn(move || runtime.block_on(route))
            .context("cannot start the router")?;
        Ok(Self { runtime: handle, devices })
    }

    /// Starts forwarding. `devices` are in the order of the hosts.
    pub(super) fn connect(&self, devices: Vec<Tun>) -> anyhow::Result<()> {
        self.devices.try_send(devices).context("the router has ended")
    }
}

/// Reads a host's packets and queues them on their routes.
async fn read(from: usize, devices: Arc<[Tun]>, links: Arc<Links>) {
    let mut routes = JoinSet::new();
    let queues: Vec<_> = (0..devices.len())
        .map(|to| {
            let (sender, packets) = mpsc::channel(MAX_QUEUED_PACKETS);
            routes.spawn(deliver(to, devices.clone(), packets));
            sender
        })
        .collect();
    let mut packet = [0; device::PACKET_BYTES as usize];
    // A device fails when its namespace ends, and with it the run.
    while let Ok(bytes) = devices[from].recv(&mut packet).await {
        let packet = &packet[..bytes];
        let Some(to) = device::destination(packet).and_then(|host| usize::from(host).checked_sub(1)) else {
            continue;
        };
        let Some(route) = queues.get(to) else { continue };
        let is_for_listener = device::is_for_listener(packet);
        let arrival = links.link((from, to)).send(Instant::now(), Packet { bytes, is_for_listener });
        if let Some(arrival) = arrival {
            // A full queue drops the packet.
            let _ = route.try_send((arrival, Bytes::copy_from_slice(packet)));
        }
    }
}

/// Delivers each packet at its arrival time.
async fn deliver(to: usize, devices: Arc<[Tun]>, mut packets: mpsc::Receiver<(Instant, Bytes)>) {
    while let Some((arrival, packet)) = packets.recv().await {
        if arrival > Instant::now() {
            sleep_until(arrival.into()).await;
        }
        // A failed write is a lost packet.
        let _ = devices[to].send(&packet).await;
    }
}
