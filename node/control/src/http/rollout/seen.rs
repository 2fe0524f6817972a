//! Refuses a person's step if the rollout is no longer as they saw it. The log compares only the version and the stage.

use std::time::Duration;

use meridian_api::views::state_name;
use meridian_model::Shown;
use meridian_proto::admin::ChangeRolloutRequest;
use meridian_proto::admin::change_rollout_request::Action;
use meridian_proto::admin::rollout::State;
use meridian_proto::reason;
use meridian_serve::grpc::lookup;
use serde::Deserialize;
use tonic::{Code, Status};

use crate::admin::caller::Caller;
use crate::admin::rollout::running;
use crate::status;

/// Several round trips to the leader.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(2);

/// These fields of a rollout, as the node has sent them.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Seen {
    state: String,
    newest_version: u64,
    reason: String,
}

impl Seen {
    pub(super) async fn check(&self, caller: &Caller, step: &ChangeRolloutRequest) -> Result<(), Status> {
        let at = lookup::environment_name(&step.project, &step.environment)?;
        // A node that is cut off must still pass a pause or an abort on.
        if let Err(error) = caller.handle().barrier(BARRIER_TIMEOUT).await
            && matches!(step.action(), Action::Advance | Action::Resume)
        {
            return Err(Status::unavailable(status::barrier(&error).message()));
        }
        let Some(now) = running(caller, &at)?.filter(|now| now.version == step.version) else {
            return Ok(());
        };
        let is_paused = now.state() == State::Paused;
        let news = if is_paused && (self.state != state_name(State::Paused) || self.reason != now.reason) {
            format!("{} has paused the rollout meanwhile: {}", now.operator, Shown(&now.reason))
        } else if self.state != state_name(now.state()) {
            "the rollout was resumed meanwhile".to_owned()
        } else if self.newest_version != now.newest_version {
            format!("the rollout has version {} by now, in which a flag was switched", now.newest_version)
        } else {
            return Ok(());
        };
        Err(status::because(Code::FailedPrecondition, reason::ROLLOUT_MOVED, news))
    }
}
