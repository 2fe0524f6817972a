//! Tells what an audit record has changed. The words come from the history, so that the hashed records stay as they are.

use meridian_api::{released_texts, views};
use meridian_client::{Client, Error};
use meridian_model::audit::{DONE, action};
use meridian_proto::admin::AuditRecord;
use meridian_proto::admin_v2::{HistoryEntry, HistoryRequest, Origin};

/// These make no release, but change what is served, or when.
const OTHER_CHANGES: [&str; 10] = [
    action::FINISH_ROLLOUT,
    action::PAUSE_ROLLOUT,
    action::RESUME_ROLLOUT,
    action::QUEUE_CHANGE,
    action::DROP_QUEUED,
    action::CHANGE_ID_LIST,
    action::DELETE_ID_LIST,
    action::DELETE_ENVIRONMENT,
    action::UNDELETE_ENVIRONMENT,
    action::MOVE_POINTER,
];

pub(super) struct Change {
    /// Of the first changed objects.
    pub(super) descriptions: Vec<String>,
    /// The same in one line, with the number of the others.
    pub(super) summary: String,
    /// A message for people.
    pub(super) text: String,
}

impl Change {
    /// `None` if the record is about something else, such as a key or a refusal.
    pub(super) fn of(record: &AuditRecord, release: Option<HistoryEntry>) -> Option<Self> {
        let AuditRecord { subject, actor, action, detail, .. } = record;
        if record.outcome != DONE || version(record).is_none() && !OTHER_CHANGES.contains(&action.as_str()) {
            return None;
        }
        let Some(entry) = release else {
            let text = joined(&[&format!("{subject}: {action}, by {actor}"), detail]);
            return Some(Self { descriptions: Vec::new(), summary: String::new(), text });
        };
        let is_of_objects = entry.origin() == Origin::Objects;
        let entry = views::Entry::from(entry);
        let message = entry.release.message.as_str();
        let message = if is_of_objects { released_texts::operator_message(message) } else { message };
        let reason = if message.contains(&entry.reason) { "" } else { &entry.reason };
        let summary = entry.changes();
        let what = if summary.is_empty() { "a new document" } else { &summary };
        let fact = format!("{subject}: {what} ({action}, version {}), by {actor}", entry.release.version);
        // The reason of a guard may quote a client's error, and that may quote the config.
        let text = if action == action::REVERT_ROLLOUT { fact } else { joined(&[&fact, message, reason]) };
        Some(Self { descriptions: entry.descriptions, summary, text })
    }
}

/// The release that a record has made. `None` if it has made none, or if that one is gone.
pub(super) async fn release(client: &Client, record: &AuditRecord) -> Result<Option<HistoryEntry>, Error> {
    let Some(((project, environment), version)) = record.subject.split_once('/').zip(version(record)) else {
        return Ok(None);
    };
    let mut request = HistoryRequest::default();
    project.clone_into(&mut request.project);
    environment.clone_into(&mut request.environment);
    request.before_version = version.saturating_add(1);
    request.limit = 1;
    request.with_descriptions = true;
    let entry = client.history(request).await?.entries.pop();
    Ok(entry.filter(|entry| entry.release.as_ref().is_some_and(|release| release.version == version)))
}

fn version(record: &AuditRecord) -> Option<u64> {
    record.after_version.filter(|_| record.after_version > record.before_version)
}

fn joined(parts: &[&str]) -> String {
    Vec::from_iter(parts.iter().copied().filter(|part| !part.is_empty())).join(": ")
}
