//! The objects of an environment, and their references.

use meridian_proto::admin::{self, ListReferencesResponse};
use meridian_proto::admin_v2::{Cause, DescribeObjectsResponse, ObjectAdditions, Origin};
use serde::Serialize;
use serde_json::{Value, json};

use super::{Entry, Freshness, Pin, QueuedChange, Release, format_name};

#[derive(Serialize)]
pub struct Object {
    pub id: String,
    pub kind: String,
    pub digest: String,
    pub enabled: Option<bool>,
    pub elsewhere: Option<bool>,
    pub targets: Vec<String>,
    pub referrers: u32,
    /// A string, because the parsers of browsers and scripts round large numbers.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub text: String,
    #[serde(flatten)]
    pub additions: Option<Additions>,
}

#[derive(Serialize)]
pub struct Additions {
    pub name: String,
    pub role: String,
    pub summary: String,
    pub reach: Option<String>,
    pub description: String,
    pub stopped: bool,
    pub needs_stop_value: bool,
    /// The JSON that the flag declares as safe.
    pub safe_value: Option<String>,
    /// Why nodes cannot evaluate it.
    pub fault: Option<String>,
    pub last_change: Option<Entry>,
    /// When an SDK last reported its use.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_used_ms: Option<u64>,
    pub pins: Vec<Pin>,
    #[serde(skip_serializing_if = "Value::is_null")]
    pub rules: Value,
    /// The flags inside an entry of plain JSON.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub nested: Vec<String>,
}

impl From<admin::Object> for Object {
    fn from(object: admin::Object) -> Self {
        let admin::Object { id, kind, digest, enabled, elsewhere, targets, referrers, text } = object;
        let text = String::from_utf8_lossy(&text).into_owned();
        Self { id, kind, digest, enabled, elsewhere, targets, referrers, text, additions: None }
    }
}

impl Object {
    fn new(object: admin::Object, additions: Option<ObjectAdditions>, pins: &[Pin]) -> Self {
        let additions = additions.map(|additions| Additions {
            name: additions.name,
            role: additions.role,
            summary: additions.summary,
            reach: Some(additions.reach).filter(|reach| !reach.is_empty()),
            description: additions.description,
            stopped: additions.stopped,
            needs_stop_value: additions.needs_stop_value,
            safe_value: Some(additions.safe_value).filter(|json| !json.is_empty()),
            fault: Some(additions.fault).filter(|fault| !fault.is_empty()),
            last_change: additions.last_change.map(Entry::from),
            last_used_ms: Some(additions.last_used_ms).filter(|time_ms| *time_ms > 0),
            pins: pins.iter().filter(|pin| pin.id == object.id).cloned().collect(),
            rules: super::parsed(&additions.rules),
            nested: additions.nested,
        });
        Self { additions, ..object.into() }
    }
}

/// What an operator should know about the environment before acting on its objects.
#[derive(Serialize)]
pub struct Surroundings {
    pub format: Option<&'static str>,
    /// `git` or `mirror`, if the environment follows such files.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<&'static str>,
    pub freshness: Option<Freshness>,
    pub rollout: Option<Value>,
    pub pins: Vec<Pin>,
    pub queue: Vec<QueuedChange>,
    pub form: Value,
}

#[derive(Serialize)]
pub struct Objects {
    #[serde(skip)]
    pub version: u64,
    pub release: Option<Release>,
    pub objects: Vec<Object>,
    pub more: bool,
    pub total: u32,
    pub regions: Vec<String>,
    pub kinds: Vec<String>,
    pub targets: Vec<String>,
    pub counts: Vec<Value>,
    pub last_changes_pending: bool,
    pub faults_pending: bool,
    #[serde(flatten)]
    pub surroundings: Surroundings,
}

impl From<DescribeObjectsResponse> for Objects {
    fn from(response: DescribeObjectsResponse) -> Self {
        let base = response.base.unwrap_or_default();
        let environment = response.environment.unwrap_or_default();
        let owner = match environment.source() {
            Origin::Apply => Some("git"),
            Origin::Mirror => Some("mirror"),
            _ => None,
        };
        // Without an owner, edits are the ordinary way to work, and each has a pin.
        let pins = environment.pins.into_iter().filter(|pin| owner.is_some() || pin.cause() != Cause::ByHand);
        let pins: Vec<_> = pins.map(Pin::from).collect();
        let mut additions = response.additions.into_iter();
        let counts =
            response.counts.iter().map(|it| json!({"kind": it.kind, "role": it.role, "count": it.count}));
        Self {
            version: base.release.as_ref().map_or(0, |release| release.version),
            objects: base
                .objects
                .into_iter()
                .map(|object| Object::new(object, additions.next(), &pins))
                .collect(),
            more: base.more,
            total: base.total,
            regions: base.regions,
            kinds: base.kinds,
            targets: base.targets,
            counts: counts.collect(),
            last_changes_pending: response.last_changes_pending,
            faults_pending: response.faults_pending,
            surroundings: Surroundings {
                format: base.release.as_ref().map(|release| format_name(release.format)),
                owner,
                freshness: response.freshness.map(Freshness::from),
                rollout: (response.rollout > 0).then(|| json!({ "version": response.rollout })),
                pins,
                queue: environment.queue.into_iter().map(QueuedChange::from).collect(),
                form: super::parsed(&response.form),
            },
            release: base.release.map(Release::from),
        }
    }
}

#[derive(Serialize)]
pub struct Reference {
    pub from: String,
    pub connection: String,
    pub to: String,
    pub path: String,
}

#[derive(Serialize)]
pub struct References {
    pub release: Option<Release>,
    pub id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub object: Option<Object>,
    pub to_it: Vec<Reference>,
    pub from_it: Vec<Reference>,
    #[serde(flatten)]
    pub surroundings: Option<Surroundings>,
}

impl References {
    pub fn new(answer: ListReferencesResponse, described: Option<DescribeObjectsResponse>) -> Self {
        let mut described = described.map(Objects::from);
        let object =
            described.as_mut().and_then(|it| it.objects.pop()).filter(|object| object.id == answer.id);
        let mut surroundings = described.map(|described| described.surroundings);
        surroundings.iter_mut().for_each(|it| it.pins.retain(|pin| pin.id == answer.id));
        let reference =
            |admin::Reference { from, connection, to, path }| Reference { from, connection, to, path };
        let [to_it, from_it] =
            [answer.to_it, answer.from_it].map(|list| list.into_iter().map(reference).collect());
        Self {
            release: answer.release.map(Release::from),
            id: answer.id,
            object,
            surroundings,
            to_it,
            from_it,
        }
    }
}
