//! Live events of each project on this node: connects, rejections, and the events that SDKs send.
//!
//! The node keeps a project's last events, and counts all events of SDKs. Memory is bounded for each project
//! and in total, and the least active projects are evicted first. Operators' changes come from the audit log:
//! `grpc/admin/events.rs` merges them with the events of all nodes.

use std::borrow::Cow;
use std::convert::Infallible;
use std::fmt::Display;
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use bytes::Bytes;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Name};
use meridian_proto::admin::LiveEvent;
use meridian_proto::admin::live_event::Kind;
use meridian_proto::raft::{ActivityRequest, ActivityResponse};
use meridian_replication::Catalog;
use parking_lot::Mutex;
use prost::Message as _;
use quick_cache::Weighter;
use quick_cache::sync::Cache;

use crate::counters::{Generation, Table};
use crate::now_ms;
use activity::Activity;
use batch::Batch;
use metrics::DropReason;

mod activity;
pub mod batch;
mod counts;
pub mod forward;
mod metrics;
mod otlp;
pub mod peer_activity;
pub mod relay;
pub mod sink;
mod spool;
pub mod statsig;
mod uniques;
pub mod upstream;

pub use activity::MAX_EVENTS;
pub use counts::merge;
pub use metrics::Metrics;

/// Memory for all projects: 16,000 quiet ones, or 900 that reach every bound.
const CAPACITY_BYTES: u64 = 64 << 20;

/// A project's weight in the cache grows in steps of this size.
const STEP_BYTES: u64 = 4 << 10;

/// Bounds how long a batch holds the project's lock, which a client needs to open a stream.
const MAX_EVENTS_PER_LOCK: usize = 256;

/// Texts from clients are truncated to this length.
const MAX_TEXT_BYTES: usize = 96;

/// The kind of key with which an SDK sends events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sender {
    Server,
    /// It has a public key or a page's key, so anyone can write such events.
    ClientSide,
}

/// A batch, or a part of a large one, on its way into a spool.
pub(crate) struct Received<'a> {
    pub(crate) at: &'a EnvironmentRef,
    pub(crate) sender: Sender,
    /// Identifies the running SDK.
    pub(crate) instance: Option<&'a str>,
    pub(crate) batch: &'a Batch<'a>,
    pub(crate) json: &'a [u8],
}

impl Sender {
    /// Browsers and phones send up to 100 events at once, and not always compressed.
    pub fn max_body_bytes(self) -> usize {
        match self {
            Self::Server => batch::BATCH_BYTES,
            Self::ClientSide => 2 << 20,
        }
    }

    /// Fits Server Core's 2,000 events with users of 32 KB. It also ends a body that only expands.
    pub fn max_unpacked_bytes(self) -> usize {
        match self {
            Self::Server => 64 << 20,
            Self::ClientSide => 4 << 20,
        }
    }
}

impl Received<'_> {
    /// The batch without its malformed events, for which a vendor might refuse all.
    fn well_formed_json(&self) -> Cow<'_, [u8]> {
        if self.batch.malformed.is_none() {
            return self.json.into();
        }
        self.batch.json_with(&self.batch.texts).into_bytes().into()
    }
}

/// Clones share the events.
#[derive(Clone, Debug)]
pub struct Events(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    node_id: u64,
    /// Set on members, because only they show and save events.
    catalog: OnceLock<Arc<Catalog>>,
    projects: Cache<Name, ProjectEntry, ByBytes>,
    metrics: Metrics,
}

/// A project's activity, with its weight at the last insertion.
#[derive(Clone, Debug)]
struct ProjectEntry {
    activity: Arc<Mutex<Activity>>,
    bytes: u64,
}

#[derive(Clone, Debug)]
struct ByBytes;

impl Weighter<Name, ProjectEntry> for ByBytes {
    fn weight(&self, _: &Name, entry: &ProjectEntry) -> u64 {
        entry.bytes
    }
}

