//! Gives the [`Rules`] of a change the document that all regions have.

use meridian_flags::checks::{self, Checked, Maker, Rules};
use meridian_flags::findings::{Finding, Severity, rule};
use meridian_flags::formats::change::{self, Content};
use meridian_flags::stops::removed_safe_values;
use meridian_model::bounds::MAX_OBJECTS;
use meridian_model::queue::plan::{DAY_MS, HOUR_MS};
use meridian_model::{Digest, Document, Release, Version};
use meridian_serve::objects;

use super::proposal::{Attempt, Candidate, CandidateKind};
use super::targets::Keys;
use super::validation::id_lists;
use super::{Conflict, Kind, WriteError};
use crate::usage::{Evidence, Verdict, is_flag};

/// Whether one of these documents was the newest version at some time of the last day. It may visit the whole history.
fn was_recent(attempt: &Attempt<'_>, digests: [Digest; 2]) -> bool {
    for release in attempt.directory.releases(&attempt.write.at, 0..Version::MAX).rev() {
        if digests.contains(&release.digest) {
            return true;
        } else if release.time_ms + DAY_MS < attempt.now_ms {
            break;
        }
    }
    false
}

/// The findings of the checks about a document. Those that refuse it are errors.
pub(super) async fn findings(attempt: &Attempt<'_>, new: &Candidate) -> Result<Vec<Finding>, WriteError> {
    match (&new.kind, &new.old) {
        (CandidateKind::Authored { faults, file_digest }, old) => {
            let rules = rules(attempt, faults.is_some());
            let settled = attempt.directory.settled(&attempt.write.at);
            let is_first = settled.is_none_or(|settled| settled.format != new.document.format);
            let first = match faults {
                Some(faults) if is_first => rules.check_first(faults),
                _ => Vec::new(),
            };
            let Some(old) = old else { return Ok(first) };
            Ok([check_authored(attempt, old, new, rules, *file_digest).await?, first].concat())
        }
        // Operators roll back in incidents, so this skips the checks of objects.
        (CandidateKind::Rollback { may_change_format }, Some(old)) => {
            let mut findings = check_as_a_whole(attempt, old, new).await?;
            for finding in
                findings.iter_mut().filter(|it| *may_change_format && it.rule == rule::CHANGE_FORMAT)
            {
                finding.severity = Severity::Warning;
            }
            // A rollback does not fail for this warning.
            if let Ok(Ok(removed)) = attempt.documents.compare(old, &new.document, removed_safe_values).await
            {
                findings.extend(removed);
            }
            Ok(findings)
        }
        (CandidateKind::Rollback { .. }, None) => Ok(Vec::new()),
    }
}

async fn check_authored(
    attempt: &Attempt<'_>,
    old: &Release,
    new: &Candidate,
    rules: Rules,
    file_digest: Option<Digest>,
) -> Result<Vec<Finding>, WriteError> {
    let documents = attempt.documents;
    let mut findings = check_as_a_whole(attempt, old, new).await?;
    let growth = checks::size(old.size_bytes, new.document.size_bytes, &rules.policy.unwrap_or_default());
    findings.extend(growth.map(|finding| rules.judge(finding)));
    if old.format != new.document.format {
        return Ok(findings);
    }
    documents.check_leader_for_commit()?;
    let own_rules = rules.clone();
    // Boxed, so that it does not enlarge the future of a publish.
    let compared = Box::pin(async {
        let Some(new) = documents.authored(&new.document) else {
            return documents.compare(old, &new.document, move |old, new| own_rules.check(old, new)).await;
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
            // A file may only go back to a recent version, as a revert in git does.
            let is_return =
                || file_digest.is_some_and(|file| was_recent(attempt, [file, new.document.digest]));
            if !removed.is_empty() && rules.maker.is_author() && !is_return() {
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
    &Candidate { ref document, content, .. }: &Candidate,
) -> Result<Vec<Finding>, WriteError> {
    let accepted = &attempt.write.options.accepted;
    let mut findings = Vec::from_iter(change::format(old.format, document.format, accepted));
    // Only an empty document can have been emptied.
    if content != Content::Filled && old.digest != document.digest {
        findings.extend(change::emptied(Box::pin(attempt.documents.content(old)).await?, content, accepted));
    }
    Ok(findings)
}

/// Refuses flags that have no index, because no flag of the environment could then be stopped.
pub(super) async fn must_be_stoppable(attempt: &Attempt<'_>, document: &Document) -> Result<(), WriteError> {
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
