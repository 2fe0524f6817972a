//! Answers the three questions about objects from an index. An answer is complete, or it fails.

use std::collections::BTreeSet;

use meridian_flags::objects::{self, Connection, Id, Index, Object, ObjectError, Reference, Type};
use meridian_flags::rules;
use meridian_model::Shown;
use meridian_proto::admin::{
    self, GetObjectsRequest, GetObjectsResponse, ListObjectsRequest, ListObjectsResponse,
    ListReferencesRequest, ListReferencesResponse,
};
use prost::Message;

use super::answers::Question;
use super::{Query, QuestionError};

const DEFAULT_PAGE_SIZE: usize = 200;

/// Also bounds the kinds and targets that a list offers as filters.
pub const MAX_PAGE_SIZE: usize = 1_000;

/// Released clients take messages of 16 MiB.
pub const MAX_ANSWER_BYTES: usize = 15 << 20;

impl Question for ListObjectsRequest {
    const QUERY: Query = Query::List;
    type Answer = ListObjectsResponse;

    fn answer(&self, index: &Index, mentions: &mut Vec<Id>) -> Result<Self::Answer, QuestionError> {
        mentions.extend(Type::NAMED.map(|of_type| of_type.id("*")));
        let takes = filter(self, index)?;
        let matches: Vec<_> = index.objects().iter().filter(|object| takes(object)).collect();
        list(self, index, &matches, matches.partition_point(|object| *object.id <= *self.after))
    }
}

