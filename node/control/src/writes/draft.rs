//! Makes the documents of a change of objects, and describes it. All of this blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use meridian_flags::description::{Values, describe};
use meridian_flags::edits;
use meridian_flags::findings::Finding;
use meridian_flags::objects::{Id, Index, differs_in_value, edit_between};
use meridian_flags::pins::{self, Forms};
use meridian_model::published::{Publication, Published};
use meridian_model::queue::{Intent, ObjectChange};
use meridian_model::{Document, Shown};
use meridian_proto::admin::{Changed, Reached};
use meridian_proto::admin_v2::{Consequence, Elsewhere};
use meridian_serve::objects::words;

/// More than a person reads.
const MAX_DIFF_BYTES: usize = 256 << 10;

/// Unrelated texts take quadratic time, and shared conditions make texts long. The diff ends after this time.
const DIFF_TIMEOUT: Duration = Duration::from_secs(1);

/// Bounds the objects that get words, and the dependents that each of them names.
const MAX_EXPLAINED: usize = 100;

/// A kill switch waits no longer for its words.
const WORDS_TIMEOUT: Duration = Duration::from_millis(250);

/// A dry run returns this many objects as a whole, up to this length each, so that its receipt fits into a message.
const MAX_WHOLE: usize = 20;
const MAX_WHOLE_BYTES: usize = 128 << 10;

/// One document before and after a change.
pub(crate) struct Edited {
    /// As they are served.
    pub(crate) old: Arc<Index>,
    pub(crate) new: Arc<Index>,
    pub(crate) old_authored: Arc<Index>,
    pub(crate) new_authored: Arc<Index>,
    /// How the authors now have each stopped flag that the change concerns.
    pub(crate) published: BTreeMap<Id, Published>,
    pub(crate) document: Document,
    warnings: Vec<Finding>,
}

impl Edited {
    pub(crate) fn new(old: &Forms, pins::Changed { new, warnings, published }: pins::Changed) -> Self {
        Self {
            document: Document::seal(new.served.format(), new.served.document().clone()),
            old: old.served.clone(),
            new: new.served,
            old_authored: old.authored.clone(),
            new_authored: new.authored,
            published,
            warnings,
        }
    }

    /// The old document and the new one.
    pub(super) fn forms(&self) -> [Forms; 2] {
        [(&self.old_authored, &self.old), (&self.new_authored, &self.new)]
            .map(|(authored, served)| Forms { authored: authored.clone(), served: served.clone() })
    }

    /// The two documents in which an object differs. A stop may hide the whole change, which then counts all the same.
    pub(crate) fn sides(&self, id: &str) -> Option<(&Index, &Index)> {
        if self.old.differs(&self.new, id) {
            Some((&self.old, &self.new))
        } else if differs_in_value(&self.old_authored, &self.new_authored, id) {
            Some((&self.old_authored, &self.new_authored))
        } else {
            None
        }
    }

    /// A change that the log has already, with the `document` that it made.
    pub(crate) fn committed(old: Arc<Index>, new: Arc<Index>, document: Document) -> Self {
        let (old_authored, new_authored) = (old.clone(), new.clone());
        Self {
            old,
            new,
            old_authored,
            new_authored,
            published: BTreeMap::new(),
            document,
            warnings: Vec::new(),
        }
    }
}

pub(crate) struct Draft {
    pub(crate) newest: Edited,
    /// During a rollout, the document of the regions that it has not reached.
    pub(crate) settled: Option<Edited>,
    /// The objects that differ in either document.
    pub(crate) changed: Vec<Changed>,
    /// One for each of them, after [`Self::explain`].
    pub(crate) consequences: Vec<Consequence>,
    /// The position of each of them in the request.
    pub(crate) positions: Vec<usize>,
    pub(crate) warnings: Vec<Finding>,
    pub(crate) diff: String,
    pub(crate) targets: Vec<Reached>,
}

/// A draft, with what the request has asked for.
pub(super) struct Derived {
    pub(super) draft: Draft,
    pub(super) changes: Vec<ObjectChange>,
    /// The id of each of the `changes`.
    pub(super) ids: Vec<Id>,
    /// The flags whose stops end, if they have any.
    pub(super) ending: BTreeSet<Id>,
    /// The resumed flags that stay stopped in the settled document.
    pub(super) waiting: Vec<Id>,
    /// The resumed flags that no write has changed since their stop.
    pub(super) uncorrected: Vec<Id>,
    pub(super) publications: Vec<Publication>,
    /// A stop needs an approval, because it could give users something new.
    pub(super) has_doubtful_stop: bool,
}

