//! Decompresses and parses a batch of SDK events in bounded memory.
//!
//! The parser reads only the fields that the node counts or shows.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, Read};

use axum::http::HeaderMap;
use axum::http::header::CONTENT_ENCODING;
use bytes::Bytes;
use flate2::read::GzDecoder;
use meridian_proto::admin::live_event::Kind;
use serde::de::{Deserializer, SeqAccess, Visitor};
use serde::{Deserialize, de};
use serde_json::value::RawValue;

use crate::render::coding::Coding;

pub mod parts;

/// Bounds a batch as it is sent, and a report of Unleash's SDKs after decompression.
pub const BATCH_BYTES: usize = 8 << 20;

pub(crate) const MAX_BATCH_EVENTS: usize = 10_000;

/// Each line of a sink repeats this much of the metadata at most. That of Statsig's SDKs has under 600 bytes.
pub(super) const MAX_METADATA_BYTES: usize = 2 << 10;

/// About what a sink's line adds to an event: its environment, time and session.
const LINE_BYTES: usize = 128;

#[derive(Debug, thiserror::Error)]
pub enum BatchError {
    #[error("content-encoding {0:?} is not understood")]
    Encoding(String),
    #[error("the body cannot be opened as {}", .encoding.name())]
    Packed { encoding: Coding, source: io::Error },
    /// Also stops a decompression bomb.
    #[error("the batch is larger than {max_bytes} bytes")]
    TooLarge { max_bytes: usize },
    #[error("the body is not a batch of events: {0}")]
    Json(#[from] serde_json::Error),
}

impl Coding {
    pub fn of(headers: &HeaderMap) -> Result<Self, BatchError> {
        let Some(named) = headers.get(CONTENT_ENCODING) else { return Ok(Self::Identity) };
        Self::named(&String::from_utf8_lossy(named.as_bytes()))
    }

    pub(crate) fn named(name: &str) -> Result<Self, BatchError> {
        let name = name.trim().to_ascii_lowercase();
        match name.as_str() {
            "" | "identity" => Ok(Self::Identity),
            "gzip" | "x-gzip" => Ok(Self::Gzip),
            "zstd" => Ok(Self::Zstd),
            _ => Err(BatchError::Encoding(name)),
        }
    }

    /// Unpacks a whole body.
    pub fn open(self, body: Bytes) -> Result<Bytes, BatchError> {
        let mut opened = Vec::new();
        // One byte past the bound shows an excess.
        let read = self.reader(&body).and_then(|it| it.take(BATCH_BYTES as u64 + 1).read_to_end(&mut opened));
        match read.map_err(|source| BatchError::Packed { encoding: self, source })? {
            0..=BATCH_BYTES => Ok(opened.into()),
            _ => Err(BatchError::TooLarge { max_bytes: BATCH_BYTES }),
        }
    }

    fn reader(self, body: &[u8]) -> io::Result<Box<dyn Read + '_>> {
        /// The window of zstd's highest ordinary level. A larger one would waste memory.
        const WINDOW_LOG: u32 = 23;
        Ok(match self {
            Self::Identity => Box::new(body),
            Self::Gzip => Box::new(GzDecoder::new(body)),
            Self::Zstd => {
                let mut decoder = zstd::stream::read::Decoder::with_buffer(body)?;
                decoder.window_log_max(WINDOW_LOG)?;
                Box::new(decoder)
            }
        })
    }
}

#[derive(Debug, Default)]
pub struct Batch<'a> {
    /// The well-formed events, in the order in which they happened.
    pub events: Vec<Event<'a>>,
    /// The same events as the SDK wrote them.
    pub(crate) texts: Vec<&'a RawValue>,
    /// The number of dropped events, and the fault of the first.
    pub(super) malformed: Option<(u64, serde_json::Error)>,
    /// Describes the SDK and its device.
    pub(crate) metadata: Option<&'a RawValue>,
    /// The user of the events that name none.
    pub(crate) user: Option<&'a RawValue>,
}

