//! Makes a leader without progress step down if another voter would do better, and keeps it from the lead afterwards
//! (ADR 0051).
//!
//! Raft's elections do not cover such a leader, because its heartbeats still arrive.

use std::sync::Arc;
use std::time::Duration;

use meridian_proto::raft::Stall;
use openraft::Instant as _;
use tokio::time::Instant;

use self::backoff::Backoff;
use self::tenure::{Look, Tenure};
use super::links::Eligibility;
use super::{Coordinator, placement};
use crate::failpoint::planted;
use crate::network::failure_detector::Silence;
use crate::raft::quorum_age;
use crate::time::ticker;

mod backoff;
mod tenure;

/// Outlasts a broken connection and the next round of probes. Slow timers lengthen it.
const MIN_PATIENCE: Duration = Duration::from_secs(4);

/// Other voters campaign after two leases, and again after each further one. A voter that backs off campaigns after
/// this many, because it may be the only one whose log can win.
const LEASES_BEFORE_CAMPAIGN: u32 = 5;

/// What the rule has found, for the node's status.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Verdict {
    /// Set only after the patience, so that a short stall pages no operator.
    pub(crate) lasting_stall: Option<Stall>,
    pub(crate) is_backing_off: bool,
}

pub(crate) async fn run(cluster: Arc<Coordinator>) {
    let raft = &cluster.raft;
    let patience = MIN_PATIENCE.max(cluster.peers.detector.bound(Silence::Tolerated));
    let mut interval = ticker(raft.heartbeat_interval);
    let mut tenure = Tenure::new(raft.heartbeat_interval, patience);
    let mut backoff = Backoff::default();
    let mut left_term = None;
    let mut had_leader_at = Instant::now();
    loop {
        interval.tick().await;
        let look = look(&cluster);
        tenure.note(look);
        if let Some(look) = look
            && left_term != Some(look.term)
            && tenure.is_answered()
            && let Some(stall) = tenure.stall()
            && step_down(&cluster, stall).await.is_some()
        {
            left_term = Some(look.term);
            had_leader_at = Instant::now();
            backoff.begin();
        }
        if cluster.links.lock().could_lead(raft.lease()) {
            backoff.elapse(raft.heartbeat_interval);
        }
        // A node without file descriptors would have to give the lead away again.
        let is_backing_off = backoff.is_running() || cluster.public_port.is_exhausted();
        *cluster.verdict.lock() = Verdict { lasting_stall: tenure.lasting_stall(), is_backing_off };

        let contact = raft.with_metrics(|metrics| metrics.last_leader_contact);
        if contact.is_some_and(|at| at.elapsed() < 2 * raft.heartbeat_interval) {
            had_leader_at = Instant::now();
        }
        raft.allow_campaigns(
            !is_backing_off || had_leader_at.elapsed() > LEASES_BEFORE_CAMPAIGN * raft.lease(),
        );
    }
}

/// `None` unless this node leads.
fn look(cluster: &Coordinator) -> Option<Look> {
    let raft = &cluster.raft;
    let eligibility = cluster.links.lock().eligibility(raft.id);
    let port = &cluster.public_port;
    raft.with_metrics(|metrics| {
        let committed_index = metrics.local_committed.map_or(0, |log_id| log_id.index);
        metrics.state.is_leader().then(|| Look {
            term: metrics.current_term,
            has_lease: quorum_age(metrics).is_some_and(|age| age < raft.lease()),
            answered_at: metrics.last_quorum_acked.map(|at| at.into_inner()),
            last_index: metrics.last_log_index.unwrap_or(0),
            committed_index,
            uncommitted_bytes: cluster.log.bytes_since(committed_index),
            is_blocked: eligibility == Eligibility::Blocked && !planted("blocked-leader-stays"),
            is_port_closed: port.is_exhausted() || (eligibility == Eligibility::PortClosed && port.is_idle()),
        })
    })
}

/// The successor need not have the whole log, and is not probed as in an ordinary transfer. If it does not take over,
/// the followers elect a leader, because this node sends no more heartbeats.
async fn step_down(cluster: &Coordinator, stall: Stall) -> Option<()> {
    let to = successor(cluster, stall)?;
    tracing::warn!(
        to,
        ?stall,
        "this leader steps down, because it makes no progress: check its network and file descriptors"
    );
    cluster.raft.engine().ok()?.trigger().transfer_leader(to).await.ok()
}

fn successor(cluster: &Coordinator, stall: Stall) -> Option<u64> {
    let membership = cluster.membership_view();
    let view = cluster.catalog.view();
    let fleet = view.directory.fleet();
    let links = cluster.links.lock();
    let better = membership.members.iter().filter(|(node, progress)| {
        // No probe shows why commits are late. If they are late under each leader, the lead must not go round.
        let has_failed_too = stall == Stall::NoCommit && progress.eligibility == Eligibility::BackingOff;
        // The followers' ports are not tried while only the leader's descriptors are at fault.
        let is_reachable = stall != Stall::PortClosed || links.is_port_open(**node) != Some(false);
        progress.voter
            && !has_failed_too
            && is_reachable
            && links.would_do_better(**node, cluster.raft.lease())
    });
    let best = better.min_by_key(|(node, progress)| {
        let is_drained = fleet.drained_since_ms(**node).is_some();
        (progress.eligibility, is_drained, placement::rank(&progress.member.region, fleet))
    });
    best.map(|(node, _)| *node)
}
