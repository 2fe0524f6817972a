//! Checks a write against the schemas of its environment, and changes those (ADR 0063).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_flags::findings::{Finding, Severity, rule};
use meridian_flags::objects::Index;
use meridian_flags::rules;
use meridian_flags::schemas::{DOCUMENT, Schema, are_portable, subject};
use meridian_model::bounds::{MAX_ALL_SCHEMAS_BYTES, MAX_SCHEMAS};
use meridian_model::facts::{ChangedIds, Origin, SchemaChange};
use meridian_model::pin::names;
use meridian_model::{Document, Format, Mutation, Release};
use meridian_proto::formats::ALL_SCHEMAS_STATE_VERSION;
use meridian_serve::objects;

use super::pins::if_indexed;
use super::proposal::{Attempt, Proposal};
use super::{Conflict, Kind, Objection, WriteError};

/// More would not fit into a refusal.
const MAX_FINDINGS: usize = 10;

/// Has an error for each value that fails a schema, unless `old` has it too or the write changes that schema.
pub(super) async fn check(
    attempt: &Attempt<'_>,
    old: &Release,
    new: &Document,
) -> Result<Vec<Finding>, WriteError> {
    let Attempt { directory, documents, write, .. } = *attempt;
    let is_replaced =
        |id: &str, text: &str| asked_for(attempt, id).is_some_and(|it| it.text.as_deref() != Some(text));
    let schemas = directory.schemas(&write.at).filter(|(id, schema)| !is_replaced(id, &schema.text));
    let mut schemas: Vec<_> = schemas.map(|(id, schema)| (id.to_owned(), schema.text.clone())).collect();
    if schemas.is_empty() || write.only_rolls_back() {
        return Ok(Vec::new());
    }
    let old = if_indexed(attempt.pins().forms(old).await)?.map(|old| old.authored);
    let inherited = inherited(attempt, new).await?;
    schemas.retain(|(id, _)| !inherited.contains(id));
    let new = index(attempt, new).await?;
    let work = move || {
        let is_changed = |id: &str| id == DOCUMENT || old.as_ref().is_none_or(|old| old.differs(&new, id));
        let changed = schemas.iter().filter(|(id, _)| is_changed(id));
        Ok(first(changed.flat_map(|(id, text)| findings(id, text, old.as_deref(), &[&new]))))
    };
    documents.run(work).await
}

/// Removes the schema of a deleted flag when a new flag takes its name. Until then it stays, for a rollback of the deletion.
pub(super) async fn remove_inherited(
    attempt: &Attempt<'_>,
    proposal: &mut Proposal,
) -> Result<(), WriteError> {
    let (Some(Mutation::Publish { document, .. }), Some(facts)) = (&proposal.mutation, &mut proposal.facts)
    else {
        return Ok(());
    };
    for id in inherited(attempt, document).await? {
        let message =
            format!("{} is new, so the schema of the deleted flag of that name is removed", subject(&id));
        proposal.receipt.warnings.push(Finding::warning(rule::SCHEMA_REMOVED, message));
        facts.schemas.push(SchemaChange { id, text: None });
    }
    Ok(())
}

/// The flags that a write creates, and that have a schema which the write does not bring along.
async fn inherited(attempt: &Attempt<'_>, new: &Document) -> Result<BTreeSet<String>, WriteError> {
    let Attempt { directory, documents, write, .. } = *attempt;
    let mut ids: Vec<_> =
        directory.schemas(&write.at).map(|(id, _)| id).filter(|id| *id != DOCUMENT).collect();
    if ids.is_empty() || write.only_rolls_back() || !matches!(write.kind(), Kind::Document | Kind::Edit) {
        return Ok(BTreeSet::new());
    }
    let served = documents.served_indexes(directory).await?;
    ids.retain(|id| served.iter().all(|index| index.get(id).is_none()));
    if ids.is_empty() || served.is_empty() {
        return Ok(BTreeSet::new());
    }
    let new = index(attempt, new).await?;
    ids.retain(|id| new.get(id).is_some() && asked_for(attempt, id).is_none());
    Ok(ids.into_iter().map(str::to_owned).collect())
}

fn asked_for<'a>(attempt: &Attempt<'a>, id: &str) -> Option<&'a SchemaChange> {
    attempt.write.options.schemas.iter().find(|it| it.id == id || names(&it.id, id))
}

/// Adds the write's own schemas to its facts. Each document that regions serve after the write must match them.
pub(super) async fn change(attempt: &Attempt<'_>, proposal: &mut Proposal) -> Result<(), WriteError> {
    let Attempt { directory, documents, write, .. } = *attempt;
    let at = &write.at;
    directory.find_environment(at)?;
    let served = match &proposal.mutation {
        Some(Mutation::Publish { document, .. }) => vec![index(attempt, document).await?],
        _ => attempt.pins().current_forms().await?.into_iter().map(|it| it.authored).collect(),
    };
    let stored = directory.schemas(at).map(|(id, schema)| (id.to_owned(), schema.text.clone())).collect();
    let asked = write.options.schemas.clone();
    let state_version = directory.state_version();
    let (changes, warnings) = documents.run(move || changes(asked, stored, &served, state_version)).await?;
    proposal.receipt.warnings.extend(warnings);
    proposal.receipt.changed_schemas = changes.iter().map(|change| change.id.clone()).collect();
    let facts = proposal.facts.get_or_insert_with(|| attempt.pins().facts(Origin::Objects));
    facts.schemas = changes;
    if proposal.mutation.is_none() {
        // The log takes them only while the checked version is the newest.
        facts.changed.get_or_insert_with(|| ChangedIds::new(directory.head(at), &[]));
    }
    Ok(())
}