#[derive(Deserialize)]
struct Envelope<'a> {
    #[serde(borrow, deserialize_with = "events")]
    events: Vec<&'a RawValue>,
    #[serde(borrow, rename = "statsigMetadata")]
    metadata: Option<&'a RawValue>,
    user: Option<&'a RawValue>,
}

#[derive(Debug, Deserialize)]
struct Sdk<'a> {
    #[serde(borrow, rename = "sessionID")]
    session_id: Option<&'a RawValue>,
    #[serde(rename = "sdkType")]
    sdk_type: Option<&'a RawValue>,
}

#[derive(Debug, Deserialize)]
pub struct Event<'a> {
    /// The SDK's own events begin with `statsig::`.
    #[serde(borrow, rename = "eventName")]
    pub name: Cow<'a, str>,
    user: Option<User<'a>>,
    value: Option<&'a RawValue>,
    metadata: Option<&'a RawValue>,
    /// The id of an object that applications use. A node sets it when it makes events from an SDK's counts.
    #[serde(rename = "meridianObject")]
    object: Option<&'a RawValue>,
}

#[derive(Clone, Copy, Debug, Deserialize)]
struct User<'a> {
    #[serde(borrow, rename = "userID")]
    id: Option<&'a RawValue>,
}

/// The metadata of an exposure. A layer has its name in `config`.
#[derive(Default, Deserialize)]
struct Exposure<'a> {
    #[serde(borrow)]
    gate: Option<&'a RawValue>,
    config: Option<&'a RawValue>,
    #[serde(rename = "gateValue")]
    gate_value: Option<&'a RawValue>,
    #[serde(rename = "ruleID")]
    rule_id: Option<&'a RawValue>,
    reason: Option<&'a RawValue>,
    /// The `time` of the release with which the SDK evaluated. Legacy SDKs call it `configSyncTime`.
    lcut: Option<&'a RawValue>,
    #[serde(rename = "configSyncTime")]
    config_sync_time: Option<&'a RawValue>,
}

