//! Proposes the ways back: a rollback, the abort of a rollout, and its revert by a guard. None of them fails for a document
//! that cannot be compared. A pin refuses an abort only if a policy-only token would end a colleague's stop.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_flags::pins::{Effect as PinEffect, Writer};
use meridian_model::bounds::MAX_TEXT_BYTES;
use meridian_model::facts::{Origin, Seen};
use meridian_model::pin::Cause;
use meridian_model::rollout::{Rollout, Step};
use meridian_model::state::Directory;
use meridian_model::{Document, Mutation, Refusal, Release, Shown, Version};

use super::changes::describe_document;
use super::pins::{MetPins, PinCheck};
use super::proposal::{Attempt, Proposal};
use super::proposal::{Candidate, CandidateKind};
use super::rollback_target::{flag_rollback_after, hidden_by_stop, must_be_tested, unrelated_stop};
use super::size::bounds;
use super::targets::{has_bound_keys, review_targets};
use super::wording::and_more;
use super::{Conflict, Effect, Mode, Receipt, To, Write, WriteError};

/// Two operators who take a release back within this time react to the same fault.
const REACTION_MS: u64 = 60_000;

/// A rollback passes over this many releases that are only stops, resumes, or disablings that it keeps.
const MAX_SKIPPED_SWITCHES: usize = 16;

/// Who has chosen the version of a rollback.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Choice {
    Named,
    Previous,
}

/// The plain rollback of an environment.
struct Previous {
    proposal: Proposal,
    undone: Arc<Release>,
    target: Arc<Release>,
}

pub(super) async fn propose_rollback(attempt: &Attempt<'_>, to: To) -> Result<Proposal, WriteError> {
    let Write { at, options, .. } = attempt.write;
    let step = |version, step| {
        let reason = options.reason.clone();
        Mutation::StepRollout { environment: at.clone(), version, step, reason }
    };
    match to {
        To::Revert(version, signal) => {
            take_back(attempt, Origin::Revert, step(version, Step::Revert(signal)))
                .await
                .map(name_ended_stops)
        }
        To::Abort(version) | To::AbortUnlessMitigation(version) => {
            attempt.directory.find_environment(at)?;
            // The log refuses the abort of a rollout that has ended as too late.
            let last =
                attempt.directory.last_rollout(at).filter(|last| last.is_running() || version.is_some());
            let last = last.ok_or_else(|| Conflict::NoRollout(at.clone()))?;
            let version = version.unwrap_or(last.version);
            let spares_mitigation = matches!(to, To::AbortUnlessMitigation(_));
            if spares_mitigation && last.covers(version) && attempt.is_mitigation_running().await? {
                return Ok(ignore_abort(attempt, last));
            }
            let origin = options.source.unwrap_or(Origin::Abort);
            take_back(attempt, origin, step(version, Step::Abort)).await
        }
        // The log takes version 0 as an abort, and the message as its reason.
        To::Previous if means_abort(attempt) => {
            let reason = if options.message.is_empty() { &options.reason } else { &options.message };
            let mutation = rollback_mutation(attempt.write, 0, reason.clone(), None);
            let mut proposal = take_back(attempt, Origin::Abort, mutation).await?;
            if let Some(settled) = attempt.directory.settled(at)
                && let Ok(document) = attempt.documents.stored(settled).await
                && let Some(described) = describe_document(attempt, &document).await
            {
                proposal.receipt.descriptions = described.words;
            }
            Ok(proposal)
        }
        To::Previous => restore_previous(attempt).await,
        To::Version(version) => {
            // The refusal of a plain rollback offers this command, so it must do what the plain one would.
            let may_be_offered = attempt.pins().stops().iter().any(|pin| pin.version >= version);
            if may_be_offered
                && attempt.directory.running_rollout(at).is_none()
                && let Ok(previous) = find_previous(attempt).await
                && previous.target.version == version
            {
                return Ok(previous.proposal);
            }
            restore(attempt, version, Choice::Named).await
        }
    }
}

fn ignore_abort(attempt: &Attempt<'_>, mitigation: &Rollout) -> Proposal {
    let mut receipt = Receipt::new(Effect::Unchanged, mitigation.newest);
    receipt.revision = attempt.revision;
    receipt.ignored = Some(format!(
        "version {} only stops flags or moves users toward their safe values, so its rollout continues: you can \
         end it with `meridian rollout abort {} --reason TEXT`",
        mitigation.version, attempt.write.at
    ));
    Proposal::new(None, None, receipt)
}

