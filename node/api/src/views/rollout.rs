//! A rollout and its stages.

use meridian_proto::admin;
use meridian_proto::admin::rollout::State;
use meridian_proto::admin_v2::RolloutAdditions;
use serde::{Serialize, Serializer};

use crate::rollouts::DescribedRollout;

#[derive(Serialize)]
pub struct Rollout {
    pub project: String,
    pub environment: String,
    pub version: u64,
    pub newest_version: u64,
    pub from_version: u64,
    pub author: String,
    pub message: String,
    pub policy: String,
    #[serde(serialize_with = "serialize_state")]
    pub state: State,
    pub stage: u32,
    pub stages: Vec<Stage>,
    pub bake_ms: u64,
    pub baked_ms: u64,
    /// The bake time that is left in all stages.
    pub left_ms: u64,
    pub confirm: bool,
    pub reason: String,
    pub operator: String,
    pub hold: String,
    pub dry_run: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub required_checks: Vec<String>,
    /// Those that the current stage has not passed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing_checks: Vec<String>,
}

#[derive(Serialize)]
pub struct Stage {
    pub regions: Vec<String>,
    /// The version that the stage should serve.
    pub target: u64,
    /// The lowest version that its nodes serve. `None` unless all of them have answered.
    pub serves: Option<u64>,
    /// The members and edges of the stage. `None` if they were not asked.
    pub nodes: Option<u32>,
    /// Both are `None` if none of its nodes has answered, or if the rollout has ended.
    pub clients: Option<u64>,
    pub updated_clients: Option<u64>,
    pub result: String,
    pub bake_ms: u64,
}

impl From<DescribedRollout> for Rollout {
    fn from(described: DescribedRollout) -> Self {
        let left_ms = described.left_ms();
        let bake_times_ms: Vec<_> = described.bake_times_ms().collect();
        let RolloutAdditions { required_checks, missing_checks, answers, .. } = described.additions;
        let rollout = described.base;
        let state = rollout.state();
        let stage = |(index, (stage, bake_ms)): (usize, (admin::rollout::Stage, u64))| {
            let answers = answers.get(index);
            let is_counted = is_running(state) && answers.is_some_and(|it| it.answered > 0 || it.asked == 0);
            Stage {
                regions: stage.regions,
                target: stage.serves,
                serves: answers.and_then(|it| it.serves),
                nodes: answers.map(|it| it.asked),
                clients: is_counted.then_some(stage.clients),
                updated_clients: is_counted.then_some(stage.updated_clients),
                result: stage.result,
                bake_ms,
            }
        };
        Self {
            project: rollout.project,
            environment: rollout.environment,
            version: rollout.version,
            newest_version: rollout.newest_version,
            from_version: rollout.from_version,
            author: rollout.author,
            message: rollout.message,
            policy: rollout.policy,
            state,
            stage: rollout.stage,
            stages: rollout.stages.into_iter().zip(bake_times_ms).enumerate().map(stage).collect(),
            bake_ms: rollout.bake_ms,
            baked_ms: rollout.baked_ms,
            left_ms: if is_running(state) { left_ms } else { 0 },
            confirm: rollout.confirm,
            reason: rollout.reason,
            operator: rollout.operator,
            hold: rollout.hold,
            dry_run: rollout.dry_run,
            required_checks,
            missing_checks: if is_running(state) { missing_checks } else { Vec::new() },
        }
    }
}

pub fn is_running(state: State) -> bool {
    matches!(state, State::Baking | State::Paused)
}

pub fn state_name(state: State) -> String {
    state.as_str_name().trim_start_matches("STATE_").to_lowercase()
}

fn serialize_state<S: Serializer>(state: &State, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&state_name(*state))
}
