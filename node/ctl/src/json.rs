//! The JSON output of commands, for the console and the node's HTTP routes.

use meridian_client::proto::admin::{
    ClusterStatusResponse, Diagnosis, Finding, GetServiceLevelsResponse, ListReferencesResponse, LiveEvent,
    Rollout,
};
use meridian_client::proto::admin_v2::{
    CompareObjectsResponse, DescribeObjectsResponse, HistoryEntry, RolloutAdditions, TryUserResponse,
    WriteRequest, WriteResponse,
};
use meridian_client::proto::config;
use serde::Serialize;
use serde_json::Value;

use crate::commands::objects::{Freshness, change, copy, list, questions, trial};
use crate::commands::{doctor, events, history, rollout, slo, status};
use crate::error::{FindingView, Kind};

/// As `meridian status`.
pub fn status(answer: ClusterStatusResponse) -> Value {
    value(&status::Status::from(answer))
}

/// As `meridian doctor`.
pub fn diagnoses(diagnoses: Vec<Diagnosis>) -> Value {
    value(&doctor::Diagnoses::from(diagnoses))
}

/// As a line of `meridian events tail`.
pub fn event(event: LiveEvent) -> Value {
    value(&events::LiveEvent::from(event))
}

/// As an item of `meridian rollout status`.
pub fn rollout(rollout: Rollout, additions: Option<&RolloutAdditions>) -> Value {
    value(&rollout::status::Rollout::new(rollout, additions))
}

/// As `meridian object list`.
pub fn objects(answer: DescribeObjectsResponse) -> Value {
    value(&list::Objects::from(answer))
}

/// As `meridian object refs`, with the object if `described` has it.
pub fn object(references: ListReferencesResponse, described: DescribeObjectsResponse) -> Value {
    value(&questions::References::new(references, Some(described)))
}

/// As `meridian object set`.
pub fn object_change(request: &WriteRequest, answer: WriteResponse) -> Value {
    value(&change::Answer::new(request, answer))
}

/// As an item of `meridian flag history`.
pub fn history_entry(entry: HistoryEntry) -> Value {
    value(&history::Entry::from(entry))
}

/// As `meridian flag copy` without an id.
pub fn comparison(answer: CompareObjectsResponse) -> Value {
    value(&copy::Comparison::from(answer))
}

/// As `meridian flag try`.
pub fn trial(answer: TryUserResponse) -> Value {
    value(&trial::Tried::from(answer))
}

/// As in `meridian flag list`.
pub fn freshness(freshness: config::Freshness) -> Value {
    value(&Freshness::from(freshness))
}

/// As a finding of a refused command.
pub fn finding(finding: Finding) -> Value {
    value(&FindingView::from(finding))
}

/// The body of `GET /slo`, as `meridian slo` prints it.
pub fn service_levels(levels: GetServiceLevelsResponse) -> String {
    serde_json::to_string(&slo::ServiceLevels::new(levels, true)).expect("it has no keys but texts")
}

/// The `code` of each error, and the exit code that goes with it.
pub fn errors() -> impl Iterator<Item = (String, u8)> {
    Kind::ALL.into_iter().map(|kind| {
        let name = value(&kind).as_str().unwrap_or_default().to_owned();
        (name, kind.exit_code())
    })
}

fn value(view: &impl Serialize) -> Value {
    serde_json::to_value(view).expect("the keys of a view are texts, and nothing in it fails")
}
