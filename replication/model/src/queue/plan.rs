//! What a queued change waits for besides a running rollout: an approval, a time, or the bake time and the check of a ramp
//! (ADR 0062). The default plan waits for nothing else, and is that of every change below state version 9.

use super::ObjectChange;

pub const MAX_STEPS: usize = 16;

/// Bounds how long the change of a person who has left can still happen.
pub const MAX_AHEAD_MS: u64 = 30 * DAY_MS;

/// How long a request waits for its approval, and how long a dropped change stays visible.
pub const WEEK_MS: u64 = 7 * DAY_MS;

pub const DAY_MS: u64 = 24 * HOUR_MS;

/// A launch that is later than this waits for a person.
pub const HOUR_MS: u64 = 60 * 60 * 1_000;

/// An older pass says nothing about the present.
pub const PASS_VALID_MS: u64 = 3 * 60 * 1_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    pub approval: Approval,
    /// That of the next step, whose changes are the entry's objects.
    pub start: Start,
    pub later: Vec<Step>,
    pub steps_done: u32,
    pub ramp: Option<Ramp>,
    /// Each step skips the stages of the rollout policy.
    pub is_now: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Approval {
    /// Approvals were off, or the change is harmless. The leader judges it again at its release.
    #[default]
    NotAsked,
    Wanted,
    Given {
        by: String,
        principal: String,
    },
    /// Its author needs none.
    Waived,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Start {
    #[default]
    Soon,
    At(u64),
    /// When the ramp has baked, and has passed its check if it has one.
    Baked,
    /// Like `At`, for the end of an `--until` and for a step that only moves users to the safe value. Once it is the next
    /// step, only its removal holds it back.
    Closing(u64),
}

/// Makes the same change to each object of its entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub start: Start,
    pub change: ObjectChange,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ramp {
    /// In hundredths of a percent: the share before the first step, and that after each step.
    pub shares: Vec<u32>,
    pub bake_s: u64,
    pub check: Option<String>,
    /// By [`Directory::ticks`](crate::state::Directory::ticks), which stand still without a majority. `None` while the
    /// served share is still rolling out.
    pub baked_at: Option<u64>,
    pub pass: Option<Pass>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pass {
    pub time_ms: u64,
    /// Whether its run began after the bake time.
    pub has_baked: bool,
}

/// Why an entry is paused or was dropped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Halt {
    /// Continues "because".
    pub why: String,
    pub time_ms: u64,
    pub is_dropped: bool,
    /// No person has caused it.
    pub is_automatic: bool,
}

/// The first thing that keeps the next step from its release, apart from the rollout of another change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    Resume,
    Approval,
    Time(u64),
    /// The seconds that are left. `None` while the served share is still rolling out.
    Bake(Option<u64>),
    Check,
}

/// Why a write needs no further approval. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clearance {
    Approved = 0,
    Safer = 1,
    Abort = 2,
    RecentRollback = 3,
    ExemptToken = 4,
    Emergency = 5,
    Reconciliation = 6,
}

impl Clearance {
    pub const ALL: [Self; 7] = [
        Self::Approved,
        Self::Safer,
        Self::Abort,
        Self::RecentRollback,
        Self::ExemptToken,
        Self::Emergency,
        Self::Reconciliation,
    ];

    /// The words in the audit log, which are hashed state. `None` if another record explains the write.
    pub fn exception(self) -> Option<&'static str> {
        match self {
            Self::Approved => None,
            Self::Safer => Some("it only gives users the safe value"),
            Self::Abort => Some("the abort of a rollout"),
            Self::RecentRollback => Some("the rollback of a recent change"),
            Self::ExemptToken => Some("an exempt token"),
            Self::Emergency => Some("an admin's emergency override"),
            Self::Reconciliation => Some("a reconciliation"),
        }
    }
}

impl Plan {
    /// Whether it waits for nothing but a rollout.
    pub fn is_plain(&self) -> bool {
        *self == Self::default()
    }

    pub fn is_closing(&self) -> bool {
        matches!(self.start, Start::Closing(_))
    }

    /// Whether it is the end of an `--until` that has begun.
    pub fn is_end(&self) -> bool {
        self.is_closing() && self.steps_done > 0
    }

    /// The time of the next step, if it has one.
    pub fn time_ms(&self) -> Option<u64> {
        self.start.time_ms()
    }

    /// The time of the step of `--until`, while that is not the next one.
    pub fn until_ms(&self) -> Option<u64> {
        self.later.last()?.start.time_ms()
    }
}

impl Start {
    pub fn time_ms(self) -> Option<u64> {
        match self {
            Self::At(time_ms) | Self::Closing(time_ms) => Some(time_ms),
            Self::Soon | Self::Baked => None,
        }
    }
}

impl Ramp {
    pub fn fresh_pass(&self, clock_ms: u64) -> Option<Pass> {
        self.pass.filter(|pass| clock_ms.abs_diff(pass.time_ms) <= PASS_VALID_MS)
    }

    /// The next tick does not count, because it may come immediately.
    pub(crate) fn bake_end(&self, ticks: u64) -> u64 {
        ticks.saturating_add(self.bake_s).saturating_add(1)
    }

    pub fn bake_left_s(&self, ticks: u64) -> Option<u64> {
        Some(self.baked_at?.saturating_sub(ticks))
    }
}
