//! Parses the parameters of long polls and event streams.

use std::time::Duration;

use axum::http::{HeaderMap, HeaderName};
use meridian_model::Version;

/// Sent by a reconnecting client of server-sent events.
const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// The default idle timeout of proxies and load balancers.
const MAX_WAIT: Duration = Duration::from_secs(60);

/// The node answers before [`MAX_WAIT`], because a proxy that has waited so long answers 504.
const MAX_HOLD: Duration = Duration::from_secs(55);

/// `?since=7&wait=30s`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Poll {
    /// The version that the client has.
    pub since: Option<Version>,
    /// At most [`MAX_HOLD`].
    pub wait: Option<Duration>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("since is {0:?}: write the number of a version")]
    Since(String),
    #[error("wait is {0:?}: write seconds, such as 30s")]
    Wait(String),
    #[error("wait is {} s: {} s at most, then ask again", .0.as_secs(), MAX_WAIT.as_secs())]
    TooLong(Duration),
    #[error("last-event-id is {0:?}: send back the id of an event, or nothing")]
    LastEventId(String),
}

impl Poll {
    /// Ignores parameters other than `since` and `wait`.
    pub fn from_query(query: &str) -> Result<Self, Error> {
        let mut poll = Self::default();
        for (name, value) in form_urlencoded::parse(query.as_bytes()) {
            match &*name {
                "since" => poll.since = Some(value.parse().map_err(|_| Error::Since(truncate(&value)))?),
                "wait" => poll.wait = Some(duration(&value)?),
                _ => {}
            }
        }
        Ok(poll)
    }

    /// Lets `Last-Event-ID` override `since`, because a reconnecting client repeats its original URL.
    pub fn resumed(self, headers: &HeaderMap) -> Result<Self, Error> {
        let Some(id) = headers.get(LAST_EVENT_ID).filter(|id| !id.is_empty()) else { return Ok(self) };
        let version = id.to_str().ok().and_then(|id| id.trim().parse().ok());
        let unknown = || Error::LastEventId(truncate(&String::from_utf8_lossy(id.as_bytes())));
        Ok(Self { since: Some(version.ok_or_else(unknown)?), ..self })
    }
}

/// `30s`, `30` and `500ms`.
fn duration(text: &str) -> Result<Duration, Error> {
    let (number, unit) = match text.strip_suffix("ms") {
        Some(number) => (number, Duration::from_millis(1)),
        None => (text.strip_suffix('s').unwrap_or(text), Duration::from_secs(1)),
    };
    let number: u32 = number.parse().map_err(|_| Error::Wait(truncate(text)))?;
    match unit.saturating_mul(number) {
        wait if wait > MAX_WAIT => Err(Error::TooLong(wait)),
        wait => Ok(wait.min(MAX_HOLD)),
    }
}

/// Truncates input for an error message.
fn truncate(text: &str) -> String {
    const SHOWN_CHARACTERS: usize = 40;
    text.chars().take(SHOWN_CHARACTERS).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn poll_query_is_parsed_or_rejected() {
        let poll = |since, wait_ms: Option<u64>| Ok(Poll { since, wait: wait_ms.map(Duration::from_millis) });
        let shown = |text: &str| text.to_owned();
        for (query, expected) in [
            ("", poll(None, None)),
            ("since=7&wait=30s", poll(Some(7), Some(30_000))),
            ("wait=500ms", poll(None, Some(500))),
            ("wait=30&since=0", poll(Some(0), Some(30_000))),
            ("wait=60s", poll(None, Some(55_000))),
            ("wait=0", poll(None, Some(0))),
            ("since=%37&_=1700000000", poll(Some(7), None)),
            ("since=1&since=2", poll(Some(2), None)),
            ("since=", Err(Error::Since(shown("")))),
            ("since=-1", Err(Error::Since(shown("-1")))),
            ("since=99999999999999999999", Err(Error::Since(shown("99999999999999999999")))),
            ("since=v7&wait=30s", Err(Error::Since(shown("v7")))),
            ("wait", Err(Error::Wait(shown("")))),
            ("wait=soon", Err(Error::Wait(shown("soon")))),
            ("wait=1.5s", Err(Error::Wait(shown("1.5s")))),
            ("wait=99999999999s", Err(Error::Wait(shown("99999999999s")))),
            ("wait=61s", Err(Error::TooLong(Duration::from_secs(61)))),
            ("wait=4294967295s", Err(Error::TooLong(Duration::from_secs(u32::MAX.into())))),
        ] {
            assert_eq!(Poll::from_query(query), expected, "{query}");
        }
        assert!(
            Poll::from_query(&format!("wait={}", "x".repeat(10_000))).unwrap_err().to_string().len() < 100
        );
    }

    #[test]
    fn last_event_id_overrides_since() {
        let first = Poll { since: Some(3), wait: None };
        for (sent, expected) in [
            (None, Ok(Some(3))),
            (Some(&b""[..]), Ok(Some(3))),
            (Some(b"7"), Ok(Some(7))),
            (Some(b"seven"), Err("last-event-id is \"seven\"")),
            (Some(b"\xff"), Err("last-event-id is")),
        ] {
            let value = sent.map(|sent| (LAST_EVENT_ID, sent.try_into().unwrap()));
            let resumed = first.resumed(&value.into_iter().collect());
            match expected {
                Ok(since) => assert_eq!(resumed.unwrap().since, since, "{sent:?}"),
                Err(says) => assert!(resumed.unwrap_err().to_string().starts_with(says), "{sent:?}"),
            }
        }
    }
}
