//! Derives the documents of a change from those of releases.
//!
//! All work waits in the queues of publishes and dry runs, so questions of readers never delay a kill switch.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_model::formats::Options;
use meridian_model::objects::{Change, Id, Index};
use meridian_model::state::Directory;
use meridian_model::{Release, Version};
use meridian_proto::admin::object_change;
use serde_json::Value;
use tonic::{Code, Status};

use super::refusals;
use super::request::Request;
use crate::grpc::admin::caller::Caller;
use crate::grpc::admin::targets::Keys;
use crate::grpc::admin::validation::{Queue, run};
use crate::grpc::{lookup, reason, status};
use crate::objects::Error;
use crate::objects::draft::{Draft, Edited};

/// The releases that a change is made on.
#[derive(Clone, Copy)]
pub(super) struct Bases<'a> {
    /// `None` before the first release.
    pub(super) newest: Option<&'a Arc<Release>>,
    /// During a rollout, the release of the regions that it has not reached.
    pub(super) settled: Option<&'a Arc<Release>>,
    /// The version in which the named objects must be as in the newest.
    pub(super) compared: Option<Version>,
}

impl Caller {
    pub(super) async fn derive(
        &self,
        request: &Request,
        directory: &Directory,
        bases: Bases<'_>,
    ) -> Result<Draft, Status> {
        let Request { at, queue, .. } = request;
        let newest = match (self.base_index(*queue, bases.newest).await?, request.format) {
            (Some(index), Some(format)) if format != index.format() => {
                let text =
                    format!("{at} has the format {}, not {format}: leave the format out", index.format());
                return Err(Status::invalid_argument(text));
            }
            (Some(index), _) => index,
            (None, Some(format)) => Arc::new(Index::empty(format)),
            (None, None) => {
                let text = format!("nothing is published in {at} yet: name the format of its first release");
                return Err(status::because(Code::NotFound, reason::NOTHING_PUBLISHED, text));
            }
        };
        let settled = self.base_index(*queue, bases.settled).await?;
        let compared = self
            .base_index(*queue, bases.compared.and_then(|version| directory.release(at, version)))
            .await?;
        let mut old = BTreeMap::new();
        for &version in &request.old_versions {
            let release = lookup::release(directory, at, version).map_err(|gone| status::refusal(&gone))?;
            old.extend(self.base_index(*queue, Some(&release)).await?.map(|index| (version, index)));
        }
        let [newest_name, settled_name] =
            bases.newest.zip(bases.settled).map_or_else(Default::default, |(newest, settled)| {
                [
                    format!("in version {}, which is being rolled out: ", newest.version),
                    format!("in version {}, from before the rollout: ", settled.version),
                ]
            });
        let id_lists: Vec<_> = directory.id_lists_of(at).map(|(list, _)| list.name.clone()).collect();
        let (changes, based_on, accepted) = (request.changes.clone(), bases.compared, self.accepted.clone());
        // This future is dropped when the client leaves or its deadline passes.
        let waiting = Arc::new(());
        let call = Arc::downgrade(&waiting);
        let keys = Keys::of(directory, &request.at);
        run(self.turn(*queue).await?, move || {
            // With `compared`, an object that was deleted meanwhile is a conflict and not unknown.
            let known: Vec<&Index> =
                [&newest].into_iter().chain(&settled).chain(&compared).map(Arc::as_ref).collect();
            let changes = resolve(changes, &known, &old)?;
            if let Some(version) = based_on {
                let differs =
                    |id: &&Id| compared.as_ref().is_none_or(|compared| compared.differs(&newest, id));
                let ids: Vec<_> = changes.iter().map(|(id, _)| id).filter(differs).collect();
                refusals::conflict(&ids, version, compared.is_some())?;
            }
            let mut until_cancelled = changes.iter().take_while(|_| call.strong_count() > 0);
            if let Some(settled) = &settled
                && let Some((id, _)) =
                    until_cancelled.find(|(id, change)| is_untested(id, change, &newest, settled))
            {
                return Err(refusals::untested(id));
            }
            let options = Options {
                accepted: &accepted,
                id_lists: &id_lists,
                is_cancelled: &|| call.strong_count() == 0,
            };
            let edit = |index, name: &str| {
                Edited::new(index, &changes, options).map_err(|error| refusals::object(error, name))
            };
            let newest = edit(newest, &newest_name)?;
            let mut draft =
                Draft::new(newest, settled.map(|index| edit(index, &settled_name)).transpose()?, &changes);
            keys.review(&mut draft);
            Ok(draft)
        })
        .await
    }

    async fn base_index(
        &self,
        queue: Queue,
        release: Option<&Arc<Release>>,
    ) -> Result<Option<Arc<Index>>, Status> {
        let Some(release) = release else { return Ok(None) };
        let objects = self.shared.access.objects.clone();
        let index = match objects.cached_index((release.format, release.digest)) {
            Some(index) => index,
            None => {
                let (turn, document) = (self.turn(queue).await?, self.stored_document(release).await?);
                run(turn, move || Ok(objects.make_index(&document)?)).await?
            }
        };
        Ok(Some(index.map_err(Error::from)?))
    }
}

fn resolve(
    changes: Vec<(String, object_change::Change)>,
    known: &[&Index],
    old: &BTreeMap<Version, Arc<Index>>,
) -> Result<Vec<(Id, Change)>, Status> {
    let resolved = changes.into_iter().map(|(name, change)| {
        let change = match change {
            object_change::Change::Put(json) => Change::Put(json),
            object_change::Change::Merge(json) => Change::Merge(json),
            object_change::Change::Enabled(on) => Change::Switch(on),
            object_change::Change::Delete(_) => Change::Delete,
            object_change::Change::AsInVersion(version) => Change::AsIn(old[&version].clone()),
        };
        Ok((change.resolve(&name, known).map_err(|error| refusals::object(error, ""))?, change))
    });
    resolved.collect()
}

/// Whether a change may carry text of the document that is being rolled out into all regions.
fn is_untested(id: &str, change: &Change, newest: &Index, settled: &Index) -> bool {
    let value = |index: &Index| serde_json::from_str::<Value>(&index.text(index.get(id)?)).ok();
    match change {
        _ if !settled.differs(newest, id) => false,
        Change::Put(json) => json.trim_ascii() != b"null",
        Change::AsIn(_) => true,
        Change::Merge(json) => match (serde_json::from_slice(json), value(newest), value(settled)) {
            (Ok(patch), Some(newest), Some(settled)) => replaces_changed_list(&patch, &newest, &settled),
            _ => false,
        },
        Change::Switch(_) | Change::Delete => false,
    }
}

/// A merge replaces a list, such as `rules`, as a whole.
fn replaces_changed_list(patch: &Value, newest: &Value, settled: &Value) -> bool {
    match patch {
        Value::Array(items) => !items.is_empty() && newest != settled && patch != settled,
        Value::Object(members) => {
            members.iter().any(|(key, patch)| replaces_changed_list(patch, &newest[key], &settled[key]))
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => false,
    }
}
