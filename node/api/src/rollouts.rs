//! Joins the two halves of a rollout, which `meridian.admin.v2` sends in a list and a map.

use std::time::Duration;

use meridian_proto::admin::Rollout;
use meridian_proto::admin_v2::{DescribeRolloutsResponse, RolloutAdditions};

pub struct DescribedRollout {
    pub base: Rollout,
    pub additions: RolloutAdditions,
}

impl DescribedRollout {
    pub fn new(base: Rollout, additions: Option<RolloutAdditions>) -> Self {
        Self { base, additions: additions.unwrap_or_default() }
    }

    /// The last rollout of each listed environment, in the node's order.
    pub fn all(described: &DescribeRolloutsResponse) -> impl Iterator<Item = Self> {
        described.base.iter().flat_map(|base| &base.environments).filter_map(|listed| {
            let additions = described.rollouts.get(&format!("{}/{}", listed.project, listed.environment));
            Some(Self::new(listed.rollout.clone()?, additions.cloned()))
        })
    }

    /// `project/environment`.
    pub fn environment_name(&self) -> String {
        format!("{}/{}", self.base.project, self.base.environment)
    }

    /// Whether the rollout began with this version, or a later switch made it.
    pub fn has_version(&self, version: u64) -> bool {
        (self.base.version..=self.base.newest_version).contains(&version)
    }

    /// The time that healthy stages can take. A client that ends its streams at a deadline, as flagd's providers do
    /// after ten minutes, begins to prove the version only with its next stream.
    pub fn longest_time(&self) -> Duration {
        const LONGEST_PROOF: Duration = Duration::from_secs(600);
        self.bake_times_ms().map(Duration::from_millis).map(|bake| bake + bake.min(LONGEST_PROOF)).sum()
    }

    /// The bake time that is left in all stages of a running rollout.
    pub fn left_ms(&self) -> u64 {
        let coming = self.bake_times_ms().skip((self.base.stage as usize).saturating_sub(1));
        coming.fold(0, u64::saturating_add).saturating_sub(self.base.baked_ms)
    }

    /// The bake time of each stage.
    pub(crate) fn bake_times_ms(&self) -> impl Iterator<Item = u64> {
        (0..self.base.stages.len())
            .map(|index| self.additions.stage_bake_ms.get(index).copied().unwrap_or(self.base.bake_ms))
    }
}
