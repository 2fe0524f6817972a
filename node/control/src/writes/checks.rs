//! Compares a new document with the one that all regions have.
//!
//! Three things are always refused: a file that deletes or blanks most flags, a new reference to something that is
//! missing, and a new fault in a flag. The other checks refuse only under a rollout policy.

use std::collections::BTreeSet;

use meridian_flags::checks::{self, Comparison};
use meridian_flags::findings::{Finding, Severity, rule};
use meridian_flags::formats::change::{self, Content};
use meridian_flags::objects::TooManyObjects;
use meridian_model::rollout::Limits;
use meridian_model::{Document, EnvironmentRef, Format, Release};

use super::attempt::Attempt;
use super::documents::Documents;
use super::targets::Keys;
use super::validation::id_lists;
use super::{Kind, Mode, WriteError};

/// Without a policy, plain JSON is compared only if the size changes by more than both of these. The
/// comparison indexes both documents, which would slow down every small publish.
const NOTABLE_PERCENT: u64 = 2;
const NOTABLE_BYTES: u64 = 32;

/// Smaller documents are compared in less time than the way to another thread takes.
const MAX_INLINE_BYTES: u64 = 8 << 10;

/// A document that is to become the newest of its environment.
#[derive(Clone, Copy)]
pub(super) enum Candidate<'a> {
    Published {
        document: &'a Document,
        content: Content,
        has_faults: bool,
    },
    /// It skips the checks of a policy, because operators roll back in incidents.
    Restored {
        release: &'a Release,
        content: Content,
        may_change_format: bool,
    },
}

/// The findings about a whole document. Those that refuse it are errors. A version conflict takes precedence.
pub(super) async fn check_change(
    attempt: &Attempt<'_>,
    candidate: Candidate<'_>,
) -> Result<Vec<Finding>, WriteError> {
    let directory = attempt.directory;
    let (at, options) = (&attempt.write.at, &attempt.write.options);
    let is_expected = |head| options.expect_version.is_none_or(|expected| expected == head);
    let old = directory.environment(at).filter(|found| is_expected(found.head)).and(directory.settled(at));
    let Some(old) = old else { return Ok(Vec::new()) };
    let (format, digest, content) = match candidate {
        Candidate::Published { document, content, .. } => (document.format, document.digest, content),
        Candidate::Restored { release, content, .. } => (release.format, release.digest, content),
    };
    let mut findings = Vec::from_iter(change::format(old.format, format, &options.accepted));
    if let Candidate::Restored { may_change_format: true, .. } = candidate {
        findings.iter_mut().for_each(|finding| finding.severity = Severity::Warning);
    }
    // Only an empty document can have been emptied.
    if content != Content::Filled && old.digest != digest {
        findings.extend(change::emptied(
            Box::pin(attempt.documents.content(old)).await?,
            content,
            &options.accepted,
        ));
    }
    if let Candidate::Published { document, has_faults, .. } = candidate {
        // The log refuses an unknown policy.
        let policy = directory.policy_for(at, &attempt.write.options.pace.for_log()).ok().flatten();
        findings.extend(
            check_limits(attempt, old, document, policy.map(|(_, policy)| policy.limits), has_faults).await?,
        );
        if old.format == format && change::has_typed_values(format) && !refuses_breakage(attempt, format) {
            // A publish does not fail for a warning.
            findings
                .extend(Box::pin(changed_types(attempt.documents, old, document)).await.unwrap_or_default());
        }
    }
    Ok(findings)
}

/// A mirror copies what its source already serves.
fn refuses_breakage(attempt: &Attempt<'_>, format: Format) -> bool {
    attempt.write.options.mirror.is_none() && format != Format::Json && !format.is_opaque()
}

