//! Gives the [`Rules`] of a change the document that all regions have, and refuses what they do not accept.

use meridian_flags::checks::{self, Checked, Maker, Rules};
use meridian_flags::findings::{Finding, Severity};
use meridian_flags::formats::change::{self, Content};
use meridian_flags::stops::removed_safe_values;
use meridian_model::queue::plan::{DAY_MS, HOUR_MS};
use meridian_model::{Document, EnvironmentRef, Release, Version};
use meridian_serve::objects;

use super::attempt::Attempt;
use super::targets::Keys;
use super::validation::id_lists;
use super::{Kind, WriteError, schemas};
use crate::usage::{Evidence, Verdict, is_flag};

/// A document that is to replace another.
#[derive(Clone, Copy)]
pub(super) struct Candidate<'a> {
    pub(super) document: &'a Document,
    pub(super) content: Content,
    /// False if it cannot have a new fault.
    pub(super) has_faults: bool,
    /// Whether it is a file that only goes back to a recent version, as a revert in git does.
    pub(super) is_return: bool,
}

/// Whether one of these documents was the newest version at some time of the last day.
pub(super) fn was_recent(attempt: &Attempt<'_>, documents: [&Document; 2]) -> bool {
    for release in attempt.directory.releases(&attempt.write.at, 0..Version::MAX).rev() {
        if documents.iter().any(|document| document.digest == release.digest) {
            return true;
        } else if release.time_ms + DAY_MS < attempt.now_ms {
            break;
        }
    }
    false
}

/// The release that a whole document is compared with. `None` for a version conflict, which takes precedence.
pub(super) fn base<'a>(attempt: &Attempt<'a>) -> Option<&'a Release> {
    let (at, options) = (&attempt.write.at, &attempt.write.options);
    let is_expected = options.expect_version.is_none_or(|expected| expected == attempt.directory.head(at));
    if is_expected { attempt.directory.settled(at).map(|settled| &**settled) } else { None }
}

/// The findings about a publish or an edit. Those that refuse it are errors.
pub(super) async fn check(
    attempt: &Attempt<'_>,
    old: &Release,
    new: Candidate<'_>,
) -> Result<Vec<Finding>, WriteError> {
    let Attempt { documents, write, .. } = *attempt;
    let mut findings = Vec::new();
    if attempt.directory.schemas(&write.at).next().is_some() {
        findings = Box::pin(schemas::check(attempt, old, new.document)).await?;
    }
    let rules = rules(attempt, new.has_faults);
    findings.extend(check_as_a_whole(attempt, old, new).await?);
    let growth = checks::size(old.size_bytes, new.document.size_bytes, &rules.policy.unwrap_or_default());
    findings.extend(growth.map(|finding| rules.judge(finding)));
    if old.format != new.document.format {
        return Ok(findings);
    }
    documents.check_leader_for_commit()?;
    let own_rules = rules.clone();
    // Boxed, so that it does not enlarge the future of a publish.
    let compared = Box::pin(async {
        let Some(new) = documents.authored(new.document) else {
            return documents.compare(old, new.document, move |old, new| own_rules.check(old, new)).await;
        };
        match attempt.pins().forms(old).await {
            Err(WriteError::Index(objects::Error::TooMany(cause))) => Ok(Err(cause)),
            old => {
                let old = old?.authored;
                documents.run(move || Ok(Ok(own_rules.check(&old, &new)))).await
            }
        }
    });
    match compared.await? {
        Ok(Checked { findings: mut found, removed }) => {
            // A payload's growth says nothing new then.
            found.retain(|finding| findings.iter().all(|known| known.rule != finding.rule));
            findings.extend(found);
            if !removed.is_empty() && rules.maker.is_author() && !new.is_return {
                findings.extend(Box::pin(check_use(attempt, old, removed, rules)).await?);
            }
        }
        Err(cause) => findings.push(checks::unchecked(&cause)),
    }
    Ok(findings)
}

