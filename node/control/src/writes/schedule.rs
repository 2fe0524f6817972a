//! Tells an operator when each region gets a write.

use meridian_model::rollout::{Policy, Rollout, RolloutState, duration_text};
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Name, Version};

use super::Schedule;

/// The schedule of a document whose rollout would begin now.
pub(super) fn planned(policy: &Policy, version: Version) -> Schedule {
    Schedule { text: text(policy, 1, 0, false), ..of_objects(policy, version, 0) }
}

/// The schedule of a document, if its rollout runs.
pub(super) fn of_running(directory: &Directory, at: &EnvironmentRef, version: Version) -> Option<Schedule> {
    let rollout = directory.running_rollout(at).filter(|rollout| rollout.covers(version))?;
    let is_paused = rollout.state == RolloutState::Paused;
    let text = text(&rollout.policy, rollout.stage(), rollout.baked_s(directory.ticks()), is_paused);
    Some(Schedule {
        text,
        ..of_objects(&rollout.policy, rollout.version, baked_in_all_s(rollout, directory))
    })
}

/// The schedule of a change of objects, whose stages have baked `baked_s` in all.
pub(super) fn of_objects(policy: &Policy, version: Version, baked_s: u64) -> Schedule {
    let left_s = |stages| policy.bake_s_between(1, stages + 1).saturating_sub(baked_s);
    let everywhere_in_s = left_s(policy.stage_count() - 1);
    let when = if policy.confirm {
        "after an operator has advanced each stage".to_owned()
    } else {
        format!("in {}", duration_text(everywhere_in_s))
    };
    let text = format!("{} now, all regions {when}", policy.stage_name(1)) + &checks(policy);
    Schedule { version, text, everywhere_in_s, blocks_for_s: left_s(policy.stage_count()) }
}

/// How a rollout goes on with a switch, as version `newest`.
pub(super) fn of_switch(rollout: &Rollout, newest: Version, directory: &Directory) -> Schedule {
    let (baked_s, bake_s) = (rollout.baked_s(directory.ticks()), rollout.bake_s());
    let baked = if bake_s < 120 {
        format!("{baked_s} of {bake_s} s")
    } else {
        format!("{} of {} min", baked_s / 60, bake_s / 60)
    };
    let (version, stage, stages) = (rollout.version, rollout.stage(), rollout.policy.stage_count());
    let verb = if rollout.state == RolloutState::Paused { "stays paused" } else { "continues" };
    let text = format!(
        "the rollout of {version} {verb} with it as {newest}, stage {stage} of {stages}, {baked} baked"
    );
    Schedule { version, text, everywhere_in_s: 0, blocks_for_s: 0 }
}

pub(super) fn baked_in_all_s(rollout: &Rollout, directory: &Directory) -> u64 {
    rollout.policy.bake_s_between(1, rollout.stage()) + rollout.baked_s(directory.ticks())
}

/// Whether the environment has no policy, and has not chosen `now`.
pub(super) fn has_no_policy(directory: &Directory, at: &EnvironmentRef) -> bool {
    directory.chosen_policy(at).is_none() && directory.policy_of(at).is_none()
}

fn text(policy: &Policy, current: u32, baked_s: u64, is_paused: bool) -> String {
    let stages = (1..policy.stage_count())
        .map(|stage| policy.stage_name(stage))
        .chain(["all others", "done"].map(String::from));
    let steps = stages.zip(1u32..).map(|(stage, number)| match number.saturating_sub(current) {
        0 => format!("{stage} now"),
        1 if is_paused => format!("{stage} after the pause"),
        1 if policy.confirm => format!("{stage} after `meridian rollout advance`"),
        _ if is_paused || policy.confirm => format!("then {stage}"),
        _ => {
            let left_s = policy.bake_s_between(current, number).saturating_sub(baked_s);
            format!("{stage} in {}", duration_text(left_s))
        }
    });
    steps.collect::<Vec<_>>().join("; ") + &checks(policy)
}

/// The times hold only while a pipeline runs the checks.
fn checks(policy: &Policy) -> String {
    let names: Vec<_> = policy.required_checks.iter().map(Name::as_str).collect();
    match names.as_slice() {
        [] => String::new(),
        names => format!("; each stage waits for `meridian rollout check` of {}", names.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn schedule_has_times_unless_an_operator_decides() {
        let stages = ["canary", "eu-west"].map(|region| vec![region.parse().unwrap()]).to_vec();
        let policy = Policy { stages, bake_s: 600, ..Policy::default() };
        assert_eq!(
            planned(&policy, 1).text,
            "canary now; eu-west in 10 min; all others in 20 min; done in 30 min"
        );
        assert_eq!(
            text(&policy, 2, 240, false),
            "canary now; eu-west now; all others in 6 min; done in 16 min"
        );
        assert_eq!(
            text(&policy, 2, 240, true),
            "canary now; eu-west now; all others after the pause; then done"
        );
        let policy = Policy { stage_bakes_s: [(1, 1_800), (2, 300)].into(), ..policy };
        assert_eq!(
            text(&policy, 1, 60, false),
            "canary now; eu-west in 29 min; all others in 34 min; done in 44 min"
        );
        assert_eq!(of_objects(&policy, 1, 0).text, "canary now, all regions in 35 min");
        let policy = Policy { required_checks: vec!["errors".parse().unwrap()], ..policy };
        assert!(
            planned(&policy, 1).text.ends_with("; each stage waits for `meridian rollout check` of errors")
        );
    }
}
