//! A rollout policy, as the commands, `rollouts.toml` and saved plans share it.

use std::collections::BTreeMap;

use meridian_client::proto::admin::rollout_policy::Stage;
use meridian_client::proto::admin::{RolloutPolicy, SetRolloutPolicyRequest};
use meridian_client::proto::admin_v2::PolicyAdditions;
use meridian_client::{Client, Error};
use serde::{Deserialize, Serialize};

use super::policy::Status;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Policy {
    /// The regions of each stage but the last.
    pub(crate) stages: Vec<Vec<String>>,
    pub(crate) bake_ms: u64,
    pub(crate) confirm: bool,
    pub(crate) guards: BTreeMap<String, String>,
    pub(crate) switches_now: bool,
    pub(crate) limits: BTreeMap<String, u32>,
    /// Empty, or a time for each of `stages`, in which 0 stands for `bake_ms`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) stage_bake_ms: Vec<u64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) required_checks: Vec<String>,
    /// Stored and shown, but without effect, because a stop always skips the stages.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) stops_now: bool,
}

impl Policy {
    pub(super) fn from_proto(base: RolloutPolicy, additions: PolicyAdditions) -> Self {
        Self {
            stages: base.stages.into_iter().map(|stage| stage.regions).collect(),
            bake_ms: base.bake_ms,
            confirm: base.confirm,
            guards: base.guards.into_iter().collect(),
            switches_now: base.switches_now,
            limits: base.limits.into_iter().collect(),
            stage_bake_ms: additions.stage_bake_ms,
            required_checks: additions.required_checks,
            stops_now: additions.stops_now,
        }
    }

    /// Sends it with the options of `request`, and returns it as the leader has completed it.
    pub(crate) async fn set(
        self,
        client: &Client,
        name: &str,
        request: SetRolloutPolicyRequest,
    ) -> Result<Status, Error> {
        let base = RolloutPolicy {
            name: name.to_owned(),
            stages: self.stages.into_iter().map(|regions| Stage { regions }).collect(),
            bake_ms: self.bake_ms,
            confirm: self.confirm,
            guards: self.guards.into_iter().collect(),
            switches_now: self.switches_now,
            limits: self.limits.into_iter().collect(),
        };
        let mut additions = PolicyAdditions::default();
        additions.stage_bake_ms = self.stage_bake_ms;
        additions.required_checks = self.required_checks;
        additions.stops_now = self.stops_now;
        let response =
            client.set_policy(SetRolloutPolicyRequest { policy: Some(base), ..request }, additions).await?;
        let base = response.base.unwrap_or_default();
        let status = base.status.ok_or(Error::Malformed { missing: "policy" })?;
        Ok(Status { warnings: base.warnings, ..Status::new(status, response.additions) })
    }

    /// The bake time of each of `stages`.
    pub(super) fn bake_times_ms(&self) -> Vec<u64> {
        let own_ms = |index| self.stage_bake_ms.get(index).copied().filter(|bake_ms: &u64| *bake_ms > 0);
        (0..self.stages.len()).map(|index| own_ms(index).unwrap_or(self.bake_ms)).collect()
    }
}
