//! Checks a write against the schemas of its environment, and changes those (ADR 0063).

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_flags::findings::{Finding, rule};
use meridian_flags::objects::Index;
use meridian_flags::rules;
use meridian_flags::schemas::{DOCUMENT, Schema, subject};
use meridian_model::bounds::{MAX_ALL_SCHEMAS_BYTES, MAX_SCHEMAS};
use meridian_model::facts::{ChangedIds, Origin, SchemaChange};
use meridian_model::pin::names;
use meridian_model::{Document, Format, Mutation, Release};
use meridian_proto::formats::PENDING_STATE_VERSION;
use meridian_serve::objects;

use super::attempt::{Attempt, Prepared};
use super::{Conflict, WriteError};

/// More would not fit into a refusal.
const MAX_FINDINGS: usize = 10;

/// Refuses the values that fail a schema, unless `old` has them too or the write changes that schema.
pub(super) async fn check(attempt: &Attempt<'_>, old: &Release, new: &Document) -> Result<(), WriteError> {
    let Attempt { directory, documents, write, .. } = *attempt;
    let is_replaced = |id: &str| write.options.schemas.iter().any(|it| it.id == id || names(&it.id, id));
    let schemas = directory.schemas(&write.at).filter(|(id, _)| !is_replaced(id));
    let schemas: Vec<_> = schemas.map(|(id, schema)| (id.to_owned(), schema.text.clone())).collect();
    if schemas.is_empty() || write.only_rolls_back() {
        return Ok(());
    }
    let (old, new) = (documents.index_of(old).await?.ok(), index(attempt, new).await?);
    let work = move || {
        let is_changed = |id: &str| id == DOCUMENT || old.as_ref().is_none_or(|old| old.differs(&new, id));
        let changed = schemas.iter().filter(|(id, _)| is_changed(id));
        refuse(changed.flat_map(|(id, text)| findings(id, text, old.as_deref(), &[&new])))
    };
    documents.run(work).await
}

/// Adds the write's own schemas to its facts. Each document that regions serve after the write must match them.
pub(super) async fn change(attempt: &Attempt<'_>, prepared: &mut Prepared) -> Result<(), WriteError> {
    let Attempt { directory, documents, write, .. } = *attempt;
    let at = &write.at;
    directory.find_environment(at)?;
    if directory.state_version() < PENDING_STATE_VERSION {
        return Err(Conflict::PlansOff.into());
    }
    let served = match &prepared.mutation {
        Some(Mutation::Publish { document, .. }) => vec![index(attempt, document).await?],
        _ => documents.served_indexes(directory).await?,
    };
    let stored = directory.schemas(at).map(|(id, schema)| (id.to_owned(), schema.text.clone())).collect();
    let asked = write.options.schemas.clone();
    let changes = documents.run(move || changes(asked, stored, &served)).await?;
    prepared.receipt.changed_schemas = changes.iter().map(|change| change.id.clone()).collect();
    prepared.facts = prepared.facts.take().or_else(|| attempt.pins().facts(Origin::Objects));
    if let Some(facts) = &mut prepared.facts {
        facts.schemas = changes;
        if prepared.mutation.is_none() {
            // The log takes them only while the checked version is the newest.
            facts.changed.get_or_insert_with(|| ChangedIds::new(directory.head(at), &[]));
        }
    }
    Ok(())
}

/// Those that change something, with the ids of their flags.
fn changes(
    asked: Vec<SchemaChange>,
    mut stored: BTreeMap<String, Arc<str>>,
    served: &[Arc<Index>],
) -> Result<Vec<SchemaChange>, WriteError> {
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
            (Some(_), Some(newest)) => rules::find(newest, &name)
                .map_err(|error| WriteError::Object { error, document: String::new() })?
                .to_string(),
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
    if stored.values().map(|text| text.len()).sum::<usize>() > MAX_ALL_SCHEMAS_BYTES {
        return Err(invalid(&format!(
            "the schemas of an environment can have {MAX_ALL_SCHEMAS_BYTES} bytes together"
        )));
    }
    let served: Vec<_> = served.iter().map(|index| &**index).collect();
    let set = changes.iter().filter_map(|change| Some((&change.id, change.text.as_ref()?)));
    refuse(set.flat_map(|(id, text)| findings(id, text, None, &served)))?;
    Ok(changes)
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
            .find(|it| !it.is_empty())
            .unwrap_or_default(),
        Err(why) => invalid(&why),
    }
}

fn refuse(findings: impl Iterator<Item = Finding>) -> Result<(), WriteError> {
    let findings: Vec<_> = findings.take(MAX_FINDINGS).collect();
    if findings.is_empty() { Ok(()) } else { Err(WriteError::Schema(findings)) }
}

/// A check that cannot run refuses the write.
async fn index(attempt: &Attempt<'_>, document: &Document) -> Result<Arc<Index>, WriteError> {
    Ok(attempt.documents.index(document).await?.map_err(objects::Error::from)?)
}
