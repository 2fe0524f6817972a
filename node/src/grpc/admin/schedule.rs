//! Tells a publisher when each region gets its version. The answer is a warning, which older clients print too.

use meridian_model::formats::rule;
use meridian_model::rollout::{Policy, RolloutState, duration_text};
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Version};
use meridian_proto::admin::{Finding, finding::Severity};

/// The schedule of a rollout that would begin now.
pub(super) fn planned(policy: &Policy) -> Finding {
    warning(rule::ROLLOUT_SCHEDULE, text(policy, 1, 0, false))
}

/// The schedule of this version, if its rollout runs.
pub(super) fn running(directory: &Directory, at: &EnvironmentRef, version: Version) -> Option<Finding> {
    let rollout = directory.running_rollout(at).filter(|rollout| rollout.covers(version))?;
    let (baked_s, is_paused) = (rollout.baked_s(directory.ticks()), rollout.state == RolloutState::Paused);
    Some(warning(rule::ROLLOUT_SCHEDULE, text(&rollout.policy, rollout.stage(), baked_s, is_paused)))
}

/// How to get a schedule, unless the environment has a policy or has chosen `now`.
pub(super) fn missing(directory: &Directory, at: &EnvironmentRef) -> Option<Finding> {
    const ADVICE: &str =
        "all regions get a publish at once; `meridian rollout policy set default` takes it region by region";
    let has_none = directory.chosen_policy(at).is_none() && directory.policy_of(at).is_none();
    has_none.then(|| warning(rule::ROLLOUT_NO_POLICY, ADVICE.to_owned()))
}

fn text(policy: &Policy, current: u32, baked_s: u64, is_paused: bool) -> String {
    let stages =
        policy.stages.iter().map(|regions| regions.join("+")).chain(["all others", "done"].map(String::from));
    let steps = stages.zip(1u32..).map(|(stage, number)| match u64::from(number.saturating_sub(current)) {
        0 => format!("{stage} now"),
        1 if is_paused => format!("{stage} after the pause"),
        1 if policy.confirm => format!("{stage} after `meridian rollout advance`"),
        _ if is_paused || policy.confirm => format!("then {stage}"),
        ahead => format!("{stage} in {}", duration_text((ahead * policy.bake_s).saturating_sub(baked_s))),
    });
    Vec::from_iter(steps).join("; ")
}

fn warning(rule: &str, message: String) -> Finding {
    Finding { path: "$".to_owned(), rule: rule.to_owned(), message, severity: Severity::Warning.into() }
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
            planned(&policy).message,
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
    }
}
