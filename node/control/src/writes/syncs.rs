//! The last sync of each mirror, in the leader's memory. Syncs come every few seconds, so the log has none.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use meridian_flags::objects::Index;
use meridian_model::EnvironmentRef;
use meridian_model::bounds::MAX_TEXT_BYTES;
use meridian_model::mirror::{Mirror, Pause};
use meridian_model::state::Directory;
use parking_lot::Mutex;
use tokio::time::Instant;

#[derive(Clone)]
pub(crate) struct SyncStatus {
    pub(crate) state: State,
    /// Why the environment does not have the source's state.
    pub(crate) problem: String,
    /// See `Look` in the contract for these two.
    pub(crate) duration_ms: u64,
    pub(crate) interval_ms: u64,
}

/// See `MirrorState` in the contract.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    Current,
    Waiting,
    Held,
    Older,
    Failing,
    KeyRefused,
    Paused,
}

/// The longest times for which a mirror has had no good sync, and for which one has been paused.
#[derive(Clone, Copy, Default)]
pub(crate) struct Overdue {
    pub(crate) behind: Duration,
    pub(crate) paused: Duration,
}

/// Has at most one entry for each mirrored environment.
#[derive(Default)]
pub(crate) struct Syncs(Mutex<BTreeMap<EnvironmentRef, Entry>>);

struct Entry {
    /// The last good sync, or else the time since which this leader has expected one.
    good_at: Instant,
    last: Option<Reported>,
    /// The source's document, while the environment has a stop. It may have the stopped flag's correction.
    source: Option<Arc<Index>>,
}

impl Entry {
    fn new() -> Self {
        Self { good_at: Instant::now(), last: None, source: None }
    }
}

struct Reported {
    status: SyncStatus,
    at: Instant,
    /// The first of the reports in a row with this state.
    since: Instant,
}

impl SyncStatus {
    pub(crate) fn new(state: State, problem: impl Display) -> Self {
        let mut problem = problem.to_string();
        problem.truncate(problem.floor_char_boundary(MAX_TEXT_BYTES));
        Self { state, problem, duration_ms: 0, interval_ms: 0 }
    }

    pub(crate) fn of_pause(at: &EnvironmentRef, mirror: &Mirror) -> Option<Self> {
        let Pause { by, reason, .. } = mirror.pause.as_ref()?;
        let text = format!("{by} paused the mirror: {reason}; `meridian mirror resume {at}` ends that");
        Some(Self::new(State::Paused, text))
    }
}

impl Syncs {
    pub(crate) fn report(&self, at: &EnvironmentRef, status: SyncStatus) {
        let now = Instant::now();
        let mut entries = self.0.lock();
        let entry = entries.entry(at.clone()).or_insert_with(Entry::new);
        if matches!(status.state, State::Current | State::Waiting) {
            entry.good_at = now;
        }
        let since =
            entry.last.take().filter(|last| last.status.state == status.state).map_or(now, |last| last.since);
        entry.last = Some(Reported { status, at: now, since });
    }

    pub(super) fn set_source(&self, at: &EnvironmentRef, document: Option<Arc<Index>>) {
        self.0.lock().entry(at.clone()).or_insert_with(Entry::new).source = document;
    }

    pub(super) fn source(&self, at: &EnvironmentRef) -> Option<Arc<Index>> {
        self.0.lock().get(at)?.source.clone()
    }

    /// The last sync with its age.
    pub(crate) fn last(&self, at: &EnvironmentRef) -> Option<(SyncStatus, Duration)> {
        self.0.lock().get(at)?.last.as_ref().map(|last| (last.status.clone(), last.at.elapsed()))
    }

    /// How long all reports have had this state.
    pub(super) fn lasted(&self, at: &EnvironmentRef, state: State) -> Duration {
        let entries = self.0.lock();
        let last = entries.get(at).and_then(|entry| entry.last.as_ref());
        last.filter(|last| last.status.state == state).map_or(Duration::ZERO, |last| last.at - last.since)
    }

    pub(crate) fn overdue(&self, at: &EnvironmentRef, mirror: &Mirror, now_ms: u64) -> Overdue {
        match &mirror.pause {
            Some(pause) => Overdue {
                paused: Duration::from_millis(now_ms.saturating_sub(pause.time_ms)),
                ..Overdue::default()
            },
            None => {
                let mut entries = self.0.lock();
                let entry = entries.entry(at.clone()).or_insert_with(Entry::new);
                Overdue { behind: entry.good_at.elapsed(), ..Overdue::default() }
            }
        }
    }

    /// Forgets the mirrors that are paused or gone, and all of them on a node that does not lead.
    pub(crate) fn sweep(&self, directory: &Directory, leads: bool, now_ms: u64) -> Overdue {
        self.0.lock().retain(|at, _| leads && directory.follows_mirror(at));
        if !leads {
            return Overdue::default();
        }
        let all = directory.mirrors().map(|(at, mirror)| self.overdue(at, mirror, now_ms));
        all.fold(Overdue::default(), |most, one| Overdue {
            behind: most.behind.max(one.behind),
            paused: most.paused.max(one.paused),
        })
    }
}
