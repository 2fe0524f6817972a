//! The tables `[freshness]`, `[drain]`, `[http]`, `[backup]`, `[countries]` and `[events]`.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use meridian_model::EnvironmentRef;

use super::parse::Word;
use super::reader::{self, Table};
use super::shared::own_backup_url;
use super::{Secret, Vendor, WebOrigin};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Freshness {
    /// The staleness from which responses are marked as degraded.
    pub degraded_after: Duration,
    /// The staleness from which `/freshz` and gRPC health fail. At least `degraded_after`.
    pub bound: Duration,
}

impl Freshness {
    /// Whether a node or an edge of this staleness is *current*: it has proved a moment ago that it holds every
    /// change. One that only answers, or that has no proof yet, is *stale*.
    pub fn is_current(&self, staleness: Option<Duration>) -> bool {
        staleness.is_some_and(|staleness| staleness <= self.degraded_after)
    }
}

impl Default for Freshness {
    fn default() -> Self {
        reader::unset(Self::read)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Drain {
    /// Stream ends are spread over this time, so that clients do not all reconnect at once.
    pub window: Duration,
}

impl Default for Drain {
    fn default() -> Self {
        reader::unset(Self::read)
    }
}

/// The policy of the HTTP listener towards caches and browsers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Http {
    /// Whether shared caches may store configs. Private caches always may.
    pub shared: bool,
    /// How long a shared cache serves without revalidating, and again how long while it revalidates.
    pub max_age: Duration,
    /// How long a cache serves an expired config while no node responds.
    pub stale_if_error: Duration,
    /// The origins whose pages may read responses.
    pub allowed_origins: Vec<WebOrigin>,
}

impl Default for Http {
    fn default() -> Self {
        reader::unset(Self::read)
    }
}

/// Scheduled backups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backup {
    /// A directory or an object store, such as `file:///var/backups` or `s3://bucket/prefix`.
    pub url: String,
    pub interval: Duration,
    pub keep: usize,
    /// The number of days whose last backup is kept too.
    pub keep_daily: usize,
}

/// The HTTP endpoint to which SDK events are forwarded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventSink {
    pub url: String,
    pub format: SinkFormat,
    pub token: Option<Secret>,
}

/// The vendor that gets the reports of one environment's SDKs too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventRelay {
    pub environment: EnvironmentRef,
    pub vendor: Vendor,
    pub url: String,
    pub key_file: PathBuf,
}

/// The disk that events may use while they wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventSpool {
    /// For each destination.
    pub bytes: u64,
    /// Whether an edge or an agent spools for its upstream. It is a choice, because events hold users' attributes.
    pub is_for_upstream: bool,
}

/// The sources of a user's country.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Countries {
    /// The header in which a trusted proxy names the country.
    pub header: Option<String>,
    /// A table in MaxMind's format.
    pub file: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SinkFormat {
    /// One JSON object per line.
    #[default]
    Lines,
    /// Logs over OTLP, as Protobuf.
    Otlp,
}

/// Freshness is confirmed about twice a second, so a lower value would flag every short delay.
const FRESHNESS_MS: RangeInclusive<u64> = 1_000..=86_400_000;

const WINDOW_MS: RangeInclusive<u64> = 0..=600_000;

const INTERVAL_MS: RangeInclusive<u64> = 1_000..=2_678_400_000;

/// Starts at 1, because caches do not store a response with a maximum age of 0.
const MAX_AGE_S: RangeInclusive<u64> = 1..=3_600;

const STALE_IF_ERROR_S: RangeInclusive<u64> = 0..=2_678_400;

const BACKUPS_KEPT: RangeInclusive<u64> = 1..=10_000;

/// The minimum holds a few seconds of a busy node's events.
const SPOOL_BYTES: RangeInclusive<u64> = 1 << 20..=1 << 40;

impl Freshness {
    pub(super) fn read(root: &mut Table<'_>) -> Self {
        let mut table = root.table("freshness");
        let degraded_after = table.ms("degraded_after_ms", 5_000, FRESHNESS_MS);
        let bound = table.ms("bound_ms", 60_000, FRESHNESS_MS);
        if bound < degraded_after && table.are_valid(&["degraded_after_ms", "bound_ms"]) {
            table.refuse(
                "bound_ms",
                format!(
                    "must be at least freshness.degraded_after_ms ({}): a node is degraded before it fails health checks",
                    degraded_after.as_millis()
                ),
            );
        }
        Self { degraded_after, bound }
    }
}

impl Drain {
    pub(super) fn read(root: &mut Table<'_>) -> Self {
        Self { window: root.table("drain").ms("window_ms", 10_000, WINDOW_MS) }
    }
}

