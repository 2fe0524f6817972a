//! Converts events to OTLP log records, with the SDK's JSON as the body.
//!
//! The conversion happens at sending, because the sink's format may change while events are spooled.

use std::io::{self, BufRead as _};

use http_body_util::{BodyExt as _, Limited};
use opentelemetry_proto::tonic::collector::logs::v1::{ExportLogsServiceRequest, ExportLogsServiceResponse};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{
    AnyValue, ArrayValue, InstrumentationScope, KeyValue, KeyValueList,
};
use opentelemetry_proto::tonic::logs::v1::{LogRecord, ResourceLogs, ScopeLogs, SeverityNumber};
use opentelemetry_proto::tonic::resource::v1::Resource;
use prost::Message as _;

use super::forward::Delivery;
use super::gzip;
use super::sink::Line;

/// A response holds only a count and a message.
const MAX_RESPONSE_BYTES: usize = 64 << 10;

/// Builds a gzipped request body from JSON lines. `resource` describes this node.
pub(super) fn request(lines: &[u8], resource: &Resource) -> io::Result<Vec<u8>> {
    let mut log_records = Vec::new();
    for line in lines.lines() {
        let line = line?;
        log_records.push(record(serde_json::from_str(&line)?));
    }
    let scope = Some(InstrumentationScope { name: "meridian.events".to_owned(), ..Default::default() });
    let scope_logs = vec![ScopeLogs { scope, log_records, schema_url: String::new() }];
    let resource = Some(resource.clone());
    let resource_logs = vec![ResourceLogs { resource, scope_logs, schema_url: String::new() }];
    Ok(gzip([&*ExportLogsServiceRequest { resource_logs }.encode_to_vec()]))
}

/// Reads a successful response, whose body says whether the sink has rejected some records. Without a readable body
/// the status decides, because a repeated request would duplicate the accepted events.
pub(super) async fn delivery(response: reqwest::Response) -> Delivery {
    let body = Limited::new(reqwest::Body::from(response), MAX_RESPONSE_BYTES).collect().await.ok();
    let response = body.and_then(|body| ExportLogsServiceResponse::decode(body.to_bytes()).ok());
    let partial = response.and_then(|response| response.partial_success).unwrap_or_default();
    match u64::try_from(partial.rejected_log_records) {
        Ok(rejected @ 1..) => Delivery::AcceptedInPart { rejected, why: partial.error_message },
        Ok(0) | Err(_) => Delivery::Accepted,
    }
}

fn record(line: Line<'_>) -> LogRecord {
    let Line { project, environment, received_ms, sdk_instance, sdk_metadata, user, public_key, event } =
        line;
    // An event that is nested too deeply, or has numbers out of range, stays text.
    let event: serde_json::Value = serde_json::from_str(event.get()).unwrap_or_else(|_| event.get().into());
    let happened_ms = event["time"].as_u64().unwrap_or(received_ms);
    let attributes = [
        ("meridian.project", Some(project)),
        ("meridian.environment", Some(environment)),
        ("meridian.sdk_instance", sdk_instance),
        ("meridian.sdk_metadata", sdk_metadata.map(|json| json.get().into())),
        ("meridian.user", user.map(|json| json.get().into())),
        ("meridian.public_key", public_key.then_some("true".into())),
    ];
    let attributes = attributes.into_iter().filter_map(|(key, text)| {
        Some(KeyValue { key: key.to_owned(), value: Some(string(text?)), ..Default::default() })
    });
    LogRecord {
        time_unix_nano: happened_ms.saturating_mul(1_000_000),
        observed_time_unix_nano: received_ms.saturating_mul(1_000_000),
        severity_number: SeverityNumber::Info.into(),
        event_name: event["eventName"].as_str().unwrap_or_default().to_owned(),
        attributes: attributes.collect(),
        body: Some(any(event)),
        ..Default::default()
    }
}

