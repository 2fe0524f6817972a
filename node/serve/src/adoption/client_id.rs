//! How a client tells its process from others.

use std::time::Duration;

use axum::http::{HeaderMap, HeaderName};
use meridian_client::NAME_METADATA;
use meridian_proto::formats::{CLIENT_ID_METADATA, RECONNECT_METADATA, REPORTS_METADATA};

use super::registry::stable_hash;

/// The headers that name a process.
pub(crate) static SESSION_IDS: [HeaderName; 3] = [
    HeaderName::from_static("statsig-server-session-id"),
    HeaderName::from_static("unleash-connection-id"),
    HeaderName::from_static(CLIENT_ID_METADATA),
];

/// How a client introduces its stream.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClientId {
    /// 0 for a client that cannot report.
    pub id: u64,
    /// A hash of its lasting name, or else of its session's id, as in its polls. 0: it has none.
    pub name: u64,
    /// It answers each request for a report.
    pub promises_reports: bool,
    /// It is `meridian follow`, or an agent. Only those send a lasting name.
    pub keeps_file: bool,
    pub is_reconnect: bool,
    /// It has named another region than this node's as its own.
    pub is_cross_region: bool,
    /// The gRPC deadline after which the client ends the stream by itself.
    pub timeout: Option<Duration>,
    /// Above 0 for the client of an agent, of which the node hears late.
    pub age_ms: u64,
}

impl ClientId {
    pub(crate) fn from_headers(headers: &HeaderMap) -> Self {
        let id = headers.get(CLIENT_ID_METADATA).and_then(|id| id.to_str().ok()?.parse().ok());
        let is_true = |name: &str| headers.get(name).is_some_and(|value| value == "true");
        Self {
            id: id.unwrap_or(0),
            promises_reports: is_true(REPORTS_METADATA),
            keeps_file: headers.contains_key(NAME_METADATA),
            is_reconnect: is_true(RECONNECT_METADATA),
            ..Self::of_session(headers)
        }
    }

    /// For a protocol without reports.
    pub(crate) fn of_session(headers: &HeaderMap) -> Self {
        let session = || SESSION_IDS.iter().find_map(|name| headers.get(name));
        let name = headers.get(NAME_METADATA).or_else(session).filter(|id| !id.is_empty());
        Self { name: name.map_or(0, |id| stable_hash(id.as_bytes())), ..Self::default() }
    }
}
