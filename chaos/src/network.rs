//! An emulated WAN: each host has a network namespace, and a router in this process forwards IP packets with
//! delay, jitter, loss, bandwidth limits, filters and cuts.
//!
//! Routes are directed and can change at any time. Packets in flight survive a cut. The kernel's TCP runs at
//! both ends, so retransmissions, back-off and resets are real.
//!
//! The harness itself is the operator's host. Its routes have no delay and no faults.
//!
//! Reordering, duplication and corruption are not modelled. Delays are accurate to about a millisecond.

use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context as _;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use tokio::net::UdpSocket;
use tokio::runtime::Runtime;

use crate::tool;

mod device;
mod link;
pub(crate) mod name_server;
mod probe;
mod router;

pub(crate) use link::{Counts, Quality};
pub(crate) use probe::{LARGE_DATAGRAM_BYTES, SMALL_DATAGRAM_BYTES};
use router::{Links, Router};

pub(crate) const OPERATOR: usize = 0;

pub(crate) struct Network {
    hosts: Vec<Host>,
    links: Arc<Links>,
    /// One socket per host.
    probes: Vec<UdpSocket>,
    _router: Router,
}

pub(crate) struct Host {
    pub(crate) name: String,
    pub(crate) address: Ipv4Addr,
    /// The file that holds its namespace; `None` for this process's own.
    namespace: Option<PathBuf>,
}

/// The indexes of the source and the destination host.
pub(crate) type Route = (usize, usize);

impl Network {
    /// Creates the operator's host and one host per name. Namespaces are bind-mounted in `files`.
    pub(crate) fn create(
        names: &[String],
        quality: impl Fn(Route) -> Quality,
        files: &Path,
        seed: u64,
    ) -> anyhow::Result<Self> {
        tool::run("ip", |ip| ip.args(["link", "set", "lo", "up"]))?;
        let mut hosts = vec![Host::new(OPERATOR, "operator".to_owned(), None)];
        for name in names {
            let namespace = files.join(format!("{name}.net"));
            File::create(&namespace).with_context(|| format!("cannot make {}", namespace.display()))?;
            // The bind mount keeps the namespace alive.
            let mut option = std::ffi::OsString::from("--net=");
            option.push(&namespace);
            tool::run("unshare", |unshare| unshare.arg(option).args(["ip", "link", "set", "lo", "up"]))?;
            hosts.push(Host::new(hosts.len(), name.clone(), Some(namespace)));
        }
        let links = Arc::new(Links::new(hosts.len(), quality, seed));
        let router = Router::start(links.clone())?;
        let mut devices = Vec::with_capacity(hosts.len());
        let mut probes = Vec::with_capacity(hosts.len());
        for host in &hosts {
            let address = host.address;
            let made = host.inside(|| {
                let _entered = router.runtime.enter();
                Ok((device::open(address)?, probe::bind(address)?))
            });
            let (device, probe) = made.with_context(|| format!("cannot connect {}", host.name))?;
            devices.push(device);
            probes.push(UdpSocket::from_std(probe)?);
        }
        router.connect(devices)?;
        Ok(Self { hosts, links, probes, _router: router })
    }

    pub(crate) fn host(&self, index: usize) -> &Host {
        &self.hosts[index]
    }

    /// Returns the previous qualities, for [`Self::restore`].
    pub(crate) fn change(
        &self,
        routes: impl IntoIterator<Item = Route>,
        change: impl Fn(&mut Quality),
    ) -> Vec<(Route, Quality)> {
        self.links.change(routes, change)
    }

    /// Undoes a change. Changes to the same route must be undone in reverse order.
    pub(crate) fn restore(&self, before: Vec<(Route, Quality)>) {
        self.links.restore(before);
    }

    pub(crate) fn counts(&self, routes: impl IntoIterator<Item = Route>) -> Counts {
        self.links.counts(routes)
    }
}

impl Host {
    fn new(index: usize, name: String, namespace: Option<PathBuf>) -> Self {
        let host = u8::try_from(index + 1).expect("there are fewer places than addresses");
        Self { name, address: device::address(host), namespace }
    }

    pub(crate) fn at(&self, port: u16) -> SocketAddr {
        (self.address, port).into()
    }

    /// Returns the network of its further addresses.
    pub(crate) fn crowd(&self) -> String {
        device::crowd(self.address)
    }

    /// Returns the command prefix that runs a program on this host.
    pub(crate) fn launcher(&self) -> Vec<std::ffi::OsString> {
        let Some(namespace) = &self.namespace else { return Vec::new() };
        let mut option = std::ffi::OsString::from("--net=");
        option.push(namespace);
        vec!["nsenter".into(), option, "--".into()]
    }

    /// Returns how many TCP connections the programs on this host have begun, by the kernel's count.
    pub(crate) fn connections_opened(&self) -> anyhow::Result<u64> {
        let counters = self.inside(|| Ok(std::fs::read_to_string("/proc/thread-self/net/snmp")?))?;
        let mut rows = counters.lines().filter(|line| line.starts_with("Tcp:")).map(str::split_whitespace);
        let (names, values) = rows.next().zip(rows.next()).context("the kernel has no counters of TCP")?;
        let opened = names.zip(values).find(|(name, _)| *name == "ActiveOpens");
        Ok(opened.context("the kernel does not count connections")?.1.parse()?)
    }

    /// A runtime whose tasks open their connections from here.
    pub(crate) fn runtime(&self) -> anyhow::Result<Runtime> {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        builder.worker_threads(1).thread_name(&self.name).enable_all();
        if let Some(namespace) = self.namespace.clone() {
            builder.on_thread_start(move || {
                enter(&namespace).expect("the namespace was entered when its device was made");
            });
        }
        builder.build().with_context(|| format!("cannot run clients in {}", self.name))
    }

    /// Runs `work` on this host. It gets a new thread, because the thread stays in the namespace.
    pub(crate) fn inside<T: Send>(
        &self,
        work: impl FnOnce() -> anyhow::Result<T> + Send,
    ) -> anyhow::Result<T> {
        let Some(namespace) = &self.namespace else { return work() };
        std::thread::scope(|scope| {
            let thread = scope.spawn(|| enter(namespace).and_then(|()| work()));
            thread.join().unwrap_or_else(|_| Err(anyhow::anyhow!("it panicked")))
        })
    }
}

/// Moves this thread into a network namespace. New sockets and threads inherit it.
fn enter(namespace: &Path) -> anyhow::Result<()> {
    let file = File::open(namespace).with_context(|| format!("cannot open {}", namespace.display()))?;
    move_into_link_name_space(file.as_fd(), Some(LinkNameSpaceType::Network))
        .with_context(|| format!("cannot enter {}", namespace.display()))
}
