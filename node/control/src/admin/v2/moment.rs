//! The document that an environment had at a past time, or will have after its queued steps.

use std::sync::Arc;

use meridian_flags::objects::Index;
use meridian_model::queue::QueuedChange;
use meridian_model::queue::plan::Approval;
use meridian_model::{EnvironmentRef, Version};
use meridian_proto::text::utc;
use tonic::Status;

use crate::admin::caller::Caller;
use crate::admin::objects::index;
use crate::writes::describe_queued;

pub(super) struct Moment {
    /// The version that it is, or that it builds on.
    pub(super) version: Version,
    pub(super) index: Arc<Index>,
    pub(super) assumptions: Vec<String>,
}

pub(super) async fn at(caller: &Caller, at: &EnvironmentRef, time_ms: u64) -> Result<Moment, Status> {
    let view = caller.view()?;
    let directory = &view.directory;
    let now_ms = meridian_serve::now_ms();
    let release = directory.releases(at, 0..Version::MAX).rfind(|release| release.time_ms <= time_ms);
    let release = release.ok_or_else(|| {
        Status::not_found(format!("{at} has no kept version from {} or earlier", utc(time_ms)))
    })?;
    let mut moment =
        Moment { version: release.version, index: index(caller, release).await?, assumptions: Vec::new() };
    if directory.id_lists_of(at).next().is_some() {
        moment.assumptions.push("the ID lists are as they are now, because they have no history".to_owned());
    }
    if time_ms <= now_ms {
        if release.provenance.is_staged {
            let version = release.version;
            moment
                .assumptions
                .push(format!("the rollout of version {version} had reached the user's region"));
        }
        return Ok(moment);
    }
    let (index, due) = caller.writes().forecast(&view, &caller.sender(), at, time_ms).await?;
    moment.index = index;
    moment.assumptions.push("nobody changes the flags until then, and each rollout takes no time".to_owned());
    let due = directory.queue(at).filter(|(number, _)| due.contains(number));
    moment.assumptions.extend(due.map(|(number, change)| assumption(number, change)));
    Ok(moment)
}

fn assumption(number: u64, change: &QueuedChange) -> String {
    let conditions = [
        (change.is_paused, "is resumed"),
        (change.plan.approval == Approval::Wanted, "is approved"),
        (change.plan.ramp.as_ref().is_some_and(|ramp| ramp.check.is_some()), "passes its checks"),
        (true, "happens on time"),
    ];
    let conditions: Vec<_> =
        conditions.into_iter().filter(|(holds, _)| *holds).map(|(_, words)| words).collect();
    format!("change {number} ({}) {}", describe_queued(change), conditions.join(" and "))
}