impl Http {
    pub(super) fn read(root: &mut Table<'_>) -> Self {
        let mut table = root.table("http");
        let shared = table.or("shared_cache", false);
        let mut seconds =
            |key, default, range| Duration::from_secs(table.number(key, default, range, "seconds"));
        Self {
            shared,
            max_age: seconds("max_age_s", 5, MAX_AGE_S),
            stale_if_error: seconds("stale_if_error_s", 86_400, STALE_IF_ERROR_S),
            allowed_origins: table.or("allowed_origins", Vec::new()),
        }
    }
}

impl Backup {
    pub(super) fn read(root: &mut Table<'_>, data_dir: Option<&Path>) -> Option<Self> {
        let mut table = root.table("backup");
        let url = table.find::<String>("url");
        let interval = table.ms("interval_ms", 3_600_000, INTERVAL_MS);
        // Those in the data directory share the disk with the log.
        let is_own = url.is_some() && url == data_dir.map(own_backup_url);
        let keep = table.count("keep", if is_own { 3 } else { 24 }, BACKUPS_KEPT, "backups");
        let keep_daily = table.count("keep_daily", 0, 0..=*BACKUPS_KEPT.end(), "days");
        let url = url?;
        if !is_url(&url) {
            table.refuse(
                "url",
                "is not a URL: write file:///directory, or s3://bucket/prefix and the like; credentials belong in the \
                 environment of the process",
            );
        }
        Some(Self { url, interval, keep, keep_daily })
    }
}

impl Countries {
    pub(super) fn read(root: &mut Table<'_>, directory: &Path) -> Self {
        let mut table = root.table("countries");
        let header = table.find::<String>("header");
        if header.as_ref().is_some_and(|name| name.parse::<axum::http::HeaderName>().is_err()) {
            table.refuse("header", "is not the name of a header: write one such as cf-ipcountry");
        }
        Self { header, file: table.find::<PathBuf>("file").map(|file| directory.join(file)) }
    }
}

impl EventSpool {
    pub(crate) const DEFAULT: Self = Self { bytes: 256 << 20, is_for_upstream: false };

    pub(super) fn read(events: &mut Table<'_>) -> Self {
        Self {
            bytes: events.number("spool_bytes", Self::DEFAULT.bytes, SPOOL_BYTES, "bytes"),
            ..Self::DEFAULT
        }
    }

    /// For an edge or an agent.
    pub(super) fn read_with_upstream(events: &mut Table<'_>) -> Self {
        Self { is_for_upstream: events.or("spool", false), ..Self::read(events) }
    }
}

impl EventSink {
    /// Without a sink, events are counted and dropped.
    pub(super) fn read(table: &mut Table<'_>) -> Option<Self> {
        let url = table.find::<String>("sink_url");
        let format = table.or("sink_format", SinkFormat::default());
        let token = table.find("sink_token");
        let url = url?;
        if !is_http_url(&url) {
            table.refuse(
                "sink_url",
                "is not a URL for events: write http://host:port/path or https://…; a credential belongs in events.sink_token",
            );
        }
        Some(Self { url, format, token })
    }
}

impl EventRelay {
    pub(super) fn read(events: &mut Table<'_>, directory: &Path) -> Vec<Self> {
        let mut seen = BTreeSet::new();
        let relays = events.each("relay", "leave it out", |table| {
            let environment = table.required::<String>("environment");
            let vendor = table.or("vendor", Vendor::Unleash);
            let url = table.required::<String>("url");
            let key_file = table.required::<PathBuf>("key_file");
            if url.as_ref().is_some_and(|url| !is_http_url(url)) {
                table.refuse(
                    "url",
                    "is not the URL of an API: write https://host/api; the key belongs in key_file",
                );
            }
            let environment = environment?;
            let parsed = environment
                .split_once('/')
                .and_then(|(project, name)| EnvironmentRef::parse(project, name).ok());
            match &parsed {
                None => table.refuse("environment", "is not an environment: write PROJECT/ENV"),
                Some(at) if !seen.insert(at.clone()) => {
                    table.refuse("environment", "has a relay already: keep one")
                }
                Some(_) => {}
            }
            Some(Self { environment: parsed?, vendor, url: url?, key_file: directory.join(key_file?) })
        });
        relays.unwrap_or_default()
    }
}

impl Word for SinkFormat {
    const WORDS: &'static [(&'static str, Self)] = &[("lines", Self::Lines), ("otlp", Self::Otlp)];
    const PROBLEM: &'static str = "is not an event format: write lines or otlp";
}

fn is_http_url(text: &str) -> bool {
    is_url(text) && ["http://", "https://"].iter().any(|scheme| text.starts_with(scheme))
}

/// Refuses URLs with credentials, because URLs appear in logs and output.
pub(super) fn is_url(text: &str) -> bool {
    text.split_once("://").is_some_and(|(scheme, rest)| {
        let scheme_is_valid = scheme.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'+');
        scheme_is_valid && !scheme.is_empty() && !rest.is_empty() && (scheme == "file" || !rest.contains('@'))
    })
}