/// Objects to the removal of flags that were used in the last hour. Missing evidence is only a warning.
async fn check_use(
    attempt: &Attempt<'_>,
    old: &Release,
    mut removed: Vec<String>,
    rules: Rules,
) -> Result<Vec<Finding>, WriteError> {
    let Attempt { directory, documents, write, now_ms, .. } = *attempt;
    let keys: Vec<_> = directory.keys_of(&write.at).cloned().collect();
    if keys.is_empty() || !old.format.has_flags() {
        return Ok(Vec::new());
    }
    let Ok(index) = documents.index_of(old).await? else { return Ok(Vec::new()) };
    // A silent node delays the answer, so the removal of a segment does not ask.
    removed.retain(|id| index.get(id).is_some_and(is_flag));
    if removed.is_empty() {
        return Ok(Vec::new());
    }
    let Some(gathered) = documents.gather_usage().await else {
        return Ok(vec![checks::no_evidence(&removed, "the record of use cannot be read")]);
    };
    let work = move || {
        let evidence = Evidence::new(&index, &gathered, &keys, now_ms.saturating_sub(HOUR_MS));
        let flags = removed.iter().filter_map(|id| index.get(id));
        let judged: Vec<_> = flags.map(|object| (object.id.to_string(), evidence.judge(object))).collect();
        let with = |verdict| judged.iter().filter(move |(_, it)| it.verdict == verdict);
        let ids = |verdict| with(verdict).map(|(id, _)| id.clone()).collect::<Vec<_>>();
        let unknown = with(Verdict::NoEvidence)
            .next()
            .map(|(_, first)| checks::no_evidence(&ids(Verdict::NoEvidence), &first.why));
        Ok(checks::in_use(&ids(Verdict::Used))
            .map(|finding| rules.judge(finding))
            .into_iter()
            .chain(unknown)
            .collect())
    };
    documents.run(work).await
}

/// The findings about the first version in a format, which has these warnings.
pub(super) fn check_first(attempt: &Attempt<'_>, warnings: &[Finding]) -> Vec<Finding> {
    rules(attempt, true).check_first(warnings)
}

/// The findings about a rollback. It skips the checks of objects, because operators roll back in incidents.
pub(super) async fn check_rollback(
    attempt: &Attempt<'_>,
    new: Candidate<'_>,
) -> Result<Vec<Finding>, WriteError> {
    let Some(old) = base(attempt) else { return Ok(Vec::new()) };
    let mut findings = check_as_a_whole(attempt, old, new).await?;
    // A rollback does not fail for this warning.
    if let Ok(Ok(removed)) = attempt.documents.compare(old, new.document, removed_safe_values).await {
        findings.extend(removed);
    }
    Ok(findings)
}

/// Refuses unless all findings are accepted.
pub(super) fn refuse_unaccepted(at: &EnvironmentRef, findings: &[Finding]) -> Result<(), WriteError> {
    let findings: Vec<_> =
        findings.iter().filter(|finding| finding.severity == Severity::Error).cloned().collect();
    if findings.is_empty() { Ok(()) } else { Err(WriteError::Unaccepted { at: at.clone(), findings }) }
}

fn rules(attempt: &Attempt<'_>, has_faults: bool) -> Rules {
    let Attempt { directory, write, .. } = *attempt;
    let options = &write.options;
    // The log refuses an unknown policy. An edit has the limits of its environment even if it skips the stages.
    let (maker, policy) = if write.kind() == Kind::Document {
        (Maker::File, directory.policy_for(&write.at, &options.pace.for_log()).ok().flatten())
    } else if write.only_rolls_back() {
        (Maker::Rollback, directory.policy_of(&write.at))
    } else {
        (Maker::Edit, directory.policy_of(&write.at))
    };
    Rules {
        maker: if options.mirror.is_some() { Maker::Mirror } else { maker },
        targets: if policy.is_some() { Keys::of(directory, &write.at).targets } else { Default::default() },
        policy: policy.map(|(_, policy)| policy.limits),
        accepted: options.accepted.clone(),
        has_reason: !options.reason.is_empty(),
        id_lists: id_lists(write, directory),
        has_faults,
    }
}

async fn check_as_a_whole(
    attempt: &Attempt<'_>,
    old: &Release,
    Candidate { document, content, .. }: Candidate<'_>,
) -> Result<Vec<Finding>, WriteError> {
    let accepted = &attempt.write.options.accepted;
    let mut findings = Vec::from_iter(change::format(old.format, document.format, accepted));
    // Only an empty document can have been emptied.
    if content != Content::Filled && old.digest != document.digest {
        findings.extend(change::emptied(Box::pin(attempt.documents.content(old)).await?, content, accepted));
    }
    Ok(findings)
}
