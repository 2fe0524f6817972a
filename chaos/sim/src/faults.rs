//! Injects and heals faults.

use std::io;
use std::ops::Range;
use std::time::Duration;

use meridian_chaos::random::Random;
use meridian_replication::simulation::{DiskFault, compact, set_disk_fault};
use turmoil::Sim;

use crate::filters::{Filter, Filters};
use crate::nodes::{address, id};
use crate::plan::Plan;
use crate::{disk, machine};

/// Nodes are identified by their index.
#[derive(Clone, Debug)]
pub(crate) enum Fault {
    /// The node loses its unsynced writes and restarts.
    Crash { node: usize, down_ms: u64 },
    /// All nodes crash at once.
    PowerCut { down_ms: u64 },
    /// Isolates these nodes from all other hosts.
    Partition { nodes: Vec<usize> },
    /// One direction between two nodes.
    OneWay { from: usize, to: usize },
    /// Buffers all messages between two nodes until the next heal.
    Hold { one: usize, other: usize },
    /// All messages between two nodes take longer.
    Slow { one: usize, other: usize, latency_ms: u64 },
    /// Some packets of one direction are lost or late.
    Filter { from: usize, to: usize, filter: Filter },
    /// Repairs all links and disks.
    Heal,
    /// A node's wall clock is wrong from now on.
    Clock { node: usize, ahead_ms: i64 },
    /// All wall clocks are 400 days ahead from now on.
    AllClocks,
    /// The disks of these nodes have a fault until the next heal.
    Disks { nodes: Range<usize>, fault: DiskFault },
    /// These nodes write a snapshot and purge their logs, so that a node which lags needs a snapshot.
    Compact { nodes: Range<usize> },
}

/// What happens to a node's files. In both cases its log keeps a random part of the unsynced records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Crash {
    /// The files stay as they are.
    Kill,
    /// The files lose their unsynced changes.
    PowerCut,
}

impl Fault {
    pub(crate) fn draw(random: &mut Random, nodes: usize) -> Self {
        let node = random.below(nodes);
        let other = (node + 1 + random.below(nodes - 1)) % nodes;
        match random.below(20) {
            0..=3 => Self::Crash { node, down_ms: random.within(10..4_000) },
            4 => Self::PowerCut { down_ms: random.within(10..2_000) },
            5..=6 => {
                let count = 1 + random.below(nodes - 1);
                Self::Partition { nodes: (0..count).map(|step| (node + step) % nodes).collect() }
            }
            7..=8 => Self::OneWay { from: node, to: other },
            9 => Self::Hold { one: node, other },
            10 => Self::Slow { one: node, other, latency_ms: random.within(100..600) },
            11 => Self::Clock { node, ahead_ms: random.within(0..7_200_000) as i64 - 3_600_000 },
            12 => Self::AllClocks,
            13..=14 => Self::Disks {
                nodes: if random.below(2) == 0 { 0..nodes } else { node..node + 1 },
                fault: [DiskFault::Full, DiskFault::Failing, DiskFault::Slow][random.below(3)],
            },
            _ => Self::Heal,
        }
    }
}

#[derive(Default)]
pub(crate) struct Faults {
    /// The restart time of each crashed node.
    down: Vec<(Duration, usize)>,
    held: Vec<(usize, usize)>,
    slowed: Vec<(usize, usize)>,
    pub(crate) filters: Filters,
}

impl Faults {
    pub(crate) fn inject(&mut self, sim: &mut Sim<'_>, plan: &Plan, fault: &Fault) -> io::Result<()> {
        let now = sim.elapsed();
        match fault {
            Fault::Crash { node, down_ms } => {
                self.crash(sim, plan, *node, Crash::PowerCut, now + Duration::from_millis(*down_ms))?;
            }
            Fault::PowerCut { down_ms } => {
                for node in 0..plan.nodes() {
                    self.crash(sim, plan, node, Crash::PowerCut, now + Duration::from_millis(*down_ms))?;
                }
            }
            Fault::Partition { nodes } => {
                for inside in nodes {
                    for outside in (0..plan.hosts()).filter(|host| !nodes.contains(host)) {
                        sim.partition(address(*inside), address(outside));
                    }
                }
            }
            Fault::OneWay { from, to } => sim.partition_oneway(address(*from), address(*to)),
            Fault::Hold { one, other } => {
                sim.hold(address(*one), address(*other));
                self.held.push((*one, *other));
            }
            Fault::Slow { one, other, latency_ms } => {
                sim.set_link_latency(address(*one), address(*other), Duration::from_millis(*latency_ms));
                self.slowed.push((*one, *other));
            }
            Fault::Filter { from, to, filter } => {
                self.filters.add(sim, address(*from), address(*to), *filter)
            }
            Fault::Disks { nodes, fault } => {
                nodes.clone().for_each(|node| set_disk_fault(node as u64 + 1, Some(*fault)))
            }
            Fault::Compact { nodes } => nodes.clone().map(id).for_each(compact),
            Fault::Heal => self.heal(sim, plan),
            Fault::Clock { node, ahead_ms } => machine::set_wall_clock(*node, *ahead_ms),
            Fault::AllClocks => {
                (0..plan.nodes()).for_each(|node| machine::set_wall_clock(node, 400 * 86_400_000));
            }
        }
        Ok(())
    }

    pub(crate) fn crash(
        &mut self,
        sim: &mut Sim<'_>,
        plan: &Plan,
        node: usize,
        crash: Crash,
        until: Duration,
    ) -> io::Result<()> {
        if self.down.iter().any(|(_, down)| *down == node) {
            return Ok(());
        }
        machine::make_host(node, sim.elapsed());
        sim.crash(address(node));
        self.down.push((until, node));
        disk::end_process(node);
        match crash {
            Crash::Kill => Ok(()),
            Crash::PowerCut => disk::cut_power(node, &[plan.data_dir(node), plan.snapshot_dir(node)]),
        }
    }

    /// Restarts the nodes that are due.
    pub(crate) fn restart(&mut self, sim: &mut Sim<'_>) {
        let now = sim.elapsed();
        let due = self.down.extract_if(.., |(until, _)| *until <= now);
        for (_, node) in due {
            machine::make_host(node, now);
            sim.bounce(address(node));
        }
    }

    pub(crate) fn restart_all(&mut self, sim: &mut Sim<'_>) {
        for (until, _) in &mut self.down {
            *until = Duration::ZERO;
        }
        self.restart(sim);
    }

    /// Repairs links and disks. Crashed nodes keep their restart time.
    fn heal(&mut self, sim: &Sim<'_>, plan: &Plan) {
        (1..=plan.nodes() as u64).for_each(|node_id| set_disk_fault(node_id, None));
        self.filters.clear(sim);
        for (one, other) in self.held.drain(..) {
            sim.release(address(one), address(other));
        }
        for (one, other) in self.slowed.drain(..) {
            sim.set_link_latency(address(one), address(other), Duration::from_millis(plan.latency_ms.start));
        }
        for one in 0..plan.hosts() {
            for other in one + 1..plan.hosts() {
                sim.repair(address(one), address(other));
            }
        }
    }

    /// Ends all faults.
    pub(crate) fn end(&mut self, sim: &mut Sim<'_>, plan: &Plan) {
        self.heal(sim, plan);
        self.restart_all(sim);
        (0..plan.nodes()).for_each(|node| machine::set_wall_clock(node, 0));
    }
}
