//! Validates a request to change objects, and writes the message of its release.

use std::collections::BTreeSet;

use meridian_model::bounds::MAX_TEXT_BYTES;
use meridian_model::{EnvironmentRef, Format, Version};
use meridian_proto::admin::object_change::Change;
use meridian_proto::admin::{ChangeObjectsRequest, ObjectChange};
use meridian_proto::formats::quoted_id;
use tonic::Status;

use crate::grpc::admin::change::text;
use crate::grpc::admin::validation::Queue;
use crate::grpc::{MAX_OBJECT_CHANGES, lookup};
use crate::objects::draft::Draft;

/// Each version that objects are taken from holds an index in memory.
const MAX_OLD_VERSIONS: usize = 4;

/// Leaves room in a release's message for what was done.
const MAX_MESSAGE_BYTES: usize = MAX_TEXT_BYTES - 128;

pub(super) struct Request {
    pub(super) at: EnvironmentRef,
    pub(super) changes: Vec<(String, Change)>,
    /// The versions that objects are taken from.
    pub(super) old_versions: BTreeSet<Version>,
    pub(super) based_on: Option<Version>,
    pub(super) format: Option<Format>,
    pub(super) queue: Queue,
    pub(super) is_now: bool,
    pub(super) again: bool,
    pub(super) reason: String,
    message: String,
}

impl TryFrom<ChangeObjectsRequest> for Request {
    type Error = Status;

    fn try_from(request: ChangeObjectsRequest) -> Result<Self, Status> {
        let invalid = |text: String| Err(Status::invalid_argument(text));
        if !(1..=MAX_OBJECT_CHANGES).contains(&request.changes.len()) {
            return invalid(format!(
                "the request changes {} objects: name 1 to {MAX_OBJECT_CHANGES}",
                request.changes.len()
            ));
        }
        let (mut changes, mut old_versions) = (Vec::new(), BTreeSet::new());
        for ObjectChange { id, change } in request.changes {
            let Some(change) = change.filter(|change| *change != Change::Delete(false)) else {
                return invalid(format!(
                    "change {} is empty: set put, merge, enabled, delete or as_in_version",
                    changes.len() + 1
                ));
            };
            if let Change::AsInVersion(version) = change {
                old_versions.insert(version);
            }
            changes.push((id, change));
        }
        let is_now = !request.now_reason.is_empty();
        if old_versions.len() > MAX_OLD_VERSIONS {
            return invalid(format!(
                "objects come from {} versions: name {MAX_OLD_VERSIONS} at most",
                old_versions.len()
            ));
        } else if request.message.len() > MAX_MESSAGE_BYTES {
            return invalid(format!(
                "message has {} bytes: at most {MAX_MESSAGE_BYTES} are kept",
                request.message.len()
            ));
        } else if is_now && request.now_reason.trim().is_empty() {
            return invalid("now_reason is blank: say why all regions get the change at once".to_owned());
        }
        Ok(Self {
            at: lookup::environment_name(&request.project, &request.environment)?,
            changes,
            old_versions,
            based_on: Some(request.based_on_version).filter(|version| *version > 0),
            format: Format::from_proto(request.format),
            queue: if request.validate_only { Queue::DryRuns } else { Queue::Publishes },
            is_now,
            again: request.again,
            reason: text("reason", if is_now { request.now_reason } else { request.reason })?,
            message: text("message", request.message)?,
        })
    }
}

impl Request {
    pub(super) fn only_switches(&self) -> bool {
        self.changes.iter().all(|(_, change)| matches!(change, Change::Enabled(_)))
    }

    /// Switching on counts only with `now`, because a job that runs again must not bring a reverted flag back.
    pub(super) fn is_kill_switch(&self) -> bool {
        self.changes.iter().all(|(_, change)| matches!(change, Change::Enabled(on) if self.is_now || !on))
    }

    /// What was done, switches first, and then the operator's words: `gate/checkout off: cart is slow`.
    ///
    /// `meridian apply` recognizes a change of objects by this wording: see `gitops/by_hand.rs` in `meridian-ctl`.
    pub(super) fn message(&self, draft: &Draft) -> String {
        let changes = draft.positions.iter().map(|position| &self.changes[*position].1);
        let mut changes: Vec<_> = changes.zip(&draft.changed).collect();
        changes.sort_by_key(|(change, _)| !matches!(change, Change::Enabled(_)));
        let mut room_bytes = MAX_TEXT_BYTES - self.message.len() - "and 10000 more: ".len();
        let parts = changes.iter().map_while(|(change, changed)| {
            let id = quoted_id(&changed.id);
            let part = match change {
                Change::Enabled(true) => format!("{id} on"),
                Change::Enabled(false) => format!("{id} off"),
                Change::AsInVersion(version) => format!("{id} as in {version}"),
                _ if draft.documents().all(|edited| edited.new.get(&changed.id).is_none()) => {
                    format!("{id} deleted")
                }
                Change::Put(_) | Change::Merge(_) | Change::Delete(_) => format!("{id} set"),
            };
            room_bytes = room_bytes.checked_sub(part.len() + ", ".len())?;
            Some(part)
        });
        let mut parts: Vec<_> = parts.collect();
        if parts.len() < changes.len() {
            parts.push(format!("and {} more", changes.len() - parts.len()));
        }
        let separator = if parts.is_empty() || self.message.is_empty() { "" } else { ": " };
        format!("{}{separator}{}", parts.join(", "), self.message)
    }
}
