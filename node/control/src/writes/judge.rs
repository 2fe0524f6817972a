//! The one judgement of a proposal: a list of rules, of which each may object.
//!
//! A rule that reads documents has nothing to read for a stop, so nothing here fails or delays a kill switch.

use meridian_flags::findings::{Finding, Severity};
use meridian_model::facts::Origin;
use meridian_model::pin::Cause;
use meridian_model::rollout::Pace;
use meridian_model::state::Directory;
use meridian_model::{Mutation, Refusal};
use meridian_proto::admin_v2::Remedy;

use super::pins::MetPins;
use super::proposal::{Attempt, Candidate, CandidateKind, Proposal};
use super::{
    Author, Effect, Kind, Mode, Objection, Route, Write, WriteError, approvals, checks, overwriting, resumes,
    schemas,
};

/// All that stands against a proposal. An objection comes before those whose remedies would not help without its own.
/// The proposal gets the warnings of the checks, and the reason why it needs no approval.
pub(super) async fn objections(
    attempt: &Attempt<'_>,
    proposal: &mut Proposal,
) -> Result<Vec<Objection>, WriteError> {
    let Attempt { write, directory, sender, .. } = *attempt;
    let unchecked = std::mem::take(&mut proposal.unchecked);
    let Errors { of_schemas, of_checks } = check(attempt, &unchecked, &mut proposal.receipt.warnings).await?;
    let unseen =
        if write.kind() == Kind::Document { overwriting::unseen_publishes(attempt) } else { Vec::new() };
    let overwrites = match unchecked.first() {
        Some(file) if !unseen.is_empty() => {
            Box::pin(overwriting::objection(attempt, &unseen, &file.document)).await?
        }
        _ => None,
    };
    let approval = approvals::clear(attempt, proposal).await?;
    let may_override = !sender.author.is_policy_only();
    let derived = proposal.derived.as_deref();
    let joins_queue = proposal.receipt.route == Some(Route::Queued);
    let objections = [
        if waits_for_rollout(write, proposal) {
            directory.must_be_idle(&write.at).err().map(Objection::Log)
        } else {
            None
        },
        unexpected(attempt, proposal).map(Objection::Log),
        derived.and_then(|derived| resumes::enabling(attempt, derived)),
        derived.and_then(|derived| resumes::ahead_of_mirror(attempt, derived)),
        derived.and_then(|derived| resumes::ahead_of_queue(attempt, derived, joins_queue)),
        off_at_source(write, directory, &proposal.pins),
        pinned(write, &proposal.pins, may_override),
        guarded(&sender.author, &proposal.pins),
        reverted(write, directory, proposal).map(Objection::Log),
        overwrites,
        proposal.needed_by_queue.clone(),
        (!of_schemas.is_empty()).then_some(Objection::Schema(of_schemas)),
        (!of_checks.is_empty()).then(|| Objection::Unaccepted {
            at: write.at.clone(),
            findings: of_checks,
            may_accept: may_override,
        }),
        approval,
    ];
    Ok(objections.into_iter().flatten().collect())
}

/// Refuses a write that has objections. Those of the log about a document are left to the log, which audits them.
pub(super) fn refuse(write: &Write, objections: Vec<Objection>) -> Result<(), WriteError> {
    let is_audited = write.kind() == Kind::Document && write.options.mode == Mode::Commit;
    let is_left_to_log = |objection: &Objection| is_audited && matches!(objection, Objection::Log(_));
    if objections.iter().all(is_left_to_log) { Ok(()) } else { Err(WriteError::Objections(objections)) }
}

#[derive(Default)]
struct Errors {
    of_schemas: Vec<Finding>,
    of_checks: Vec<Finding>,
}

async fn check(
    attempt: &Attempt<'_>,
    documents: &[Candidate],
    warnings: &mut Vec<Finding>,
) -> Result<Errors, WriteError> {
    let mut errors = Errors::default();
    let has_schemas = attempt.directory.schemas(&attempt.write.at).next().is_some();
    for new in documents {
        let mut sort = |findings: Vec<Finding>, errors: &mut Vec<Finding>| {
            for mut finding in findings {
                if let Some(old) = &new.old
                    && documents.len() > 1
                {
                    finding.message = format!("in version {} {}", old.version, finding.message);
                }
                if finding.severity == Severity::Error {
                    errors.push(finding)
                } else {
                    warnings.push(finding)
                }
            }
        };
        let is_authored = matches!(new.kind, CandidateKind::Authored { .. });
        if let Some(old) = &new.old
            && has_schemas
            && is_authored
        {
            sort(Box::pin(schemas::check(attempt, old, &new.document)).await?, &mut errors.of_schemas);
        }
        sort(checks::findings(attempt, new).await?, &mut errors.of_checks);
        // After the comparison, which derives the new index from the old one much faster.
        if attempt.write.kind() == Kind::Document && is_authored {
            checks::must_be_stoppable(attempt, &new.document).await?;
        }
    }
    Ok(errors)
}

