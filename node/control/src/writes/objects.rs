//! Proposes a change of objects. The leader makes the next document from the newest one, and proposes an ordinary
//! publish that expects that version.

mod conflicts;
mod counterparts;
mod derive;
mod message;
mod needed_values;
mod pins;
pub(super) mod repeat;
mod resumes;
mod stops;
mod undo;

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_flags::findings::rule;
use meridian_flags::formats::change::Content;
use meridian_flags::objects::Index;
use meridian_model::queue::ObjectChange;
use meridian_model::rollout::{self, Overrides};
use meridian_model::{Format, Mutation, Release, Version};

use self::derive::{Bases, derive};
use self::message::message;
use self::pins::with_facts;
use super::last_change::{LastChange, undoable_change};
use super::log::gap_before;
use super::proposal::{Attempt, Proposal};
use super::proposal::{Candidate, CandidateKind};
use super::queue::let_queue_go_first;
use super::receipt::Written;
use super::route::{Stages, route};
use super::size::bounds;
use super::{
    Effect, Kind, Mode, NamedChange, Pace, Receipt, Route, Write, WriteError, check_objects, schedule,
};
use crate::writes::draft::{Draft, Edited};

pub(super) async fn propose_objects(
    attempt: &Attempt<'_>,
    changes: &[NamedChange],
    format: Option<Format>,
) -> Result<Proposal, WriteError> {
    propose_with_lost(attempt, changes, format, None).await
}

/// Undoes the last change of each flag, in all regions.
pub(super) async fn propose_flag_rollback(
    attempt: &Attempt<'_>,
    changes: &[NamedChange],
) -> Result<Proposal, WriteError> {
    let (mut restores, mut times_ms) = (Vec::new(), BTreeSet::new());
    for named in changes {
        let LastChange { id, release, target, .. } = undoable_change(attempt, &named.name).await?;
        restores
            .push(NamedChange { name: id.to_string(), change: ObjectChange::AsInVersion(target.version) });
        check_objects(&restores, "")?;
        times_ms.insert(release.time_ms);
    }
    let mut proposal = propose_objects(attempt, &restores, None).await?;
    proposal.undone_ms = times_ms.first().copied();
    Ok(proposal)
}

/// `lost` is a document from before a restore. A flag that only it has can be stopped too.
pub(super) async fn propose_with_lost(
    attempt: &Attempt<'_>,
    changes: &[NamedChange],
    format: Option<Format>,
    lost: Option<&Arc<Index>>,
) -> Result<Proposal, WriteError> {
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
    if route != Route::Immediate && kind != Kind::Stop {
        stops::refuse_delay(attempt, changes)?;
    }
    if let Some(rollout) = running
        && options.mirror.is_none()
    {
        undo::refuse_restore(attempt, rollout, changes).await?;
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
    let draft = &derived.draft;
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
        receipt.warnings.extend(draft.warnings.iter().filter(|it| it.rule == rule::OBJECTS_MERGED).cloned());
        receipt.settled_version = bases.settled.map_or(environment.head, |settled| settled.version);
        return with_facts(attempt, derived, None, receipt).await;
    }
    let bounds = bounds(attempt.write, directory);
    draft.documents().try_for_each(|edited| bounds.check_edit(edited, only_switches))?;
    for edited in draft.documents() {
        attempt.documents.add_index(&edited.document, edited.new.clone());
        attempt.documents.add_authored(&edited.document, edited.new_authored.clone());
    }
    // Switching on counts only with `now`, because a job that runs again must not bring a reverted flag back.
    let is_kill_switch = only_switches
        && changes.iter().all(|named| named.change.switch() == Some(false) || options.pace == Pace::Now);
    let describe = |newest_version| Receipt {
        written: if is_kill_switch { None } else { Written::objects(&draft.newest, &derived.ids) },
        ..describe(draft, newest_version)
    };
    // No check stands in the way of a kill switch, a rollback or a closing step. Of several queued changes, each has passed them alone.
    let is_checked = !only_switches
        && kind != Kind::Rollback
        && attempt.queued.len() <= 1
        && attempt.queued.iter().all(|(_, change)| !change.plan.is_closing());
    let unchecked = if is_checked { candidates(bases, draft) } else { Vec::new() };
    if is_queued {
        let mut receipt = describe(environment.head);
        if let Some(rollout) = running {
            receipt.warnings.extend(undo::warning(attempt, rollout, &derived).await?);
        }
        // The command of a ramp estimates its length by this.
        if options.mode != Mode::Commit && options.timing.as_ref().is_some_and(|it| it.ramp.is_some()) {
            receipt.schedule = directory.policy_of(at).map(|(_, policy)| schedule::of_objects(policy, 0, 0));
        }
        // This also warns about pins, because the queue's release has no operator to tell.
        return Ok(Proposal { unchecked, ..with_facts(attempt, derived, None, receipt).await? });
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
    let plan = attempt.plan(&document, &pace, &overrides)?;
    if plan.policy.is_some() {
        let_queue_go_first(attempt)?;
    }

    let mut receipt = describe(plan.version);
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
    if options.mode == Mode::Commit {
        for edited in draft.documents() {
            attempt.documents.cache().keep_index(&edited.document, Ok(edited.new.clone()));
            if !Arc::ptr_eq(&edited.new, &edited.new_authored) {
                attempt.documents.cache().keep_authored(&edited.document, edited.new_authored.clone());
            }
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
    Ok(Proposal { unchecked, ..with_facts(attempt, derived, Some(publish), receipt).await? })
}

/// Describes changes on the newest document, without the checks of a write.
pub(super) async fn preview(attempt: &Attempt<'_>, changes: &[NamedChange]) -> Result<Receipt, WriteError> {
    let at = &attempt.write.at;
    let head = attempt.directory.head(at);
    let bases = Bases { newest: attempt.directory.release(at, head), ..Bases::default() };
    let derived = derive(attempt, changes, None, bases).await?;
    let is_staged = attempt.write.options.pace == Pace::Policy && attempt.write.kind() != Kind::Stop;
    let policy = attempt.directory.policy_of(at).filter(|(_, policy)| is_staged && policy.has_stages());
    Ok(Receipt {
        schedule: policy.map(|(_, policy)| schedule::of_objects(policy, 0, 0)),
        written: Written::objects(&derived.draft.newest, &derived.ids),
        ..describe(&derived.draft, head)
    })
}

fn candidates(bases: Bases<'_>, draft: &Draft) -> Vec<Candidate> {
    let olds = bases.settled.map(Some).into_iter().chain([bases.newest]);
    let candidate = |(old, edited): (Option<&Arc<Release>>, &Edited)| {
        let is_filled = edited.new.objects().iter().any(|object| object.of_type.is_evaluated());
        let faults = (!draft.warnings.is_empty()).then(|| draft.warnings.clone());
        Candidate {
            old: old.cloned(),
            document: edited.document.clone(),
            content: if is_filled { Content::Filled } else { Content::Empty },
            kind: CandidateKind::Authored { faults, file_digest: None },
        }
    };
    olds.zip(draft.documents()).map(candidate).collect()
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
