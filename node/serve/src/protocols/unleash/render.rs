//! Renders a document as an SDK asks for it. Most SDKs get the published bytes.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use axum::http::{StatusCode, Uri};
use bytes::Bytes;
use meridian_model::Digest;
use meridian_model::bounds::MAX_DOCUMENT_BYTES;
use meridian_model::document::Hashed;
use meridian_replication::reads::catalog::Served;
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};

use super::delta::{self, Contents, Earlier, Fingerprint, Listing};
use super::no_such_feature;
use crate::http::Refusal;
use crate::render::cache::{Renderings, Variant};
use crate::render::coding::Coding;
use crate::render::event;

/// All that a rendering depends on, besides the document.
#[derive(Clone, Debug, Hash, Serialize)]
pub(super) struct Shape {
    form: Form,
    /// Empty for all projects.
    projects: BTreeSet<String>,
    /// The whole name, in the forms for one feature.
    name_prefix: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
pub(super) enum Form {
    Document,
    /// Has the constraints of each segment in its strategies. An SDK that does not know segments would ignore them,
    /// and pass all users.
    WithoutSegments,
    /// The events of the delta API.
    Delta,
    /// The same as the data of a server-sent event.
    Event,
    /// One feature, without a document around it.
    Feature,
    FeatureWithoutSegments,
}

/// The release that an SDK names, and the others that the node has just served.
#[derive(Clone)]
pub(super) struct Base {
    pub(super) held: Arc<Served>,
    pub(super) others: Vec<Arc<Served>>,
}

#[derive(Deserialize, Serialize)]
struct Document<'a> {
    version: u32,
    features: Vec<Box<RawValue>>,
    #[serde(borrow)]
    segments: Option<Vec<&'a RawValue>>,
}

#[derive(Deserialize)]
pub(super) struct Feature<'a> {
    #[serde(borrow)]
    pub(super) name: Cow<'a, str>,
    pub(super) project: Option<Cow<'a, str>>,
}

#[derive(Deserialize)]
struct Segment {
    id: i64,
    constraints: Vec<Value>,
}

impl Shape {
    /// The filter `tag` has no effect, because features do not carry their tags.
    pub(super) fn new(form: Form, target: &Uri) -> Self {
        let mut shape = Self { form, projects: BTreeSet::new(), name_prefix: String::new() };
        for (name, value) in form_urlencoded::parse(target.query().unwrap_or_default().as_bytes()) {
            // Some libraries write a list as `project[]=a` or `project[0]=a`.
            match name.split('[').next().unwrap_or_default() {
                "project" if !value.is_empty() && value != "*" => shape.projects.extend([value.into_owned()]),
                "namePrefix" => shape.name_prefix = value.into_owned(),
                _ => {}
            }
        }
        shape
    }

    pub(super) fn named(self, name: String) -> Self {
        Self { name_prefix: name, ..self }
    }

    pub(super) async fn cached(
        &self,
        renderings: &Renderings,
        served: &Served,
        coding: Coding,
    ) -> Result<Bytes, Refusal> {
        if self.form == Form::Document && self.projects.is_empty() && self.name_prefix.is_empty() {
            let load = std::future::ready(Ok(served.document.clone()));
            return renderings.coded(served.release.digest, coding, load).await;
        }
        let variant = Variant::Request(Digest::of(json!(self).to_string().as_bytes()));
        let shape = self.clone();
        let text = renderings
            .foreign(served, variant, coding, move |document| Ok(shape.render(&document.plain)?))
            .await?;
        if text.is_empty() && self.is_one_feature() {
            return Err(no_such_feature());
        }
        if text.is_empty() {
            let text = "the features are too large for an SDK that does not know segments";
            let hint = "upgrade the SDK, or send `unleash-client-spec: 4.2.0`";
            return Err(Refusal::new(StatusCode::BAD_REQUEST, text, hint));
        }
        Ok(text)
    }

    /// The events that lead from `base` to the served release. Empty if an SDK is to get all features instead.
    pub(super) async fn cached_changes(
        &self,
        renderings: &Renderings,
        base: &Base,
        served: &Served,
        coding: Coding,
    ) -> Result<Bytes, Refusal> {
        // Versions exceed the 31 bits of an event's id after a restore.
        let id = (served.release.version % (1 << 31)) as u32;
        let variant = Variant::Request(Digest::of(
            json!([self, base.held.release.digest.to_string(), id]).to_string().as_bytes(),
        ));
        let shape = self.clone();
        let (base, new) = (base.clone(), served.clone());
        let render = move |document: &Hashed| {
            Ok(shape.render_changes(&base, &new, &document.plain, id).unwrap_or_default())
        };
        Ok(renderings.foreign(served, variant, coding, render).await?)
    }

