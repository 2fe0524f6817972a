//! The operator's sink, which gets each tenant's events in order by HTTP POST, as gzipped JSON lines or OTLP logs.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use opentelemetry_proto::tonic::resource::v1::Resource;
use reqwest::Client;
use reqwest::header::CONTENT_TYPE;
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};

use super::batch::MAX_METADATA_BYTES;
use super::forward::{self, Delivery, Destination, ForwardError, Forwarding, Outbox, RESPONSE_TIMEOUT};
use super::metrics::{Metrics, Recipient};
use super::spool::Chunk;
use super::{Received, Sender, gunzip, gzip, now_ms, otlp, truncate};
use crate::config::{EventSink, SinkFormat};
use crate::outbound;

/// A chunk and a request are closed at this size of their lines.
const MAX_LINES_BYTES: usize = 1 << 20;

/// One event, as the spool stores it and a sink of JSON lines receives it.
#[derive(Serialize, Deserialize)]
pub(super) struct Line<'a> {
    pub(super) project: Cow<'a, str>,
    pub(super) environment: Cow<'a, str>,
    pub(super) received_ms: u64,
    pub(super) sdk_instance: Option<Cow<'a, str>>,
    /// The batch's `statsigMetadata`. A browser names an anonymous user only there.
    #[serde(borrow, default, skip_serializing_if = "Option::is_none")]
    pub(super) sdk_metadata: Option<&'a RawValue>,
    /// The batch's `user`, which stands for that of an event without one.
    #[serde(borrow, default, skip_serializing_if = "Option::is_none")]
    pub(super) user: Option<&'a RawValue>,
    /// Anyone can have written such an event.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) public_key: bool,
    #[serde(borrow)]
    pub(super) event: &'a RawValue,
}

pub(super) struct Sink {
    settings: EventSink,
    resource: Resource,
    client: Client,
}

pub fn spawn(
    settings: EventSink,
    resource: Resource,
    directory: &Path,
    spool_bytes: u64,
    metrics: &Metrics,
) -> Result<(Outbox, Forwarding), ForwardError> {
    let client = outbound::client([&*settings.url], RESPONSE_TIMEOUT)?;
    forward::start(Sink { settings, resource, client }, directory, spool_bytes, metrics)
}

impl Destination for Sink {
    const RECIPIENT: Recipient = Recipient::Sink;
    const EXTENSION: &'static str = "ndjson.gz";
    const JOINED_BYTES: Option<usize> = Some(MAX_LINES_BYTES);
    const GATHERING: Duration = Duration::from_secs(1);

    fn chunks(received: &Received<'_>) -> Vec<Chunk> {
        let received_ms = now_ms();
        let metadata = received.batch.metadata.and_then(bounded);
        let mut chunks = Vec::new();
        let mut text = Vec::new();
        let mut events = 0;
        for event in &received.batch.texts {
            let line = Line {
                project: received.at.project.as_str().into(),
                environment: received.at.environment.as_str().into(),
                received_ms,
                sdk_instance: received.instance.map(|instance| truncate(instance).into()),
                sdk_metadata: metadata.as_deref(),
                user: received.batch.user,
                public_key: received.sender == Sender::ClientSide,
                event,
            };
            let begin = text.len();
            serde_json::to_writer(&mut text, &line).expect("names, numbers and json are written to memory");
            // JSON has raw line breaks only as whitespace.
            text[begin..]
                .iter_mut()
                .filter(|byte| matches!(byte, b'\n' | b'\r'))
                .for_each(|byte| *byte = b' ');
            text.push(b'\n');
            events += 1;
            if text.len() >= MAX_LINES_BYTES {
                chunks.push(Chunk { events: std::mem::take(&mut events), content: gzip([&*text]).into() });
                text.clear();
            }
        }
        chunks.push(Chunk { events, content: gzip([&*text]).into() });
        chunks
    }

    fn open(content: Bytes, part: Option<Range<usize>>) -> io::Result<Bytes> {
        let text = gunzip(&content)?;
        let Some(part) = part else { return Ok(text.into()) };
        Ok(text.split_inclusive('\n').skip(part.start).take(part.len()).collect::<String>().into())
    }

    fn name(&self) -> String {
        "events.sink_url".to_owned()
    }

    async fn deliver(&self, Chunk { content: lines, .. }: Chunk) -> Delivery {
        let (content_type, body) = match self.settings.format {
            SinkFormat::Lines => ("application/x-ndjson", gzip([&*lines])),
            SinkFormat::Otlp => match otlp::request(&lines, &self.resource) {
                Ok(body) => ("application/x-protobuf", body),
                Err(error) => return Delivery::Refused(format!("a file of the spool is damaged: {error}")),
            },
        };
        let request = self.client.post(&self.settings.url).header(CONTENT_TYPE, content_type).body(body);
        let request = match &self.settings.token {
            Some(token) => request.bearer_auth(token.expose()),
            None => request,
        };
        forward::post(request, async |response| match self.settings.format {
            SinkFormat::Otlp if response.status().is_success() => otlp::delivery(response).await,
            SinkFormat::Otlp | SinkFormat::Lines => forward::classify(response.status()),
        })
        .await
    }
}

/// Metadata that is too large keeps its shortest members, which include the ids.
fn bounded(metadata: &RawValue) -> Option<Box<RawValue>> {
    if metadata.get().len() <= MAX_METADATA_BYTES {
        return Some(metadata.to_owned());
    }
    let members: BTreeMap<String, &RawValue> = serde_json::from_str(metadata.get()).ok()?;
    let mut members = Vec::from_iter(members);
    let size = |(key, value): &(String, &RawValue)| key.len() + value.get().len() + 4;
    members.sort_by_key(size);
    let mut bytes = 0;
    let kept = members.into_iter().take_while(|member| {
        bytes += size(member);
        bytes <= MAX_METADATA_BYTES
    });
    to_raw_value(&kept.collect::<BTreeMap<_, _>>()).ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_model::EnvironmentRef;
    use serde_json::{Value, json};

    use super::*;
    use crate::events::batch::Batch;

    #[test]
    fn each_event_becomes_one_line_with_the_anonymous_users_id() {
        let metadata = json!({"stableID": "device", "notes": "x".repeat(MAX_METADATA_BYTES)});
        let events = "[{\"eventName\":\"a\\n\",\r\n \"value\":1},{\"eventName\":\"b\"}]";
        let sent = format!(r#"{{"events":{events},"statsigMetadata":{metadata}}}"#);
        let received = Received {
            at: &EnvironmentRef::parse("shop", "live").unwrap(),
            sender: Sender::ClientSide,
            instance: Some("sdk"),
            batch: &Batch::read(sent.as_bytes()).unwrap(),
            json: sent.as_bytes(),
        };
        let text = gunzip(&Sink::chunks(&received)[0].content).unwrap();
        let read: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!(read.len(), 2);
        assert_eq!((&read[0]["project"], &read[0]["sdk_instance"]), (&"shop".into(), &"sdk".into()));
        assert_eq!(read[0]["event"], json!({ "eventName": "a\n", "value": 1 }));
        assert_eq!(
            (&read[1]["sdk_metadata"], &read[1]["public_key"]),
            (&json!({"stableID": "device"}), &json!(true))
        );
    }
}
