//! The result of a change of objects.

use meridian_proto::admin_v2::{Consequence, Effect, Mode, WriteKind, WriteRequest, WriteResponse};
use meridian_proto::{admin, config, rule};
use serde::Serialize;
use serde_json::{Value, json};

use super::{FindingView, Freshness, MetPin, Queued, Release};

/// What `meridian publish` prints, and the fields of the response beside it.
#[derive(Serialize)]
pub struct ChangedObjects {
    pub project: String,
    pub environment: String,
    /// Has only the newest version if nothing changed.
    #[serde(flatten)]
    pub published: Release,
    pub revision: u64,
    pub validate_only: bool,
    pub unchanged: bool,
    pub warnings: Vec<FindingView>,
    pub release: Option<Release>,
    pub changed: Vec<Changed>,
    pub targets: Vec<Value>,
    pub diff: String,
    pub newest_version: u64,
    pub everywhere_in_ms: u64,
    pub blocks_for_ms: u64,
    pub rollout: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pins: Vec<MetPin>,
    #[serde(skip)]
    pub is_stop: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stops: Vec<Stop>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queued: Option<Queued>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub freshness: Option<Freshness>,
}

#[derive(Serialize)]
pub struct Stop {
    pub id: String,
    pub gives: String,
}

#[derive(Serialize)]
pub struct Changed {
    pub id: String,
    pub effect: String,
    #[serde(skip)]
    pub is_added: bool,
    #[serde(skip)]
    pub is_deleted: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub description: String,
    pub before: String,
    pub after: String,
    /// `on` or `off` if the change has moved the switch.
    pub switch: Option<String>,
    /// What the regions get that the running rollout has not reached, if that differs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub elsewhere: Option<Elsewhere>,
    pub dependents: Vec<String>,
    pub dependents_total: u32,
    #[serde(skip_serializing_if = "Value::is_null")]
    pub rules: Value,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub text: String,
}

#[derive(Serialize)]
pub struct Elsewhere {
    pub before: String,
    pub after: String,
}

impl Changed {
    fn new(admin::Changed { id, effect }: admin::Changed, consequence: Consequence) -> Self {
        Self {
            id,
            is_added: consequence.change == "added",
            is_deleted: consequence.change == "deleted",
            effect,
            description: consequence.description,
            before: consequence.before,
            after: consequence.after,
            switch: Some(consequence.change).filter(|change| change == "on" || change == "off"),
            elsewhere: consequence.elsewhere.map(|it| Elsewhere { before: it.before, after: it.after }),
            dependents: consequence.dependents,
            dependents_total: consequence.dependents_total,
            rules: super::parsed(&consequence.rules),
            text: String::from_utf8_lossy(&consequence.text).into_owned(),
        }
    }
}

impl ChangedObjects {
    pub fn new(request: &WriteRequest, response: WriteResponse) -> Self {
        let queued = if response.effect() == Effect::Queued {
            response.queued.clone().map(Queued::from)
        } else {
            None
        };
        let is_stop = response.kind() == WriteKind::Stop;
        let newest = config::Release { version: response.newest_version, ..Default::default() };
        let schedule = response.schedule.unwrap_or_default();
        let mut consequences = response.consequences.into_iter();
        let changed =
            response.changed.into_iter().map(|it| Changed::new(it, consequences.next().unwrap_or_default()));
        let mut view = Self {
            project: request.project.clone(),
            environment: request.environment.clone(),
            published: response.release.clone().unwrap_or(newest).into(),
            revision: response.revision,
            validate_only: request.options.as_ref().is_some_and(|options| options.mode() == Mode::DryRun),
            unchanged: response.release.is_none() && queued.is_none(),
            warnings: response.warnings.into_iter().map(FindingView::from).collect(),
            release: response.release.map(Release::from),
            changed: changed.collect(),
            targets: response
                .targets
                .iter()
                .map(|target| json!({"name": target.name, "keys": target.keys}))
                .collect(),
            diff: response.diff,
            newest_version: response.newest_version,
            everywhere_in_ms: schedule.everywhere_in_ms,
            blocks_for_ms: schedule.blocks_for_ms,
            rollout: schedule.text,
            pins: response.pins.into_iter().map(MetPin::from).collect(),
            is_stop,
            stops: response.stops.into_iter().map(|pin| Stop { id: pin.id, gives: pin.gives }).collect(),
            queued,
            freshness: response.freshness.map(Freshness::from),
        };
        // A node lists each stop, or says why it does not hold. An answer with neither must not pass for a confirmation.
        let explains = |warning: &FindingView| {
            warning.rule.starts_with(rule::STOP_PREFIX) || warning.rule == rule::PIN_FULL
        };
        if view.is_stop
            && view.queued.is_none()
            && view.stops.is_empty()
            && !view.warnings.iter().any(explains)
        {
            view.warnings.insert(0, unconfirmed_stop());
        }
        view
    }
}

fn unconfirmed_stop() -> FindingView {
    let message = "the node does not confirm that all users get the safe value, or that the flag stays stopped: \
                   check it with `meridian flag list`, and stop the flag again";
    FindingView::from(admin::Finding {
        severity: admin::finding::Severity::Warning.into(),
        path: "$".to_owned(),
        rule: rule::STOP_UNGUARDED.to_owned(),
        message: message.to_owned(),
    })
}
