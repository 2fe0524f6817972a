//! The immutable view that readers use, and notifications of newer views.
//!
//! Applying commands publishes a new [`View`]. Loading the current one never waits, blocks a writer, or
//! touches the disk (invariant I7).

mod replaced;
mod standby;
mod watchers;

use std::collections::{BTreeSet, VecDeque};
use std::hash::Hash;
use std::mem;
use std::sync::{Arc, OnceLock, Weak};

use arc_swap::ArcSwap;
use bytes::Bytes;
use foldhash::quality::RandomState;
use meridian_model::document::{Encoding, Hashed, OpenError};
use meridian_model::row::RowKey;
use meridian_model::state::{Directory, Tally};
use meridian_model::{Document, EnvironmentRef, KeyKind, Name, Release};
use parking_lot::Mutex;
use rpds::HashTrieMapSync;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::failpoint::planted;
use crate::reads::changelog::Changelog;
use crate::reads::edge_versions::EdgeVersions;
use crate::trace::Cause;

use replaced::Replaced;
use standby::Standby;
pub use watchers::Subscription;
use watchers::Watchers;

/// The published state of this node.
#[derive(Debug)]
pub struct Catalog {
    region: Name,
    view: ArcSwap<View>,
    /// Lets tasks wait for a revision. Never ahead of the view.
    revision: watch::Sender<u64>,
    watchers: Watchers,
    arrivals: Mutex<Arrivals>,
    changelog: Mutex<Changelog>,
    replaced: Mutex<Replaced>,
    edge_versions: EdgeVersions,
}

/// Releases that became visible since the last [`Catalog::take_arrivals`].
#[derive(Debug, Default)]
pub struct Arrivals {
    /// The newest 1,024.
    pub last: VecDeque<Arrival>,
    /// The number of older ones that were dropped.
    pub forgotten: u64,
}

/// A release that arrived through replication of the log, not from the disk or in a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arrival {
    /// The time at which the region's pointer moved, in Unix milliseconds by the leader's clock.
    pub published_ms: u64,
    /// The time at which it became visible on this node.
    pub seen_at: Instant,
}

/// One instant of the replicated state. Cheap to hold for as long as a request takes.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// Index of the last applied log entry.
    pub revision: u64,
    pub directory: Directory,
    /// The releases that this node's region serves. A hash map, because every fetch looks here and a tree of
    /// ten thousand names costs fourteen cache misses.
    pub(crate) served: HashTrieMapSync<EnvironmentRef, Arc<Served>, RandomState>,
    /// The heads of the running rollouts that have a canary stage. Empty on an edge, which lacks their documents.
    pub(crate) canary: HashTrieMapSync<EnvironmentRef, Arc<Served>, RandomState>,
    /// The running rollouts in which other regions serve another release than this node's. Empty on an edge.
    pub(crate) other_regions: HashTrieMapSync<EnvironmentRef, OtherRegions, RandomState>,
    /// Empty on an edge.
    pub(crate) standby: Standby,
    /// Index of the last tick, and the tally of the whole state after it.
    pub(crate) tallied: Option<(u64, Tally)>,
}

/// What clients get that have failed over from a region on the other side of a rollout.
#[derive(Clone, Debug)]
pub(crate) struct OtherRegions {
    pub(crate) regions: BTreeSet<Name>,
    /// The release that those regions serve. It has the stops that were made during the rollout.
    pub(crate) served: Arc<Served>,
}

/// A release that is served, with its document in memory.
#[derive(Clone, Debug)]
pub struct Served {
    pub release: Arc<Release>,
    /// Compressed unless it is small.
    pub document: Document,
    /// Caches the digest check of a small document.
    is_intact: OnceLock<bool>,
    /// Caches the encoded release metadata that every response carries.
    pub described: OnceLock<Bytes>,
    /// Caches two hashes of each of Unleash's features. They stay with a replaced release, whose derived data is dropped.
    pub fingerprints: Arc<OnceLock<Box<[[u64; 2]]>>>,
    /// Weak, so that the plain bytes count against the budget of whoever keeps them.
    opened: Arc<Mutex<Weak<Hashed>>>,
}

