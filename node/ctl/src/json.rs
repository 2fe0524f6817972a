//! The JSON output of commands, for the console and the node's HTTP routes.

use meridian_client::proto::admin::{
    ChangeObjectsRequest, ChangeObjectsResponse, ClusterStatusResponse, Diagnosis, Finding,
    GetServiceLevelsResponse, ListObjectsResponse, ListReferencesResponse, LiveEvent, Object, Rollout,
};
use meridian_client::proto::admin_v2::RolloutAdditions;
use serde::Serialize;
use serde_json::Value;

use crate::commands::objects::{change, questions};
use crate::commands::{doctor, events, rollout, slo, status};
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
pub fn objects(answer: ListObjectsResponse) -> Value {
    value(&questions::Objects::from(answer))
}

/// As `meridian object refs`, with the object.
pub fn object(object: Option<Object>, references: ListReferencesResponse) -> Value {
    value(&questions::References::new(object, references))
}

/// As `meridian object set`.
pub fn object_change(request: &ChangeObjectsRequest, answer: ChangeObjectsResponse) -> Value {
    value(&change::Answer::new(request, answer))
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
