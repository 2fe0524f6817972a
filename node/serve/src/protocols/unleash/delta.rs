//! The events of Unleash's delta API, which streams and `GET /api/client/delta` share. An SDK applies all events of one
//! message together.

use std::collections::{BTreeMap, HashSet};

use meridian_flags::objects::STOP_RECORD;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use super::render::Feature;

/// The features and segments that one SDK reads.
pub(super) struct Contents<'a> {
    pub(super) features: &'a [Box<RawValue>],
    pub(super) segments: &'a [&'a RawValue],
}

#[derive(Serialize)]
struct Events<'a> {
    events: Vec<Event<'a>>,
}

#[derive(Serialize)]
struct Event<'a> {
    /// SDKs require it, but resume by their ETag or by the id of the server-sent event.
    #[serde(rename = "eventId")]
    id: u32,
    #[serde(flatten)]
    change: Change<'a>,
}

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "kebab-case", rename_all_fields = "camelCase")]
enum Change<'a> {
    Hydration { features: &'a [Box<RawValue>], segments: &'a [&'a RawValue] },
    FeatureUpdated { feature: &'a RawValue },
    FeatureRemoved { feature_name: &'a str, project: &'a str },
    SegmentUpdated { segment: &'a RawValue },
    SegmentRemoved { segment_id: i32 },
}

#[derive(Deserialize)]
struct Segment {
    id: i32,
}

/// The message that replaces all that an SDK has.
pub(super) fn hydration(Contents { features, segments }: &Contents<'_>) -> serde_json::Result<Vec<u8>> {
    serde_json::to_vec(&Events {
        events: vec![Event { id: 1, change: Change::Hydration { features, segments } }],
    })
}

/// The texts of the features that are stopped in `new`, and were different in `old`.
///
/// A document does not tell a stopped feature from one that was never on, and all of those may be half of its bytes.
pub(super) fn stopped_since<'a>(old: &[Box<RawValue>], new: &'a [Box<RawValue>]) -> Vec<&'a str> {
    let old: HashSet<&str> = old.iter().map(|text| text.get()).collect();
    let is_stopped = |feature: Value| feature["enabled"] == false || feature.get(STOP_RECORD).is_some();
    let changed = new.iter().map(|text| text.get()).filter(|text| !old.contains(text));
    changed.filter(|text| serde_json::from_str(text).is_ok_and(is_stopped)).collect()
}

/// The message that leads from `old` to `new`. `None` if a name or an id stands twice, because SDKs then disagree on
/// which one an event replaces.
///
/// It also has the `repeated` features, because an SDK that fails to apply a message still names its id.
pub(super) fn changes(
    old: &Contents<'_>,
    new: &Contents<'_>,
    repeated: &HashSet<&str>,
    id: u32,
) -> Option<Vec<u8>> {
    let (old_features, new_features) = (by_name(old.features)?, by_name(new.features)?);
    let (old_segments, new_segments) = (by_id(old.segments)?, by_id(new.segments)?);
    let mut changes = Vec::new();
    for (id, segment) in &new_segments {
        if old_segments.get(id).is_none_or(|old| old.get() != segment.get()) {
            changes.push(Change::SegmentUpdated { segment });
        }
    }
    for (name, Named { text, .. }) in &new_features {
        if old_features.get(name).is_none_or(|old| old.text.get() != text.get())
            || repeated.contains(text.get())
        {
            changes.push(Change::FeatureUpdated { feature: text });
        }
    }
    for (name, Named { project, .. }) in &old_features {
        if !new_features.contains_key(name) {
            changes.push(Change::FeatureRemoved { feature_name: name, project });
        }
    }
    for id in old_segments.keys().filter(|id| !new_segments.contains_key(id)) {
        changes.push(Change::SegmentRemoved { segment_id: *id });
    }
    serde_json::to_vec(&Events { events: changes.into_iter().map(|change| Event { id, change }).collect() })
        .ok()
}

struct Named<'a> {
    project: String,
    text: &'a RawValue,
}

fn by_name(features: &[Box<RawValue>]) -> Option<BTreeMap<String, Named<'_>>> {
    let mut by_name = BTreeMap::new();
    for text in features {
        let Feature { name, project } = serde_json::from_str(text.get()).ok()?;
        let project = project.map_or_else(|| "default".to_owned(), String::from);
        by_name.insert(name.into_owned(), Named { project, text });
    }
    (by_name.len() == features.len()).then_some(by_name)
}

fn by_id<'a>(segments: &[&'a RawValue]) -> Option<BTreeMap<i32, &'a RawValue>> {
    let mut by_id = BTreeMap::new();
    for text in segments {
        by_id.insert(serde_json::from_str::<Segment>(text.get()).ok()?.id, *text);
    }
    (by_id.len() == segments.len()).then_some(by_id)
}