impl Served {
    pub fn new(release: Arc<Release>, document: Document) -> Self {
        // Documents are stored by digest, so these bytes may carry the format of another environment, which an older agent
        // may not know.
        let document = Document { format: release.format, ..document };
        Self {
            release,
            document,
            is_intact: OnceLock::new(),
            described: OnceLock::new(),
            fingerprints: Arc::default(),
            opened: Arc::default(),
        }
    }

    /// Like [`Document::open_hashed`], but shares the result with all who still hold it. This blocks.
    pub fn open(&self) -> Result<Arc<Hashed>, OpenError> {
        let mut shared = self.opened.lock();
        if let Some(opened) = shared.upgrade() {
            return Ok(opened);
        }
        let opened = Arc::new(self.document.open_hashed()?);
        *shared = Arc::downgrade(&opened);
        Ok(opened)
    }

    /// The caller has verified that these are the bytes of the document.
    pub(crate) fn with_opened(self, opened: &Arc<Hashed>) -> Self {
        Self { opened: Arc::new(Mutex::new(Arc::downgrade(opened))), ..self }
    }

    /// Returns the document if it is small, uncompressed and intact. Otherwise use [`Document::open`].
    pub fn plain(&self) -> Option<&Bytes> {
        let document = &self.document;
        let is_plain =
            document.encoding == Encoding::Identity && document.stored.len() <= Document::PLAIN_BYTES;
        (is_plain && *self.is_intact.get_or_init(|| document.open().is_ok())).then_some(&document.stored)
    }
}

impl View {
    /// Returns the release that this node's region serves in an environment.
    pub fn served(&self, at: &EnvironmentRef) -> Option<&Arc<Served>> {
        self.served.get(at)
    }

    /// Like [`Self::served`], for a client with a key of this kind. `home` is the region that the client runs in, if it
    /// has named one. Naming an earlier stage gains it nothing that its key cannot read from that region's nodes.
    pub fn served_to(&self, at: &EnvironmentRef, kind: KeyKind, home: Option<&Name>) -> Option<&Arc<Served>> {
        let special = match kind {
            KeyKind::Canary => self.canary.get(at),
            KeyKind::Service | KeyKind::Job | KeyKind::Public => {
                home.and_then(|home| self.of_other_region(at, home))
            }
        };
        special.or_else(|| self.served(at))
    }

    /// Returns the release that clients from `home` get, while a rollout has reached only one of their region and this one.
    pub fn of_other_region(&self, at: &EnvironmentRef, home: &Name) -> Option<&Arc<Served>> {
        let others = self.other_regions.get(at).filter(|others| others.regions.contains(home))?;
        Some(&others.served)
    }

    /// Returns the keys of the rows that edges receive and that differ between the views.
    pub(crate) fn difference(&self, other: &Self) -> BTreeSet<Vec<u8>> {
        let keys = self.directory.edge_keys().chain(other.directory.edge_keys());
        let differs = |key: &RowKey| self.directory.edge_row(key) != other.directory.edge_row(key);
        keys.filter(differs).map(|key| key.encode()).collect()
    }

    /// Unix milliseconds: everything committed up to then is in this view. 0 before the first tick.
    pub fn fresh_as_of_ms(&self) -> u64 {
        self.directory.clock_ms().unwrap_or(0)
    }
}

impl Catalog {
    pub(crate) fn new(region: Name, view: View) -> Self {
        let revision = watch::Sender::new(view.revision);
        let changelog = Mutex::new(Changelog::after(view.revision));
        let view = ArcSwap::from_pointee(view);
        Self {
            region,
            view,
            revision,
            watchers: Watchers::new(),
            arrivals: Mutex::default(),
            changelog,
            replaced: Mutex::default(),
            edge_versions: EdgeVersions::default(),
        }
    }

    pub fn edge_versions(&self) -> &EdgeVersions {
        &self.edge_versions
    }

    /// The region whose pointer this node follows.
    pub fn region(&self) -> &Name {
        &self.region
    }

    pub fn view(&self) -> Arc<View> {
        self.view.load_full()
    }

