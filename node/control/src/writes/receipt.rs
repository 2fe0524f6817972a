//! What a write has done, or in a dry run would do.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_evaluation::Review;
use meridian_flags::findings::Finding;
use meridian_flags::objects::Id;
use meridian_flags::pins::PinHit;
use meridian_model::pin::Pin;
use meridian_model::queue::QueuedChange;
use meridian_model::{Document, Release, RequestId, Version};
use meridian_proto::admin::{Changed, Reached};
use meridian_proto::admin_v2::Consequence;

use super::draft::Edited;
use super::{Kind, Objection, Route, SyncStatus};

/// Further objects get no warning of their own, so that the receipt stays small.
pub(super) const MAX_WARNINGS: usize = 100;

pub(crate) struct Receipt {
    pub(crate) effect: Effect,
    /// The pipeline sets both. A mirror's write and a repeated request have no route.
    pub(crate) kind: Option<Kind>,
    pub(crate) route: Option<Route>,
    /// For a switch during a rollout, the lowest version that a region serves with it.
    pub(crate) release: Option<Arc<Release>>,
    pub(crate) newest_version: Version,
    /// A view with at least this revision shows the write.
    pub(crate) revision: u64,
    pub(crate) warnings: Vec<Finding>,
    pub(crate) pins: Vec<PinHit>,
    /// The stops that the write has made or repeated.
    pub(crate) stops: Vec<Pin>,
    /// The stopped flags that a document has off.
    pub(crate) off_in_document: Vec<Id>,
    /// For a change of objects that changes nothing.
    pub(crate) settled_version: Version,
    pub(crate) schedule: Option<Schedule>,
    /// The environment has no rollout policy, and has not chosen `now`.
    pub(crate) has_no_policy: bool,
    /// These describe a change of objects.
    pub(crate) changed: Vec<Changed>,
    pub(crate) consequences: Vec<Consequence>,
    /// Of a rollback, and in the dry run of a whole document. For a reconciliation, what is still lost.
    pub(crate) descriptions: Vec<String>,
    pub(crate) diff: String,
    pub(crate) targets: Vec<Reached>,
    pub(crate) git_revert: Option<GitRevert>,
    /// Why a mirror's document is not taken. The other fields then describe the switches that have passed.
    pub(crate) hold: Option<SyncStatus>,
    /// Why a rollout goes on despite an abort.
    pub(crate) ignored: Option<String>,
    /// The queued change that the write has made, with its number. That is 0 in a dry run.
    pub(crate) entry: Option<(u64, Arc<QueuedChange>)>,
    /// The ids of the schemas that the write changes.
    pub(crate) changed_schemas: Vec<String>,
    /// Only a plan has any, because they refuse any other write.
    pub(crate) objections: Vec<Objection>,
    /// What the last step reviews. `None` for a kill switch, whose receipt waits for no review.
    pub(super) written: Option<Box<Written>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    Released,
    /// The environment serves this already, or is rolling it out.
    Unchanged,
    Queued(Queued),
    Aborted,
    ListChanged(ListChanged),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Queued {
    pub(crate) behind: Version,
    pub(crate) others: usize,
    /// `None` if the rollout waits for an operator.
    pub(crate) begins_in_s: Option<u64>,
    pub(crate) ticket: RequestId,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ListChanged {
    pub(crate) added: u64,
    pub(crate) removed: u64,
    pub(crate) ids: u64,
    pub(crate) created: bool,
}

/// The rollout that a write begins or joins.
pub(crate) struct Schedule {
    pub(crate) version: Version,
    pub(crate) text: String,
    /// Both are 0 for a switch during a rollout.
    pub(crate) everywhere_in_s: u64,
    pub(crate) blocks_for_s: u64,
}

/// A source's document has none of the changes of the rollout that the source began.
#[derive(Clone, Copy)]
pub(crate) struct GitRevert {
    pub(crate) rollout: Version,
    /// The abort brings back just this document.
    pub(crate) abort_suffices: bool,
}

/// What a write has made, or would make.
pub(super) struct Written {
    pub(super) document: Document,
    /// The objects that a change of objects can affect. `None` for a whole document.
    pub(super) ids: Option<BTreeSet<Id>>,
}

impl Written {
    /// `None` for a format that nodes do not evaluate.
    pub(super) fn whole(document: &Document) -> Option<Box<Self>> {
        Review::covers(document.format).then(|| Box::new(Self { document: document.clone(), ids: None }))
    }

    pub(super) fn objects(edited: &Edited, changed: &[Id]) -> Option<Box<Self>> {
        let mut written = Self::whole(&edited.document)?;
        let users = edited.new.indirectly_to(&changed.iter().map(|id| &**id).collect::<Vec<_>>(), |_| true);
        written.ids = Some(changed.iter().chain(users.into_iter().map(|it| &it.from)).cloned().collect());
        Some(written)
    }
}

impl Receipt {
    pub(super) fn new(effect: Effect, newest_version: Version) -> Self {
        Self {
            effect,
            kind: None,
            route: None,
            release: None,
            newest_version,
            revision: 0,
            warnings: Vec::new(),
            pins: Vec::new(),
            stops: Vec::new(),
            off_in_document: Vec::new(),
            settled_version: 0,
            schedule: None,
            has_no_policy: false,
            changed: Vec::new(),
            consequences: Vec::new(),
            descriptions: Vec::new(),
            diff: String::new(),
            targets: Vec::new(),
            git_revert: None,
            hold: None,
            ignored: None,
            entry: None,
            changed_schemas: Vec::new(),
            objections: Vec::new(),
            written: None,
        }
    }
}
