//! A rollout keeps to its stages (invariants I11 and I19):
//!
//! 1. Each node serves what the pointer of its region names, and only regions of begun stages have the new version.
//! 2. The controller ends a stage only after the bake time, in ticks and in true time.
//! 3. Each stage begins once, and only a publish begins the first.
//! 4. After a revert every region has the old bytes, and no region goes back to a lower version.
//! 5. Without answers to `Uptake`, the controller proposes no advance.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use meridian_model::audit::{DONE, Record, action};
use meridian_model::rollout::RolloutState;
use meridian_model::{EnvironmentRef, Name};
use meridian_replication::failpoint::adoption_call_is_lost;
use meridian_replication::reads::catalog::View;
use meridian_replication::simulation::Seen;

use crate::applications::PROJECT;
use crate::applications::rollouts::{BAKE, STAGED};

/// The controller's name in the audit log.
const CONTROLLER: &str = "rollout";

/// The time that a tick may take to commit without counting as late.
const TOLERANCE: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Rollouts {
    /// The revision at which each node was last checked.
    checked: BTreeMap<u64, u64>,
    /// The newest view that any node has had.
    newest: Arc<View>,
    /// The current stage, as the audit log has it. 0 while no rollout runs.
    stage: u32,
    /// When the current stage became visible, and the tick count of the view before.
    began: (Duration, u64),
    /// The last publish or advance that has not begun a stage yet.
    cause: Option<String>,
    /// The stages that the controller has ended.
    pub(super) baked: u64,
}

impl Rollouts {
    pub(super) fn check(&mut self, now: Duration, nodes: &[Seen]) -> anyhow::Result<()> {
        for Seen { status, view, region, .. } in nodes {
            if self.checked.insert(status.node_id, view.revision) == Some(view.revision) {
                continue;
            }
            let at = EnvironmentRef::parse(PROJECT, STAGED)?;
            check_served(view, &at, region)
                .with_context(|| format!("node {} in {region}", status.node_id))?;
            if view.revision <= self.newest.revision {
                continue;
            }
            for Seen { region, .. } in nodes {
                let version =
                    |view: &View| view.directory.served(&at, region).map_or(0, |release| release.version);
                let (before, after) = (version(&self.newest), version(view));
                ensure!(before <= after, "region {region} went back from version {before} to {after}");
            }
            for (_, link) in view.directory.audit(self.newest.directory.audit_head().sequence) {
                let record = link.record()?;
                if record.subject == at.to_string() {
                    self.follow(record, now, view.directory.ticks())?;
                }
            }
            self.newest = view.clone();
        }
        Ok(())
    }

    fn follow(&mut self, record: Record, now: Duration, ticks: u64) -> anyhow::Result<()> {
        let is_baked = record.action == action::ADVANCE_ROLLOUT && record.actor == CONTROLLER;
        ensure!(
            !(is_baked && adoption_call_is_lost()),
            "the controller proposed an advance, and no node has answered it"
        );
        if record.outcome != DONE {
            return Ok(());
        }
        if is_baked {
            let (took, ticks) = (now - self.began.0, ticks - self.began.1);
            let has_baked = ticks >= BAKE.as_secs() && took + TOLERANCE >= BAKE;
            ensure!(has_baked, "stage {} ended after {took:?} and {ticks} ticks, not {BAKE:?}", self.stage);
            self.baked += 1;
        }
        match record.action.as_str() {
            action::PUBLISH | action::ADVANCE_ROLLOUT => self.cause = Some(record.action),
            action::BEGIN_STAGE => {
                let expected = if self.stage == 0 { action::PUBLISH } else { action::ADVANCE_ROLLOUT };
                let (cause, detail) = (self.cause.take(), record.detail);
                let is_next = detail.starts_with(&format!("stage {} of", self.stage + 1));
                ensure!(
                    is_next && cause.as_deref() == Some(expected),
                    "{cause:?} in stage {} began {detail}",
                    self.stage
                );
                (self.stage, self.began) = (self.stage + 1, (now, self.newest.directory.ticks()));
            }
            action::FINISH_ROLLOUT
            | action::ABORT_ROLLOUT
            | action::REVERT_ROLLOUT
            | action::SUPERSEDE_ROLLOUT => self.stage = 0,
            _ => {}
        }
        Ok(())
    }
}

fn check_served(view: &View, at: &EnvironmentRef, region: &Name) -> anyhow::Result<()> {
    let directory = &view.directory;
    let named = directory.served(at, region);
    let served = view.served(at).map(|served| (served.release.version, served.document.digest));
    ensure!(
        served == named.map(|named| (named.version, named.digest)),
        "it serves {served:?}, not {named:?}"
    );
    let Some(release) = named else { return Ok(()) };
    let version = release.version;
    let is_allowed = match directory.rollout_of(at, version) {
        Some(rollout) => version == rollout.from || rollout.has_reached(region),
        None => release.message != STAGED,
    };
    ensure!(is_allowed, "it serves version {version}, and its stage has not begun");
    if let Some(last) = directory.last_rollout(at)
        && matches!(last.state, RolloutState::Reverted | RolloutState::Aborted)
        && version <= last.newest + 1
    {
        let has_old_bytes =
            directory.release(at, last.from).is_some_and(|from| from.digest == release.digest);
        ensure!(
            has_old_bytes,
            "after the revert of version {} it lacks the bytes of {}",
            last.version,
            last.from
        );
    }
    Ok(())
}
