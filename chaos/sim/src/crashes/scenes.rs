//! Scenes lead nodes to crash points that random faults reach too rarely. A scene repeats until nodes have crashed
//! at all its points, and the cluster must recover after each round.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use meridian_replication::simulation::{self, DiskFault, Role};

use super::points;
use crate::faults::Fault;
use crate::run::Cluster;
use crate::{disk, nodes};

/// Several times what a scene needs, because most rounds reach at least one point.
const MAX_ROUNDS: usize = 60;

const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Enough for a few syncs, or for a message and its answer.
const MOMENT: Duration = Duration::from_millis(30);

/// More than the other nodes commit until their snapshot, so that the tail reaches the snapshot's index.
const TAIL_ENTRIES: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Scene {
    /// Nodes write snapshots and purge their logs
    Compaction,
    /// A leader keeps an uncommitted tail, and receives a snapshot from its successor
    Deposed,
    /// A follower campaigns, and compacts its log meanwhile
    Election,
    /// Nodes create their directories, and catch up for the first time
    FirstStart,
    /// A follower and a learner receive a snapshot
    Behind,
    /// A leader loses its majority and compacts its log, while a follower and a learner hold its last entries
    Minority,
    /// A follower finds its newest snapshot damaged, and later its disk full
    BadDisk,
}

impl Scene {
    pub(crate) fn play(self, cluster: &mut Cluster<'_>) -> anyhow::Result<()> {
        if self == Self::FirstStart {
            disk::arm(points::of(self));
            settle(cluster)?;
        } else {
            settle(cluster)?;
            disk::arm(points::of(self));
        }
        for _ in 0..MAX_ROUNDS {
            let cast = settle(cluster)?;
            if disk::armed().is_empty() {
                break;
            }
            match self {
                Self::Compaction => compaction(cluster),
                Self::Deposed => deposed(cluster, cast),
                Self::Election => election(cluster, cast),
                Self::FirstStart => first_catch_up(cluster),
                Self::Behind => behind(cluster, cast),
                Self::Minority => minority(cluster, cast),
                Self::BadDisk => bad_disk(cluster, cast),
            }?;
        }
        Ok(())
    }
}

/// One node of each role.
#[derive(Clone, Copy)]
struct Cast {
    leader: usize,
    follower: usize,
    learner: usize,
}

fn compaction(cluster: &mut Cluster<'_>) -> anyhow::Result<()> {
    cluster.inject(&Fault::Compact { nodes: 0..cluster.plan.nodes() })?;
    cluster.wait(MOMENT)
}

fn deposed(cluster: &mut Cluster<'_>, Cast { leader, .. }: Cast) -> anyhow::Result<()> {
    leave_tail(cluster, leader, &[leader])?;
    purge_beyond_stopped_nodes(cluster)
}

fn election(cluster: &mut Cluster<'_>, Cast { follower, .. }: Cast) -> anyhow::Result<()> {
    hold_messages(cluster, follower)?;
    simulation::campaign(nodes::id(follower));
    cluster.wait(MOMENT)?;
    simulation::compact(nodes::id(follower));
    cluster.wait(MOMENT)?;
    cluster.inject(&Fault::Heal)
}

/// A node writes its marker once, so the scene takes it away.
fn first_catch_up(cluster: &mut Cluster<'_>) -> anyhow::Result<()> {
    for node in 0..cluster.plan.nodes() {
        cluster.stop(node)?;
        fs::remove_file(complete_marker(cluster, node))?;
    }
    cluster.start_all();
    Ok(())
}

fn behind(cluster: &mut Cluster<'_>, Cast { follower, learner, .. }: Cast) -> anyhow::Result<()> {
    cluster.stop(follower)?;
    cluster.stop(learner)?;
    purge_beyond_stopped_nodes(cluster)
}

fn minority(cluster: &mut Cluster<'_>, Cast { leader, follower, learner }: Cast) -> anyhow::Result<()> {
    leave_tail(cluster, leader, &[leader, follower, learner])?;
    commit(cluster)?;
    // The old leader compacts before it hears of the new one.
    hold_messages(cluster, leader)?;
    cluster.start_all();
    cluster.wait(MOMENT)?;
    simulation::compact(nodes::id(leader));
    cluster.wait(MOMENT)?;
    cluster.inject(&Fault::Heal)
}