/// A staged write cannot begin during a rollout. A document may replace that rollout, or repeat its document.
fn waits_for_rollout(write: &Write, proposal: &Proposal) -> bool {
    let replaces =
        matches!(&proposal.mutation, Some(Mutation::Publish { overrides, .. }) if overrides.replace);
    let repeats = write.kind() == Kind::Document && proposal.receipt.effect == Effect::Unchanged;
    proposal.receipt.route == Some(Route::Staged) && !replaces && !repeats
}

/// A document expects an environment, a policy and perhaps a version.
fn unexpected(attempt: &Attempt<'_>, proposal: &Proposal) -> Option<Refusal> {
    let Some(Mutation::Publish { document, expect_version, pace, overrides, .. }) = &proposal.mutation else {
        return None;
    };
    let at = &attempt.write.at;
    let current = attempt.directory.head(at);
    let conflict = |expected| Refusal::VersionConflict { environment: at.to_string(), current, expected };
    attempt.plan(document, pace, overrides).err().or(expect_version.filter(|it| *it != current).map(conflict))
}

fn reverted(write: &Write, directory: &Directory, proposal: &Proposal) -> Option<Refusal> {
    match &proposal.mutation {
        Some(Mutation::Publish { document, pace, overrides, .. }) if !matches!(pace, Pace::Switch(_)) => {
            directory.must_not_be_reverted(&write.at, document.digest, overrides).err()
        }
        _ => None,
    }
}

/// No write switches on what a mirror has switched off. This needs no source, so it also holds while that is down.
fn off_at_source(write: &Write, directory: &Directory, met: &MetPins) -> Option<Objection> {
    let ids = Some(met.off_at_source.clone()).filter(|ids| !ids.is_empty())?;
    let mut pins = directory.pins(&write.at);
    let has_pin = pins.any(|(_, pin)| pin.was_off_at_source && pin.stop.is_none() && ids.contains(&pin.id));
    Some(Objection::OffAtSource { at: write.at.clone(), ids, has_pin })
}

pub(super) fn pinned(write: &Write, met: &MetPins, may_override: bool) -> Option<Objection> {
    let pins = Some(met.refusing.clone()).filter(|pins| !pins.is_empty())?;
    let is_take_back = pins.iter().all(|pin| pin.cause == Cause::TakenBack);
    let is_file = matches!(write.kind(), Kind::Document | Kind::List);
    let is_publish = write.kind() == Kind::Document && write.options.source.is_none();
    // `apply` has merged the edits already. The leader can keep only single objects.
    let has_merged =
        write.options.source == Some(Origin::Apply) && write.kind() == Kind::Document && !is_take_back;
    let can_keep = !write.options.keep_pins && !has_merged && pins.iter().all(|pin| pin.id.contains('/'));
    let remedies = [
        (Remedy::ExpectVersion, is_publish && may_override && !is_take_back && !write.options.keep_pins),
        (Remedy::Correct, is_file),
        (Remedy::KeepPins, is_file && can_keep),
        (Remedy::Again, may_override && is_take_back),
        (Remedy::Over, may_override && !is_take_back),
        (Remedy::RemovePins, !may_override),
    ];
    // Only a resume gets past a stop.
    let remedies = remedies.into_iter().filter(|(_, helps)| *helps && met.unheld.is_none());
    let remedies = remedies.map(|(remedy, _)| remedy).collect();
    Some(Objection::Pinned { at: write.at.clone(), pins, unheld: met.unheld.clone(), remedies })
}

fn guarded(author: &Author, met: &MetPins) -> Option<Objection> {
    let (Author::Operator(operator), Some(pin)) = (author, &met.guarded) else { return None };
    operator.must_override(&format!("{pin}; undoing that")).err().map(Objection::Guarded)
}

#[cfg(test)]
mod tests;