impl<'a> Batch<'a> {
    pub fn read(opened: &'a [u8]) -> Result<Self, BatchError> {
        let Envelope { events, metadata, user } = serde_json::from_slice(opened)?;
        let mut batch = Self { metadata, user, ..Self::default() };
        let shared: Option<User<'a>> = user.and_then(|user| serde_json::from_str(user.get()).ok());
        for text in events {
            match serde_json::from_str::<Event<'a>>(text.get()) {
                Ok(event) => {
                    batch.events.push(Event { user: event.user.or(shared), ..event });
                    batch.texts.push(text);
                }
                Err(error) => batch.malformed.get_or_insert((0, error)).0 += 1,
            }
        }
        Ok(batch)
    }

    /// The id that an SDK gives itself when it starts.
    pub fn session_id(&self) -> Option<Cow<'a, str>> {
        self.sdk()?.session_id.map(text).filter(|id| !id.is_empty())
    }

    /// Whether it names an SDK other than Server Core, which alone reports its checks without exposures.
    pub(crate) fn is_of_legacy_sdk(&self) -> bool {
        let sdk_type = self.sdk().and_then(|sdk| sdk.sdk_type);
        sdk_type.is_some_and(|name| !text(name).starts_with("statsig-server-core"))
    }

    fn sdk(&self) -> Option<Sdk<'a>> {
        serde_json::from_str(self.metadata?.get()).ok()
    }

    /// A batch of these events, with the metadata and the user of this one.
    pub(crate) fn json_with(&self, events: &[&RawValue]) -> String {
        let events = events.iter().map(|event| event.get()).collect::<Vec<_>>().join(",");
        let metadata = self.metadata.map_or("{}", RawValue::get);
        let user = self.user.map(|user| format!(r#","user":{user}"#)).unwrap_or_default();
        format!(r#"{{"events":[{events}],"statsigMetadata":{metadata}{user}}}"#)
    }

    /// What each event grows by on its way to a sink.
    fn repeated_bytes(&self) -> usize {
        let bytes = |json: Option<&RawValue>| json.map_or(0, |json| json.get().len());
        LINE_BYTES + bytes(self.metadata).min(MAX_METADATA_BYTES) + bytes(self.user)
    }

    pub(crate) fn malformed_count(&self) -> u64 {
        self.malformed.as_ref().map_or(0, |(count, _)| *count)
    }
}

impl<'a> Event<'a> {
    pub(super) fn user_id(&self) -> Option<Cow<'a, str>> {
        self.user.as_ref()?.id.map(text).filter(|id| !id.is_empty())
    }

    /// False for the SDK's diagnostics, which are counted but not shown.
    pub(super) fn is_shown(&self) -> bool {
        !self.name.starts_with("statsig::") || self.exposed().is_some()
    }

    /// Returns the kind, name and detail that operators see.
    pub(super) fn summary(&self) -> (Kind, Cow<'_, str>, String) {
        let Some(what) = self.exposed() else {
            return (
                Kind::Custom,
                Cow::Borrowed(&*self.name),
                self.value.map(text).unwrap_or_default().into(),
            );
        };
        let said = self.metadata.and_then(|said| serde_json::from_str::<Exposure<'_>>(said.get()).ok());
        let Exposure { gate, config, gate_value, rule_id, .. } = said.unwrap_or_default();
        let rule = rule_id.map(text).filter(|rule| !rule.is_empty()).map(|rule| format!("rule {rule}"));
        let detail = [Some(what.to_owned()), gate_value.map(|value| text(value).into_owned()), rule];
        let name = gate.or(config).map(text).unwrap_or_default();
        (Kind::Exposure, name, detail.into_iter().flatten().collect::<Vec<_>>().join(", "))
    }

    /// The id of the object of an exposure, and the `time` of the release if that lacks the object.
    pub(crate) fn lookup(&self) -> Option<(String, Option<u64>)> {
        if let Some(id) = self.object {
            return Some((text(id).into_owned(), None));
        }
        let what = self.exposed()?;
        let Exposure { gate, config, reason, lcut, config_sync_time, .. } =
            serde_json::from_str(self.metadata?.get()).ok()?;
        let is_missing = reason.is_some_and(|reason| text(reason).ends_with("Unrecognized"));
        let missed_in = match lcut.or(config_sync_time) {
            Some(time) if is_missing => text(time).parse().ok(),
            _ => None,
        };
        Some((format!("{what}/{}", text(gate.or(config)?)), missed_in))
    }

    /// The ids that may stand for the names which an application checks without exposures. The SDK does not say whether a
    /// name is that of a gate, a config or a layer.
    pub(crate) fn unexposed_ids(&self) -> Vec<String> {
        /// More than an application checks.
        const MAX_NAMES: usize = 2_000;
        #[derive(Deserialize)]
        struct Metadata<'a> {
            #[serde(borrow)]
            checks: &'a RawValue,
        }
        let metadata = if self.name == "statsig::non_exposed_checks" { self.metadata } else { None };
        let metadata = metadata.and_then(|it| serde_json::from_str::<Metadata<'_>>(it.get()).ok());
        // Server Core writes the counts as JSON within a text.
        let counts: Option<BTreeMap<String, de::IgnoredAny>> =
            metadata.and_then(|it| serde_json::from_str(&text(it.checks)).ok());
        let names = counts.unwrap_or_default().into_keys().take(MAX_NAMES);
        names
            .flat_map(|name| ["gate", "config", "layer"].map(|of_type| format!("{of_type}/{name}")))
            .collect()
    }

    /// The type of an exposure event: gate, config or layer.
    fn exposed(&self) -> Option<&str> {
        let what = self.name.strip_prefix("statsig::")?.strip_suffix("_exposure")?;
        matches!(what, "gate" | "config" | "layer").then_some(what)
    }
}

/// Replaces `NaN`, `Infinity` and `-Infinity` outside of strings. Python's SDK writes them, and they are not JSON.
pub fn with_null_for_non_finite(mut rest: &[u8]) -> Vec<u8> {
    const WORDS: [&[u8]; 3] = [b"NaN", b"Infinity", b"-Infinity"];
    let (mut json, mut in_string, mut is_escaped) = (Vec::with_capacity(rest.len()), false, false);
    while let Some((&byte, after)) = rest.split_first() {
        if !in_string && let Some(after) = WORDS.iter().find_map(|word| rest.strip_prefix(*word)) {
            json.extend(b"null");
            rest = after;
            continue;
        }
        in_string ^= byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        json.push(byte);
        rest = after;
    }
    json
}

/// Returns the content of a JSON string, or the source text of any other value.
fn text(value: &RawValue) -> Cow<'_, str> {
    let written = value.get();
    match written.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        // Unescaped, because SDKs escape the same user id differently.
        Some(plain) if plain.contains('\\') => {
            serde_json::from_str(written).map_or(Cow::Borrowed(plain), Cow::Owned)
        }
        Some(plain) => Cow::Borrowed(plain),
        None => Cow::Borrowed(written),
    }
}

