//! Rollout policies: stages, bake time, guards, and the limits of the checks at publish.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::bounds::{MAX_BAKE_S, MAX_REGION_POINTERS, MAX_REQUIRED_CHECKS, MAX_STAGES};
use crate::ids::Name;

/// The policy of each environment that has chosen no other.
pub const DEFAULT_POLICY: &str = "default";

/// The built-in policy: all regions at once, as without any policy.
pub const NOW_POLICY: &str = "now";

/// How operators write the stage of the canary keys. It is not a [`Name`], so no region can have it.
pub const CANARY_STAGE: &str = "@canary";

/// Stages count from 1: the canary stage if there is one, then `stages`, then all other regions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// The first stage is that of the canary keys, in all regions. It moves no pointer.
    pub has_canary_stage: bool,
    /// The regions of each stage that names any.
    pub stages: Vec<Vec<Name>>,
    /// The bake time of each stage that is not in `stage_bakes_s`.
    pub bake_s: u64,
    /// Bake times by the number of the stage. The last stage has none of its own.
    pub stage_bakes_s: BTreeMap<u32, u64>,
    /// The checks that each stage must pass after its bake time.
    pub required_checks: Vec<Name>,
    pub guards: Guards,
    /// Only an operator ends a stage.
    pub confirm: bool,
    /// A change that only switches objects goes to all regions at once.
    pub switches_now: bool,
    /// No rule reads this, because a stop always skips the stages. From state version 7 on.
    pub stops_now: bool,
    pub limits: Limits,
}

impl Policy {
    /// Without stages, all regions get a version at once.
    pub fn has_stages(&self) -> bool {
        self.stage_count() > 1
    }

    /// Whether it has parts that state version 3 and `meridian.admin.v1` cannot express.
    pub fn has_additions(&self) -> bool {
        self.has_canary_stage || !self.stage_bakes_s.is_empty() || !self.required_checks.is_empty()
    }

    /// Includes the canary stage and the last stage.
    pub fn stage_count(&self) -> u32 {
        self.first_region_stage() + self.stages.len() as u32
    }

    pub fn is_canary_stage(&self, stage: u32) -> bool {
        self.has_canary_stage && stage == 1
    }

    /// The first stage that moves a pointer.
    pub fn first_region_stage(&self) -> u32 {
        1 + u32::from(self.has_canary_stage)
    }

    /// The stage in which a region gets a version.
    pub fn stage_of(&self, region: &Name) -> u32 {
        let before = self.stages.iter().take_while(|regions| !regions.contains(region)).count();
        self.first_region_stage() + before as u32
    }

    /// The regions of a stage. Empty for the canary stage and the last one.
    pub fn regions(&self, stage: u32) -> &[Name] {
        let index = stage.checked_sub(self.first_region_stage());
        index.and_then(|index| self.stages.get(index as usize)).map_or(&[], Vec::as_slice)
    }

    /// A stage as an operator writes it, such as `@canary` or `eu+us`. Empty for the last one.
    pub fn stage_name(&self, stage: u32) -> String {
        if self.is_canary_stage(stage) { CANARY_STAGE.to_owned() } else { self.regions(stage).join("+") }
    }

    pub fn bake_s_of(&self, stage: u32) -> u64 {
        self.stage_bakes_s.get(&stage).copied().unwrap_or(self.bake_s)
    }

    /// The bake time from the beginning of one stage to the beginning of a later one.
    pub fn bake_s_between(&self, from: u32, until: u32) -> u64 {
        (from..until).map(|stage| self.bake_s_of(stage)).fold(0, u64::saturating_add)
    }

    /// Whether a publish under this policy escapes a confirmation, the canary stage, a check, a guard or a limit of `other`.
    pub fn asks_less_than(&self, other: &Self) -> bool {
        let is_on = |policy: &Self, signal| policy.guards.mode(signal) == GuardMode::On;
        other.confirm && !self.confirm
            || other.has_canary_stage && !self.has_canary_stage
            || other.required_checks.iter().any(|name| !self.required_checks.contains(name))
            || Signal::ALL.into_iter().any(|signal| is_on(other, signal) && !is_on(self, signal))
            || self.limits.all().into_iter().zip(other.limits.all()).any(|(own, other)| own > other)
    }

    /// Says why the policy cannot be stored under this name. The texts are hashed state.
    pub fn check(&self, name: &Name) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        let mut checks = BTreeSet::new();
        let is_bake_time = |bake_s: &u64| (1..=MAX_BAKE_S).contains(bake_s);
        Err(if name.as_str() == NOW_POLICY {
            format!("policy {name} is built in: choose another name")
        } else if self.stage_count() as usize - 1 > MAX_STAGES {
            format!("policy {name} names more than {MAX_STAGES} stages: join regions with `+`")
        } else if let Some(index) = self.stages.iter().position(Vec::is_empty) {
            let stage = self.first_region_stage() as usize + index;
            format!("stage {stage} of policy {name} is empty: name a region, or leave the stage out")
        } else if let Some(region) = self.stages.iter().flatten().find(|region| !seen.insert(*region)) {
            format!("policy {name} names region {region} twice: put it into one stage")
        } else if seen.len() > MAX_REGION_POINTERS {
            format!(
                "policy {name} names more than {MAX_REGION_POINTERS} regions: leave some to the last stage"
            )
        } else if self.has_stages() && !is_bake_time(&self.bake_s) {
            format!("policy {name} has a bake time of {} s: give 1 s to 7 days", self.bake_s)
        } else if let Some((stage, bake_s)) = self.stage_bakes_s.iter().find(|(_, it)| !is_bake_time(it)) {
            format!("stage {stage} of policy {name} has a bake time of {bake_s} s: give 1 s to 7 days")
        } else if let Some(stage) = self.stage_bakes_s.keys().find(|it| !(1..self.stage_count()).contains(it))
        {
            format!("policy {name} has a bake time for stage {stage}, which it does not name: leave that out")
        } else if self.required_checks.len() > MAX_REQUIRED_CHECKS {
            format!("policy {name} requires more than {MAX_REQUIRED_CHECKS} checks: join some in one command")
        } else if let Some(check) = self.required_checks.iter().find(|check| !checks.insert(*check)) {
            format!("policy {name} requires check {check} twice: name it once")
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
