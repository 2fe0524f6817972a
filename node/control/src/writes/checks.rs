//! Compares a new document with the one that all regions have. The checks of a rollout policy only warn without a policy.

use std::collections::BTreeSet;

use meridian_flags::checks::{self, Comparison};
use meridian_flags::findings::{Finding, Severity, rule};
use meridian_flags::formats::change::{self, Content};
use meridian_flags::objects::TooManyObjects;
use meridian_model::rollout::Limits;
use meridian_model::{Document, EnvironmentRef, Release};

use super::attempt::Attempt;
use super::documents::Documents;
use super::targets::Keys;
use super::{Mode, WriteError};

/// Without a policy, a publish compares objects only if the size changes by more than both of these. The
/// comparison indexes both documents, which would slow down every small edit for the sake of a warning.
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
        Candidate::Published { document, content } => (document.format, document.digest, content),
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
    if let Candidate::Published { document, .. } = candidate {
        // The log refuses an unknown policy.
        let policy = directory.policy_for(at, &attempt.write.options.pace.for_log()).ok().flatten();
        findings.extend(check_limits(attempt, old, document, policy.map(|(_, policy)| policy.limits)).await?);
        if old.format == format && change::has_typed_values(format) {
            // A publish does not fail for a warning.
            findings
                .extend(Box::pin(changed_types(attempt.documents, old, document)).await.unwrap_or_default());
        }
    }
    Ok(findings)
}

/// `policy` has the limits of the policy that the write follows.
pub(super) async fn check_limits(
    attempt: &Attempt<'_>,
    old: &Release,
    new: &Document,
    policy: Option<Limits>,
) -> Result<Vec<Finding>, WriteError> {
    let options = &attempt.write.options;
    let limits = policy.unwrap_or_default();
    let mut findings = Vec::from_iter(checks::size(old.size_bytes, new.size_bytes, &limits));
    let is_notable =
        old.size_bytes.abs_diff(new.size_bytes) > NOTABLE_BYTES.max(old.size_bytes * NOTABLE_PERCENT / 100);
    let is_thorough = policy.is_some() || options.mode != Mode::Commit || attempt.write.deletes_objects();
    let mut unchecked = None;
    if old.format == new.format && (is_thorough || is_notable) {
        attempt.documents.check_leader_for_commit()?;
        let targets =
            policy.map(|_| Keys::of(attempt.directory, &attempt.write.at).targets).unwrap_or_default();
        // Boxed, so that it does not enlarge the future of an ordinary publish.
        match Box::pin(compare_objects(attempt.documents, old, new, limits, targets)).await {
            Ok(Ok(Comparison { findings: found, removed })) => {
                findings.extend(found);
                // A silent node delays the receipt.
                if is_thorough && !removed.is_empty() {
                    findings.extend(checks::in_use(&Box::pin(attempt.documents.names_in_use(removed)).await));
                }
            }
            Ok(Err(cause)) => unchecked = Some(checks::unchecked(&cause)),
            Err(error) if is_thorough => return Err(error),
            // A publish does not fail for a warning.
            Err(_) => {}
        }
    }
    // A rule that the whole document breaks says nothing new about a payload.
    let mut rules = BTreeSet::new();
    findings.retain(|finding| rules.insert(finding.rule));
    if policy.is_some() {
        for finding in &mut findings {
            let may_accept = !options.reason.is_empty() || finding.rule == rule::CHANGE_EMPTIED;
            finding.severity =
                if may_accept { options.accepted.severity(finding.rule) } else { Severity::Error };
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

/// Compares the documents, and the payloads of these targets.
async fn compare_objects(
    documents: &Documents<'_>,
    old: &Release,
    new: &Document,
    limits: Limits,
    targets: BTreeSet<String>,
) -> Result<Result<Comparison, TooManyObjects>, WriteError> {
    let (old, new) = (documents.index_of(old).await?, documents.index(new).await?);
    let compare = move || {
        let (old, new) = (old?, new?);
        let mut comparison = checks::objects(&old, &new, &limits);
        comparison.findings.extend(checks::payloads(&old, &new, &targets, &limits));
        Ok(comparison)
    };
    documents.run(move || Ok(compare())).await
}

/// Refuses unless all findings are accepted.
pub(super) fn refuse_unaccepted(at: &EnvironmentRef, findings: &[Finding]) -> Result<(), WriteError> {
    let findings: Vec<_> =
        findings.iter().filter(|finding| finding.severity == Severity::Error).cloned().collect();
    if findings.is_empty() { Ok(()) } else { Err(WriteError::Unaccepted { at: at.clone(), findings }) }
}
