//! Unlocks an environment after a restore or a recovery (ADR 0025).
//!
//! Clients keep a lost version until a higher one comes, so the first new version must have its stops. The lost document is
//! never published itself, because it may be filtered or untested.

use std::sync::Arc;

use meridian_flags::description::{Values, describe};
use meridian_flags::findings::{Finding, rule};
use meridian_flags::formats;
use meridian_flags::lost_stops::{self, Repair};
use meridian_flags::objects::{Index, changed_ids};
use meridian_flags::stops::differs_only_in_switch;
use meridian_model::facts::Origin;
use meridian_model::queue::ObjectChange;
use meridian_model::rollout::{self, Overrides};
use meridian_model::{Digest, Format, Mutation, Release, Version};
use meridian_proto::formats::without_byte_order_mark;

use super::objects::propose_with_lost;
use super::pins::PinCheck;
use super::proposal::{Attempt, Proposal};
use super::{Conflict, Effect, LostDocument, NamedChange, Options, Pace, Receipt, What, Write, WriteError};

/// Keeps the receipt within one message.
const MAX_DIFFERENCES: usize = 1_000;

/// Without a `source`, the operator waives the comparison.
pub(super) async fn propose_reconciliation(
    attempt: &Attempt<'_>,
    source: Option<&LostDocument>,
) -> Result<Proposal, WriteError> {
    let Attempt { directory, documents, write, .. } = *attempt;
    let at = &write.at;
    let environment = directory.find_environment(at)?;
    if !environment.is_cut() || !directory.was_restored(environment) {
        return Err(WriteError::Invalid(format!(
            "{at} needs no reconciliation, because it has no lost versions"
        )));
    }
    let newest = &*directory.find_release(at, environment.head)?;
    let Some(source) = source else { return republish(attempt, newest, "reconciliation waived").await };

    let restored = documents.served_indexes(directory).await?;
    let lost = read(attempt, source, newest, &restored).await?;
    let (pins, served, compared) = (attempt.pins().all(), restored.clone(), lost.clone());
    let find =
        move || Ok(lost_stops::find(&served.iter().map(Arc::as_ref).collect::<Vec<_>>(), &pins, &compared));
    let changes = documents.run(find).await?.into_iter().map(|(id, repair)| NamedChange {
        name: id.to_string(),
        change: match repair {
            Repair::Stop(value) => ObjectChange::Stop(Some(value)),
            Repair::Disable => ObjectChange::Switch(false),
        },
    });
    let changes: Vec<_> = changes.collect();
    let mut proposal = if changes.is_empty() {
        republish(attempt, newest, "reconciled").await?
    } else {
        let reason = "it was off before the cluster was restored".to_owned();
        let options = Options { pace: Pace::Now, reason, mode: write.options.mode, ..Options::default() };
        let what = What::Objects { changes: changes.clone(), format: None };
        let write = Write { at: at.clone(), id: write.id, what, options };
        propose_with_lost(&Attempt { write: &write, ..*attempt }, &changes, None, Some(&lost)).await?
    };
    proposal.receipt.descriptions = differences(attempt, &proposal, &lost).await?;
    proposal.receipt.warnings.retain(|warning| warning.rule != rule::HISTORY_GAP);
    proposal.receipt.warnings.extend(about_source(attempt, source, newest, &proposal.receipt.descriptions));
    Ok(proposal)
}

/// Refuses a document that cannot tell what was lost, because finding no stop in it would pass for evidence.
async fn read(
    attempt: &Attempt<'_>,
    source: &LostDocument,
    newest: &Release,
    restored: &[Arc<Index>],
) -> Result<Arc<Index>, WriteError> {
    let at = attempt.write.at.clone();
    let unusable = move |problem: &str| {
        WriteError::from(Conflict::UnusableSource { at: at.clone(), problem: problem.to_owned() })
    };
    let oldest_served = attempt.directory.settled(&attempt.write.at).map_or(0, |settled| settled.version);
    if source.version.is_some_and(|version| version < oldest_served) {
        return Err(unusable("is older than the restored data"));
    }
    let format = source.format.unwrap_or(newest.format);
    let Some(restored) = restored.iter().rfind(|document| document.format() == format).cloned() else {
        return Err(unusable(&format!(
            "has the format {format}, which cannot be compared with the restored document"
        )));
    };
    let content = source.content.clone();
    let index = move || {
        let content =
            if format.is_opaque() { content } else { content.slice_ref(without_byte_order_mark(&content)) };
        if !format.is_opaque() && !formats::check(Format::Json, &content).is_accepted() {
            return Err(unusable("is not JSON"));
        }
        let lost =
            formats::index(format, content).map_err(|error| unusable(&format!("is too large: {error}")))?;
        let mut flags = restored.objects().iter().filter(|object| object.of_type.is_evaluated()).peekable();
        if flags.peek().is_some() && flags.all(|flag| lost.get(&flag.id).is_none()) {
            return Err(unusable("has none of the restored flags, so it may belong to another environment"));
        }
        Ok(Arc::new(lost))
    };
    attempt.documents.run(index).await
}