    /// `document` has the plain bytes of `new`. `None` if the SDK is to get all features instead.
    fn render_changes(&self, base: &Base, new: &Served, document: &[u8], id: u32) -> Option<Bytes> {
        let listing = Listing::of(document).ok()?;
        new.fingerprints.get_or_init(|| listing.fingerprints());
        let others = base.others.iter().filter_map(|other| fingerprints(other)).collect();
        let earlier = Earlier { held: fingerprints(&base.held)?, others };
        let open_held = || Some(base.held.open().ok()?.plain.clone());
        let changes = delta::changes(&earlier, open_held, &listing, |feature| self.selects(feature), id)?;
        (changes.len() < document.len()).then(|| self.frame(changes))
    }

    fn frame(&self, events: Vec<u8>) -> Bytes {
        if self.form == Form::Event { event::render(&events) } else { events.into() }
    }

    fn select<'a>(&self, document: &'a [u8]) -> serde_json::Result<Document<'a>> {
        let mut document: Document<'_> = serde_json::from_slice(document)?;
        document.features.retain(|feature| {
            serde_json::from_str::<Feature<'_>>(feature.get()).is_ok_and(|feature| self.selects(&feature))
        });
        Ok(document)
    }

    /// Empty if the result would be too large, or if the one feature is missing.
    fn render(&self, document: &[u8]) -> serde_json::Result<Bytes> {
        let Document { version, mut features, segments } = self.select(document)?;
        let mut segments = segments.unwrap_or_default();
        match self.form {
            Form::Document | Form::Feature => {}
            Form::WithoutSegments | Form::FeatureWithoutSegments => {
                let fits = put_in_place(&std::mem::take(&mut segments), &mut features)?;
                if !fits {
                    return Ok(Bytes::new());
                }
            }
            Form::Delta | Form::Event => {
                return Ok(
                    self.frame(delta::hydration(&Contents { features: &features, segments: &segments })?)
                );
            }
        }
        if self.is_one_feature() {
            return Ok(features.first().map(|feature| feature.get().to_owned()).unwrap_or_default().into());
        }
        Ok(serde_json::to_vec(&Document { version, features, segments: Some(segments) })?.into())
    }

    fn selects(&self, feature: &Feature<'_>) -> bool {
        let is_in_project = feature.project.as_deref().is_some_and(|project| self.projects.contains(project));
        let has_name = if self.is_one_feature() {
            feature.name == self.name_prefix
        } else {
            feature.name.starts_with(&self.name_prefix)
        };
        (self.projects.is_empty() || is_in_project) && has_name
    }

    pub(super) fn is_delta(&self) -> bool {
        self.form == Form::Delta
    }

    fn is_one_feature(&self) -> bool {
        matches!(self.form, Form::Feature | Form::FeatureWithoutSegments)
    }
}

/// Opens the document only if no delta has led to it. `None` if it is damaged.
fn fingerprints(served: &Served) -> Option<&[Fingerprint]> {
    if let Some(known) = served.fingerprints.get() {
        return Some(known);
    }
    let made = Listing::of(&served.open().ok()?.plain).ok()?.fingerprints();
    Some(served.fingerprints.get_or_init(|| made))
}

