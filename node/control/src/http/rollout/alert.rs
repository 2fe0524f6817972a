//! Reads the body of a webhook. Nothing in it refuses the webhook, because senders do not repeat a refused request.

use std::time::Duration;

use axum::body::Body;
use chrono::DateTime;
use http_body_util::BodyExt as _;
use meridian_proto::text;
use meridian_replication::platform::offload;
use serde_json::Value;

/// Fits a group of about a thousand alerts.
pub(super) const MAX_BODY_BYTES: usize = 1 << 20;

/// Fits into the bytes of a reason in any script.
const MAX_REASON_CHARS: usize = 200;

/// A webhook acts without its body after this time.
const BODY_TIMEOUT: Duration = Duration::from_secs(2);

const DEFAULT_REASON: &str = "webhook";

#[derive(Default)]
pub(super) struct Alert {
    pub(super) reason: String,
    /// The start of the newest alert that fires, if the body tells.
    pub(super) began_ms: Option<u64>,
}

impl Alert {
    /// `reason` is the one in the address. The error says why the webhook must not act.
    pub(super) async fn read(body: Body, reason: Option<String>) -> Result<Self, &'static str> {
        let bytes =
            tokio::time::timeout(BODY_TIMEOUT, collect(body)).await.ok().flatten().unwrap_or_default();
        let read = offload(move || {
            let text = text::decode_lossy(&bytes);
            Self::of(serde_json::from_str(&text).unwrap_or_default())
        });
        let sent = read.await.unwrap_or(Ok(Self::default()))?;
        let reason = reason.into_iter().chain([sent.reason]).find_map(|text| writable(&text));
        Ok(Self { reason: reason.unwrap_or_else(|| DEFAULT_REASON.to_owned()), began_ms: sent.began_ms })
    }

    fn of(mut sent: Value) -> Result<Self, &'static str> {
        if sent["status"] == "resolved" {
            return Err("the alert is resolved");
        }
        if let Some(alerts) = sent.get_mut("alerts").and_then(Value::as_array_mut) {
            alerts.retain(|alert| alert["status"] != "resolved");
            // The button "Test" of a contact point sends this alert.
            if matches!(&alerts[..], [only] if only["labels"]["alertname"] == "TestAlert" && only["labels"]["instance"] == "Grafana")
            {
                return Err("this is Grafana's test notification");
            }
            if !alerts.is_empty() && alerts.iter().all(is_about_its_query) {
                return Err("the alert only reports that its query failed or returned no data");
            }
            alerts.retain(|alert| !is_about_its_query(alert));
        }
        Ok(Self { reason: reason_of(&sent), began_ms: began_ms(&sent) })
    }
}

/// Grafana fires such an alert with the rule's own labels and summary, although it says nothing about the flag. By
/// default it has one of these names, or for a provisioned rule the reason `Error`. The reason `NoData` is never a default:
/// the rule's owner has chosen that silence is a fault.
fn is_about_its_query(alert: &Value) -> bool {
    matches!(alert["labels"]["alertname"].as_str(), Some("DatasourceNoData" | "DatasourceError"))
        || alert["annotations"]["grafana_state_reason"] == "Error"
}

/// `None` for a body that is broken or too large. That is read to its end too, so that the sender gets the answer.
async fn collect(mut body: Body) -> Option<Vec<u8>> {
    let mut kept = Some(Vec::new());
    while let Some(frame) = body.frame().await {
        let data = frame.ok()?.into_data().unwrap_or_default();
        kept = kept.filter(|kept| kept.len() + data.len() <= MAX_BODY_BYTES);
        kept.iter_mut().for_each(|kept| kept.extend_from_slice(&data));
    }
    kept
}

/// The text as a reason that the leader accepts. `None` if it is blank.
fn writable(text: &str) -> Option<String> {
    let plain = text.chars().map(|character| if character.is_control() { ' ' } else { character });
    let cut: String =
        plain.skip_while(|character| character.is_whitespace()).take(MAX_REASON_CHARS).collect();
    (!cut.is_empty()).then_some(cut)
}

