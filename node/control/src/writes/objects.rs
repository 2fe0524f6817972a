//! Prepares a change of objects. The leader makes the next document from the newest one, and proposes an ordinary
//! publish that expects that version.

mod conflicts;
mod counterparts;
mod derive;
pub(super) mod message;
mod needed_values;
mod pins;
pub(super) mod repeat;
mod resumes;
mod stops;
mod undo;

use std::sync::Arc;

use meridian_flags::findings::Finding;
use meridian_flags::formats::change::Content;
use meridian_flags::objects::Index;
use meridian_model::queue::ObjectChange;
use meridian_model::rollout::{self, Overrides};
use meridian_model::{Format, Mutation, Version};

use self::derive::derive;
use self::message::message;
use self::pins::object_facts;
use super::attempt::{Attempt, Prepared};
use super::checks::{Candidate, check, check_first, refuse_unaccepted};
use super::faults::Written;
use super::log::gap_before;
use super::queue::{enqueue, let_queue_go_first, must_not_be_queued};
use super::route::{Stages, route};
use super::size::bounds;
use super::{Effect, Kind, Mode, NamedChange, Pace, Receipt, Route, Write, WriteError, schedule};
use crate::writes::draft::Draft;
pub(crate) use derive::resolve;
pub(super) use derive::{Bases, Derived};

pub(super) async fn prepare_objects(
    attempt: &Attempt<'_>,
    changes: &[NamedChange],
    format: Option<Format>,
) -> Result<Prepared, WriteError> {
    prepare_with_lost(attempt, changes, format, None).await
}

/// `lost` is a document from before a restore. A flag that only it has can be stopped too.
pub(super) async fn prepare_with_lost(
    attempt: &Attempt<'_>,
    changes: &[NamedChange],
    format: Option<Format>,
    lost: Option<&Arc<Index>>,
) -> Result<Prepared, WriteError> {
    let directory = attempt.directory;
    let Write { at, options, .. } = attempt.write;
    let environment = directory.find_environment(at)?;
    let running = directory.running_rollout(at);
    let kind = attempt.write.kind();
    let only_switches = kind.only_switches();
    let stages = Stages::of(directory, at);
    let route = route(kind, options, stages);
    // The log records whether a write has skipped stages, or has asked to.
    let is_now =
        route == Route::Immediate && (stages.delay() || options.pace == Pace::Now || kind == Kind::Stop);
    let is_queued = route == Route::Queued;
    if route != Route::Immediate {
        stops::refuse_delay(attempt, changes)?;
    }
    if let Some(rollout) = running
        && options.mirror.is_none()
    {
        undo::refuse_restore(attempt, rollout, changes).await?;
    }
    if !is_now && !is_queued {
        directory.must_be_idle(at)?;
    }

    let newest = directory.release(at, environment.head);
    let settled = running.and(directory.settled(at));
    let bases = Bases {
        newest,
        settled: if is_now { settled } else { None },
        is_queued,
        compared: options.based_on,
        lost,
    };
    let derived = derive(attempt, changes, format, bases).await?;
    resumes::refuse_enabling(attempt, &derived)?;
    resumes::refuse_ahead_of_mirror(attempt, &derived)?;
    let draft = &derived.draft;
    if is_queued {
        must_not_be_queued(attempt, &derived)?;
    }
    resumes::refuse_ahead_of_queue(attempt, &derived, is_queued)?;
    // After a restore, clients may hold lost versions, which only a new version replaces.
    // A resume that changes nothing in the newest document still has to wait, because an abort would change that.
    let has_waiting_resume = is_queued && derived.changes.contains(&ObjectChange::Resume);
    if draft.changed.is_empty()
        && !has_waiting_resume
        && options.timing.is_none()
        && (is_queued || !environment.is_cut_anywhere())
    {
        let mut receipt = Receipt::new(Effect::Unchanged, environment.head);
        receipt.revision = attempt.revision;
        receipt.settled_version = bases.settled.map_or(environment.head, |settled| settled.version);
        let facts = object_facts(attempt, &derived, &mut receipt).await?;
        return Ok(Prepared { mutation: None, facts: Some(facts), receipt });
    }
    let bounds = bounds(attempt.write, directory);
    draft.documents().try_for_each(|edited| bounds.check_edit(edited, only_switches))?;
    for edited in draft.documents() {
        attempt.documents.add_index(&edited.document, edited.new.clone());
        attempt.documents.add_authored(&edited.document, edited.new_authored.clone());
    }
    // No check stands in the way of a kill switch or a rollback.
    let checked = async || {
        if only_switches || kind == Kind::Rollback {
            Ok(Vec::new())
        } else {
            check_draft(attempt, bases, draft).await
        }
    };
    // Switching on counts only with `now`, because a job that runs again must not bring a reverted flag back.
    let is_kill_switch = only_switches
        && changes.iter().all(|named| named.change.switch() == Some(false) || options.pace == Pace::Now);
    let describe = |newest_version| Receipt {
        written: if is_kill_switch { None } else { Written::objects(&draft.newest, &derived.ids) },
        ..describe(draft, newest_version)
    };
    if is_queued {
        let mut receipt = describe(environment.head);
        receipt.warnings.extend(checked().await?);
        if let Some(rollout) = running {
            receipt.warnings.extend(undo::warning(attempt, rollout, &derived).await?);
        }
        // The command of a ramp estimates its length by this.
        if options.mode != Mode::Commit && options.timing.as_ref().is_some_and(|it| it.ramp.is_some()) {
            receipt.schedule = directory.policy_of(at).map(|(_, policy)| schedule::of_objects(policy, 0, 0));
        }
        // This also warns about pins, because the queue's release has no operator to tell.
        let facts = object_facts(attempt, &derived, &mut receipt).await?;
        return enqueue(attempt, &derived, facts.drops, receipt).await;
    }

    let pace = match &draft.settled {
        Some(settled) => rollout::Pace::Switch(Box::new(settled.document.clone())),
        None if is_now => rollout::Pace::Now,
        None => rollout::Pace::Policy,
    };
    let document = draft.newest.document.clone();
    let expect_version = Some(environment.head);
    // A kill switch works even if it gives the document of a reverted rollout.
    let again = options.again || is_kill_switch && directory.reverted_with(at, document.digest).is_some();
    let overrides = Overrides { again, ..options.overrides() };
    let plan =
        directory.plan_publish(at, document.digest, document.format, expect_version, &pace, &overrides)?;
    if plan.policy.is_some() {
        let_queue_go_first(attempt)?;
    }

    let mut receipt = describe(plan.version);
    receipt.warnings.extend(checked().await?);
    receipt.warnings.extend(draft.documents().find_map(|edited| bounds.warning(&edited.document)));
    receipt.schedule = match (&plan.policy, running) {
        (_, Some(running)) => Some(schedule::of_switch(running, plan.version, directory)),
        (Some((_, policy)), None) => Some(schedule::of_objects(policy, plan.version, 0)),
        (None, None) => None,
    };
    // The lowest version that a region serves with the change.
    let (version, edited) = match &draft.settled {
        Some(settled) if running.is_some_and(|found| !found.is_last_stage()) => (plan.version - 1, settled),
        _ => (plan.version, &draft.newest),
    };
    let message = message(attempt, &derived);
    receipt.release = Some(attempt.draft_release(&edited.document, version, message.clone()));
    let facts = object_facts(attempt, &derived, &mut receipt).await?;
    if options.mode == Mode::Commit {
        for edited in draft.documents() {
            attempt.documents.cache().keep_index(&edited.document, Ok(edited.new.clone()));
        }
    } else {
        receipt.warnings.extend(gap_before(attempt.write, directory, version));
    }
    let publish = Mutation::Publish {
        environment: at.clone(),
        document,
        expect_version,
        message,
        keep_format: false,
        settled: None,
        pace,
        overrides,
    };
    Ok(Prepared { mutation: Some(publish), facts: Some(facts), receipt })
}