impl Events {
    pub fn new(node_id: u64, metrics: Metrics) -> Self {
        Self::within(CAPACITY_BYTES, node_id, metrics)
    }

    fn within(capacity_bytes: u64, node_id: u64, metrics: Metrics) -> Self {
        let options = crate::cache_options(capacity_bytes);
        let projects = Cache::with_options(options, ByBytes, Default::default(), Default::default());
        Self(Arc::new(Inner { node_id, catalog: OnceLock::new(), projects, metrics }))
    }

    /// A client opened a config stream.
    pub(crate) fn connected(&self, at: &EnvironmentRef, from: Option<SocketAddr>) {
        let event = self.event(Kind::Connect, at, "stream", address(from), String::new());
        self.change(&at.project, |activity| activity.push(event));
    }

    /// Records the rejection of a client that has a credential for this environment.
    pub(crate) fn rejected(&self, at: &EnvironmentRef, from: Option<SocketAddr>, why: &dyn Display) {
        self.change(&at.project, |activity| {
            // Rate limited, so that a flood of rejections costs little and does not displace other events.
            let Some(suppressed) = activity.allow_rejection(Instant::now()) else { return };
            let detail = match suppressed {
                0 => why.to_string(),
                suppressed => format!("{why}; and {suppressed} more before"),
            };
            activity.push(self.event(Kind::Reject, at, "client", address(from), detail));
        });
    }

    pub(crate) fn count_oversized_report(&self) {
        self.0.metrics.oversized_reports.inc();
    }

    /// Counts the events of an acknowledged batch that go nowhere. Those of client-side SDKs have a reason of their own, so
    /// that a public key cannot raise an alert.
    pub(crate) fn count_dropped(&self, sender: Sender, malformed: u64, oversized: u64) {
        let metrics = &self.0.metrics;
        match sender {
            Sender::Server => {
                metrics.dropped(DropReason::Malformed, malformed);
                metrics.dropped(DropReason::Oversized, oversized);
            }
            Sender::ClientSide => metrics.dropped(DropReason::Public, malformed + oversized),
        }
    }

    /// Counts a batch, and keeps its last events. `instance` identifies the running SDK.
    pub fn received(&self, at: &EnvironmentRef, batch: &Batch<'_>, instance: Option<&str>) {
        let now_ms = now_ms();
        let shown = batch.events.iter().filter(|event| event.is_shown());
        let count = shown.clone().count();
        let forgotten = count.saturating_sub(MAX_EVENTS);
        let last: Vec<LiveEvent> = shown
            .skip(forgotten)
            .map(|event| {
                let (kind, name, detail) = event.summary();
                self.event(kind, at, &name, event.user_id().unwrap_or_default().into_owned(), detail)
            })
            .collect();
        for events in batch.events.chunks(MAX_EVENTS_PER_LOCK) {
            self.change(&at.project, |activity| {
                let counts = activity.counts(now_ms);
                if let Some(instance) = instance {
                    counts.sdk_instances.add(instance);
                }
                for event in events {
                    counts.add(&event.name, event.user_id().as_deref());
                }
            });
        }
        self.change(&at.project, |activity| {
            activity.skip(forgotten as u64);
            last.into_iter().for_each(|event| activity.push(event));
        });
        self.0.metrics.received.inc_by(batch.events.len() as u64);
        if let Some((count, first)) = &batch.malformed {
            self.rejected(at, None, &format_args!("malformed events dropped: {count}; {first}"));
        }
    }

    pub fn answer(&self, request: &ActivityRequest) -> ActivityResponse {
        let Ok(project) = request.project.parse::<Name>() else { return ActivityResponse::default() };
        let Some(entry) = self.0.projects.get(&project) else { return ActivityResponse::default() };
        let mut activity = entry.activity.lock();
        activity.advance(self.generation(&project));
        activity.answer(request)
    }

