//! Rollouts, which take a release to the regions stage by stage (ADR 0026).
//!
//! The comments call the release that is rolled out 42, and the one before it 41.

use std::sync::Arc;

use crate::document::Document;
use crate::ids::{Digest, Name, Version};

mod policy;

pub use policy::{CANARY_STAGE, DEFAULT_POLICY, GuardMode, Guards, Limits, NOW_POLICY, Policy, Signal};

/// A rollout that runs or has ended. `ticks` is always [`Directory::ticks`](crate::state::Directory::ticks).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rollout {
    /// The release that began it, 42. Commands name a rollout by this.
    pub version: Version,
    /// The version for the stages that have begun: 42, or 44 after a switch.
    pub newest: Version,
    /// The version for the other regions, and for a revert: 41, or 43 after a switch.
    pub from: Version,
    pub policy_name: Name,
    /// A copy, so that a changed policy changes no running rollout.
    pub policy: Arc<Policy>,
    /// The stages that have begun. Never empty.
    pub stages: Vec<Stage>,
    /// The tick at which the current stage began or was resumed.
    pub since_tick: u64,
    /// The ticks that the current stage had baked when it was last paused, or when the rollout ended.
    pub baked_ticks: u64,
    pub state: RolloutState,
    /// The actor of the last step, which may be the cluster.
    pub operator: String,
    /// The reason of the last step.
    pub reason: String,
    /// The time of the last step, Unix milliseconds.
    pub changed_at_ms: u64,
    /// The signal that reverted it.
    pub signal: Option<Signal>,
    /// The first verdict of each guard that only watches.
    pub verdicts: Vec<Verdict>,
    /// Its first document, and the newest ones that switches made of it.
    pub digests: Vec<Digest>,
    /// The required checks that the current stage has passed.
    pub passed_checks: Vec<Name>,
    /// Its own losses, and those of the unfinished rollouts before it. Each ends with its stage.
    pub losses: Vec<Loss>,
}

/// The clients of one key in one region, of which many ended when they got a version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The rollout that lost them.
    pub version: Version,
    pub region: Name,
    pub key: u64,
    /// How many there were before.
    pub clients: u32,
    /// They were lost in a canary stage.
    pub is_canary: bool,
}

impl Rollout {
    /// The current stage, or the one in which it ended. Stages count from 1.
    pub fn stage(&self) -> u32 {
        self.stages.len() as u32
    }

    pub fn is_last_stage(&self) -> bool {
        self.stage() >= self.policy.stage_count()
    }

    /// Whether the current stage gives the version to the clients of a loss.
    pub fn is_stage_of(&self, loss: &Loss) -> bool {
        if self.is_canary_stage() {
            loss.is_canary
        } else {
            !loss.is_canary && self.policy.stage_of(&loss.region) == self.stage()
        }
    }

    /// Whether only canary keys have the version.
    pub fn is_canary_stage(&self) -> bool {
        self.policy.is_canary_stage(self.stage())
    }

    pub fn is_running(&self) -> bool {
        matches!(self.state, RolloutState::Baking | RolloutState::Paused)
    }

    /// Whether the publish or one of the switches made this version.
    pub fn covers(&self, version: Version) -> bool {
        (self.version..=self.newest).contains(&version)
    }

    pub fn has_reached(&self, region: &Name) -> bool {
        self.policy.stage_of(region) <= self.stage()
    }

    /// The bake time of the current stage.
    pub fn bake_s(&self) -> u64 {
        self.policy.bake_s_of(self.stage())
    }

    /// The part of the bake time that the current stage has behind it.
    pub fn baked_s(&self, ticks: u64) -> u64 {
        self.stage_ticks(ticks).min(self.bake_s())
    }

    /// Needs one tick more than the bake time has seconds, because the first tick may come at once.
    pub fn has_baked(&self, ticks: u64) -> bool {
        self.stage_ticks(ticks) > self.bake_s()
    }

    /// Whether the log lets the controller end the current stage.
    pub fn may_advance(&self, ticks: u64) -> bool {
        !self.waits_for_operator()
            && self.is_running()
            && self.has_baked(ticks)
            && self.missing_checks().is_empty()
    }

    /// The required checks that the current stage has not passed.
    pub fn missing_checks(&self) -> Vec<&Name> {
        self.policy.required_checks.iter().filter(|name| !self.passed_checks.contains(name)).collect()
    }

    /// Whether time alone does not end the current stage.
    pub fn waits_for_operator(&self) -> bool {
        self.state == RolloutState::Paused || self.policy.confirm
    }