/// No operator reads the receipt of a guard, so its reason names the stops that end.
fn name_ended_stops(mut proposal: Proposal) -> Proposal {
    let mut ended =
        proposal.receipt.pins.iter().filter(|hit| hit.pin.stop.is_some() && hit.effect == PinEffect::Undone);
    if let (Some(first), Some(Mutation::StepRollout { reason, .. })) = (ended.next(), &mut proposal.mutation)
    {
        let note =
            format!("; this ends the kill switch of {}{}", Shown(&first.pin.id), and_more(ended.count()));
        reason.truncate(reason.floor_char_boundary(MAX_TEXT_BYTES.saturating_sub(note.len())));
        reason.push_str(&note);
    }
    proposal
}

/// Prepares a mutation that ends the running rollout, and brings back the settled document.
async fn take_back(
    attempt: &Attempt<'_>,
    origin: Origin,
    mutation: Mutation,
) -> Result<Proposal, WriteError> {
    let pins = attempt.pins();
    let directory = attempt.directory;
    let at = &attempt.write.at;
    let running = directory.running_rollout(at);
    let mut pin_check = PinCheck::unguarded(pins.facts(origin));
    if let Some(settled) = running.and(directory.settled(at)) {
        // No new pin can stop it, but its own pins are those of this rollout.
        pin_check.facts.seen =
            Some(Seen { counter: u64::MAX, rollout: running.map(|running| running.version) });
        let makes = (!origin.is_source()).then_some(Cause::TakenBack);
        // A source's files are not in this write, so it adopts no pin.
        let writer = pins.writer(if origin.is_source() { Origin::Abort } else { origin });
        let mut checked = PinCheck::unguarded(pin_check.facts.clone());
        let checking = async {
            pins.check_document(
                writer,
                makes,
                &attempt.documents.stored(settled).await?,
                Some(settled),
                &mut checked,
            )
            .await
        };
        match tokio::time::timeout(attempt.sender.time_left() / 2, checking).await {
            Ok(Ok(())) => pin_check = checked,
            Ok(Err(_)) | Err(_) => {
                pin_check.is_unchecked = true;
                pin_check.ruling.published = pins.published_at(settled.version);
            }
        }
    }
    let met = MetPins { guarded: pin_check.ruling.guarded.clone(), ..MetPins::default() };
    let version = directory.environment(at).map_or(0, |environment| environment.next_version());
    let mut receipt = Receipt::new(Effect::Aborted, version);
    if attempt.write.options.mode != Mode::Commit {
        let settled =
            running.and(directory.settled(at)).ok_or_else(|| Refusal::RolloutMoved(at.to_string()))?;
        receipt.release = Some(draft_copy(attempt, settled, version));
    }
    let taken_over = taken_over_by_git(attempt, &pin_check);
    let mut facts = pins.record(pin_check, &mut receipt);
    facts.ended_pins.extend(taken_over);
    Ok(Proposal { pins: met, ..Proposal::new(Some(mutation), Some(facts), receipt) })
}

/// The pins whose changes git has in the rollout that ends. Git keeps them, so its next commit may change them again.
fn taken_over_by_git(attempt: &Attempt<'_>, pin_check: &PinCheck) -> Vec<u64> {
    let (directory, at) = (attempt.directory, &attempt.write.at);
    let running = directory.running_rollout(at).and_then(|running| directory.release(at, running.version));
    let (Some(running), Some(changed)) = (running, &pin_check.ruling.changed) else { return Vec::new() };
    if running.provenance.origin != Some(Origin::Apply) {
        return Vec::new();
    }
    let ending =
        directory.pins(at).filter(|(_, pin)| pin.ends_with == Some(running.version) && pin.stop.is_none());
    // The rollout has overridden the pin of an object that it changes.
    let agreed =
        ending.filter(|(_, pin)| pin.cause != Cause::TakenBack && changed.iter().all(|it| it.id != pin.id));
    agreed.map(|(number, _)| number).collect()
}