/// Describes changes on the newest document, without the checks of a write, and returns the document with them.
pub(super) async fn preview(
    attempt: &Attempt<'_>,
    changes: &[NamedChange],
) -> Result<(Receipt, Arc<Index>), WriteError> {
    let at = &attempt.write.at;
    let head = attempt.directory.head(at);
    let bases = Bases { newest: attempt.directory.release(at, head), ..Bases::default() };
    let derived = derive(attempt, changes, None, bases).await?;
    Ok((describe(&derived.draft, head), derived.draft.newest.new))
}

/// Applies the checks of a publish to each document, and returns the warnings.
async fn check_draft(
    attempt: &Attempt<'_>,
    bases: Bases<'_>,
    draft: &Draft,
) -> Result<Vec<Finding>, WriteError> {
    // Each queued change has passed them alone.
    if !attempt.queued.is_empty() {
        return Ok(Vec::new());
    }
    let mut all = if bases.newest.is_none() { check_first(attempt, &draft.warnings) } else { Vec::new() };
    for (old, edited) in bases.settled.into_iter().chain(bases.newest).zip(draft.documents()) {
        let is_filled = edited.new.objects().iter().any(|object| object.of_type.is_evaluated());
        let content = if is_filled { Content::Filled } else { Content::Empty };
        let candidate = Candidate {
            document: &edited.document,
            content,
            has_faults: !draft.warnings.is_empty(),
            is_return: false,
        };
        let mut findings = check(attempt, old, candidate).await?;
        if draft.settled.is_some() {
            for finding in &mut findings {
                finding.message = format!("in version {} {}", old.version, finding.message);
            }
        }
        all.extend(findings);
    }
    refuse_unaccepted(&attempt.write.at, &all).map(|()| all)
}

fn describe(draft: &Draft, newest_version: Version) -> Receipt {
    Receipt {
        changed: draft.changed.clone(),
        consequences: draft.consequences.clone(),
        warnings: draft.warnings.clone(),
        diff: draft.diff.clone(),
        targets: draft.targets.clone(),
        ..Receipt::new(Effect::Released, newest_version)
    }
}
