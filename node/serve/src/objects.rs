//! Keeps the indexes of documents, and the answers made from them (ADR 0027).
//!
//! An index belongs to a digest, so it is never out of date. An answer is checked when it is read, so a publish
//! does no work here.

pub mod answers;
pub mod changes;
pub mod listing;
pub mod questions;
pub mod words;

use std::sync::Arc;

use bytes::Bytes;
use meridian_flags::formats;
use meridian_flags::objects::{Id, Index, ObjectError, TooManyObjects};
use meridian_flags::pins::{Hidden, authored};
use meridian_model::facts::ChangedIds;
use meridian_model::{Digest, Document, EnvironmentRef, Format, Release};
use meridian_replication::platform::offload;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::derived::{Charge, Derived, Kind, Owner, Table};
use crate::render::cache;

/// Indexes and answers that are made at once. Each may take a core for tens of milliseconds.
const MAX_WORKING: usize = 2;

/// More would wait longer than a client's deadline.
const MAX_WAITING: usize = 256;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    TooMany(#[from] TooManyObjects),
    #[error("too many documents are being indexed: try again soon")]
    Busy,
    #[error(transparent)]
    Render(#[from] cache::Error),
}

/// Why a question has no answer.
#[derive(Debug, thiserror::Error)]
pub enum QuestionError {
    #[error(transparent)]
    Index(#[from] Error),
    #[error(transparent)]
    Object(#[from] ObjectError),
    #[error("{0}")]
    Invalid(String),
    #[error("the answer does not fit into one message: ask for fewer objects, or for one connection")]
    TooLarge,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Query {
    List,
    Get,
    References,
    Payload,
}

/// Where an answer comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// It was made for this document.
    Hit,
    /// It was made for another document, and nothing that it mentions differs.
    Kept,
    Made,
}

/// Cheap to clone.
#[derive(Clone)]
pub struct Objects(Arc<Inner>);

type Indexed = Result<Arc<Index>, TooManyObjects>;

struct Inner {
    indexes: Table<(Format, Digest), Indexed>,
    /// By the digest of the served document, and the stops that were lifted. Without those, it is the form that a write has
    /// forced the stops on.
    authored: Table<(Digest, Option<Hidden>), Arc<Index>>,
    answers: Table<answers::Key, answers::CachedAnswer>,
    /// The latest of each environment, from which the next are made.
    rows: Table<EnvironmentRef, Arc<listing::Rows>>,
    /// All ids that differ between an old and a new document.
    changes: Table<changes::Key, Arc<ChangedIds>>,
    explanations: Table<(changes::Key, Id), Arc<changes::Explanation>>,
    descriptions: Table<changes::DescriptionKey, Arc<str>>,
    working: Arc<Semaphore>,
    waiting: Semaphore,
    /// By [`Query`] and [`Source`].
    counts: [[Counter; 3]; 4],
    index_seconds: Histogram,
}

fn charge((_, digest): &(Format, Digest), index: &Indexed) -> Charge {
    let bytes = index.as_ref().map_or(0, |index| index.size_bytes());
    Charge { owner: Owner::Document(*digest), kind: Kind::Index, bytes }
}

fn charge_authored((digest, _): &(Digest, Option<Hidden>), index: &Arc<Index>) -> Charge {
    Charge { owner: Owner::Document(*digest), kind: Kind::Index, bytes: index.size_bytes() }
}

impl Objects {
    /// Has a budget of its own.
    pub fn register(registry: &mut Registry) -> Self {
        Self::within(&Derived::default(), registry)
    }

    pub fn within(derived: &Derived, registry: &mut Registry) -> Self {
        let answers = Family::<_, Counter>::default();
        let counts = ["list", "get", "references", "payload"].map(|query| {
            ["hit", "kept", "made"]
                .map(|from| answers.get_or_create(&[("query", query), ("from", from)]).clone())
        });
        let inner = Inner {
            indexes: Table::new(derived, charge),
            authored: Table::new(derived, charge_authored),
            rows: Table::new(derived, listing::charge),
            changes: Table::new(derived, changes::charge_ids),
            explanations: Table::new(derived, changes::charge_explanation),
            descriptions: Table::new(derived, changes::charge_description),
            answers: Table::new(derived, answers::charge),
            working: Arc::new(Semaphore::new(MAX_WORKING)),
            waiting: Semaphore::new(MAX_WAITING),
            counts,
            index_seconds: Histogram::new(exponential_buckets(0.001, 4.0, 6)),
        };
        let registry = registry.sub_registry_with_prefix("meridian_object");
        registry.register("answers", "Answers about objects, by query and by where they came from", answers);
        registry.register_with_unit(
            "index",
            "Time to index a document",
            Unit::Seconds,
            inner.index_seconds.clone(),
        );
        Self(Arc::new(inner))
    }

    pub(crate) fn derived(&self) -> &Derived {
        self.0.indexes.derived()
    }

    /// The index of a document. Concurrent requests make it once.
    pub async fn index(&self, document: &Document) -> Result<Arc<Index>, Error> {
        self.index_with((document.format, document.digest), None, async { Ok(document.clone()) }).await
    }

    /// Like [`Self::index`]. `load` runs only when it is the turn of a missing index, and `similar` only saves time.
    pub async fn index_with<E: From<Error>>(
        &self,
        key: (Format, Digest),
        similar: Option<Arc<Index>>,
        load: impl Future<Output = Result<Document, E>>,
    ) -> Result<Arc<Index>, E> {
        let make = async {
            let turn = self.turn().await?;
            let (objects, document) = (self.clone(), load.await?);
            Ok::<_, E>(run(turn, move || objects.make_index(&document, similar.as_deref())).await??)
        };
        Ok(self.0.indexes.get_or_make(&key, make).await?.map_err(Error::from)?)
    }

    pub fn cached_index(&self, key: (Format, Digest)) -> Option<Indexed> {
        self.0.indexes.get(&key)
    }

    /// For callers with a queue of their own, which must not wait behind questions. Blocks.
    pub(crate) fn index_now(&self, document: &Document) -> Result<Arc<Index>, Error> {
        Ok(self
            .cached_index((document.format, document.digest))
            .map_or_else(|| self.make_index(document, None), Ok)??)
    }

    /// Makes and keeps an index on this thread, so the work is not lost if the request has ended meanwhile.
    fn make_index(&self, document: &Document, similar: Option<&Index>) -> Result<Indexed, Error> {
        let similar = similar.filter(|similar| similar.format() == document.format);
        let index = self.index_plain(document.format, document.open().map_err(cache::Error::from)?, similar);
        self.keep_index(document, index.clone());
        Ok(index)
    }

    /// Makes an index without keeping it. It scans only the objects that a `similar` one of this format lacks. Blocks.
    pub fn index_plain(&self, format: Format, plain: Bytes, similar: Option<&Index>) -> Indexed {
        let started = Instant::now();
        let index = match similar {
            Some(similar) => similar.edited(plain),
            None => formats::index(format, plain),
        };
        self.0.index_seconds.observe(started.elapsed().as_secs_f64());
        index.map(Arc::new)
    }

    /// The authored form of the `served` document, which has this digest. Blocks.
    pub fn authored(
        &self,
        digest: Digest,
        served: &Arc<Index>,
        hidden: Hidden,
    ) -> Result<Arc<Index>, ObjectError> {
        if hidden.is_empty() {
            return Ok(served.clone());
        }
        let key = (digest, Some(hidden.clone()));
        if let Some(known) = self.0.authored.get(&key) {
            return Ok(known);
        }
        let index = authored(served, &hidden, self.0.authored.get(&(digest, None)))?;
        self.0.authored.remove(&(digest, None));
        self.0.authored.insert(key, index.clone());
        Ok(index)
    }

    /// Keeps what a write has forced the stops on, because the next write will probably get the same by lifting them.
    pub fn keep_authored(&self, served: &Document, authored: Arc<Index>) {
        self.0.authored.insert((served.digest, None), authored);
    }

    pub fn keep_index(&self, document: &Document, index: Indexed) {
        self.0.indexes.insert((document.format, document.digest), index);
    }

    pub fn forget_index(&self, release: &Release) {
        self.0.indexes.remove(&(release.format, release.digest));
    }

    pub fn count(&self, query: Query, from: Source) {
        self.0.counts[query as usize][from as usize].inc();
    }

    pub fn counted(&self, query: Query, from: Source) -> u64 {
        self.0.counts[query as usize][from as usize].get()
    }

    /// Runs blocking work on documents when it is its turn.
    pub async fn work<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        run(self.turn().await?, work).await
    }

    async fn turn(&self) -> Result<OwnedSemaphorePermit, Error> {
        let _place = self.0.waiting.try_acquire().map_err(|_| Error::Busy)?;
        self.0.working.clone().acquire_owned().await.map_err(|_| Error::Busy)
    }
}

/// The work holds the turn, because it outlasts a cancelled request.
async fn run<T: Send + 'static>(
    turn: OwnedSemaphorePermit,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    let done = offload(move || {
        let _turn = turn;
        work()
    });
    done.await.map_err(|_| cache::Error::Interrupted.into())
}
