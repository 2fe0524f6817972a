//! Proposes the publish of a whole document.

use meridian_flags::findings::{Finding, rule};
use meridian_flags::objects::{Id, changed_ids, with_change};
use meridian_flags::pins::with_ended_stop;
use meridian_model::facts::Origin;
use meridian_model::rollout::Overrides;
use meridian_model::{Document, Mutation, Role, Shown};

use super::log::gap_before;
use super::pins::PinCheck;
use super::proposal::{Attempt, Candidate, CandidateKind, Proposal};
use super::queue::let_queue_go_first;
use super::receipt::Written;
use super::size::bounds;
use super::validation::Valid;
use super::wording::and_more;
use super::{Author, Conflict, Effect, GitRevert, Mode, Pace, Receipt, Write, WriteError, schedule};

pub(super) async fn propose_publish(attempt: &Attempt<'_>, valid: &Valid) -> Result<Proposal, WriteError> {
    let pins = attempt.pins();
    let directory = attempt.directory;
    let Write { at, options, .. } = attempt.write;
    let is_dry_run = options.mode != Mode::Commit;
    check_named_policy(attempt)?;

    let (document, mut pin_check) = with_pins(attempt, valid).await?;
    let is_repeat = is_rolling_out(attempt, &document);
    if is_repeat {
        pin_check.ruling.leave_pins();
    }
    let git_revert = git_revert(attempt, &document).await?;
    let mut overrides = options.overrides();
    overrides.replace |= git_revert.is_some();
    overrides.again |= pin_check.ruling.lifts_take_back();
    // Pins decide for a mirror, because a take-back pauses it if an object gets none.
    overrides.again |=
        options.source == Some(Origin::Mirror) && directory.reverted_with(at, document.digest).is_some();
    let plan = attempt.plan(&document, &options.pace.for_log(), &overrides).ok();
    let served = attempt.served_already(&document);
    let begins = if served.is_none() { plan.as_ref().and_then(|plan| plan.policy.as_ref()) } else { None };
    if begins.is_some() {
        let_queue_go_first(attempt)?;
    }

    let version = served.map(|served| served.version).or(plan.as_ref().map(|plan| plan.version)).unwrap_or(0);
    let effect = if served.is_some() || is_repeat { Effect::Unchanged } else { Effect::Released };
    let mut receipt = Receipt::new(effect, version);
    receipt.release = match served {
        Some(served) if !is_dry_run => Some(served.clone()),
        _ => Some(attempt.draft_release(&document, version, options.message.clone())),
    };
    receipt.revision = if is_dry_run { 0 } else { attempt.revision };
    receipt.has_no_policy = options.pace == Pace::Policy && schedule::has_no_policy(directory, at);
    receipt.git_revert = git_revert;
    receipt.written = Written::whole(&document);
    if is_dry_run {
        receipt.schedule = match begins {
            Some((_, policy)) => Some(schedule::planned(policy, version)),
            None => schedule::of_running(directory, at, version),
        };
    }
    // Two forms of a flag that have no fault can have one together.
    let may_have_faults = valid.has_faults || pin_check.ruling.keeps_change();
    let met = pins.met(&pin_check);
    let facts = Some(pins.record(pin_check, &mut receipt));
    receipt.warnings.extend(valid.warnings.iter().cloned());

    // The running rollout's document has passed the checks when that began.
    let mut unchecked = Vec::new();
    if effect == Effect::Released {
        if valid.has_stop_records {
            must_not_have_ended_stop(attempt, &document).await?;
        }
        receipt.warnings.extend(untested_changes(attempt, &document).await);
        if is_dry_run {
            receipt.warnings.extend(gap_before(attempt.write, directory, version));
        }
        let kind = CandidateKind::Authored {
            faults: may_have_faults.then(|| valid.warnings.clone()),
            file_digest: Some(valid.document.digest),
        };
        unchecked.push(Candidate {
            old: attempt.base(),
            document: document.clone(),
            content: valid.content,
            kind,
        });
    }
    let mutation = served.is_none().then(|| publish_mutation(attempt.write, document, overrides));
    Ok(Proposal { pins: met, unchecked, ..Proposal::new(mutation, facts, receipt) })
}

/// The document with the stops, and with the pinned changes that the write keeps.
async fn with_pins(attempt: &Attempt<'_>, valid: &Valid) -> Result<(Document, PinCheck), WriteError> {
    let Attempt { directory, write: Write { at, options, .. }, .. } = *attempt;
    let pins = attempt.pins();
    let mut pin_check = PinCheck::new(pins.facts(options.source.unwrap_or(Origin::Publish)), directory, at);
    // A stop also needs to know of a file that equals the stopped form.
    let is_stopped_form = || {
        directory.pins(at).any(|(_, pin)| pin.stop.is_some())
            && directory.release(at, directory.head(at)).is_some_and(|it| it.digest == valid.document.digest)
    };
    if !is_rolling_out(attempt, &valid.document) || is_stopped_form() {
        pins.check_publish(&valid.document, &mut pin_check).await?;
    }
    // A file that differs only in what is kept, and in its layout, makes no version.
    if pin_check.is_all_kept() && (options.keep_pins || pin_check.ruling.keeps_change()) {
        let newest = directory.find_release(at, directory.head(at))?;
        pin_check.kept = Some(attempt.documents.stored(&newest).await?);
    }
    if let Some(kept) = &pin_check.kept {
        bounds(attempt.write, directory).check_rollback(kept)?;
    }
    Ok((pin_check.kept.as_ref().unwrap_or(&valid.document).clone(), pin_check))
}

/// Whether the write only repeats the document of the running rollout.
fn is_rolling_out(attempt: &Attempt<'_>, document: &Document) -> bool {
    let options = &attempt.write.options;
    attempt.plan(document, &options.pace.for_log(), &options.overrides()).is_ok_and(|plan| plan.is_repeat)
}