/// Those that change something, with the ids of their flags, and the warnings about the served values.
fn changes(
    asked: Vec<SchemaChange>,
    mut stored: BTreeMap<String, Arc<str>>,
    served: &[Arc<Index>],
    state_version: u32,
) -> Result<(Vec<SchemaChange>, Vec<Finding>), WriteError> {
    let invalid = |text: &str| WriteError::Invalid(text.to_owned());
    let mut changes = Vec::new();
    for SchemaChange { id: name, text } in asked {
        let known = stored.keys().find(|id| **id == name || names(&name, id)).cloned();
        let id = match (&text, served.last()) {
            (None, _) => known.ok_or_else(|| invalid(&format!("{} has no schema", subject(&name))))?,
            // The file of a schema may outlast its flag.
            (Some(text), _) if known.is_some_and(|id| *stored[&id] == **text) => continue,
            (Some(_), None) => {
                return Err(invalid("a schema needs values: publish them first, or together with it"));
            }
            (Some(_), Some(_)) if name == DOCUMENT => name,
            (Some(_), Some(newest)) => rules::find(newest, &name)?.to_string(),
        };
        match &text {
            Some(text) => stored.insert(id.clone(), text.as_str().into()),
            None => stored.remove(&id),
        };
        changes.push(SchemaChange { id, text });
        if stored.len() > MAX_SCHEMAS {
            return Err(invalid(&format!("an environment can have {MAX_SCHEMAS} schemas")));
        }
    }
    let all_bytes = stored.values().map(|text| text.len()).sum();
    if all_bytes > MAX_ALL_SCHEMAS_BYTES {
        return Err(invalid(&format!(
            "the schemas of an environment can have {MAX_ALL_SCHEMAS_BYTES} bytes together"
        )));
    }
    let served: Vec<_> = served.iter().map(|index| &**index).collect();
    let set = changes.iter().filter_map(|change| Some((&change.id, change.text.as_ref()?)));
    let found = first(set.clone().flat_map(|(id, text)| findings(id, text, None, &served)));
    let (errors, warnings): (Vec<_>, _) = found.into_iter().partition(|it| it.severity == Severity::Error);
    if !errors.is_empty() {
        return Err(Objection::Schema(errors).into());
    }
    if state_version < ALL_SCHEMAS_STATE_VERSION && !are_portable(set.map(|(_, text)| &**text), all_bytes) {
        return Err(Conflict::SchemaOff.into());
    }
    Ok((changes, warnings))
}

/// The first value of a document that one of these new schemas refuses. This blocks.
pub(super) fn first_error(schemas: &[SchemaChange], document: &Index) -> Option<Finding> {
    let set = schemas.iter().filter_map(|change| Some((&change.id, change.text.as_ref()?)));
    set.flat_map(|(id, text)| findings(id, text, None, &[document])).find(|it| it.severity == Severity::Error)
}

fn findings(id: &str, text: &str, old: Option<&Index>, documents: &[&Index]) -> Vec<Finding> {
    let invalid = |why: &str| {
        vec![Finding::error(rule::SCHEMA_INVALID, format!("the schema of {} is refused: {why}", subject(id)))]
    };
    if id == DOCUMENT && documents.iter().any(|index| index.format() != Format::Json) {
        return invalid("only plain JSON has a schema as a whole, and other formats have one for each flag");
    }
    match Schema::compile(text) {
        Ok(schema) => documents
            .iter()
            .map(|index| schema.check(id, old, index))
            .max_by_key(|found| found.first().map(|it| it.severity))
            .unwrap_or_default(),
        Err(why) => invalid(&why),
    }
}

/// The first errors, or else the first warnings.
fn first(findings: impl Iterator<Item = Finding>) -> Vec<Finding> {
    let mut warnings = Vec::new();
    let errors = findings.filter(|finding| {
        if finding.severity == Severity::Warning && warnings.len() < MAX_FINDINGS {
            warnings.push(finding.clone());
        }
        finding.severity == Severity::Error
    });
    let errors: Vec<_> = errors.take(MAX_FINDINGS).collect();
    if errors.is_empty() { warnings } else { errors }
}

/// The authored form of the write's document. A check that cannot run refuses the write.
async fn index(attempt: &Attempt<'_>, document: &Document) -> Result<Arc<Index>, WriteError> {
    if let Some(authored) = attempt.documents.authored(document) {
        return Ok(authored);
    }
    Ok(attempt.documents.index(document).await?.map_err(objects::Error::from)?)
}
