//! The JSON output of commands, for the console and the node's HTTP routes.

use meridian_proto::admin::{
    ClusterStatusResponse, Diagnosis, Finding, GetServiceLevelsResponse, ListReferencesResponse, LiveEvent,
};
use meridian_proto::admin_v2::{
    CompareObjectsResponse, DescribeObjectsResponse, HistoryEntry, Origin, TryUserResponse, WriteRequest,
    WriteResponse,
};
use meridian_proto::config;
use serde::Serialize;
use serde_json::Value;

use crate::rollouts::DescribedRollout;
use crate::{released_texts, views};

/// As `meridian status`.
pub fn status(answer: ClusterStatusResponse) -> Value {
    value(&views::Status::from(answer))
}

/// As `meridian doctor`.
pub fn diagnoses(diagnoses: Vec<Diagnosis>) -> Value {
    value(&views::Diagnoses::from(diagnoses))
}

/// As a line of `meridian events tail`.
pub fn event(event: LiveEvent) -> Value {
    value(&views::LiveEvent::from(event))
}

/// As an item of `meridian rollout status`.
pub fn rollout(rollout: DescribedRollout) -> Value {
    value(&views::Rollout::from(rollout))
}

/// As `meridian object list`.
pub fn objects(answer: DescribeObjectsResponse) -> Value {
    value(&views::Objects::from(answer))
}

/// As `meridian object refs`, with the object if `described` has it.
pub fn object(references: ListReferencesResponse, described: DescribeObjectsResponse) -> Value {
    value(&views::References::new(references, Some(described)))
}

/// As `meridian object set`.
pub fn object_change(request: &WriteRequest, answer: WriteResponse) -> Value {
    value(&views::ChangedObjects::new(request, answer))
}

/// As an item of `meridian flag history`, with the part of the message that the operator wrote.
pub fn history_entry(entry: HistoryEntry) -> Value {
    let is_of_objects = entry.origin() == Origin::Objects;
    let entry = views::Entry::from(entry);
    let message = entry.release.message.as_str();
    let mut json = value(&entry);
    json["operator_message"] =
        if is_of_objects { released_texts::operator_message(message) } else { message }.into();
    json
}

/// As `meridian flag copy` without an id.
pub fn comparison(answer: CompareObjectsResponse) -> Value {
    value(&views::Comparison::from(answer))
}

/// As `meridian flag try`.
pub fn trial(answer: TryUserResponse) -> Value {
    value(&views::Tried::from(answer))
}

/// As in `meridian flag list`.
pub fn freshness(freshness: config::Freshness) -> Value {
    value(&views::Freshness::from(freshness))
}

/// As a finding of a refused command.
pub fn finding(finding: Finding) -> Value {
    value(&views::FindingView::from(finding))
}

/// The body of `GET /slo`, as `meridian slo` prints it.
pub fn service_levels(levels: GetServiceLevelsResponse) -> String {
    serde_json::to_string(&views::ServiceLevels::new(levels, true)).expect("it has no keys but texts")
}

fn value(view: &impl Serialize) -> Value {
    serde_json::to_value(view).expect("the keys of a view are texts, and nothing in it fails")
}