    /// The last few large releases that this node has served in an environment before the present one, newest first.
    pub fn replaced(&self, at: &EnvironmentRef) -> Vec<Arc<Served>> {
        self.replaced.lock().of(at)
    }

    /// Cheaper than loading the view.
    pub(crate) fn revision(&self) -> u64 {
        self.view.load().revision
    }

    /// Waits, without a timeout, until the view has at least this revision.
    pub(crate) async fn reached(&self, revision: u64) {
        // This cannot fail, because `self` owns the sender.
        let _ = self.revision.subscribe().wait_for(|published| *published >= revision).await;
    }

    /// Subscribes to publishes, pointer moves and key revocations in one environment. Changes are coalesced.
    ///
    /// Subscribe before loading the view, so that no change is missed. Subscribers with the same `place`,
    /// such as a connection, are woken together.
    pub fn subscribe(&self, at: &EnvironmentRef, place: impl Hash) -> Subscription {
        self.watchers.subscribe(at, place)
    }

    /// The number of open subscriptions to an environment.
    pub fn subscribers(&self, at: &EnvironmentRef) -> usize {
        self.watchers.count(at)
    }

    /// Publishes a newer view and wakes the watchers of `touched`. `rows` are the keys of the changed rows.
    pub(crate) fn publish<'a>(
        &self,
        view: View,
        touched: impl IntoIterator<Item = (Option<Cause>, EnvironmentRef)>,
        rows: impl IntoIterator<Item = &'a [u8]>,
    ) {
        let revision = view.revision;
        // Recorded first, so that a reader of the view finds every change that led to it.
        self.changelog.lock().note(revision, rows);
        let touched = Vec::from_iter(touched);
        let before = self.view.load();
        for (_, at) in &touched {
            let mut replaced = self.replaced.lock();
            replaced.note(at, before.served(at), view.served(at));
            replaced.note(at, before.canary.get(at), view.served_to(at, KeyKind::Canary, None));
        }
        self.view.store(Arc::new(view));
        self.revision.send_replace(revision);
        if planted("drop-wake-ups") && revision.is_multiple_of(4) {
            return;
        }
        self.watchers.wake(touched);
    }

    /// Publishes a view whose changes are unknown, and wakes all watchers.
    pub(crate) fn replace(&self, view: View) {
        let revision = view.revision;
        *self.changelog.lock() = Changelog::after(revision);
        self.view.store(Arc::new(view));
        self.revision.send_replace(revision);
        // Last, so that each subscriber is either woken or finds the new view.
        self.watchers.wake_all();
    }

    /// Records releases that just became visible, see [`Arrival::published_ms`].
    pub(crate) fn arrived(&self, published_ms: &[u64]) {
        /// Enough samples to estimate the propagation time.
        const MAX_ENTRIES: usize = 1_024;
        if published_ms.is_empty() {
            return;
        }
        let seen_at = Instant::now();
        let mut arrivals = self.arrivals.lock();
        for &published_ms in published_ms {
            if arrivals.last.len() == MAX_ENTRIES {
                arrivals.last.pop_front();
                arrivals.forgotten += 1;
            }
            arrivals.last.push_back(Arrival { published_ms, seen_at });
        }
    }

    /// Drains the recorded arrivals. Meant for a single consumer.
    pub fn take_arrivals(&self) -> Arrivals {
        mem::take(&mut *self.arrivals.lock())
    }

    /// The environments that may serve another release than at this revision. `None` if that is too long ago.
    pub fn environments_changed_since(&self, revision: u64) -> Option<BTreeSet<EnvironmentRef>> {
        let environment = |key: Vec<u8>| match RowKey::decode(&key) {
            Ok(RowKey::Environment(at)) => Some(at),
            Ok(_) | Err(_) => None,
        };
        Some(self.changed_since(revision)?.into_iter().filter_map(environment).collect())
    }

    /// See [`Changelog::since`].
    pub(crate) fn changed_since(&self, revision: u64) -> Option<BTreeSet<Vec<u8>>> {
        self.changelog.lock().since(revision)
    }
}