    fn generation(&self, project: &Name) -> Generation {
        self.0
            .catalog
            .get()
            .map(|catalog| Generation::of(project, &catalog.view().directory))
            .unwrap_or_default()
    }

    fn event(&self, kind: Kind, at: &EnvironmentRef, name: &str, who: String, detail: String) -> LiveEvent {
        LiveEvent {
            time_ms: now_ms(),
            node: self.0.node_id,
            kind: kind.into(),
            environment: at.environment.to_string(),
            name: truncate(name).to_owned(),
            who: truncate(&who).to_owned(),
            detail: truncate(&detail).to_owned(),
        }
    }

    fn change(&self, project: &Name, change: impl FnOnce(&mut Activity)) {
        let fresh = || {
            let activity = Activity::new();
            let bytes = activity.bytes();
            Ok::<_, Infallible>(ProjectEntry { activity: Arc::new(Mutex::new(activity)), bytes })
        };
        let Ok(entry) = self.0.projects.get_or_insert_with(project, fresh);
        let bytes = {
            let mut activity = entry.activity.lock();
            activity.advance(self.generation(project));
            change(&mut activity);
            activity.revision = activity.revision.wrapping_add(1);
            activity.bytes()
        };
        // The cache reads a weight only at insertion.
        if bytes > entry.bytes {
            let bytes = bytes.next_multiple_of(STEP_BYTES);
            self.0.projects.insert(project.clone(), ProjectEntry { bytes, ..entry });
        }
    }
}

/// A row is a project's complete `ActivityResponse`, with its generation.
impl Table for Events {
    fn name(&self) -> &'static str {
        "events"
    }

    fn revisions(&self) -> Vec<(String, u64)> {
        self.0
            .projects
            .iter()
            .map(|(name, entry)| (name.to_string(), entry.activity.lock().revision))
            .collect()
    }

    fn encode(&self, key: &str) -> Option<Vec<u8>> {
        let entry = self.0.projects.peek(&key.parse::<Name>().ok()?)?;
        let activity = entry.activity.lock();
        let row = activity.answer(&ActivityRequest { with_counts: true, ..Default::default() });
        Some(activity.generation.stamp(row.encode_to_vec()))
    }

    fn restore(&self, key: &str, value: &[u8]) -> Option<()> {
        let saved = ActivityResponse::decode(value).ok()?;
        let generation = Generation::decode(value).ok()?;
        self.change(&key.parse().ok()?, |activity| activity.restore(saved, generation));
        Some(())
    }

    fn prune(&self, key: &str, directory: &Directory) -> bool {
        let Ok(project) = key.parse::<Name>() else { return false };
        if let Some(entry) = self.0.projects.peek(&project) {
            entry.activity.lock().advance(Generation::of(&project, directory));
        }
        directory.project(&project).is_none() && self.0.projects.remove(&project).is_some()
    }
}

fn gzip<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), crate::render::gzip::QUICK);
    let written = parts.into_iter().try_for_each(|part| encoder.write_all(part));
    written.and_then(|()| encoder.finish()).expect("writing to memory does not fail")
}

/// Only for the files of a spool, because it has no bound.
fn gunzip(packed: &[u8]) -> io::Result<String> {
    io::read_to_string(GzDecoder::new(packed))
}

/// A gzipped batch with only these of its events.
fn part_of_batch(packed: &[u8], part: Range<usize>) -> io::Result<Bytes> {
    let json = gunzip(packed)?;
    let batch = Batch::read(json.as_bytes()).map_err(io::Error::other)?;
    let events =
        batch.texts.get(part).ok_or_else(|| io::Error::other("it has fewer events than its name says"))?;
    Ok(gzip([batch.json_with(events).as_bytes()]).into())
}

fn address(from: Option<SocketAddr>) -> String {
    from.map(|from| from.ip().to_canonical().to_string()).unwrap_or_default()
}

fn truncate(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_TEXT_BYTES)]
}

#[cfg(test)]
mod tests;
