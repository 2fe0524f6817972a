//! The document that an environment had at a past time, or will have after its queued steps.

use std::sync::Arc;

use meridian_flags::objects::{Index, ObjectError};
use meridian_model::queue::QueuedChange;
use meridian_model::queue::plan::{Approval, Start, Step};
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Version};
use meridian_proto::text::utc;
use meridian_serve::objects::QuestionError;
use tonic::Status;

use crate::admin::caller::Caller;
use crate::admin::objects::index;
use crate::writes::{after_each, describe_queued};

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
    let due = directory
        .queue(at)
        .map(|(number, change)| (number, change, steps_due(directory, change, now_ms, time_ms)));
    let due: Vec<_> = due.filter(|(_, _, steps)| *steps > 0).collect();
    moment.assumptions.push("nobody changes the flags until then, and each rollout takes no time".to_owned());
    moment.assumptions.extend(due.iter().map(|(number, change, _)| assumption(*number, change)));
    // A closing step shares its flag with a correction, so it is applied after all first steps.
    let first: Vec<_> =
        due.iter().map(|(_, change, _)| &***change).filter(|it| !it.plan.is_closing()).collect();
    if !first.is_empty() {
        moment.index = caller.writes().with_next_steps(&view, &caller.sender(), at, &first).await?;
    }
    let due: Vec<_> = due.into_iter().map(|(_, change, steps)| (change.clone(), steps)).collect();
    let mut document = moment.index.clone();
    let work = move || -> Result<_, ObjectError> {
        for (change, steps) in due {
            let ids: Vec<_> = change.objects.iter().map(|object| object.id.clone()).collect();
            let closing = if change.plan.is_closing() { change.objects.first() } else { None };
            let closing = closing.map(|it| Step { start: change.plan.start, change: it.change.clone() });
            let later: Vec<_> =
                closing.into_iter().chain(change.plan.later[..steps - 1].iter().cloned()).collect();
            document = after_each(&document, &ids, &later)?.pop().unwrap_or(document);
        }
        Ok(document)
    };
    moment.index = caller.access().objects.work(work).await?.map_err(QuestionError::from)?;
    Ok(moment)
}

/// How many steps of a change happen until `time_ms`, if nothing holds them back.
fn steps_due(directory: &Directory, change: &QueuedChange, now_ms: u64, time_ms: u64) -> usize {
    let plan = &change.plan;
    let bake_s = plan.ramp.as_ref().map_or(0, |ramp| ramp.bake_s);
    let left_s = plan.ramp.as_ref().and_then(|ramp| ramp.bake_left_s(directory.ticks())).unwrap_or(bake_s);
    let starts = [plan.start].into_iter().chain(plan.later.iter().map(|step| step.start));
    let times = starts.zip(0..).map(|(start, before)| match start {
        Start::Soon => now_ms,
        Start::At(time_ms) | Start::Closing(time_ms) => time_ms,
        Start::Baked => now_ms + (left_s + before * bake_s) * 1_000,
    });
    times.take_while(|start_ms| *start_ms <= time_ms).count()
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
