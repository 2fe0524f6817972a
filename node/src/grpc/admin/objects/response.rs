//! Describes a change of objects, and the rollout that it begins or joins.

use meridian_model::Version;
use meridian_model::rollout::{Policy, Rollout, duration_text};
use meridian_model::state::Directory;
use meridian_proto::admin::ChangeObjectsResponse;

use crate::grpc::wire;
use crate::objects::draft::Draft;

pub(super) fn describe(draft: &Draft, newest_version: Version) -> ChangeObjectsResponse {
    ChangeObjectsResponse {
        changed: draft.changed.clone(),
        warnings: draft.warnings.iter().map(wire::finding).collect(),
        diff: draft.diff.clone(),
        targets: draft.targets.clone(),
        newest_version,
        ..Default::default()
    }
}

/// Tells when all regions have a change that follows a policy, whose stages have baked `baked_s` in all.
pub(super) fn schedule(response: &mut ChangeObjectsResponse, policy: &Policy, baked_s: u64) {
    let left_s = |stages| (u64::from(stages) * policy.bake_s).saturating_sub(baked_s);
    let everywhere_s = left_s(policy.stage_count() - 1);
    (response.everywhere_in_ms, response.blocks_for_ms) =
        (everywhere_s * 1_000, left_s(policy.stage_count()) * 1_000);
    let first: Vec<_> = policy.regions(1).iter().map(|region| region.as_str()).collect();
    let when = if policy.confirm {
        "after an operator has advanced each stage".to_owned()
    } else {
        format!("in {}", duration_text(everywhere_s))
    };
    response.rollout = format!("{} now, all regions {when}", first.join("+"));
}

pub(super) fn goes_on(rollout: &Rollout, newest: Version, directory: &Directory) -> String {
    let (baked_s, bake_s) = (rollout.baked_s(directory.ticks()), rollout.policy.bake_s);
    let baked = if bake_s < 120 {
        format!("{baked_s} of {bake_s} s")
    } else {
        format!("{} of {} min", baked_s / 60, bake_s / 60)
    };
    let (version, stage, stages) = (rollout.version, rollout.stage(), rollout.policy.stage_count());
    format!("the rollout of {version} goes on with it as {newest}, stage {stage} of {stages}, {baked} baked")
}