fn string(text: impl Into<String>) -> AnyValue {
    AnyValue { value: Some(Value::StringValue(text.into())) }
}

/// The JSON parser's depth limit bounds the recursion.
fn any(json: serde_json::Value) -> AnyValue {
    use serde_json::Value as Json;
    let value = match json {
        Json::Null => None,
        Json::Bool(truth) => Some(Value::BoolValue(truth)),
        Json::Number(number) => Some(match number.as_i64() {
            Some(whole) => Value::IntValue(whole),
            None => Value::DoubleValue(number.as_f64().unwrap_or(f64::NAN)),
        }),
        Json::String(text) => Some(Value::StringValue(text)),
        Json::Array(values) => {
            Some(Value::ArrayValue(ArrayValue { values: values.into_iter().map(any).collect() }))
        }
        Json::Object(fields) => {
            let field = |(key, value)| KeyValue { key, value: Some(any(value)), ..Default::default() };
            Some(Value::KvlistValue(KeyValueList { values: fields.into_iter().map(field).collect() }))
        }
    };
    AnyValue { value }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::io::Read as _;

    use flate2::read::GzDecoder;

    use super::*;

    fn records(lines: &str) -> Vec<LogRecord> {
        let mut message = Vec::new();
        let body = request(lines.as_bytes(), &Resource::default()).unwrap();
        GzDecoder::new(&*body).read_to_end(&mut message).unwrap();
        ExportLogsServiceRequest::decode(&*message).unwrap().resource_logs[0].scope_logs[0]
            .log_records
            .clone()
    }

    #[test]
    fn otlp_request_has_one_record_per_event() {
        let lines = concat!(
            r#"{"project":"shop","environment":"live","received_ms":7,"sdk_instance":"one","#,
            r#""event":{"eventName":"bought","time":5,"value":12.5,"user":{"userID":"ada","ids":[1,true,null]}}}"#,
            "\n",
            r#"{"project":"sh\u006fp","environment":"live","received_ms":8,"sdk_instance":null,"event":{"eventName":"left"}}"#,
            "\n",
        );
        let [bought, left] = &records(lines)[..] else { panic!() };
        assert_eq!((bought.time_unix_nano, bought.observed_time_unix_nano), (5_000_000, 7_000_000));
        assert_eq!((left.time_unix_nano, &*left.event_name), (8_000_000, "left"));
        assert_eq!((bought.attributes.len(), left.attributes.len()), (3, 2));
        assert_eq!(left.attributes[0].value, Some(string("shop")));
        let Some(Value::KvlistValue(body)) = &bought.body.as_ref().unwrap().value else { panic!() };
        let summary = |name: &str| body.values.iter().find(|field| field.key == name).unwrap().value.clone();
        assert_eq!(summary("value"), Some(AnyValue { value: Some(Value::DoubleValue(12.5)) }));
        let Some(Value::KvlistValue(user)) = summary("user").unwrap().value else { panic!() };
        assert_eq!(user.values.len(), 2);
    }

    #[test]
    fn otlp_request_keeps_unparsable_event_as_text() {
        let deep = "[".repeat(1_000) + &"]".repeat(1_000);
        let strange = [r#"{"eventName":"a","value":1e999}"#.to_owned(), format!(r#"{{"value":{deep}}}"#)];
        let lines = strange.clone().map(|event| {
            format!(r#"{{"project":"shop","environment":"live","received_ms":7,"sdk_instance":null,"event":{event}}}"#)
        });
        let bodies = records(&lines.join("\n")).into_iter().map(|record| record.body);
        assert!(bodies.eq(strange.map(|event| Some(string(event)))));
    }

    #[test]
    fn otlp_request_fails_for_damaged_chunk() {
        let whole = gzip([b"{}\n".as_slice()]);
        for broken in [&b"nothing"[..], &whole[..whole.len() / 2], &whole] {
            assert!(request(broken, &Resource::default()).is_err());
        }
    }
}