impl Derived {
    pub(super) fn with_intent(&self, intent: Intent) -> impl Iterator<Item = &Id> {
        self.ids
            .iter()
            .zip(&self.changes)
            .filter(move |(_, change)| change.intent() == intent)
            .map(|(id, _)| id)
    }

    pub(super) fn is_off(&self, id: &str) -> bool {
        self.draft.newest.new.get(id).is_some_and(|object| object.enabled == Some(false))
    }
}

impl Draft {
    pub(crate) fn new(newest: Edited, settled: Option<Edited>, ids: &[Id]) -> Self {
        let (mut changed, mut positions, mut diff, mut left_out) = (Vec::new(), Vec::new(), String::new(), 0);
        let deadline = Instant::now() + DIFF_TIMEOUT;
        for (position, id) in ids.iter().enumerate() {
            let mut documents = [&newest].into_iter().chain(&settled);
            let Some((edited, (old, new))) = documents.find_map(|it| Some((it, it.sides(id)?))) else {
                continue;
            };
            changed.push(Changed { id: id.to_string(), effect: edits::effect(&edited.old, &edited.new, id) });
            positions.push(position);
            let has_time = diff.is_empty() || Instant::now() < deadline;
            match (left_out == 0 && has_time).then(|| unified(old, new, id, deadline)) {
                Some(part) if diff.len() + part.len() <= MAX_DIFF_BYTES => diff += &part,
                _ => left_out += 1,
            }
        }
        if left_out > 0 {
            let _ = writeln!(diff, "@@ too long to show: {left_out} of {} objects @@", changed.len());
        }
        let others = settled
            .iter()
            .flat_map(|settled| &settled.warnings)
            .filter(|found| !newest.warnings.contains(found));
        let warnings = newest.warnings.iter().chain(others).cloned().collect();
        Self {
            newest,
            settled,
            changed,
            consequences: Vec::new(),
            positions,
            warnings,
            diff,
            targets: Vec::new(),
        }
    }

    /// Says what each change means for users. `has_two_groups` says that some regions serve the settled document.
    pub(crate) fn explain(&mut self, is_dry_run: bool, has_two_groups: bool) {
        let deadline = Instant::now() + WORDS_TIMEOUT;
        let explained = self.changed.iter().enumerate().map(|(position, Changed { id, .. })| {
            let mut consequence = Consequence::default();
            let edited @ Edited { old, new, new_authored, .. } = self.edited(id);
            edit_between(old, new, id).as_str().clone_into(&mut consequence.change);
            if position >= MAX_EXPLAINED || position > 0 && Instant::now() > deadline {
                return consequence;
            }
            let (before, after) = edited.sides(id).unwrap_or((old, new));
            consequence.description = describe(before, after, id, None, Values::Shown);
            let words = |edited: &Edited| words::before_and_after(&edited.old, &edited.new, id);
            let here = words(&self.newest);
            if has_two_groups
                && let Some(there) = self.settled.as_ref().map(words)
                && there != here
            {
                let mut elsewhere = Elsewhere::default();
                [elsewhere.before, elsewhere.after] = there;
                consequence.elsewhere = Some(elsewhere);
            }
            [consequence.before, consequence.after] = here;
            let dependents: BTreeSet<_> = new
                .indirectly_to(&[id], |_| true)
                .into_iter()
                .map(|it| &it.from)
                .filter(|from| &***from != id)
                .collect();
            consequence.dependents_total = dependents.len() as u32;
            consequence.dependents = dependents.iter().take(MAX_EXPLAINED).map(ToString::to_string).collect();
            if is_dry_run
                && position < MAX_WHOLE
                && let Some(text) = new_authored.get(id).map(|object| new_authored.text(object))
                && text.len() <= MAX_WHOLE_BYTES
            {
                consequence.text = text.into();
                consequence.rules = words::rules(new, id);
            }
            consequence
        });
        self.consequences = explained.collect();
    }

    /// The newest document in which an object differs.
    pub(crate) fn edited(&self, id: &str) -> &Edited {
        self.documents().filter(|edited| edited.old.differs(&edited.new, id)).last().unwrap_or(&self.newest)
    }

    pub(crate) fn documents(&self) -> impl Iterator<Item = &Edited> {
        self.settled.iter().chain([&self.newest])
    }
}

fn unified(old: &Index, new: &Index, id: &str, deadline: Instant) -> String {
    let text = |index: &Index| index.get(id).map_or_else(String::new, |object| index.text(object) + "\n");
    let name = Shown(id).to_string();
    similar::TextDiff::configure()
        .deadline(deadline)
        .diff_lines(text(old), text(new))
        .unified_diff()
        .header(&name, &name)
        .to_string()
}
