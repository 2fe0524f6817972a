//! Compares two documents, and keeps the result, which is far smaller than their indexes.

use std::sync::Arc;

use meridian_flags::description::{Values, describe};
use meridian_flags::objects::{Id, Index, ObjectValue, changed_ids, edit_between};
use meridian_model::facts::{Action, ChangedIds, ObjectEdit};
use meridian_model::{Digest, Format, Release};

use super::{Error, Objects, words};
use crate::derived::{Charge, Kind, Owner};

/// What a release did to one object.
pub struct Explanation {
    /// `None` if the object has the same value in both documents.
    pub edit: Option<ObjectEdit>,
    /// Who got what before and after.
    pub words: [String; 2],
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Key {
    old: Option<(Format, Digest)>,
    new: (Format, Digest),
}

/// A stop and a plain edit can make the same two documents.
pub(super) type DescriptionKey = (Key, Id, Option<Action>, Values);

impl Key {
    fn of(old: Option<&Release>, new: &Release) -> Self {
        Self { old: old.map(|old| (old.format, old.digest)), new: (new.format, new.digest) }
    }
}

/// `old` is `None` for the first release of an environment. `indexes` are those of the two releases.
impl Objects {
    pub fn cached_changes(&self, old: Option<&Release>, new: &Release) -> Option<Arc<ChangedIds>> {
        self.0.changes.get(&Key::of(old, new))
    }

    /// All ids that `new` has changed.
    pub async fn changes(
        &self,
        old: Option<&Release>,
        new: &Release,
        [before, after]: [Arc<Index>; 2],
    ) -> Result<Arc<ChangedIds>, Error> {
        let make = self.work(move || {
            let first = changed_ids(&before, &after);
            Arc::new(ChangedIds { compared_with: 0, total: first.len() as u32, first })
        });
        self.0.changes.get_or_make(&Key::of(old, new), make).await
    }

    pub fn cached_explanation(
        &self,
        old: Option<&Release>,
        new: &Release,
        id: &Id,
    ) -> Option<Arc<Explanation>> {
        self.0.explanations.get(&(Key::of(old, new), id.clone()))
    }

    pub async fn explain(
        &self,
        old: Option<&Release>,
        new: &Release,
        id: &Id,
        [before, after]: [Arc<Index>; 2],
    ) -> Result<Arc<Explanation>, Error> {
        let key = (Key::of(old, new), id.clone());
        let id = id.clone();
        let make = self.work(move || {
            let is_changed =
                before.differs(&after, &id) && ObjectValue::of(&before, &id) != ObjectValue::of(&after, &id);
            Arc::new(Explanation {
                edit: is_changed.then(|| edit_between(&before, &after, &id)),
                words: words::before_and_after(&before, &after, &id),
            })
        });
        self.0.explanations.get_or_make(&key, make).await
    }

    pub fn cached_description(
        &self,
        old: Option<&Release>,
        new: &Release,
        id: &Id,
        values: Values,
    ) -> Option<Arc<str>> {
        self.0.descriptions.get(&(Key::of(old, new), id.clone(), new.provenance.action(id), values))
    }

    pub async fn describe_change(
        &self,
        old: Option<&Release>,
        new: &Release,
        id: &Id,
        values: Values,
        [before, after]: [Arc<Index>; 2],
    ) -> Result<Arc<str>, Error> {
        let action = new.provenance.action(id);
        let key = (Key::of(old, new), id.clone(), action, values);
        let id = id.clone();
        let make = self.work(move || Arc::<str>::from(describe(&before, &after, &id, action, values)));
        self.0.descriptions.get_or_make(&key, make).await
    }
}

pub(super) fn charge_ids(_: &Key, changed: &Arc<ChangedIds>) -> Charge {
    let bytes = changed.first.iter().map(|changed| 2 * size_of_val(changed) + changed.id.len());
    Charge { owner: Owner::None, kind: Kind::Comparison, bytes: bytes.sum() }
}

pub(super) fn charge_explanation((_, id): &(Key, Id), explanation: &Arc<Explanation>) -> Charge {
    let [before, after] = &explanation.words;
    Charge {
        owner: Owner::None,
        kind: Kind::Comparison,
        bytes: id.len() + before.capacity() + after.capacity(),
    }
}

pub(super) fn charge_description((_, id, ..): &DescriptionKey, description: &Arc<str>) -> Charge {
    Charge { owner: Owner::None, kind: Kind::Comparison, bytes: id.len() + description.len() }
}
