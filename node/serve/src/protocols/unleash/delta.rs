//! The events of Unleash's delta API, which streams and `GET /api/client/delta` share. An SDK applies all events of one
//! message together.

use std::collections::HashSet;
use std::hash::BuildHasher as _;
use std::sync::LazyLock;

use bytes::Bytes;
use foldhash::quality::RandomState;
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

/// All features and segments of a document.
pub(super) struct Listing<'a> {
    features: Vec<(Feature<'a>, &'a RawValue, Fingerprint)>,
    segments: Vec<(i32, &'a RawValue, Fingerprint)>,
}

/// The hashes of a name or an id, and of the text that has it. They let a delta be made without opening earlier documents.
pub(super) type Fingerprint = [u64; 2];

/// The sorted fingerprints of the earlier documents.
pub(super) struct Earlier<'a> {
    /// The one that the SDK names.
    pub(super) held: &'a [Fingerprint],
    /// Those that it may really have, because an SDK that fails to apply a message still names its id.
    pub(super) others: Vec<&'a [Fingerprint]>,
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

impl<'a> Listing<'a> {
    pub(super) fn of(document: &'a [u8]) -> serde_json::Result<Self> {
        #[derive(Deserialize)]
        struct Texts<'a> {
            #[serde(borrow)]
            features: Vec<&'a RawValue>,
            segments: Option<Vec<&'a RawValue>>,
        }
        static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::default);
        let Texts { features, segments } = serde_json::from_slice(document)?;
        let feature = |text: &'a RawValue| {
            let feature: Feature<'_> = serde_json::from_str(text.get())?;
            let fingerprint = [HASHER.hash_one(&feature.name), HASHER.hash_one(text.get())];
            Ok((feature, text, fingerprint))
        };
        let segment = |text: &'a RawValue| {
            let Segment { id } = serde_json::from_str(text.get())?;
            Ok((id, text, [HASHER.hash_one(id), HASHER.hash_one(text.get())]))
        };
        Ok(Self {
            features: features.into_iter().map(feature).collect::<serde_json::Result<_>>()?,
            segments: segments.into_iter().flatten().map(segment).collect::<serde_json::Result<_>>()?,
        })
    }

    /// Sorted.
    pub(super) fn fingerprints(&self) -> Box<[Fingerprint]> {
        let features = self.features.iter().map(|(.., fingerprint)| *fingerprint);
        let mut all: Box<_> =
            features.chain(self.segments.iter().map(|(.., fingerprint)| *fingerprint)).collect();
        all.sort_unstable();
        all
    }
}

/// The message that leads an SDK, which reads the features that `selects` accepts, to the `new` document. It also repeats the
/// recent stops. `open_held` runs only if something may be gone.
///
/// `None` if a name or an id stands twice, because SDKs then disagree on which one an event replaces.
pub(super) fn changes(
    Earlier { held, others }: &Earlier<'_>,
    open_held: impl FnOnce() -> Option<Bytes>,
    new: &Listing<'_>,
    selects: impl Fn(&Feature<'_>) -> bool,
    id: u32,
) -> Option<Vec<u8>> {
    let present = new.fingerprints();
    if [held, &*present].iter().any(|all| all.windows(2).any(|pair| pair[0][0] == pair[1][0])) {
        return None;
    }
    let lacks = |all: &[Fingerprint], fingerprint: &Fingerprint| all.binary_search(fingerprint).is_err();
    let segments = new.segments.iter().filter(|(.., fingerprint)| lacks(held, fingerprint));
    let mut changes: Vec<_> = segments.map(|(_, segment, _)| Change::SegmentUpdated { segment }).collect();
    // The names that the SDK must drop if it has them.
    let is_present = |name: &u64| present.binary_search_by_key(name, |[name, _]| *name).is_ok();
    let mut gone: HashSet<u64> =
        held.iter().map(|[name, _]| *name).filter(|name| !is_present(name)).collect();
    for (feature, text, fingerprint) in &new.features {
        let is_changed = lacks(held, fingerprint);
        let is_recent_stop = || others.iter().any(|other| lacks(other, fingerprint)) && is_stopped(text);
        if !selects(feature) {
            gone.extend(is_changed.then_some(fingerprint[0]));
        } else if is_changed || is_recent_stop() {
            changes.push(Change::FeatureUpdated { feature: text });
        }
    }
    let held_document = if gone.is_empty() { None } else { Some(open_held()?) };
    let old = held_document.as_deref().map(Listing::of).transpose().ok()?;
    for (feature, _, [name, _]) in old.iter().flat_map(|old| &old.features) {
        if gone.contains(name) && selects(feature) {
            let project = feature.project.as_deref().unwrap_or("default");
            changes.push(Change::FeatureRemoved { feature_name: &feature.name, project });
        }
    }
    let segments = old.iter().flat_map(|old| &old.segments).filter(|(_, _, [name, _])| gone.contains(name));
    changes.extend(segments.map(|(id, ..)| Change::SegmentRemoved { segment_id: *id }));
    serde_json::to_vec(&Events { events: changes.into_iter().map(|change| Event { id, change }).collect() })
        .ok()
}

/// A document does not tell a stopped feature from one that was never on.
fn is_stopped(feature: &RawValue) -> bool {
    serde_json::from_str::<Value>(feature.get())
        .is_ok_and(|feature| feature["enabled"] == false || feature.get(STOP_RECORD).is_some())
}
