//! Tells what an audit record has changed. The words come from the history, so that the hashed records stay as they are.

use meridian_api::{released_texts, views};
use meridian_client::{Client, Error};
use meridian_model::audit::{DONE, action};
use meridian_proto::admin::AuditRecord;
use meridian_proto::admin_v2::{HistoryEntry, HistoryRequest, Origin};

/// The actor of the steps that a rollout takes by itself.
const ROLLOUT_ACTOR: &str = "rollout";

/// How a message names an action that changes what is served, or when, and makes no release.
fn event(action: &str) -> Option<&'static str> {
    Some(match action {
        action::FINISH_ROLLOUT => "the rollout has finished",
        action::PAUSE_ROLLOUT => "the rollout was paused",
        action::RESUME_ROLLOUT => "the rollout continues",
        action::QUEUE_CHANGE => "a change was queued",
        action::DROP_QUEUED => "a queued change was dropped",
        action::CHANGE_ID_LIST => "an ID list was changed",
        action::DELETE_ID_LIST => "an ID list was deleted",
        action::DELETE_ENVIRONMENT => "the environment was deleted",
        action::UNDELETE_ENVIRONMENT => "the environment was restored",
        action::MOVE_POINTER => "the served version was changed",
        _ => return None,
    })
}

/// How a message names an action that makes a release, unless that is an ordinary change.
fn occasion(action: &str) -> &'static str {
    match action {
        action::ROLLBACK => "rolled back; ",
        action::ABORT_ROLLOUT => "the rollout was aborted; ",
        action::REVERT_ROLLOUT => "the rollout was reverted; ",
        _ => "",
    }
}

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
        if record.outcome != DONE {
            return None;
        }
        let by = if actor == ROLLOUT_ACTOR { String::new() } else { format!(", by {actor}") };
        let Some(entry) = release else {
            let what = match version(record) {
                Some(version) => format!("{}a new document (version {version})", occasion(action)),
                None => event(action)?.to_owned(),
            };
            let text = joined(&[&format!("{subject}: {what}{by}"), detail]);
            return Some(Self { descriptions: Vec::new(), summary: String::new(), text });
        };
        let is_of_objects = entry.origin() == Origin::Objects;
        let entry = views::Entry::from(entry);
        let message = entry.release.message.as_str();
        let message = if is_of_objects { released_texts::operator_message(message) } else { message };
        let reason = if message.contains(&entry.reason) { "" } else { &entry.reason };
        let summary = entry.changes();
        let what = if !summary.is_empty() {
            summary.clone()
        } else if entry.is_staged {
            format!("a new document; {}", views::STAGED)
        } else {
            "a new document".to_owned()
        };
        let fact = format!("{subject}: {}{what} (version {}){by}", occasion(action), entry.release.version);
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
    if record.after_version > record.before_version { record.after_version } else { None }
}

fn joined(parts: &[&str]) -> String {
    parts.iter().copied().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(": ")
}