fn bad_disk(cluster: &mut Cluster<'_>, Cast { follower, .. }: Cast) -> anyhow::Result<()> {
    simulation::compact(nodes::id(follower));
    cluster.wait(MOMENT)?;
    if simulation::has_fallback(nodes::id(follower)) {
        cluster.stop(follower)?;
        let snapshot =
            nodes::newest_snapshot(&cluster.plan, follower).context("the node wrote no snapshot")?;
        fs::write(snapshot.path, "damaged")?;
        cluster.start_all();
        settle(cluster)?;
    }
    cluster.inject(&Fault::Disks { nodes: follower..follower + 1, fault: DiskFault::Full })?;
    commit(cluster)?;
    cluster.wait(MOMENT)?;
    cluster.inject(&Fault::Heal)
}

/// Isolates a node from the other nodes until the next heal. Unlike a partition, this breaks no connection.
fn hold_messages(cluster: &mut Cluster<'_>, one: usize) -> anyhow::Result<()> {
    let mut others = (0..cluster.plan.nodes()).filter(|other| *other != one);
    others.try_for_each(|other| cluster.inject(&Fault::Hold { one, other }))
}

/// Gives the nodes of a minority entries that are never committed, and stops them.
fn leave_tail(cluster: &mut Cluster<'_>, leader: usize, minority: &[usize]) -> anyhow::Result<()> {
    cluster.inject(&Fault::Partition { nodes: minority.to_vec() })?;
    (0..TAIL_ENTRIES).for_each(|_| simulation::propose_note(nodes::id(leader)));
    cluster.wait(MOMENT)?;
    // Before the stop, so that the other hosts see the connections close.
    cluster.inject(&Fault::Heal)?;
    minority.iter().try_for_each(|node| cluster.stop(*node))
}

/// Starts the stopped nodes once they need a snapshot. It takes two, because a log is purged up to the older one.
fn purge_beyond_stopped_nodes(cluster: &mut Cluster<'_>) -> anyhow::Result<()> {
    for _ in 0..2 {
        commit(cluster)?;
        compaction(cluster)?;
    }
    cluster.start_all();
    Ok(())
}

/// Waits until a leader has applied a new entry, and returns its index.
fn commit(cluster: &mut Cluster<'_>) -> anyhow::Result<u64> {
    let applied = || simulation::nodes().iter().map(|node| node.status.applied_index).max().unwrap_or(0);
    let before = applied();
    until(cluster, "commits no entry", |cluster| {
        let leader = with_role(cluster, Role::Leader)?;
        simulation::propose_note(nodes::id(leader));
        Some(applied()).filter(|applied| *applied > before)
    })
}

/// Waits until all nodes are complete and have applied a new entry.
fn settle(cluster: &mut Cluster<'_>) -> anyhow::Result<Cast> {
    let index = commit(cluster)?;
    until(cluster, "has nodes that do not catch up", |cluster| {
        let nodes = simulation::nodes();
        let caught_up = nodes
            .iter()
            .filter(|node| node.status.read_only.is_empty() && node.status.applied_index >= index);
        // Readiness does not serve here, because it depends on the node's clock.
        let are_complete = (0..cluster.plan.nodes()).all(|node| complete_marker(cluster, node).exists());
        let cast = Cast {
            leader: with_role(cluster, Role::Leader)?,
            follower: with_role(cluster, Role::Follower)?,
            learner: with_role(cluster, Role::Learner)?,
        };
        (are_complete && caught_up.count() == cluster.plan.nodes()).then_some(cast)
    })
}

fn complete_marker(cluster: &Cluster<'_>, node: usize) -> PathBuf {
    cluster.plan.data_dir(node).join("complete")
}

fn with_role(cluster: &Cluster<'_>, role: Role) -> Option<usize> {
    (0..cluster.plan.nodes()).find(|node| simulation::role(nodes::id(*node)) == role)
}

fn until<T>(
    cluster: &mut Cluster<'_>,
    failure: &str,
    find: impl Fn(&Cluster<'_>) -> Option<T>,
) -> anyhow::Result<T> {
    let deadline = cluster.now() + SETTLE_TIMEOUT;
    loop {
        if let Some(found) = find(cluster) {
            return Ok(found);
        }
        ensure!(
            cluster.now() < deadline,
            "the cluster {failure} for {SETTLE_TIMEOUT:?}; {}",
            cluster.summary()
        );
        cluster.wait(MOMENT)?;
    }
}
