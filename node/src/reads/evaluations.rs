//! The engines that evaluate flags for browsers and phones, and the turns of their work.
//!
//! A quick evaluation runs on the thread of its request, because it costs less than the request itself. Any other takes
//! a turn on the blocking pool, so that evaluations use at most half of the cores. One more thread builds engines.

use std::any::{Any, TypeId};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use meridian_evaluation::{BuildError, MAX_ENGINE_BYTES};
use meridian_model::{Digest, Name};
use meridian_ratelimit::{ByteBudget, RetryAfter, budget};
use meridian_replication::platform::offload;
use meridian_replication::reads::catalog::Served;
use quick_cache::sync::Cache;
use quick_cache::{OptionsBuilder, Weighter};
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// Fits two of the largest engines, or hundreds with a thousand flags each.
const CACHE_BYTES: u64 = 2 * MAX_ENGINE_BYTES as u64;

/// OFREP's Python provider gives up after 5 s.
const MAX_WAIT: Duration = Duration::from_secs(4);

/// Each holds its context, so they take up to 32 MB.
const MAX_WAITING: usize = 2_000;

/// The budget counts in units of this size. One unit stands for one thread.
const TURN_BYTES: u64 = 1 << 10;

/// Answers that their clients have yet to read. They have their own budget, so that they cannot delay a document.
const ANSWERS_BYTES: u64 = 64 << 20;

/// The engine of one format.
pub(crate) trait Engine: Any + Send + Sync + Sized {
    fn build(document: &[u8]) -> Result<Self, BuildError>;

    fn weight_bytes(&self) -> usize;
}

pub(crate) struct Evaluations {
    engines: Arc<Cache<(Digest, TypeId), Entry, ByMemory>>,
    builder: Arc<Semaphore>,
    /// Of both budgets, one project gets half at most.
    turns: ByteBudget<Name>,
    answers: ByteBudget<Name>,
}

#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum EvaluationError {
    #[error("this node has more evaluations than it has time for")]
    Busy,
    #[error("this release cannot be evaluated: {0}")]
    Unfit(Arc<str>),
}

#[derive(Clone)]
struct Entry {
    /// A failure is kept too, because finding it again may take seconds.
    engine: Result<Arc<dyn Any + Send + Sync>, EvaluationError>,
    bytes: usize,
    /// Dead once this node no longer holds the release.
    served: Weak<Served>,
}

#[derive(Clone)]
struct ByMemory;

impl<K> Weighter<K, Entry> for ByMemory {
    fn weight(&self, _: &K, entry: &Entry) -> u64 {
        /// An engine without flags is not free.
        const ENTRY_BYTES: u64 = 16 << 10;
        ENTRY_BYTES + entry.bytes as u64
    }
}

impl Evaluations {
    pub(crate) fn new() -> Self {
        let mut options = OptionsBuilder::new();
        // An entry must fit into one shard.
        options.shards(1).estimated_items_capacity(64).weight_capacity(CACHE_BYTES);
        let options = options.build().expect("capacity, expected items and shards are all given");
        let threads = std::thread::available_parallelism().map_or(1, |cores| (cores.get() / 2).max(1));
        let budget = |bytes, waiting| {
            let options = budget::Options { bytes, waiting, assumed_bytes_per_s: bytes };
            ByteBudget::new(options, RetryAfter::default())
        };
        Self {
            engines: Arc::new(Cache::with_options(options, ByMemory, Default::default(), Default::default())),
            builder: Arc::new(Semaphore::new(1)),
            turns: budget(threads as u64 * TURN_BYTES, MAX_WAITING),
            answers: budget(ANSWERS_BYTES, 0),
        }
    }

    /// Builds the engine at the first evaluation of a document.
    pub(crate) async fn engine<E: Engine>(&self, served: &Arc<Served>) -> Result<Arc<E>, EvaluationError> {
        let key = (served.release.digest, TypeId::of::<E>());
        let entry = match self.engines.get(&key) {
            Some(entry) => entry,
            // Boxed, so that other evaluations do not pay for the size of this future.
            None => Box::pin(self.build::<E>(key, served.clone())).await?,
        };
        Ok(entry.engine?.downcast().expect("the key has the type"))
    }

    async fn build<E: Engine>(
        &self,
        key: (Digest, TypeId),
        served: Arc<Served>,
    ) -> Result<Entry, EvaluationError> {
        let turn = timeout(MAX_WAIT, self.builder.clone().acquire_owned()).await;
        let turn = turn.map_err(|_| EvaluationError::Busy)?;
        if let Some(built_meanwhile) = self.engines.get(&key) {
            return Ok(built_meanwhile);
        }
        let engines = self.engines.clone();
        // The work holds the turn and stores its result, because it continues if the client disconnects.
        let built = offload(move || {
            let _turn = turn;
            engines.retain(|_, entry| entry.served.strong_count() > 0);
            let document = served.document.open().map_err(|error| error.to_string());
            let engine = document.and_then(|document| E::build(&document).map_err(|error| error.to_string()));
            let engine = engine.map_err(|cause| {
                tracing::warn!(digest = %served.release.digest, cause, "a release cannot be evaluated");
                EvaluationError::Unfit(cause.into())
            });
            let bytes = engine.as_ref().map_or(0, E::weight_bytes);
            let engine = engine.map(|engine| Arc::new(engine) as Arc<dyn Any + Send + Sync>);
            let entry = Entry { engine, bytes, served: Arc::downgrade(&served) };
            engines.insert(key, entry.clone());
            entry
        });
        built.await.map_err(|_| EvaluationError::Busy)
    }

    /// Runs an evaluation that is not quick.
    pub(crate) async fn in_turn<T: Send + 'static>(
        &self,
        project: &Name,
        evaluate: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, EvaluationError> {
        let turn = timeout(MAX_WAIT, self.turns.hold(project, TURN_BYTES)).await;
        let turn = turn.ok().and_then(Result::ok).ok_or(EvaluationError::Busy)?;
        let evaluated = offload(move || {
            let _turn = turn;
            evaluate()
        });
        evaluated.await.map_err(|_| EvaluationError::Busy)
    }

    /// The same bytes, which hold their share of the budget until they are sent.
    pub(crate) fn metered(&self, project: &Name, answer: Bytes) -> Result<Bytes, EvaluationError> {
        struct Metered {
            answer: Bytes,
            _held: budget::Held<Name>,
        }
        impl AsRef<[u8]> for Metered {
            fn as_ref(&self) -> &[u8] {
                &self.answer
            }
        }
        let held = self.answers.hold(project, answer.len() as u64).now_or_never().and_then(Result::ok);
        Ok(Bytes::from_owner(Metered { _held: held.ok_or(EvaluationError::Busy)?, answer }))
    }
}
