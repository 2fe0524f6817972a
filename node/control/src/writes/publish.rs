//! Prepares the publish of a whole document.

use meridian_flags::findings::{Finding, rule};
use meridian_flags::objects::{Id, changed_ids, with_change};
use meridian_flags::pins::with_ended_stop;
use meridian_model::bounds::MAX_OBJECTS;
use meridian_model::facts::Origin;
use meridian_model::rollout::Overrides;
use meridian_model::state::PublishPlan;
use meridian_model::{Document, Mutation, Refusal, Role, Shown};

use super::attempt::{Attempt, Prepared};
use super::changes::describe_document;
use super::checks::{Candidate, base, check, check_first, refuse_unaccepted, was_recent};
use super::error::and_more;
use super::faults::Written;
use super::log::gap_before;
use super::pins::PinCheck;
use super::queue::let_queue_go_first;
use super::size::bounds;
use super::validation::Valid;
use super::{Author, Conflict, Effect, GitRevert, Mode, Pace, Receipt, Write, WriteError, schedule};

pub(super) async fn prepare_publish(attempt: &Attempt<'_>, valid: &Valid) -> Result<Prepared, WriteError> {
    let pins = attempt.pins();
    let directory = attempt.directory;
    let Write { at, options, .. } = attempt.write;
    let is_dry_run = options.mode != Mode::Commit;
    check_named_policy(attempt)?;

    // What the log would do. A refusal of the log is left to the log, which audits it.
    let mut overrides = options.overrides();
    let is_repeat =
        |document| plan_publish(attempt, document, &options.overrides()).is_ok_and(|plan| plan.is_repeat);

    // Pins. Stops give another document, and so does `keep_pins`.
    let origin = options.source.unwrap_or(Origin::Publish);
    let mut pin_check = PinCheck::new(pins.facts(origin), directory, at);
    // A stop also needs to know of a file that equals the stopped form.
    let is_stopped_form = || {
        directory.pins(at).any(|(_, pin)| pin.stop.is_some())
            && directory.release(at, directory.head(at)).is_some_and(|it| it.digest == valid.document.digest)
    };
    if !is_repeat(&valid.document) || is_stopped_form() {
        pins.check_publish(&valid.document, &mut pin_check).await?;
    }
    // A file that differs only in what is kept, and in its layout, makes no version.
    if options.keep_pins && pin_check.is_all_kept() {
        let newest = directory.find_release(at, directory.head(at))?;
        pin_check.kept = Some(attempt.documents.stored(&newest).await?);
    }
    if let Some(kept) = &pin_check.kept {
        bounds(attempt.write, directory).check_rollback(kept)?;
    }
    let document = pin_check.kept.as_ref().unwrap_or(&valid.document).clone();
    let is_repeat = is_repeat(&document);
    if is_repeat {
        pin_check.ruling.leave_pins();
    }
    let git_revert = git_revert(attempt, &document).await?;
    overrides.replace |= git_revert.is_some();
    overrides.again |= pin_check.ruling.lifts_take_back();
    // Pins decide for a mirror, because a take-back pauses it if an object gets none.
    overrides.again |= origin == Origin::Mirror && directory.reverted_with(at, document.digest).is_some();
    let plan = plan_publish(attempt, &document, &overrides);
    if let Err(pinned) = pins.refuse_pinned(&pin_check) {
        // A pin tells more about a take-back than the log does.
        let is_told = |refusal: &WriteError| {
            matches!(refusal, WriteError::Refused(Refusal::RevertedBefore { .. }))
                && pin_check.ruling.is_stopped_by_take_back()
        };
        return Err(plan.err().filter(|refusal| !is_told(refusal)).unwrap_or(pinned));
    }

    // The checks. The running rollout's document has passed them when that began.
    let is_return = was_recent(attempt, [&valid.document, &document]);
    let candidate =
        Candidate { document: &document, content: valid.content, has_faults: valid.has_faults, is_return };
    let served = attempt.served_already(&document);
    let mut warnings = Vec::new();
    if served.is_none() && !is_repeat {
        // The comparison comes first, because it derives the new index from the old one, which is much faster.
        if let Some(old) = base(attempt) {
            warnings = check(attempt, old, candidate).await?;
        }
        if valid.has_faults && directory.settled(at).is_none_or(|old| old.format != document.format) {
            warnings.extend(check_first(attempt, &valid.warnings));
        }
        must_be_stoppable(attempt, &document).await?;
        if valid.has_stop_records {
            must_not_have_ended_stop(attempt, &document).await?;
        }
        // A running rollout takes precedence, because `--accept` would not help.
        if let Err(unaccepted) = refuse_unaccepted(at, &warnings) {
            return Err(plan.err().unwrap_or(unaccepted));
        }
        warnings.extend(untested_changes(attempt, &document).await);
    }
    let plan = match plan {
        Err(refusal) if is_dry_run => return Err(refusal),
        plan => plan.ok(),
    };
    let begins = match &plan {
        Some(plan) if served.is_none() => plan.policy.as_ref(),
        _ => None,
    };
    if begins.is_some() {
        let_queue_go_first(attempt)?;
    }

    // The receipt.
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
    let facts = Some(pins.record(pin_check, &mut receipt));
    receipt.warnings.extend(warnings);
    receipt.warnings.extend(valid.warnings.iter().cloned());
    if effect == Effect::Released && (options.describes || options.mode == Mode::DryRun) {
        receipt.descriptions = Box::pin(describe_document(attempt, &document)).await;
    }
    if is_dry_run {
        if effect == Effect::Released {
            receipt.warnings.extend(gap_before(attempt.write, directory, version));
        }
        receipt.schedule = match begins {
            Some((_, policy)) => Some(schedule::planned(policy, version)),
            None => schedule::of_running(directory, at, version),
        };
    }
    let mutation = served.is_none().then(|| publish_mutation(attempt.write, document, overrides));
    Ok(Prepared { mutation, facts, receipt })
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

fn plan_publish(
    attempt: &Attempt<'_>,
    document: &Document,
    overrides: &Overrides,
) -> Result<PublishPlan, WriteError> {
    let Write { at, options, .. } = attempt.write;
    attempt.directory.find_environment(at)?;
    Ok(attempt.directory.plan_publish(
        at,
        document.digest,
        document.format,
        options.expect_version,
        &attempt.write.options.pace.for_log(),
        overrides,
    )?)
}

/// Refuses flags that have no index, because no flag of the environment could then be stopped.
async fn must_be_stoppable(attempt: &Attempt<'_>, document: &Document) -> Result<(), WriteError> {
    // Each object and each reference takes several bytes.
    let may_exceed = document.size_bytes > 4 * MAX_OBJECTS as u64;
    if may_exceed
        && document.format.has_flags()
        && Box::pin(attempt.documents.index(document)).await?.is_err()
    {
        return Err(Conflict::TooManyFlags.into());
    }
    Ok(())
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
