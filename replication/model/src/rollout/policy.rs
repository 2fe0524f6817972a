//! Rollout policies: stages, bake time, guards, and the limits of the checks at publish.

use std::collections::BTreeSet;
use std::fmt;

use crate::bounds::{MAX_BAKE_S, MAX_REGION_POINTERS, MAX_STAGES};
use crate::ids::Name;

/// The policy of each environment that has chosen no other.
pub const DEFAULT_POLICY: &str = "default";

/// The built-in policy: all regions at once, as without any policy.
pub const NOW_POLICY: &str = "now";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// The regions of each stage but the last, which is always "all other regions". Empty: all at once.
    pub stages: Vec<Vec<Name>>,
    pub bake_s: u64,
    pub guards: Guards,
    /// Only an operator ends a stage.
    pub confirm: bool,
    /// A change that only switches objects goes to all regions at once.
    pub switches_now: bool,
    pub limits: Limits,
}

impl Policy {
    /// Includes the last stage.
    pub fn stage_count(&self) -> u32 {
        self.stages.len() as u32 + 1
    }

    /// The stage in which a region gets a version. Stages count from 1.
    pub fn stage_of(&self, region: &Name) -> u32 {
        self.stages.iter().take_while(|regions| !regions.contains(region)).count() as u32 + 1
    }

    /// The regions of a stage. Empty for the last one.
    pub fn regions(&self, stage: u32) -> &[Name] {
        stage.checked_sub(1).and_then(|index| self.stages.get(index as usize)).map_or(&[], Vec::as_slice)
    }

    /// Whether a publish under this policy escapes a confirmation, a guard or a limit of `other`.
    pub fn asks_less_than(&self, other: &Self) -> bool {
        let is_on = |policy: &Self, signal| policy.guards.mode(signal) == GuardMode::On;
        other.confirm && !self.confirm
            || Signal::ALL.into_iter().any(|signal| is_on(other, signal) && !is_on(self, signal))
            || self.limits.all().into_iter().zip(other.limits.all()).any(|(own, other)| own > other)
    }

    /// Says why the policy cannot be stored under this name. The texts are hashed state.
    pub fn check(&self, name: &Name) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        Err(if name.as_str() == NOW_POLICY {
            format!("policy {name} is built in: choose another name")
        } else if self.stages.len() > MAX_STAGES {
            format!("policy {name} names more than {MAX_STAGES} stages: join regions with `+`")
        } else if let Some(index) = self.stages.iter().position(Vec::is_empty) {
            format!("stage {} of policy {name} is empty: name a region, or leave the stage out", index + 1)
        } else if let Some(region) = self.stages.iter().flatten().find(|region| !seen.insert(*region)) {
            format!("policy {name} names region {region} twice: put it into one stage")
        } else if seen.len() > MAX_REGION_POINTERS {
            format!(
                "policy {name} names more than {MAX_REGION_POINTERS} regions: leave some to the last stage"
            )
        } else if !self.stages.is_empty() && !(1..=MAX_BAKE_S).contains(&self.bake_s) {
            format!("policy {name} has a bake time of {} s: give 1 s to 7 days", self.bake_s)
        } else {
            return Ok(());
        })
    }
}

/// What the cluster watches while a stage bakes. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Signal {
    CrashLoop = 0,
    Rejected = 1,
    MissingName = 2,
    ServiceLevel = 3,
}

impl Signal {
    pub const ALL: [Self; 4] = [Self::CrashLoop, Self::Rejected, Self::MissingName, Self::ServiceLevel];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::CrashLoop => "crash-loop",
            Self::Rejected => "rejected",
            Self::MissingName => "missing-name",
            Self::ServiceLevel => "service-level",
        }
    }

    /// Whether the signal reverts a rollout. The others hold it.
    pub const fn reverts(self) -> bool {
        matches!(self, Self::CrashLoop | Self::Rejected)
    }
}

impl fmt::Display for Signal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// What the cluster does with a signal. The numbers are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum GuardMode {
    /// It reverts or holds.
    #[default]
    On = 0,
    /// A dry run: it records what it would have done.
    Watch = 1,
    Off = 2,
}

impl GuardMode {
    pub const ALL: [Self; 3] = [Self::On, Self::Watch, Self::Off];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::On => "on",
            Self::Watch => "watch",
            Self::Off => "off",
        }
    }
}

/// The mode of each signal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Guards([GuardMode; Signal::ALL.len()]);

impl Guards {
    pub const fn all(mode: GuardMode) -> Self {
        Self([mode; _])
    }

    pub const fn mode(self, signal: Signal) -> GuardMode {
        self.0[signal as usize]
    }

    pub const fn set(&mut self, signal: Signal, mode: GuardMode) {
        self.0[signal as usize] = mode;
    }
}

/// The limits of the checks at publish. A check with two limits refuses a change that passes both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    pub growth_percent: u64,
    pub growth_bytes: u64,
    pub removed_percent: u64,
    pub removed_objects: u64,
    pub changed_percent: u64,
    pub changed_objects: u64,
    pub blank_objects: u64,
}

impl Limits {
    fn all(self) -> [u64; 7] {
        let Self {
            growth_percent,
            growth_bytes,
            removed_percent,
            removed_objects,
            changed_percent,
            changed_objects,
            blank_objects,
        } = self;
        [
            growth_percent,
            growth_bytes,
            removed_percent,
            removed_objects,
            changed_percent,
            changed_objects,
            blank_objects,
        ]
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            growth_percent: 50,
            growth_bytes: 64 << 10,
            removed_percent: 10,
            removed_objects: 3,
            changed_percent: 50,
            changed_objects: 10,
            blank_objects: 3,
        }
    }
}