/// The receipt of a retry, which the log's first outcome completes.
pub(super) fn repeated_publish(attempt: &Attempt<'_>, valid: &Valid) -> Receipt {
    let Write { at, options, .. } = attempt.write;
    let mut receipt = Receipt::new(Effect::Released, 0);
    receipt.release = Some(attempt.draft_release(&valid.document, 0, options.message.clone()));
    receipt.warnings.clone_from(&valid.warnings);
    receipt.written = Written::whole(&valid.document);
    receipt.has_no_policy = options.pace == Pace::Policy && schedule::has_no_policy(attempt.directory, at);
    receipt
}

pub(super) fn publish_mutation(write: &Write, document: Document, overrides: Overrides) -> Mutation {
    let Write { at, options, .. } = write;
    Mutation::Publish {
        environment: at.clone(),
        document,
        expect_version: options.expect_version,
        message: options.message.clone(),
        // Lets the log refuse the second of two concurrent publishes.
        keep_format: !options.accepted.has_format(),
        pace: options.pace.for_log(),
        overrides,
        settled: None,
    }
}

/// Refuses a file that was saved during a stop which has ended since, because it would make the stop the flag's definition.
async fn must_not_have_ended_stop(attempt: &Attempt<'_>, document: &Document) -> Result<(), WriteError> {
    let Attempt { directory, documents, write, .. } = *attempt;
    let Some(newest) = directory.release(&write.at, directory.head(&write.at)) else { return Ok(()) };
    // A mirror of another cluster copies that cluster's stops.
    if write.options.mirror.is_some() {
        return Ok(());
    }
    let (Ok(newest), Ok(sent)) = (documents.index_of(newest).await?, documents.index(document).await?) else {
        return Ok(());
    };
    let pins = attempt.pins().all();
    let find =
        move || Ok(with_ended_stop(&newest, &sent, sent.objects().iter().map(|it| &it.id), &pins).cloned());
    match documents.run(find).await? {
        Some(id) => Err(Conflict::EndedStop { at: write.at.clone(), id }.into()),
        None => Ok(()),
    }
}

/// An admin chooses the policy of an environment, so a publisher needs a reason to escape it.
fn check_named_policy(attempt: &Attempt<'_>) -> Result<(), WriteError> {
    let Write { at, options, .. } = attempt.write;
    let (Pace::Named(named), Author::Operator(operator)) = (&options.pace, &attempt.sender.author) else {
        return Ok(());
    };
    let is_free = options.mode != Mode::Commit
        || !options.reason.is_empty()
        || operator.token().may_in(Role::Admin, at);
    match attempt.directory.policy(named).zip(attempt.directory.policy_of(at)) {
        Some((policy, (own, own_policy))) if !is_free && policy.asks_less_than(own_policy) => {
            Err(WriteError::LaxPolicy { at: at.clone(), named: named.clone(), own: own.clone() })
        }
        _ => Ok(()),
    }
}

/// In a dry run, finds that a source has taken back the change that it is rolling out.
async fn git_revert(attempt: &Attempt<'_>, document: &Document) -> Result<Option<GitRevert>, WriteError> {
    let directory = attempt.directory;
    let Write { at, options, .. } = attempt.write;
    if options.mode == Mode::Commit {
        return Ok(None);
    }
    let Some(source) = options.source else { return Ok(None) };
    let Some(running) = directory.running_rollout(at) else { return Ok(None) };
    let origin = directory.release(at, running.version).and_then(|release| release.provenance.origin);
    if origin != Some(source) || running.digests.contains(&document.digest) {
        return Ok(None);
    }
    let abort_suffices = directory.settled(at).is_some_and(|settled| settled.digest == document.digest);
    let is_revert = abort_suffices
        || Box::pin(rollout_changes_in(attempt, document)).await?.is_some_and(|ids| ids.is_empty());
    Ok(is_revert.then_some(GitRevert { rollout: running.version, abort_suffices }))
}

/// Warns if a document for all regions was read where the running rollout has arrived.
async fn untested_changes(attempt: &Attempt<'_>, document: &Document) -> Option<Finding> {
    const SHOWN: usize = 3;
    let Write { at, options, .. } = attempt.write;
    if options.pace != Pace::Now {
        return None;
    }
    let running = attempt.directory.running_rollout(at)?;
    // An emergency change does not fail for a warning.
    let ids = Box::pin(rollout_changes_in(attempt, document)).await.ok()??;
    let shown = ids.iter().take(SHOWN).map(|id| Shown(id).to_string()).collect::<Vec<_>>().join(", ")
        + &and_more(ids.len().saturating_sub(SHOWN));
    let text = format!(
        "all regions get the changes of {shown} from the rollout of version {}, which has not finished: \
         `meridian rollback {at} --to {}` undoes them",
        running.version, running.from
    );
    (!ids.is_empty()).then(|| Finding::warning(rule::ROLLOUT_UNTESTED, text))
}

/// The objects in which a document has changes of the running rollout. `None` if that cannot be told.
async fn rollout_changes_in(
    attempt: &Attempt<'_>,
    document: &Document,
) -> Result<Option<Vec<Id>>, WriteError> {
    let Attempt { documents, directory, .. } = attempt;
    let served = documents.served_indexes(directory).await?;
    let (Ok([settled, newest]), Ok(own)) = (<[_; 2]>::try_from(served), documents.index(document).await?)
    else {
        return Ok(None);
    };
    documents
        .run(move || {
            let changed = changed_ids(&settled, &newest);
            Ok((!changed.is_empty()).then(|| with_change(&own, &settled, &newest, &changed)))
        })
        .await
}