/// Serves the restored documents under new versions. A paused rollout stays in its stage.
async fn republish(attempt: &Attempt<'_>, newest: &Release, message: &str) -> Result<Proposal, WriteError> {
    let Attempt { directory, documents, write, .. } = *attempt;
    let at = &write.at;
    let document = documents.stored(newest).await?;
    let pace = match directory.running_rollout(at).and(directory.settled(at)) {
        Some(settled) => rollout::Pace::Switch(Box::new(documents.stored(settled).await?)),
        None => rollout::Pace::Now,
    };
    let overrides = Overrides { again: true, reason: message.to_owned(), ..Overrides::default() };
    let expect_version = Some(newest.version);
    let plan =
        directory.plan_publish(at, document.digest, document.format, expect_version, &pace, &overrides)?;
    let mut receipt = Receipt::new(Effect::Released, plan.version);
    receipt.release = Some(attempt.draft_release(&document, plan.version, message.to_owned()));
    let facts = Some(PinCheck::new(attempt.pins().facts(Origin::Objects), directory, at).facts);
    let publish = Mutation::Publish {
        environment: at.clone(),
        document,
        expect_version,
        message: message.to_owned(),
        keep_format: false,
        settled: None,
        pace,
        overrides,
    };
    Ok(Proposal::new(Some(publish), facts, receipt))
}

/// What the `lost` document has beyond the new version. Of a rollout's two documents, it takes the closer one.
async fn differences(
    attempt: &Attempt<'_>,
    proposal: &Proposal,
    lost: &Arc<Index>,
) -> Result<Vec<String>, WriteError> {
    let Some(Mutation::Publish { document, pace, .. }) = &proposal.mutation else { return Ok(Vec::new()) };
    let settled = if let rollout::Pace::Switch(settled) = pace { Some(&**settled) } else { None };
    let mut released = Vec::new();
    for document in settled.into_iter().chain([document]).filter(|it| it.format == lost.format()) {
        released.extend(attempt.documents.index(document).await?);
    }
    let lost = lost.clone();
    let describe_all = move || {
        let compared = released.iter().map(|ours| {
            let is_off_in_both =
                |id: &str| [ours, &lost].iter().all(|it| it.get(id).is_some_and(|flag| flag.is_stopped));
            let mut changed = changed_ids(ours, &lost);
            changed.retain(|it| !(is_off_in_both(&it.id) && differs_only_in_switch(ours, &lost, &it.id)));
            (ours, changed)
        });
        let Some((ours, changed)) = compared.min_by_key(|(_, changed)| changed.len()) else {
            return Ok(Vec::new());
        };
        let first =
            changed.iter().take(MAX_DIFFERENCES).map(|it| describe(ours, &lost, &it.id, None, Values::Shown));
        let others = changed.len().saturating_sub(MAX_DIFFERENCES);
        Ok(first.chain((others > 0).then(|| format!("and {others} more"))).collect())
    };
    attempt.documents.run(describe_all).await
}

fn about_source(
    attempt: &Attempt<'_>,
    source: &LostDocument,
    newest: &Release,
    differences: &[String],
) -> Option<Finding> {
    let at = &attempt.write.at;
    let digest = Digest::of(&source.content);
    let text = if source.version.is_some_and(|version| version <= newest.version) {
        "the source has no lost version: either none was published, or the source has forgotten it in a restart".to_owned()
    } else if digest == newest.digest || differences.is_empty() {
        return None;
    } else {
        let restored =
            attempt.directory.releases(at, 0..Version::MAX).rfind(|it| it.digest == digest)?.version;
        format!(
            "a rollback to version {restored} was lost: repeat it with `meridian rollback {at} --to {restored}`"
        )
    };
    Some(Finding::warning(rule::RESTORE_SOURCE, text))
}