/// Moves the constraints of segments into the strategies that name them. False if they would add more than a
/// document's worth of bytes, because one large segment can be named thousands of times.
fn put_in_place(segments: &[&RawValue], features: &mut [Box<RawValue>]) -> serde_json::Result<bool> {
    let mut by_id = HashMap::new();
    for text in segments {
        let Segment { id, constraints } = serde_json::from_str(text.get())?;
        by_id.insert(id, (constraints, text.get().len()));
    }
    // SDKs pass no user for a segment that they lack.
    let impossible = json!({"contextName": "userId", "operator": "IN", "values": []});
    let missing = (vec![impossible.clone()], impossible.to_string().len());
    let mut added_bytes: usize = 0;
    for text in features {
        let mut feature: Value = serde_json::from_str(text.get())?;
        let strategies = feature.get_mut("strategies").and_then(Value::as_array_mut).into_iter().flatten();
        for strategy in strategies.filter_map(Value::as_object_mut) {
            let Some(Value::Array(ids)) = strategy.remove("segments") else { continue };
            let mut constraints = match strategy.remove("constraints") {
                Some(Value::Array(own)) => own,
                _ => Vec::new(),
            };
            for id in ids {
                let (shared, bytes) = id.as_i64().and_then(|id| by_id.get(&id)).unwrap_or(&missing);
                added_bytes += bytes;
                if added_bytes > MAX_DOCUMENT_BYTES {
                    return Ok(false);
                }
                constraints.extend_from_slice(shared);
            }
            strategy.insert("constraints".to_owned(), constraints.into());
        }
        *text = to_raw_value(&feature)?;
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_model::Format;

    use super::*;
    use crate::render::testing::served;

    fn rendered(form: Form, query: &str, document: &Value) -> Bytes {
        Shape::new(form, &format!("/?{query}").parse().unwrap())
            .render(document.to_string().as_bytes())
            .unwrap()
    }

    /// The delta for the project `web`. The SDK names the first of the `earlier` documents.
    fn changes(earlier: &[&Value], new: &Value) -> Bytes {
        let served = |text: &str| Arc::new(served(Format::Unleash, text, 5));
        let mut others: Vec<_> = earlier.iter().map(|it| served(&it.to_string())).collect();
        let base = Base { held: others.remove(0), others };
        // A delta must be smaller than its document.
        let text = format!("{new}{:999}", "");
        let shape = Shape::new(Form::Delta, &"/?project=web".parse().unwrap());
        shape.render_changes(&base, &served(&text), text.as_bytes(), 7).unwrap_or_default()
    }

    #[test]
    fn unleash_delta_repeats_only_the_recent_stops() {
        let document = |enabled: [bool; 4]| {
            let names = ["stopped", "resumed", "never on", "changed"];
            let features = names
                .iter()
                .zip(enabled)
                .map(|(name, on)| json!({"name": name, "project": "web", "enabled": on}));
            json!({"version": 2, "features": features.collect::<Vec<_>>()})
        };
        let [first, held, new] =
            [[true, false, false, false], [false, true, false, false], [false, true, false, true]]
                .map(document);
        let delta: Value = serde_json::from_slice(&changes(&[&held, &first], &new)).unwrap();
        let names = delta["events"].as_array().unwrap().iter().map(|event| &event["feature"]["name"]);
        assert_eq!(names.collect::<Vec<_>>(), ["stopped", "changed"]);
    }

    #[test]
    fn unleash_filters_select_by_project_and_prefix() {
        let features =
            json!([{"name": "a b", "project": "web"}, {"name": "b", "project": "app"}, {"name": "a"}]);
        for (query, expected) in [
            ("project=*&tag=simple:x", &["a b", "b", "a"][..]),
            ("project=web&project=app", &["a b", "b"]),
            ("project%5B0%5D=app", &["b"]),
            ("namePrefix=a%20", &["a b"]),
            ("namePrefix=a&project=app", &[]),
        ] {
            let text = rendered(Form::Document, query, &json!({"version": 2, "features": features}));
            let document: Value = serde_json::from_slice(&text).unwrap();
            let names =
                document["features"].as_array().unwrap().iter().map(|it| it["name"].as_str().unwrap());
            assert_eq!(names.collect::<Vec<_>>(), expected, "{query}");
        }
    }

    #[test]
    fn unleash_delta_has_only_what_the_sdk_reads_and_lacks() {
        let feature = |name, project, enabled| json!({"name": name, "project": project, "enabled": enabled});
        let segment = |id, name| json!({"id": id, "name": name, "constraints": []});
        let changes = |old: &Value, new: &Value| changes(&[old], new);
        let old = json!({
            "version": 2,
            "features": [
                feature("same", "web", true),
                feature("stop", "web", true),
                feature("moved", "web", true),
                feature("hidden", "app", true),
            ],
            "segments": [segment(1, "a"), segment(2, "b")],
        });
        let mut new = json!({
            "version": 2,
            "features": [feature("stop", "web", false), feature("same", "web", true), feature("moved", "app", true)],
            "segments": [segment(1, "c")],
        });
        let expected = json!({"events": [
            {"eventId": 7, "type": "segment-updated", "segment": segment(1, "c")},
            {"eventId": 7, "type": "feature-updated", "feature": feature("stop", "web", false)},
            {"eventId": 7, "type": "feature-removed", "featureName": "moved", "project": "web"},
            {"eventId": 7, "type": "segment-removed", "segmentId": 2},
        ]});
        assert_eq!(serde_json::from_slice::<Value>(&changes(&old, &new)).unwrap(), expected);

        new["features"][1]["name"] = "stop".into();
        assert_eq!(changes(&old, &new), "", "a name stands twice");
    }

    #[test]
    fn unleash_segments_move_into_strategies_within_a_bound() {
        let document = |ids: Value, shared: &str| {
            let feature = json!({"name": "a", "strategies": [{"segments": ids, "constraints": ["own"]}]});
            json!({"version": 2, "features": [feature], "segments": [{"id": 1, "constraints": [shared]}]})
        };
        let text = rendered(Form::WithoutSegments, "", &document(json!([1, 2]), "shared"));
        let impossible = json!({"contextName": "userId", "operator": "IN", "values": []});
        assert_eq!(
            serde_json::from_slice::<Value>(&text).unwrap()["features"][0]["strategies"],
            json!([{"constraints": ["own", "shared", impossible]}])
        );
        let large = document(vec![1; 100].into(), &"x".repeat(MAX_DOCUMENT_BYTES / 99));
        assert_eq!(rendered(Form::WithoutSegments, "", &large), "");
    }
}