/// Bounds the number of events, because tiny events take ten times the memory of their text.
fn events<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<&'de RawValue>, D::Error> {
    struct Bounded;

    impl<'de> Visitor<'de> for Bounded {
        type Value = Vec<&'de RawValue>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(f, "a list of events")
        }

        fn visit_seq<S: SeqAccess<'de>>(self, mut from: S) -> Result<Self::Value, S::Error> {
            let mut events = Vec::new();
            while let Some(event) = from.next_element()? {
                if events.len() == MAX_BATCH_EVENTS {
                    return Err(de::Error::custom(format_args!(
                        "more than {MAX_BATCH_EVENTS} events in one request"
                    )));
                }
                events.push(event);
            }
            Ok(events)
        }
    }

    from.deserialize_seq(Bounded)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    /// As statsig-python-core 0.24 writes it, shortened.
    const SENT: &str = r#"{"events":[
        {"eventName":"statsig::diagnostics","value":null,"metadata":{"context":"initialize","markers":"[]"},"statsigMetadata":null,"user":{},"time":1797508700946,"secondaryExposures":null},
        {"eventName":"statsig::gate_exposure","value":null,"metadata":{"gate":"checkout","reason":"Network","ruleID":"2Tf","gateValue":"true"},"statsigMetadata":{},"user":{"userID":"user-1"},"time":1797508700948,"secondaryExposures":[]},
        {"eventName":"statsig::config_exposure","value":null,"metadata":{"config":"colours","ruleID":""},"user":{"userID":"\u00e4da"},"time":1797508700948},
        {"eventName":"bought","value":12.5,"metadata":{"sku":"a"},"user":{"userID":7},"time":1797508700948},
        {"eventName":"left"}
    ],"statsigMetadata":{"sdkType":"statsig-server-core-python","sessionID":"c3e3479b-1f3f-4476-8764-a4e77f745df1"}}"#;

    fn gzip(text: &[u8]) -> Bytes {
        crate::events::gzip([text]).into()
    }

    #[test]
    fn batch_of_real_sdk_is_parsed() {
        let batch = Batch::read(SENT.as_bytes()).unwrap();
        assert_eq!(batch.session_id().as_deref(), Some("c3e3479b-1f3f-4476-8764-a4e77f745df1"));
        let summary: Vec<_> = batch
            .events
            .iter()
            .filter(|event| event.is_shown())
            .map(|event| {
                let (kind, name, detail) = event.summary();
                (kind, name.into_owned(), event.user_id().unwrap_or_default().into_owned(), detail)
            })
            .collect();
        let expected = [
            (Kind::Exposure, "checkout", "user-1", "gate, true, rule 2Tf"),
            (Kind::Exposure, "colours", "äda", "config"),
            (Kind::Custom, "bought", "7", "12.5"),
            (Kind::Custom, "left", "", ""),
        ];
        let expected = expected
            .map(|(kind, name, user, detail)| (kind, name.to_owned(), user.to_owned(), detail.to_owned()));
        assert_eq!(summary, expected);
    }

    #[test]
    fn batch_with_malformed_events_keeps_the_others() {
        let sent = br#"{"events":[{},{"eventName":"a"},null,{"eventName":7},{"eventName":"b"}]}"#;
        let Batch { events, texts, malformed, .. } = Batch::read(sent).unwrap();
        assert!(events.iter().map(|event| &event.name).eq(["a", "b"]));
        assert!(texts.iter().map(|text| text.get()).eq([r#"{"eventName":"a"}"#, r#"{"eventName":"b"}"#]));
        let (count, first) = malformed.unwrap();
        assert_eq!(count, 3);
        assert!(first.to_string().contains("missing field `eventName`"), "{first}");
    }

    #[test]
    fn non_finite_numbers_become_null_outside_of_strings() {
        let json = with_null_for_non_finite(br#"[NaN,"\" NaN\\",-Infinity,{"Infinity":Infinity},-1]"#);
        assert_eq!(json, br#"[null,"\" NaN\\",null,{"Infinity":null},-1]"#);
    }

    #[test]
    fn batch_decodes_identity_gzip_and_zstd() {
        let zstd = zstd::stream::encode_all(SENT.as_bytes(), 3).unwrap();
        for (name, body) in [
            (None, Bytes::from_static(SENT.as_bytes())),
            (Some("GZIP"), gzip(SENT.as_bytes())),
            (Some("zstd"), zstd.into()),
        ] {
            let headers = name.map(|name| (CONTENT_ENCODING, name.parse().unwrap()));
            let encoding = Coding::of(&HeaderMap::from_iter(headers)).unwrap();
            assert_eq!(encoding.open(body).unwrap(), SENT, "{name:?}");
        }
        let headers = HeaderMap::from_iter([(CONTENT_ENCODING, "br".parse().unwrap())]);
        assert!(matches!(Coding::of(&headers), Err(BatchError::Encoding(name)) if name == "br"));
    }

    #[test]
    fn batch_with_broken_compression_is_refused() {
        let (gzip, zstd) = (gzip(SENT.as_bytes()), zstd::stream::encode_all(SENT.as_bytes(), 3).unwrap());
        for (encoding, body) in [
            (Coding::Gzip, Bytes::from_static(SENT.as_bytes())),
            (Coding::Gzip, gzip.slice(..gzip.len() / 2)),
            (Coding::Gzip, Bytes::new()),
            (Coding::Zstd, gzip),
            (Coding::Zstd, Bytes::copy_from_slice(&zstd[..zstd.len() / 2])),
        ] {
            assert!(matches!(encoding.open(body), Err(BatchError::Packed { .. })), "{encoding:?}");
        }
    }

    #[test]
    fn batch_decompression_stops_at_bound() {
        let zeros = vec![b' '; BATCH_BYTES + 1];
        let zstd = zstd::stream::encode_all(&*zeros, 3).unwrap();
        for (encoding, body) in [
            (Coding::Identity, Bytes::from(zeros.clone())),
            (Coding::Gzip, gzip(&zeros)),
            (Coding::Zstd, zstd.into()),
        ] {
            assert!(matches!(encoding.open(body), Err(BatchError::TooLarge { .. })), "{encoding:?}");
        }
    }

    #[test]
    fn batch_of_other_json_is_refused_with_position() {
        let many = format!(
            r#"{{"events":[{}{{"eventName":""}}]}}"#,
            r#"{"eventName":""},"#.repeat(MAX_BATCH_EVENTS)
        );
        for (sent, summary) in [
            ("", "EOF"),
            ("{}", "missing field `events`"),
            ("[1]", "line 1"),
            (r#"{"events":{}}"#, "a list of events"),
            (r#"{"events":[{"eventName":"a"}]"#, "EOF"),
            (&many, "more than 10000 events"),
            (&"[".repeat(100_000), "line 1"),
        ] {
            let error = Batch::read(sent.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(summary), "{error}");
        }
    }
}
