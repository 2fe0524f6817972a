//! What a new document means for the keys that are bound to target applications.

use std::collections::BTreeSet;

use meridian_flags::findings::Finding;
use meridian_flags::formats;
use meridian_flags::objects::{Index, payload};
use meridian_model::state::Directory;
use meridian_model::{Document, EnvironmentRef, Format, Targets};
use meridian_proto::admin::Reached;

use super::documents::Documents;
use super::{Conflict, Mode, Write, WriteError};
use crate::writes::draft::Draft;

/// Larger documents are reviewed only in a dry run or for bound keys, because an index would slow down their publish.
const MAX_UNASKED_BYTES: usize = 16 << 10;

pub(super) fn reviews_targets(write: &Write, directory: &Directory, format: Format, document: &[u8]) -> bool {
    let has_time = write.options.mode != Mode::Commit || document.len() <= MAX_UNASKED_BYTES;
    has_bound_keys(write, directory) || has_time && formats::may_name_targets(format, document)
}

pub(super) fn has_bound_keys(write: &Write, directory: &Directory) -> bool {
    directory.key_targets(&write.at).next().is_some()
}

/// The warnings about a whole document. Refuses one of which bound keys would get no payload.
pub(super) async fn review_targets(
    documents: &Documents<'_>,
    write: &Write,
    directory: &Directory,
    document: &Document,
) -> Result<Vec<Finding>, WriteError> {
    let at = &write.at;
    let keys = Keys::of(directory, at);
    if document.format.is_opaque() && !keys.bound.is_empty() {
        return Err(WriteError::Invalid(format!(
            "{at} has keys with targets, which cannot read a text: publish it in an environment of its own"
        )));
    }
    let old = match directory.environment(at).and_then(|found| directory.release(at, found.head)) {
        // A release that cannot be read or indexed must not block its own replacement.
        Some(newest) => documents.index_of(newest).await.ok().and_then(Result::ok),
        None => None,
    };
    let Ok(new) = documents.index(document).await? else {
        return if keys.bound.is_empty() { Ok(Vec::new()) } else { Err(Conflict::NoPayloads.into()) };
    };
    documents.run(move || Ok(keys.warnings(old.as_deref(), &new))).await
}

/// The SDK keys of an environment.
pub(super) struct Keys {
    bound: Vec<Targets>,
    /// The targets that have a key.
    pub(super) targets: BTreeSet<String>,
    unbound: u32,
}

impl Keys {
    pub(super) fn of(directory: &Directory, at: &EnvironmentRef) -> Self {
        let bound: Vec<Targets> = directory.key_targets(at).cloned().collect();
        let targets = bound.iter().flat_map(Targets::names).cloned().collect();
        let all = directory.environment(at).map_or(0, |found| found.key_count);
        Self { unbound: all.saturating_sub(bound.len() as u32), bound, targets }
    }

    /// Adds the warnings about targets to a change of objects, and the keys that it reaches. Blocks.
    pub(super) fn review(&self, draft: &mut Draft) {
        let reached =
            draft.documents().flat_map(|edited| payload::reached(&edited.old, &edited.new, &self.targets));
        let reached = reached.collect::<BTreeSet<_>>().into_iter().map(|name| {
            let keys = self.bound.iter().filter(|targets| targets.contains(&name)).count() as u32;
            Reached { name, keys }
        });
        let whole = (self.unbound > 0).then(|| Reached { name: String::new(), keys: self.unbound });
        draft.targets = reached.chain(whole).collect();
        draft.warnings.extend(self.warnings(Some(&draft.newest.old), &draft.newest.new));
    }

    fn warnings(&self, old: Option<&Index>, new: &Index) -> Vec<Finding> {
        [payload::empty_targets(new, &self.targets), payload::pulled_in(old, new, &self.targets)].concat()
    }
}