async fn restore_previous(attempt: &Attempt<'_>) -> Result<Proposal, WriteError> {
    let at = &attempt.write.at;
    must_not_follow_take_back(attempt, attempt.directory.find_environment(at)?.head)?;
    let Previous { proposal, undone, target } = find_previous(attempt).await?;
    if let Some(release) = flag_rollback_after(attempt, &target) {
        return Err(Conflict::FlagRolledBack { at: at.clone(), release, target: target.version }.into());
    }
    match unrelated_stop(attempt, &undone, &target).await? {
        Some(stop) => {
            Err(Conflict::StopIsNewer { at: at.clone(), stop: Box::new(stop), target: target.version }.into())
        }
        None => Ok(proposal),
    }
}

/// Goes back until a document differs by more than stops and resumes.
async fn find_previous(attempt: &Attempt<'_>) -> Result<Previous, WriteError> {
    let directory = attempt.directory;
    let at = &attempt.write.at;
    let no_earlier = || Conflict::NoEarlierDocument(at.clone());
    let mut undone = directory.release(at, directory.head(at)).ok_or_else(no_earlier)?.clone();
    let mut skipped = 0;
    loop {
        let earlier = hidden_by_stop(attempt, &undone).or_else(|| directory.earlier_than(at, undone.version));
        let target = directory.find_release(at, earlier.ok_or_else(no_earlier)?)?;
        let proposal = restore(attempt, target.version, Choice::Previous).await?;
        if proposal.mutation.is_some() || proposal.pins.is_against() || skipped == MAX_SKIPPED_SWITCHES {
            return Ok(Previous { proposal, undone, target });
        }
        undone = target;
        skipped += 1;
    }
}

async fn restore(attempt: &Attempt<'_>, version: Version, choice: Choice) -> Result<Proposal, WriteError> {
    let pins = attempt.pins();
    let directory = attempt.directory;
    let Write { at, options, .. } = attempt.write;
    let is_dry_run = options.mode != Mode::Commit;
    let mut pin_check = PinCheck::new(pins.facts(Origin::Rollback), directory, at);
    let target = match directory.find_release(at, version) {
        Ok(target) => target,
        Err(refusal) if is_dry_run => return Err(refusal.into()),
        // The log refuses the version, and audits that.
        Err(_) => {
            let mutation = Some(rollback_mutation(attempt.write, version, options.message.clone(), None));
            return Ok(Proposal::new(mutation, Some(pin_check.facts), Receipt::new(Effect::Released, 0)));
        }
    };
    must_be_tested(attempt, &target)?;
    let undoes = undone_disabling(attempt, &target, choice);
    let document = attempt.documents.stored(&target).await?;
    let bounds = bounds(attempt.write, directory);
    bounds.check_rollback(&document)?;
    let writer = Writer { undoes, ..pins.writer(Origin::Rollback) };
    pins.check_document(writer, Some(Cause::TakenBack), &document, Some(&target), &mut pin_check).await?;
    let kept = pin_check.kept.clone();
    let environment = directory.find_environment(at)?;
    let now = BTreeMap::from_iter(pins.published_at(environment.head));
    let switches_below_stop =
        pin_check.ruling.published.iter().any(|(id, then)| now.get(id).is_some_and(|now| now != then));
    let served = match &kept {
        _ if switches_below_stop => None,
        Some(_) if pin_check.is_all_kept() && !environment.is_cut() => {
            served_already_as(attempt.write, directory, environment.head)
        }
        kept => attempt.served_already(kept.as_ref().unwrap_or(&document)),
    };
    let met = pins.met(&pin_check);

    let mut receipt =
        Receipt::new(if served.is_some() { Effect::Unchanged } else { Effect::Released }, environment.head);
    if let Some(served) = served {
        receipt.release = Some(served.clone());
        receipt.revision = attempt.revision;
        pin_check.ruling.leave_pins();
        let facts = Some(pins.record(pin_check, &mut receipt));
        return Ok(Proposal { pins: met, ..Proposal::new(None, facts, receipt) });
    }
    kept.iter().try_for_each(|kept| bounds.check_rollback(kept))?;
    receipt.warnings.extend(bounds.warning(kept.as_ref().unwrap_or(&document)));
    let candidate = Candidate {
        old: attempt.base(),
        document: kept.as_ref().unwrap_or(&document).clone(),
        content: attempt.documents.content(&target).await?,
        kind: CandidateKind::Rollback { may_change_format: choice == Choice::Previous },
    };
    if has_bound_keys(attempt.write, directory) {
        receipt
            .warnings
            .extend(review_targets(attempt.documents, attempt.write, directory, &document).await?);
    }
    receipt.descriptions =
        describe_document(attempt, &candidate.document).await.map(|it| it.words).unwrap_or_default();
    let mutation = rollback_mutation(attempt.write, version, options.message.clone(), kept);
    if is_dry_run {
        directory.must_not_be_reverted(at, target.digest, &options.overrides())?;
        receipt.newest_version = environment.next_version();
        receipt.release = Some(draft_copy(attempt, &target, environment.next_version()));
    }
    let facts = Some(pins.record(pin_check, &mut receipt));
    Ok(Proposal { pins: met, unchecked: vec![candidate], ..Proposal::new(Some(mutation), facts, receipt) })
}

