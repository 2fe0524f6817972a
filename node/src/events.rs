//! Live events of each project on this node: connects, rejections, and the events that SDKs send.
//!
//! The node keeps a project's last events, and counts all events of SDKs. Memory is bounded for each project
//! and in total, and the least active projects are evicted first. Operators' changes come from the audit log:
//! `grpc/admin/events.rs` merges them with the events of all nodes.

use std::convert::Infallible;
use std::fmt::Display;
use std::io::Write as _;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use flate2::Compression;
use flate2::write::GzEncoder;
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Name};
use meridian_proto::admin::LiveEvent;
use meridian_proto::admin::live_event::Kind;
use meridian_proto::raft::{ActivityRequest, ActivityResponse};
use parking_lot::Mutex;
use prost::Message as _;
use quick_cache::Weighter;
use quick_cache::sync::Cache;

use crate::counters::Table;
use crate::now_ms;
use activity::Activity;
use batch::Batch;

mod activity;
pub mod batch;
mod counts;
pub mod forward;
mod metrics;
mod otlp;
pub(crate) mod peer_activity;
mod spool;
mod uniques;

pub(crate) use activity::KEPT;
pub(crate) use counts::merge;
pub use metrics::Metrics;

/// Memory for all projects: 16,000 quiet ones, or 900 that reach every bound.
const CAPACITY_BYTES: u64 = 64 << 20;

/// A project's weight in the cache grows in steps of this size.
const STEP_BYTES: u64 = 4 << 10;

/// Each shard has its own lock and its share of the capacity.
const SHARDS: usize = 4;

/// Bounds how long a batch holds the project's lock, which a client needs to open a stream.
const AT_ONCE: usize = 256;

/// Texts from clients are truncated to this length.
const TEXT_BYTES: usize = 96;

/// Clones share the events.
#[derive(Clone, Debug)]
pub struct Events(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    node_id: u64,
    projects: Cache<Name, Remembered, ByBytes>,
    metrics: Metrics,
}

/// A project's activity, with its weight at the last insertion.
#[derive(Clone, Debug)]
struct Remembered {
    activity: Arc<Mutex<Activity>>,
    bytes: u64,
}

#[derive(Clone, Debug)]
struct ByBytes;

impl Weighter<Name, Remembered> for ByBytes {
    fn weight(&self, _: &Name, remembered: &Remembered) -> u64 {
        remembered.bytes
    }
}

impl Events {
    pub fn new(node_id: u64, metrics: Metrics) -> Self {
        Self::within(CAPACITY_BYTES, node_id, metrics)
    }

    fn within(capacity_bytes: u64, node_id: u64, metrics: Metrics) -> Self {
        /// Only sizes the first allocation.
        const EXPECTED_PROJECTS: usize = 256;
        let options = quick_cache::OptionsBuilder::new()
            .shards(SHARDS)
            .estimated_items_capacity(EXPECTED_PROJECTS)
            .weight_capacity(capacity_bytes)
            .build()
            .expect("capacity, expected items and shards are all given");
        let projects = Cache::with_options(options, ByBytes, Default::default(), Default::default());
        Self(Arc::new(Inner { node_id, projects, metrics }))
    }

    /// A client opened a config stream.
    pub(crate) fn connected(&self, at: &EnvironmentRef, from: Option<SocketAddr>) {
        let event = self.event(Kind::Connect, at, "stream", address(from), String::new());
        self.change(&at.project, |activity| activity.push(event));
    }

    /// Records the rejection of a client that has a credential for this environment.
    pub(crate) fn turned_away(&self, at: &EnvironmentRef, from: Option<SocketAddr>, why: &dyn Display) {
        self.change(&at.project, |activity| {
            // Rate limited, so that a flood of rejections costs little and does not displace other events.
            let Some(unsaid) = activity.may_say_reject(Instant::now()) else { return };
            let detail = match unsaid {
                0 => why.to_string(),
                unsaid => format!("{why}; and {unsaid} more before"),
            };
            activity.push(self.event(Kind::Reject, at, "client", address(from), detail));
        });
    }

    /// Counts a batch, and keeps its last events. `instance` identifies the running SDK.
    pub fn received(&self, at: &EnvironmentRef, batch: &Batch<'_>, instance: Option<&str>) {
        let now_ms = now_ms();
        let shown = batch.events.iter().filter(|event| event.is_shown());
        let count = shown.clone().count();
        let forgotten = count.saturating_sub(KEPT);
        let last: Vec<LiveEvent> = shown
            .skip(forgotten)
            .map(|event| {
                let (kind, name, detail) = event.told();
                self.event(kind, at, &name, event.user_id().unwrap_or_default().into_owned(), detail)
            })
            .collect();
        for events in batch.events.chunks(AT_ONCE) {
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
    }

    pub fn answer(&self, asked: &ActivityRequest) -> ActivityResponse {
        let remembered = asked.project.parse::<Name>().ok().and_then(|name| self.0.projects.get(&name));
        remembered
            .map_or_else(ActivityResponse::default, |remembered| remembered.activity.lock().answer(asked))
    }

    fn event(&self, kind: Kind, at: &EnvironmentRef, name: &str, who: String, detail: String) -> LiveEvent {
        LiveEvent {
            time_ms: now_ms(),
            node: self.0.node_id,
            kind: kind.into(),
            environment: at.environment.to_string(),
            name: cut(name).to_owned(),
            who: cut(&who).to_owned(),
            detail: cut(&detail).to_owned(),
        }
    }

    fn change(&self, project: &Name, change: impl FnOnce(&mut Activity)) {
        let fresh = || {
            let activity = Activity::default();
            let bytes = activity.bytes();
            Ok::<_, Infallible>(Remembered { activity: Arc::new(Mutex::new(activity)), bytes })
        };
        let Ok(remembered) = self.0.projects.get_or_insert_with(project, fresh);
        let bytes = {
            let mut activity = remembered.activity.lock();
            change(&mut activity);
            activity.revision = activity.revision.wrapping_add(1);
            activity.bytes()
        };
        // The cache reads a weight only at insertion.
        if bytes > remembered.bytes {
            let bytes = bytes.next_multiple_of(STEP_BYTES);
            self.0.projects.insert(project.clone(), Remembered { bytes, ..remembered });
        }
    }
}

/// A row is a project's complete `ActivityResponse`.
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
        let row = entry.activity.lock().answer(&ActivityRequest { with_counts: true, ..Default::default() });
        Some(row.encode_to_vec())
    }

    fn restore(&self, key: &str, value: &[u8]) -> Option<()> {
        let saved = ActivityResponse::decode(value).ok()?;
        self.change(&key.parse().ok()?, |activity| activity.restore(saved));
        Some(())
    }

    fn prune(&self, key: &str, directory: &Directory) -> bool {
        key.parse()
            .is_ok_and(|name| directory.project(&name).is_none() && self.0.projects.remove(&name).is_some())
    }
}

fn gzip<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    let written = parts.into_iter().try_for_each(|part| encoder.write_all(part));
    written.and_then(|()| encoder.finish()).expect("writing to memory does not fail")
}

fn address(from: Option<SocketAddr>) -> String {
    from.map(|from| from.ip().to_canonical().to_string()).unwrap_or_default()
}

fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES)]
}

#[cfg(test)]
mod tests;
