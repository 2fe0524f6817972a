//! Releases, alone and as entries of a history.

use meridian_proto::admin_v2::{HistoryEntry, Origin};
use meridian_proto::config;
use meridian_proto::documents::Format;
use serde::Serialize;

/// Tells that a change has not reached all regions just because it is published.
pub const STAGED: &str = "begins a staged rollout";

#[derive(Serialize)]
pub struct Release {
    pub version: u64,
    pub digest: String,
    pub format: &'static str,
    pub size_bytes: u64,
    pub author: String,
    pub message: String,
    pub time_ms: u64,
    /// 0 for an ordinary publish.
    pub rollback_of: u64,
}

impl From<config::Release> for Release {
    fn from(release: config::Release) -> Self {
        Self {
            version: release.version,
            digest: release.digest,
            format: format_name(release.format),
            size_bytes: release.size_bytes,
            author: release.author,
            message: release.message,
            time_ms: release.time_ms,
            rollback_of: release.rollback_of,
        }
    }
}

#[derive(Serialize)]
pub struct Entry {
    #[serde(flatten)]
    pub release: Release,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
    /// The other release of a switch during a rollout.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub twin: Option<u64>,
    /// The first of the changed ids.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changed: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changed_total: Option<u32>,
    /// What the release did with the one object.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub change: String,
    /// `stopped` or `resumed`, if the release did that to the one object.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub action: String,
    /// The release began a staged rollout.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_staged: bool,
    /// Why the write has overridden a check or the policy.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// Who got what from the one object.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub before: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub after: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous_version: Option<u64>,
    /// Of the one object, or of the first changed ones.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub descriptions: Vec<String>,
}

impl Entry {
    /// The descriptions in one line, with the number of the other changed objects. Empty if there are none.
    pub fn changes(&self) -> String {
        let mut line = self.descriptions.join(", ");
        let others = (self.changed_total.unwrap_or(0) as usize).saturating_sub(self.descriptions.len());
        if others > 0 && !line.is_empty() {
            line += &format!(", and {others} more");
        }
        if self.is_staged && !line.is_empty() {
            line += &format!("; {STAGED}");
        }
        line
    }
}

impl From<HistoryEntry> for Entry {
    fn from(entry: HistoryEntry) -> Self {
        Self {
            origin: origin_name(entry.origin()),
            release: entry.release.unwrap_or_default().into(),
            twin: Some(entry.twin).filter(|twin| *twin > 0),
            changed: entry.changed,
            changed_total: entry.changed_total,
            change: entry.change,
            action: entry.action,
            is_staged: entry.is_staged,
            reason: entry.reason,
            before: entry.before,
            after: entry.after,
            descriptions: entry.descriptions,
            previous_version: Some(entry.previous_version).filter(|version| *version > 0),
        }
    }
}

pub fn origin_name(origin: Origin) -> Option<String> {
    (origin != Origin::Unspecified).then(|| origin.as_str_name().trim_start_matches("ORIGIN_").to_lowercase())
}

pub fn format_name(number: i32) -> &'static str {
    Format::from_proto(number).map_or("unknown", Format::as_str)
}