/// Describes the first firing alert in the format of Alertmanager and Grafana.
fn reason_of(sent: &Value) -> String {
    let mut alerts = sent["alerts"].as_array().into_iter().flatten();
    let Some(alert) = alerts.find(|alert| alert["status"] == "firing") else {
        // `max_alerts` may have cut off those that fire.
        let fallback = if sent["status"] == "firing" { "an alert fires" } else { "" };
        return sent["reason"].as_str().unwrap_or(fallback).to_owned();
    };
    let name = alert["labels"]["alertname"].as_str().unwrap_or("without a name");
    let summary = alert["annotations"]["summary"].as_str().unwrap_or("firing");
    format!("alert {name}: {summary}")
}

fn began_ms(sent: &Value) -> Option<u64> {
    if sent["truncatedAlerts"].as_u64().is_some_and(|count| count > 0) {
        return None;
    }
    let firing = sent["alerts"].as_array()?.iter();
    let starts: Option<Vec<u64>> = firing.map(|alert| unix_ms(alert["startsAt"].as_str()?)).collect();
    starts?.into_iter().max()
}

/// `None` for a time before 1970.
fn unix_ms(time: &str) -> Option<u64> {
    DateTime::parse_from_rfc3339(time).ok()?.timestamp_millis().try_into().ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn alert_about_its_own_query_does_not_count() {
        let alert = |status, name, state, second| {
            json!({
                "status": status,
                "labels": { "alertname": name },
                "annotations": { "grafana_state_reason": state },
                "startsAt": format!("1970-01-01T00:00:0{second}Z"),
            })
        };
        let read = |alerts: &[&Value]| {
            let alert = Alert::of(json!({ "status": "firing", "alerts": alerts }));
            alert.ok().map(|alert| (alert.reason, alert.began_ms))
        };
        let (real, resolved) = (alert("firing", "Errors", "", 1), alert("resolved", "Errors", "", 3));
        let chosen = alert("firing", "NoOrders", "NoData", 2);
        assert_eq!(read(&[&chosen]), Some(("alert NoOrders: firing".to_owned(), Some(2_000))));
        for (name, state) in [("DatasourceNoData", "NoData"), ("DatasourceError", ""), ("Slow", "Error")] {
            let query = alert("firing", name, state, 2);
            assert_eq!(read(&[&query]), None, "{query}");
            assert_eq!(read(&[&query, &resolved]), None, "{query}");
            let expected = Some(("alert Errors: firing".to_owned(), Some(1_000)));
            assert_eq!(read(&[&query, &real, &resolved]), expected, "{query}");
        }
    }

    #[test]
    fn test_notification_of_grafana_does_not_count() {
        let counts = |name, instance| {
            let alert = json!({ "status": "firing", "labels": { "alertname": name, "instance": instance } });
            Alert::of(json!({ "status": "firing", "alerts": [alert] })).is_ok()
        };
        assert!(!counts("TestAlert", "Grafana"));
        assert!(counts("Errors", "Grafana") && counts("TestAlert", "shop-1"));
    }

    #[test]
    fn alert_begins_with_its_newest_start_if_all_are_known() {
        for (starts, expected) in [
            (&["1970-01-01T00:00:01.5Z", "1970-01-01T00:00:01Z"][..], Some(1_500)),
            (&["1970-01-01T05:30:01+05:30"], Some(1_000)),
            (&["1970-01-01T00:00:00-01:00"], Some(3_600_000)),
            (&["1970-01-01T00:00:01Z", "0001-01-01T00:00:00Z"], None),
            (&["1970-01-01T00:00:01"], None),
            (&["é-"], None),
            (&[], None),
        ] {
            let alerts: Vec<_> =
                starts.iter().map(|it| json!({ "status": "firing", "startsAt": it })).collect();
            assert_eq!(began_ms(&json!({ "alerts": alerts })), expected, "{starts:?}");
            assert_eq!(began_ms(&json!({ "alerts": alerts, "truncatedAlerts": 1 })), None);
        }
    }
}