/// Whether an object passes the filters of a request.
pub(super) fn filter(
    request: &ListObjectsRequest,
    index: &Index,
) -> Result<impl Fn(&Object) -> bool, QuestionError> {
    let ListObjectsRequest { kind, enabled, target, .. } = request;
    let of_type = one_of("type", &request.r#type, &Type::NAMED, Type::as_str)?;
    let contains = request.contains.to_lowercase();
    Ok(move |object: &Object| {
        of_type.is_none_or(|of_type| of_type == object.of_type)
            && (kind.is_empty() || *object.kind == **kind)
            && (enabled.is_none() || *enabled == object.enabled)
            && (contains.is_empty() || object.id.to_lowercase().contains(&contains))
            && (target.is_empty() || index.targets(&object.id).any(|named| named == target))
    })
}

/// The page of `matches` after the first `skipped`.
pub(super) fn list(
    request: &ListObjectsRequest,
    index: &Index,
    matches: &[&Object],
    skipped: usize,
) -> Result<ListObjectsResponse, QuestionError> {
    let limit = page(if request.limit == 0 { DEFAULT_PAGE_SIZE } else { request.limit as usize })?;
    let following = matches.get(skipped..).unwrap_or_default();
    let first = |names: BTreeSet<&str>| names.into_iter().take(MAX_PAGE_SIZE).map(str::to_owned).collect();
    Ok(ListObjectsResponse {
        objects: following.iter().take(limit).map(|object| summary(index, object)).collect(),
        more: following.len() > limit,
        total: matches.len() as u32,
        kinds: first(index.objects().iter().map(|object| &*object.kind).collect()),
        targets: first(
            index.references().iter().filter_map(|found| found.to.strip_prefix("target/")).collect(),
        ),
        ..Default::default()
    })
}

impl Question for GetObjectsRequest {
    const QUERY: Query = Query::Get;
    type Answer = GetObjectsResponse;

    fn answer(&self, index: &Index, mentions: &mut Vec<Id>) -> Result<Self::Answer, QuestionError> {
        page(self.ids.len())?;
        let mut remaining_bytes = MAX_ANSWER_BYTES;
        let objects = self.ids.iter().map(|name| {
            let id = find(index, name, mentions)?;
            let object = index.get(&id).expect("the id was resolved in this index");
            let text = index.text(object).into();
            // Only the resolved id has the label that tells namesakes apart.
            fit(admin::Object { id: id.to_string(), text, ..summary(index, object) }, &mut remaining_bytes)
        });
        Ok(GetObjectsResponse { release: None, objects: objects.collect::<Result<_, _>>()? })
    }
}

impl Question for ListReferencesRequest {
    const QUERY: Query = Query::References;
    type Answer = ListReferencesResponse;

    fn answer(&self, index: &Index, mentions: &mut Vec<Id>) -> Result<Self::Answer, QuestionError> {
        let connection = one_of("connection", &self.connection, &Connection::ALL, Connection::as_str)?;
        let takes =
            |reference: &Reference| connection.is_none_or(|connection| connection == reference.connection);
        let id = match find(index, &self.id, mentions) {
            // Targets, lists and missing objects exist only as the ends of references.
            Err(ObjectError::Unknown(_)) => {
                resolve(&self.id, mentions, |id| index.references_to(id).next().is_some())
            }
            found => found,
        }?;
        let (to_it, from_it) = if self.indirect {
            let (to_it, from_it) = (index.indirectly_to(&[&id], takes), index.indirectly_from(&[&id], takes));
            mentions.extend(to_it.iter().map(|reference| reference.from.clone()));
            mentions.extend(from_it.iter().map(|reference| reference.to.clone()));
            (to_it, from_it)
        } else {
            let from_it = index.references_from(&id).iter().filter(|found| takes(found));
            (index.references_to(&id).filter(|found| takes(found)).collect(), from_it.collect())
        };
        let mut remaining_bytes = MAX_ANSWER_BYTES;
        let (to_it, from_it) = (listed(to_it, &mut remaining_bytes)?, listed(from_it, &mut remaining_bytes)?);
        Ok(ListReferencesResponse { release: None, to_it, from_it, id: id.to_string() })
    }
}

/// A segment's own name mentions all ids, because any other segment could take that name.
fn find(index: &Index, name: &str, mentions: &mut Vec<Id>) -> Result<Id, ObjectError> {
    resolve(name, mentions, |id| index.get(id).is_some()).or_else(|_| {
        mentions.extend(Type::NAMED.map(|of_type| of_type.id("*")));
        rules::find(index, name)
    })
}

/// A bare name mentions each id that it could stand for, because another object would make it ambiguous.
fn resolve(name: &str, mentions: &mut Vec<Id>, exists: impl Fn(&str) -> bool) -> Result<Id, ObjectError> {
    mentions.push(name.into());
    if !exists(name) {
        mentions.extend(Type::NAMED.map(|of_type| of_type.id(name)));
    }
    objects::resolve(name, exists)
}

pub(super) fn summary(index: &Index, object: &Object) -> admin::Object {
    let mut referrers: Vec<_> = index.references_to(&object.id).map(|reference| &reference.from).collect();
    referrers.dedup();
    admin::Object {
        id: object.id.to_string(),
        kind: object.kind.to_string(),
        digest: object.digest.to_hex(),
        enabled: object.enabled,
        targets: index.targets(&object.id).map(str::to_owned).collect(),
        referrers: referrers.len() as u32,
        ..Default::default()
    }
}

/// Sorted, because the order in the document can change without affecting an id.
fn listed(
    mut references: Vec<&Reference>,
    remaining_bytes: &mut usize,
) -> Result<Vec<admin::Reference>, QuestionError> {
    references.sort_by_key(|&found| (&found.from, &found.to, found.path.len(), &found.path));
    let listed = references.into_iter().map(|Reference { from, connection, to, path }| {
        let [from, connection, to, path] = [&**from, connection.as_str(), to, path].map(str::to_owned);
        fit(admin::Reference { from, connection, to, path }, remaining_bytes)
    });
    listed.collect()
}

pub fn fit<M: Message>(item: M, remaining_bytes: &mut usize) -> Result<M, QuestionError> {
    *remaining_bytes = remaining_bytes.checked_sub(item.encoded_len()).ok_or(QuestionError::TooLarge)?;
    Ok(item)
}

pub fn page(objects: usize) -> Result<usize, QuestionError> {
    if objects > MAX_PAGE_SIZE {
        return Err(QuestionError::Invalid(format!(
            "{objects} objects are asked for: ask for {MAX_PAGE_SIZE} at most"
        )));
    }
    Ok(objects)
}

/// Parses an optional filter. A misspelt one is refused, because its empty answer would look like a fact.
pub(super) fn one_of<T: Copy>(
    what: &str,
    given: &str,
    all: &[T],
    name: fn(T) -> &'static str,
) -> Result<Option<T>, QuestionError> {
    let found = all.iter().copied().find(|known| name(*known) == given);
    if found.is_none() && !given.is_empty() {
        let known: Vec<_> = all.iter().copied().map(name).collect();
        return Err(QuestionError::Invalid(format!(
            "{what} {} is unknown: use one of {}",
            Shown(given),
            known.join(", ")
        )));
    }
    Ok(found)
}