/// `policy` has the limits of the policy that the write follows. `has_faults` is false if `new` cannot have a new fault.
pub(super) async fn check_limits(
    attempt: &Attempt<'_>,
    old: &Release,
    new: &Document,
    policy: Option<Limits>,
    has_faults: bool,
) -> Result<Vec<Finding>, WriteError> {
    let options = &attempt.write.options;
    let limits = policy.unwrap_or_default();
    let mut findings = Vec::from_iter(checks::size(old.size_bytes, new.size_bytes, &limits));
    let is_notable =
        old.size_bytes.abs_diff(new.size_bytes) > NOTABLE_BYTES.max(old.size_bytes * NOTABLE_PERCENT / 100);
    let is_thorough = policy.is_some() || options.mode != Mode::Commit || attempt.write.deletes_objects();
    let has_flags = refuses_breakage(attempt, new.format);
    let (mut breakage, mut of_most, mut unchecked) = (Vec::new(), Vec::new(), None);
    if old.format == new.format && (is_thorough || is_notable || has_flags) {
        attempt.documents.check_leader_for_commit()?;
        let targets =
            policy.map(|_| Keys::of(attempt.directory, &attempt.write.at).targets).unwrap_or_default();
        let id_lists = id_lists(attempt.write, attempt.directory);
        let undoes = attempt.write.only_rolls_back();
        // Boxed, so that it does not enlarge the future of an ordinary publish.
        let indexes = Box::pin(async {
            Ok::<_, WriteError>((attempt.documents.index_of(old).await?, attempt.documents.index(new).await?))
        });
        let (old, new) = indexes.await?;
        let compare = move || {
            let (old, new) = (old?, new?);
            let mut comparison = checks::objects(&old, &new, &limits);
            comparison.findings.extend(checks::payloads(&old, &new, &targets, &limits));
            let mut breakage = Vec::new();
            if has_flags && !undoes {
                breakage.extend(checks::missing_lists(&old, &new, &id_lists));
                breakage.extend(checks::new_types(&old, &new));
                breakage.extend(has_faults.then(|| checks::new_faults(&old, &new)).into_iter().flatten());
            }
            Ok::<_, TooManyObjects>((comparison, breakage))
        };
        match attempt.documents.run(move || Ok(compare())).await? {
            Ok((Comparison { findings: found, removed, of_most: rules }, broken)) => {
                findings.extend(found);
                (breakage, of_most) = (broken, rules);
                // A silent node delays the receipt.
                if is_thorough && !removed.is_empty() {
                    findings.extend(checks::in_use(&Box::pin(attempt.documents.names_in_use(removed)).await));
                }
            }
            Err(cause) => unchecked = Some(checks::unchecked(&cause)),
        }
    }
    // A rule that the whole document breaks says nothing new about a payload.
    let mut rules = BTreeSet::new();
    findings.retain(|finding| rules.insert(finding.rule));
    let is_file = attempt.write.kind() == Kind::Document && options.mirror.is_none();
    let is_of_many = |finding: &Finding| [rule::CHANGE_REMOVED, rule::CHANGE_BLANK].contains(&finding.rule);
    if policy.is_none() && is_file {
        // A plan takes each of these for a refusal.
        findings.retain(|finding| !is_of_many(finding) || of_most.contains(&finding.rule));
    }
    if policy.is_none() && options.accepted.has(rule::FLAGD_UNKNOWN_EVALUATOR) {
        // One override is enough for one missing evaluator.
        findings.retain(|finding| finding.rule != rule::CHANGE_REFERENCE);
    }
    findings.extend(breakage);
    for finding in &mut findings {
        let is_always_checked = finding.rule == rule::CHANGE_FAULT
            || finding.rule == rule::CHANGE_REFERENCE && options.mirror.is_none()
            || is_of_many(finding) && is_file;
        if policy.is_some() && options.reason.is_empty() && finding.rule != rule::CHANGE_EMPTIED {
            finding.severity = Severity::Error;
        } else if policy.is_some() || is_always_checked {
            finding.severity = options.accepted.severity(finding.rule);
        }
    }
    findings.extend(unchecked);
    Ok(findings)
}

async fn changed_types(
    documents: &Documents<'_>,
    old: &Release,
    new: &Document,
) -> Result<Vec<Finding>, WriteError> {
    documents.check_leader_for_commit()?;
    let is_small = old.size_bytes.max(new.size_bytes) <= MAX_INLINE_BYTES;
    // The record of the changed ids needs both indexes anyway.
    if !is_small
        && let Ok(old) = documents.index_of(old).await?
        && let Ok(new) = documents.index(new).await?
    {
        return documents.run(move || Ok(change::changed_types_of_indexed(&old, &new))).await;
    }
    let format = new.format;
    let (old, new) = (documents.plain_of(old).await?, documents.plain(new).await?);
    let compare = move || Ok(change::changed_types(format, &old, &new));
    if is_small { compare() } else { documents.run(compare).await }
}

/// Refuses unless all findings are accepted.
pub(super) fn refuse_unaccepted(at: &EnvironmentRef, findings: &[Finding]) -> Result<(), WriteError> {
    let findings: Vec<_> =
        findings.iter().filter(|finding| finding.severity == Severity::Error).cloned().collect();
    if findings.is_empty() { Ok(()) } else { Err(WriteError::Unaccepted { at: at.clone(), findings }) }
}
