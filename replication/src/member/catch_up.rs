//! Keeps readers from seeing the steps by which a member catches up, because they would replay the past: a flag that
//! was launched and stopped meanwhile would be on again.
//!
//! A member hides its views from its start, and whenever it is stale and a leader has more. It asks the leader for the
//! commit index, and shows its view when it has applied that. It gives up when it is read-only, hears no leader, or makes no
//! progress. A starting member then shows what it has. A running one keeps its old view, unless its step brings a stop.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::MemberState;
use crate::reads::barrier::ReadPoint;
use crate::reads::readiness::NotReady;
use crate::state::publisher::Publisher;

/// Four missed proofs. A member that is fresher shows each view at once.
const MAX_STALENESS: Duration = Duration::from_secs(2);

/// A round that takes longer ends in a state that is old itself, so another round follows.
const SHORT_ROUND: Duration = Duration::from_secs(1);

/// A member whose requests fail this long takes the commit index from the leader's appends. That is the second choice,
/// because an append may have waited in a buffer since the outage began.
const ASK_TIMEOUT: Duration = Duration::from_secs(1);
const ASK_INTERVAL: Duration = Duration::from_millis(100);

/// The shortest wait of a starting member for a leader. Members that start together elect one in about that time.
const FIRST_LEADER_TIMEOUT: Duration = Duration::from_secs(2);

/// A member waits this much longer for a leader that it has lost, so that an election shows no step.
const LOST_LEADER_GRACE: Duration = Duration::from_secs(4);

const PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);

/// Applies only while views are hidden.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct CatchUp {
    publisher: Arc<Publisher>,
    /// True until the first attempt to catch up has ended.
    is_starting: AtomicBool,
    /// The index that the member is trying to reach, or 0.
    target: AtomicU64,
    /// When a leader last sent or answered a message.
    heard_at: Mutex<Option<Instant>>,
    /// The highest commit index in an append, or 0.
    heard_commit: AtomicU64,
    hidden: Notify,
}

impl CatchUp {
    /// Hides all views from now on. Call it before Raft starts.
    pub(super) fn new(publisher: Arc<Publisher>) -> Self {
        publisher.hide();
        Self {
            publisher,
            is_starting: AtomicBool::new(true),
            target: AtomicU64::new(0),
            heard_at: Mutex::default(),
            heard_commit: AtomicU64::new(0),
            hidden: Notify::new(),
        }
    }

    /// Call this before Raft gets an append, or with `None` a snapshot.
    pub(super) fn hear_leader(&self, commit: Option<u64>, staleness: Option<Duration>) {
        *self.heard_at.lock() = Some(Instant::now());
        self.heard_commit.fetch_max(commit.unwrap_or(0), Ordering::Relaxed);
        let is_stale = staleness.is_none_or(|staleness| staleness > MAX_STALENESS);
        let has_more = || commit.is_none_or(|commit| commit > self.publisher.revision());
        if is_stale && has_more() && self.publisher.hide() {
            self.hidden.notify_one();
        }
    }

    /// What a starting member still waits for.
    pub(super) fn awaited_at_start(&self) -> Option<NotReady> {
        let step = || self.step().unwrap_or(NotReady::NoCommitIndex);
        self.is_starting.load(Ordering::Acquire).then(step)
    }

    /// How far the member has come, while it is on its way to a commit index.
    pub(super) fn step(&self) -> Option<NotReady> {
        let applied = self.publisher.revision();
        let target = self.target.load(Ordering::Relaxed);
        (applied < target).then_some(NotReady::CatchingUp { applied, target })
    }

    async fn applied_beyond(&self, revision: u64) {
        while self.publisher.revision() <= revision {
            sleep(ASK_INTERVAL).await;
        }
    }
}

/// Why a member serves although it may be behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum GiveUp {
    #[error("it is read-only")]
    ReadOnly,
    #[error("it hears no leader")]
    NoLeader,
    #[error("it has made no progress for {PROGRESS_TIMEOUT:?}")]
    NoProgress,
}

