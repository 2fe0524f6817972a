//! The immutable view that every reader looks at, and how readers hear that there is a newer one.
//!
//! Applying commands publishes a new [`View`]; a reader takes the current one and goes. Nothing here waits, locks
//! out a writer, or touches the disk (invariant I7).

mod watchers;

use std::collections::{BTreeSet, VecDeque};
use std::hash::Hash;
use std::mem;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use bytes::Bytes;
use foldhash::quality::RandomState;
use meridian_model::document::Encoding;
use meridian_model::row::RowKey;
use meridian_model::state::{Directory, Tally};
use meridian_model::{Document, EnvironmentRef, Name, Release};
use parking_lot::Mutex;
use rpds::HashTrieMapSync;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::failpoint::planted;
use crate::reads::changelog::Recent;
use crate::trace::Cause;

pub use watchers::Subscription;
use watchers::Watched;

/// The published state of this node.
#[derive(Debug)]
pub struct Catalog {
    region: Name,
    view: ArcSwap<View>,
    /// Of the view, for those who wait for it to rise. Never ahead of the view.
    revision: watch::Sender<u64>,
    watched: Watched,
    arrivals: Mutex<Arrivals>,
    /// For relays.
    recent: Mutex<Recent>,
}

/// Releases that readers of this node began to see since they were last asked for.
#[derive(Debug, Default)]
pub struct Arrivals {
    /// The last of them, 1,024 at most.
    pub last: VecDeque<Arrival>,
    /// How many more there were.
    pub forgotten: u64,
}

/// A release that came as an entry of the log, not with what was on the disk or in a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arrival {
    /// When it was published, by the leader's clock, in Unix milliseconds.
    pub published_ms: u64,
    /// When readers could see it here.
    pub seen_at: Instant,
}

/// One instant of the replicated state. Cheap to hold for as long as a request takes.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// Index of the last applied log entry.
    pub revision: u64,
    /// Projects, environments, releases, keys, clock.
    pub directory: Directory,
    /// What this node's region serves. By hash, since each fetch looks here: a tree of ten thousand names is fourteen steps deep,
    /// and none of them is in the processor's cache.
    pub(crate) served: HashTrieMapSync<EnvironmentRef, Arc<Served>, RandomState>,
    /// Index of the last tick, and the tally of the whole state after it.
    pub(crate) tallied: Option<(u64, Tally)>,
}

/// A release that is served, with its document in memory.
#[derive(Clone, Debug)]
pub struct Served {
    /// The release.
    pub release: Arc<Release>,
    /// Its document, compressed unless it is small.
    pub document: Document,
    /// Whether the bytes of a small one are those that were published, once somebody asked.
    is_intact: OnceLock<bool>,
    /// What is said of the release in each answer, encoded for the first reader.
    pub described: OnceLock<Bytes>,
}

impl Served {
    /// A release and its document.
    pub fn new(release: Arc<Release>, document: Document) -> Self {
        Self { release, document, is_intact: OnceLock::new(), described: OnceLock::new() }
    }

    /// The document as published, if it is small and lies here as it is. Otherwise, and if it is damaged,
    /// [`Document::open`] tells more.
    pub fn plain(&self) -> Option<&Bytes> {
        let document = &self.document;
        let is_plain =
            document.encoding == Encoding::Identity && document.stored.len() <= Document::PLAIN_BYTES;
        (is_plain && *self.is_intact.get_or_init(|| document.open().is_ok())).then_some(&document.stored)
    }
}

impl View {
    /// What this node's region serves in an environment.
    pub fn served(&self, at: &EnvironmentRef) -> Option<&Arc<Served>> {
        self.served.get(at)
    }

    /// Keys of the rows in which another view serves something else.
    pub(crate) fn difference(&self, other: &Self) -> BTreeSet<Vec<u8>> {
        let keys = self.directory.excerpt(None).chain(other.directory.excerpt(None));
        let differs = |key: &RowKey| self.directory.excerpt_row(key) != other.directory.excerpt_row(key);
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
        let recent = Mutex::new(Recent::after(view.revision));
        let view = ArcSwap::from_pointee(view);
        Self { region, view, revision, watched: Watched::new(), arrivals: Mutex::default(), recent }
    }

    /// The region whose pointer this node follows.
    pub fn region(&self) -> &Name {
        &self.region
    }

    /// The newest view.
    pub fn view(&self) -> Arc<View> {
        self.view.load_full()
    }

    /// Its revision, without holding on to it.
    pub(crate) fn revision(&self) -> u64 {
        self.view.load().revision
    }

    /// Waits until the view has at least this revision, for ever if it never does.
    pub(crate) async fn reached(&self, revision: u64) {
        // An error means that the catalog is gone, and this borrows it.
        let _ = self.revision.subscribe().wait_for(|published| *published >= revision).await;
    }

    /// Tells about changes in one environment: publishes, moved pointers, revoked keys. Subscribe first, then look
    /// at the view: a change between the two is not lost. Only the newest change is remembered. Those with the same
    /// `place`, such as a connection, are woken right after each other.
    pub fn subscribe(&self, at: &EnvironmentRef, place: impl Hash) -> Subscription {
        self.watched.subscribe(at, place)
    }

    /// Publishes a newer view and wakes those who watch what changed. `rows` are the keys of those that did.
    pub(crate) fn publish<'a>(
        &self,
        view: View,
        touched: impl IntoIterator<Item = (Option<Cause>, EnvironmentRef)>,
        rows: impl IntoIterator<Item = &'a [u8]>,
    ) {
        let revision = view.revision;
        // Before the view: whoever sees that finds all that led to it.
        self.recent.lock().note(revision, rows);
        self.view.store(Arc::new(view));
        self.revision.send_replace(revision);
        if planted("drop-wake-ups") && revision.is_multiple_of(4) {
            return;
        }
        self.watched.wake(touched);
    }

    /// Publishes a view of which it is not known how it differs, and wakes everybody.
    pub(crate) fn replace(&self, view: View) {
        let revision = view.revision;
        *self.recent.lock() = Recent::after(revision);
        self.view.store(Arc::new(view));
        self.revision.send_replace(revision);
        // Only now: who subscribed until here is woken, and who subscribes later finds the new view.
        self.watched.wake_all();
    }

    /// Takes note of releases that readers see from now on, by when they were published.
    pub(crate) fn arrived(&self, published_ms: &[u64]) {
        /// Some seconds of the fastest publishing: more says nothing more about how long it takes.
        const REMEMBERED: usize = 1_024;
        if published_ms.is_empty() {
            return;
        }
        let seen_at = Instant::now();
        let mut arrivals = self.arrivals.lock();
        for &published_ms in published_ms {
            if arrivals.last.len() == REMEMBERED {
                arrivals.last.pop_front();
                arrivals.forgotten += 1;
            }
            arrivals.last.push_back(Arrival { published_ms, seen_at });
        }
    }

    /// What arrived since this was last asked. For one asker: nobody is told twice.
    pub fn take_arrivals(&self) -> Arrivals {
        mem::take(&mut *self.arrivals.lock())
    }

    /// Keys of the rows that changed after this revision, and that serving takes. `None` if that is more than is remembered.
    pub(crate) fn changed_since(&self, revision: u64) -> Option<BTreeSet<Vec<u8>>> {
        self.recent.lock().since(revision)
    }
}