/// The version whose disabled flags a rollback turns on again, because that edit is the change that it undoes.
fn undone_disabling(attempt: &Attempt<'_>, target: &Release, choice: Choice) -> Option<Version> {
    let Attempt { directory, write, sender, .. } = *attempt;
    let at = &write.at;
    let undone = match choice {
        Choice::Previous => directory.releases(at, target.version + 1..Version::MAX).next()?,
        Choice::Named => directory.release(at, directory.head(at))?,
    };
    // A switch during a rollout is pinned with the lower of its two versions.
    let version = undone.provenance.twin.map_or(undone.version, |twin| twin.min(undone.version));
    let is_edit = matches!(undone.provenance.origin, Some(Origin::Objects | Origin::Queue));
    let is_next = directory.release_before(at, version).is_some_and(|before| before.digest == target.digest);
    let writer = attempt.pins().writer(Origin::Rollback);
    let is_barred = sender.author.is_policy_only()
        && directory.listed_pins(at).any(|pin| pin.version == version && writer.is_guarded(pin));
    (is_edit && is_next && !is_barred && !write.options.keep_pins).then_some(version)
}

/// The newest release, if a rollback that only differs from it in layout would change nothing.
fn served_already_as<'d>(write: &Write, directory: &'d Directory, head: Version) -> Option<&'d Arc<Release>> {
    let Write { at, options, .. } = write;
    let is_settled = directory.running_rollout(at).is_none()
        && options.expect_version.is_none_or(|expected| expected == head);
    if is_settled { directory.release(at, head) } else { None }
}

pub(super) fn rollback_mutation(
    write: &Write,
    to_version: Version,
    message: String,
    kept: Option<Document>,
) -> Mutation {
    let Write { at, options, .. } = write;
    let expect_version = options.expect_version;
    Mutation::Rollback {
        environment: at.clone(),
        to_version,
        expect_version,
        message,
        overrides: options.overrides(),
        kept,
    }
}

/// The release that a dry run would make of an old one.
fn draft_copy(attempt: &Attempt<'_>, old: &Release, version: Version) -> Arc<Release> {
    Arc::new(Release {
        version,
        author: attempt.sender.author.name(),
        message: attempt.write.options.message.clone(),
        time_ms: 0,
        rollback_of: Some(old.version),
        follows: None,
        provenance: Default::default(),
        ..*old
    })
}

/// Whether a rollback without a version is about the last rollout. Just after a guard's revert it still is, and
/// the log refuses it, because both react to one fault and would together go back two versions.
fn means_abort(attempt: &Attempt<'_>) -> bool {
    let at = &attempt.write.at;
    let Some((last, environment)) = attempt.directory.last_rollout(at).zip(attempt.directory.environment(at))
    else {
        return false;
    };
    let serves_revert = last.signal.is_some() && environment.head == last.newest + 1;
    last.is_running() || serves_revert && is_recent(attempt, last.changed_at_ms)
}

/// The same holds just after the abort or the rollback of another operator.
fn must_not_follow_take_back(attempt: &Attempt<'_>, head: Version) -> Result<(), WriteError> {
    let Write { at, options, .. } = attempt.write;
    let Some(newest) = attempt.directory.release(at, head) else { return Ok(()) };
    let is_take_back = matches!(newest.provenance.origin, Some(Origin::Rollback | Origin::Abort))
        && newest.rollback_of.is_some();
    let is_unseen = options.expect_version.is_none() && newest.author != attempt.sender.author.name();
    if is_take_back && is_unseen && is_recent(attempt, newest.time_ms) {
        return Err(
            Conflict::JustTakenBack { at: at.clone(), version: head, by: newest.author.clone() }.into()
        );
    }
    Ok(())
}

fn is_recent(attempt: &Attempt<'_>, time_ms: u64) -> bool {
    attempt.now_ms.abs_diff(time_ms) < REACTION_MS
}