    /// The bake time that is left before a stage begins. 0 if it has begun.
    pub fn until_stage_s(&self, stage: u32, ticks: u64) -> u64 {
        self.policy.bake_s_between(self.stage(), stage).saturating_sub(self.baked_s(ticks))
    }

    /// The bake time that is left before the rollout is done.
    pub fn left_s(&self, ticks: u64) -> u64 {
        if self.is_running() { self.until_stage_s(self.policy.stage_count() + 1, ticks) } else { 0 }
    }

    pub(crate) fn stage_ticks(&self, ticks: u64) -> u64 {
        let is_baking = self.state == RolloutState::Baking;
        self.baked_ticks.saturating_add(if is_baking { ticks.saturating_sub(self.since_tick) } else { 0 })
    }
}

/// The numbers are stored. A hold is not a state, because it is not in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RolloutState {
    Baking = 0,
    Paused = 1,
    Done = 2,
    /// By a guard.
    Reverted = 3,
    /// By an operator.
    Aborted = 4,
    /// By a release for all regions at once.
    Superseded = 5,
}

impl RolloutState {
    pub const ALL: [Self; 6] =
        [Self::Baking, Self::Paused, Self::Done, Self::Reverted, Self::Aborted, Self::Superseded];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Baking => "baking",
            Self::Paused => "paused",
            Self::Done => "done",
            Self::Reverted => "reverted",
            Self::Aborted => "aborted",
            Self::Superseded => "superseded",
        }
    }
}

/// A stage that has begun.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stage {
    pub began_at_ms: u64,
    /// The reason of the advance that ended it. Empty until then.
    pub result: String,
}

/// What a guard would have done if it did not only watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    pub signal: Signal,
    pub stage: u32,
    pub time_ms: u64,
    pub reason: String,
}

/// The rollout row of an environment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rollouts {
    /// `None` means [`DEFAULT_POLICY`].
    pub policy: Option<Name>,
    pub last: Option<Arc<Rollout>>,
    /// Kept for clients that still wait for it when the next one begins.
    pub previous: Option<Arc<Rollout>>,
    /// The last one that was reverted or aborted. Its `digests` are the documents that need `again`.
    pub reverted: Option<Arc<Rollout>>,
}

/// What the row of an environment says about its running rollout. Edges know no more than this.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Staged {
    /// See [`Rollout::version`]. The environment's head is [`Rollout::newest`].
    pub version: Version,
    pub from: Version,
    /// The document of the head.
    pub digest: Digest,
    pub stage_began_at_ms: u64,
}

/// How a publish reaches the regions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Pace {
    /// By the policy of the environment.
    #[default]
    Policy,
    /// By this policy.
    Named(Name),
    /// All regions at once. Supersedes a running rollout.
    Now,
    /// A switch in the middle of a rollout. This is the document of [`Rollout::from`] with the change.
    Switch(Box<Document>),
}

/// The refusals that an operator overrides with a publish or a rollback.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Overrides {
    /// Aborts a running rollout first. Only for a publish.
    pub replace: bool,
    /// Allows a document that the last revert took away.
    pub again: bool,
    /// The accepted checks, for the audit.
    pub accepted: Vec<String>,
    /// The reason for these, and for [`Pace::Now`] or [`Pace::Switch`].
    pub reason: String,
}

impl Overrides {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The text for the audit, which is hashed state.
    pub fn describe(&self) -> String {
        let parts = [
            self.replace.then(|| "replace".to_owned()),
            self.again.then(|| "again".to_owned()),
            (!self.accepted.is_empty()).then(|| format!("accepted {}", self.accepted.join(", "))),
            (!self.reason.is_empty()).then(|| format!("reason: {}", self.reason)),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
    }
}

/// One step of a running rollout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The controller ends a stage. Refused unless [`Rollout::may_advance`].
    Baked {
        stage: u32,
    },
    /// An operator ends a stage.
    Advance {
        stage: u32,
    },
    Pause {
        stage: u32,
    },
    Resume {
        stage: u32,
    },
    /// A required check has passed. Refused before the stage has baked.
    Passed {
        stage: u32,
        name: Name,
    },
    Abort,
    Revert(Signal),
    /// Records a [`Verdict`].
    Verdict(Signal),
    Lost(Loss),
}

/// A duration for people, rounded up. Refusals quote it, so the wording is hashed state.
pub fn duration_text(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..10_800 => format!("{} min", seconds.div_ceil(60)),
        10_800.. => format!("{} h", seconds.div_ceil(3_600)),
    }
}
