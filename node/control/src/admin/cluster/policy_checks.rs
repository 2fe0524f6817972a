//! Finds rollout policies that name a region that is gone, because their rollouts bake where no client reads.

use std::collections::BTreeSet;

use meridian_model::state::Directory;
use meridian_proto::admin::Diagnosis;
use meridian_replication::Handle;
use meridian_serve::observability::diagnosis::Subject;

use crate::rollout::Survey;

/// Fits on a screen.
const MAX_DIAGNOSES: usize = 20;

pub(super) async fn diagnoses(handle: &Handle) -> Vec<Diagnosis> {
    let directory = handle.catalog().view().directory.clone();
    let of_members = handle.members().into_iter().map(|listed| listed.member.region).collect();
    if unknown_regions(&directory, &of_members).is_empty() {
        return Vec::new();
    }
    // Only now, because the regions of edges cost a request to every member.
    let with_edges = Survey::take(handle, []).await.regions().into_keys().collect();
    unknown_regions(&directory, &with_edges)
}

fn unknown_regions(directory: &Directory, known: &BTreeSet<String>) -> Vec<Diagnosis> {
    let mut diagnoses = Vec::new();
    for (name, policy) in directory.policies() {
        for region in policy.stages.iter().flatten().filter(|region| !known.contains(region.as_str())) {
            diagnoses.push(Subject::Policies.warning(
                format!("rollout policy {name} names region {region}, which has no member and no connected edge"),
                format!(
                    "if the region is gone permanently, read `meridian rollout policy show {name}`, and set the \
                     whole policy again without it: `meridian rollout policy set {name} --stages REGIONS`"
                ),
            ));
        }
    }
    diagnoses.truncate(MAX_DIAGNOSES);
    diagnoses
}