pub(super) async fn run(state: Arc<MemberState>) {
    let catch_up = &state.catch_up;
    // Outlasts the attempts that fail.
    let mut highest_target = 0;
    loop {
        let ended = tokio::select! {
            biased;
            point = reach_present(&state) => Ok(point),
            ended = watch(&state) => ended.map(|()| None),
        };
        let applied = catch_up.publisher.revision();
        highest_target = catch_up.target.load(Ordering::Relaxed).max(highest_target);
        if let Err(why) = ended
            && !catch_up.is_starting.load(Ordering::Acquire)
            && catch_up.publisher.hides_needless_step(highest_target)
        {
            tracing::warn!(applied, target = highest_target, "this node keeps its old state, because {why}");
            catch_up.target.store(0, Ordering::Relaxed);
            catch_up.applied_beyond(applied).await;
            continue;
        }
        if let (Err(why), Some(step)) = (ended, catch_up.step()) {
            tracing::warn!(%step, "this node serves what it has, because {why}");
        }
        highest_target = 0;
        catch_up.publisher.show();
        if let Ok(Some(point)) = ended {
            state.prover.prove(point);
        }
        catch_up.target.store(0, Ordering::Relaxed);
        catch_up.is_starting.store(false, Ordering::Release);

        catch_up.hidden.notified().await;
        // Each heartbeat hides the views of a stuck member again, which must not count as catching up.
        if ended == Err(GiveUp::NoProgress) {
            catch_up.applied_beyond(applied).await;
        }
    }
}

/// Applies what is committed now, and then what was committed meanwhile. Returns the leader's last answer.
async fn reach_present(state: &MemberState) -> Option<ReadPoint> {
    let catch_up = &state.catch_up;
    let mut previous_round = None;
    loop {
        let (target, point) = learn_target(state).await;
        catch_up.target.store(target, Ordering::Relaxed);
        let began = Instant::now();
        while catch_up.publisher.revision() < target {
            sleep(CHECK_INTERVAL).await;
        }
        let round = began.elapsed();
        if !needs_another_round(round, previous_round.replace(round)) {
            return point;
        }
    }
}

/// Rounds must halve, because a member that steady writes outrun would otherwise hide for ever.
fn needs_another_round(round: Duration, previous: Option<Duration>) -> bool {
    round > SHORT_ROUND && previous.is_none_or(|previous| round <= previous / 2)
}

async fn learn_target(state: &MemberState) -> (u64, Option<ReadPoint>) {
    let catch_up = &state.catch_up;
    let began = Instant::now();
    loop {
        if let Ok(point) = state.prover.ask(ASK_TIMEOUT).await {
            *catch_up.heard_at.lock() = Some(Instant::now());
            return (point.index, Some(point));
        }
        let heard_commit = catch_up.heard_commit.load(Ordering::Relaxed);
        if heard_commit > 0 && began.elapsed() >= ASK_TIMEOUT {
            return (heard_commit, None);
        }
        sleep(ASK_INTERVAL).await;
    }
}

