//! Ports for nodes. A test keeps its ports while its nodes are down or not yet started.

use std::ops::Range;
use std::sync::{LazyLock, Mutex};

use meridian::commands::dev::Ports;
use meridian_serve::config::Listen;
use meridian_testing::Port;

/// Below the ports that the system chooses. It has more than all tests together take.
const RANGE: Range<u16> = 10_240..30_000;

const PORTS_PER_NODE: u16 = 10;

/// Where the nodes of a cluster listen: first the founders, and then those that a test adds.
pub(crate) struct Addresses {
    pub(crate) listens: Vec<Listen>,
    _held: Vec<[Port; 4]>,
}

impl Addresses {
    /// Consecutive ports for each node, as `--base-port` needs them.
    pub(crate) fn in_blocks(nodes: usize) -> Self {
        let ports = reserve_ports(nodes);
        Self { listens: (0..nodes).map(|index| ports.of_region(index)).collect(), _held: Vec::new() }
    }

    /// Any ports, which the system also keeps from other test programs.
    pub(crate) fn held(nodes: usize) -> Self {
        let held: Vec<_> = (0..nodes).map(|_| [(); 4].map(|()| Port::reserve())).collect();
        let listen = |ports: &[Port; 4]| {
            let [grpc, peer, http, admin] = ports.each_ref().map(Port::address);
            Listen { grpc, peer, http, admin, sdk_grpc: None, console: None }
        };
        Self { listens: held.iter().map(listen).collect(), _held: held }
    }
}

/// Hands out consecutive blocks. [`Ports::free`] picks at random, and may take the ports of a node that is down.
pub(crate) fn reserve_ports(nodes: usize) -> Ports {
    // A random start keeps two runs on one machine apart.
    static NEXT: LazyLock<Mutex<u16>> = LazyLock::new(|| Mutex::new(fastrand::u16(RANGE)));
    let width = PORTS_PER_NODE * u16::try_from(nodes).unwrap();
    let mut next = NEXT.lock().unwrap();
    for _ in RANGE.step_by(width.into()) {
        let base = if *next + width > RANGE.end { RANGE.start } else { *next };
        *next = base + width;
        let ports = Ports::new(base, nodes).unwrap();
        if ports.check_free().is_ok() {
            return ports;
        }
    }
    panic!("no block of ports in {RANGE:?} is free");
}
