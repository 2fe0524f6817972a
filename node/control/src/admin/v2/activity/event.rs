//! What an audit record means to the people of a project.

use meridian_api::released_texts::actor_name;
use meridian_model::Version;
use meridian_model::audit::{DONE, Record, action};
use serde::Serialize;

/// A record that has a row in Activity.
#[derive(Serialize)]
pub(crate) struct Event {
    pub(super) time_ms: u64,
    action: String,
    /// Empty for an ordinary publish, whose descriptions say all.
    pub(super) title: &'static str,
    /// `None` for a record about the whole project, or about a key.
    pub(super) environment: Option<String>,
    /// Who has made the record. The cluster itself is `queue`, `rollout` or `clock`.
    actor: String,
    /// That of the queued change, or else the actor.
    author: String,
    approver: String,
    pub(super) reason: String,
    pub(super) what: String,
    pub(super) change: Option<u64>,
    pub(super) rollout: Option<Version>,
    /// The version that the record has made.
    pub(super) version: Option<Version>,
    /// The first objects of a queued change, or the flags that were stopped or resumed.
    pub(super) ids: Vec<String>,
    pub(super) object_count: u32,
}

impl Event {
    pub(super) fn of(record: Record) -> Option<Self> {
        let title = title(&record)?;
        let Record { time_ms, actor, action, subject, detail, particulars, .. } = record;
        let made = record.after_version.filter(|_| record.after_version > record.before_version);
        let ids = particulars.ids.iter().chain(&particulars.stopped).chain(&particulars.resumed);
        Some(Self {
            time_ms,
            title,
            environment: subject.split_once('/').map(|(_, environment)| environment.to_owned()),
            ids: ids.map(ToString::to_string).collect(),
            object_count: particulars.object_count,
            what: if particulars.is_empty() { detail } else { particulars.what },
            approver: if action == action::APPROVE_QUEUED { actor.clone() } else { particulars.approver },
            author: if particulars.author.is_empty() { actor.clone() } else { particulars.author },
            actor,
            action,
            reason: particulars.reason,
            change: particulars.change,
            rollout: particulars.rollout,
            version: particulars.released_in.or(made),
        })
    }

    /// The names of its people, without the ids of their tokens.
    pub(super) fn people(&self) -> [&str; 3] {
        [&self.author, &self.approver, &self.actor].map(|person| actor_name(person))
    }
}

/// `None` for a refusal, for bookkeeping, for what another record tells, and for tokens, which are the admins' business.
fn title(Record { action, outcome, particulars, .. }: &Record) -> Option<&'static str> {
    if outcome != DONE || particulars.releases_queued {
        return None;
    }
    let is_of_change = particulars.change.is_some();
    Some(match action.as_str() {
        action::PUBLISH | action::PUBLISH_NOW | action::AMEND_PINS if !particulars.stopped.is_empty() => {
            "Stopped"
        }
        action::PUBLISH | action::PUBLISH_NOW | action::AMEND_PINS if !particulars.resumed.is_empty() => {
            "Resumed"
        }
        action::PUBLISH | action::PUBLISH_NOW => "",
        action::ROLLBACK => "Rolled back",
        action::MOVE_POINTER => "Served version changed",
        action::QUEUE_CHANGE => "Queued",
        action::APPROVE_QUEUED => "Approved",
        action::RELEASE_QUEUED if is_of_change && particulars.released_in.is_none() => {
            "Made, without a new version"
        }
        action::RELEASE_QUEUED => "Published from the queue",
        action::DROP_QUEUED => "Dropped",
        action::PAUSE_QUEUE if is_of_change => "Paused",
        action::PAUSE_QUEUE => "Queue paused",
        action::RESUME_QUEUE => "Queue resumed",
        action::SKIP_APPROVAL => "Made without an approval",
        action::BEGIN_STAGE => "Stage begun",
        action::ADVANCE_ROLLOUT => "Stage ended",
        action::PASS_CHECK => "Check passed",
        action::ROLLOUT_VERDICT => "Guard's verdict",
        action::PAUSE_ROLLOUT => "Rollout paused",
        action::RESUME_ROLLOUT => "Rollout resumed",
        action::FINISH_ROLLOUT => "Rollout finished",
        action::ABORT_ROLLOUT => "Rollout aborted",
        action::REVERT_ROLLOUT => "Rollout reverted by a guard",
        action::SUPERSEDE_ROLLOUT => "Rollout superseded",
        action::CHANGE_ID_LIST => "ID list changed",
        action::DELETE_ID_LIST => "ID list deleted",
        action::SET_APPROVALS => "Approvals switched",
        action::USE_ROLLOUT_POLICY => "Rollout policy chosen",
        action::SET_KEPT_RELEASES => "Number of kept versions set",
        action::SET_LARGE_DOCUMENTS => "Large documents switched",
        action::SET_SCHEMA => "Schema set",
        action::REMOVE_SCHEMA => "Schema removed",
        action::REMOVE_PINS => "Pins removed",
        action::ADD_MIRROR => "Mirror added",
        action::PAUSE_MIRROR => "Mirror paused",
        action::RESUME_MIRROR => "Mirror resumed",
        action::REMOVE_MIRROR => "Mirror removed",
        action::CREATE_ENVIRONMENT => "Environment created",
        action::DELETE_ENVIRONMENT => "Environment deleted",
        action::UNDELETE_ENVIRONMENT => "Environment restored",
        action::CREATE_KEY => "SDK key created",
        action::ROTATE_KEY => "SDK key rotated",
        action::REVOKE_KEY => "SDK key revoked",
        action::EXPIRE_KEY => "SDK key expired",
        _ => return None,
    })
}