/// Returns when the member must give up, or when it has nothing to wait for because it leads.
async fn watch(state: &MemberState) -> Result<(), GiveUp> {
    let election = Duration::from_millis(state.raft.config().election_timeout_max * 2);
    let mut deadlines = Deadlines::new(election, Progress::of(state));
    loop {
        if state.raft.read_only().is_some() {
            return Err(GiveUp::ReadOnly);
        }
        let has_applied_own_entry = state.raft.with_metrics(|metrics| {
            let applied_term = metrics.last_applied.map(|id| id.leader_id.term);
            metrics.state.is_leader() && applied_term == Some(metrics.current_term)
        });
        if has_applied_own_entry {
            return Ok(());
        }
        let heard_at = *state.catch_up.heard_at.lock();
        deadlines.check(Progress::of(state), heard_at)?;
        sleep(CHECK_INTERVAL).await;
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Progress {
    applied: u64,
    /// Entries beyond the target do not count, because ticks arrive also while the state machine hangs.
    logged: u64,
    snapshot: Option<NotReady>,
}

impl Progress {
    fn of(state: &MemberState) -> Self {
        let last_index = state.raft.with_metrics(|metrics| metrics.last_log_index.unwrap_or(0));
        Self {
            applied: state.catch_up.publisher.revision(),
            logged: last_index.min(state.catch_up.target.load(Ordering::Relaxed)),
            snapshot: state.local.receiving.lock().clone(),
        }
    }
}

/// Decides when a member gives up.
struct Deadlines {
    began: Instant,
    leader_timeout: Duration,
    progress: Progress,
    progressed_at: Instant,
}

impl Deadlines {
    /// `election` is the longest silence before a follower campaigns.
    fn new(election: Duration, progress: Progress) -> Self {
        let now = Instant::now();
        Self { began: now, leader_timeout: election.max(FIRST_LEADER_TIMEOUT), progress, progressed_at: now }
    }

    fn check(&mut self, progress: Progress, heard_at: Option<Instant>) -> Result<(), GiveUp> {
        if progress != self.progress {
            self.progress = progress;
            self.progressed_at = Instant::now();
        }
        let is_leaderless = match heard_at {
            // A snapshot may fill the link, so that no heartbeat arrives.
            Some(_) if self.progress.snapshot.is_some() => false,
            Some(heard_at) => heard_at.elapsed() >= self.leader_timeout + LOST_LEADER_GRACE,
            None => self.began.elapsed() >= self.leader_timeout,
        };
        if is_leaderless {
            Err(GiveUp::NoLeader)
        } else if self.progressed_at.elapsed() >= PROGRESS_TIMEOUT {
            Err(GiveUp::NoProgress)
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::reads::catalog::{Catalog, View};

    #[test]
    fn only_a_stale_member_that_lacks_commits_hides_its_views() {
        let seconds = |count| Some(Duration::from_secs(count));
        for (commit, staleness, hides) in [
            (Some(900), seconds(1), false),
            (Some(7), seconds(60), false),
            (Some(8), seconds(3), true),
            (Some(8), None, true),
            (None, seconds(60), true),
        ] {
            let catalog = Catalog::new("eu-west".parse().unwrap(), View { revision: 7, ..View::default() });
            let catch_up = CatchUp::new(Arc::new(Publisher::new(Arc::new(catalog))));
            catch_up.publisher.show();
            catch_up.hear_leader(commit, staleness);
            assert_eq!(!catch_up.publisher.hide(), hides, "{commit:?}, {staleness:?}");
        }
    }

    #[test]
    fn rounds_end_when_they_are_short_or_do_not_halve() {
        for (round_s, previous_s, expected) in [
            (1, None, false),
            (70, None, true),
            (9, Some(70), true),
            (8, Some(9), false),
            (1, Some(9), false),
        ] {
            let previous = previous_s.map(Duration::from_secs);
            assert_eq!(needs_another_round(Duration::from_secs(round_s), previous), expected, "{round_s}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn member_gives_up_without_a_leader_or_without_progress() {
        let applying = |second| Progress { applied: second, ..Progress::default() };
        let stuck = |second: u64| Progress { applied: second.min(10), ..Progress::default() };
        let receiving = |second: u64| Progress {
            snapshot: Some(NotReady::Receiving { received_bytes: second.min(50), size_bytes: 99 }),
            ..Progress::default()
        };
        type ProgressAt = fn(u64) -> Progress;
        // The leader is heard before the given second.
        let cases: [(ProgressAt, u64, _); 5] = [
            (stuck, 0, Some((2, GiveUp::NoLeader))),
            (applying, 21, Some((26, GiveUp::NoLeader))),
            (stuck, 100, Some((40, GiveUp::NoProgress))),
            (receiving, 1, Some((80, GiveUp::NoProgress))),
            (applying, 100, None),
        ];
        for (progress, silent_from, expected) in cases {
            let mut deadlines = Deadlines::new(Duration::from_secs(1), progress(0));
            let mut heard_at = None;
            let mut ended = None;
            for second in 0..100 {
                heard_at = (second < silent_from).then(Instant::now).or(heard_at);
                ended = ended.or(deadlines.check(progress(second), heard_at).err().map(|why| (second, why)));
                tokio::time::advance(Duration::from_secs(1)).await;
            }
            assert_eq!(ended, expected);
        }
    }
}
