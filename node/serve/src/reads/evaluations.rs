//! The engines that evaluate flags for browsers and phones, and the turns of their work.
//!
//! A quick evaluation runs on the thread of its request, because it costs less than the request itself. Any other takes
//! a turn on the blocking pool. Further threads build the engines. One project gets half of each at most.

use std::any::{Any, TypeId};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use meridian_evaluation::Unreadable;
use meridian_model::{Digest, EnvironmentRef, Name};
use meridian_replication::reads::catalog::Served;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;

use super::countries::Countries;
use super::id_sets::IdSets;
use crate::capacity::{CapacityPool, Claim, Client};
use crate::derived::{Charge, Derived, Kind, Owner, Table};
use crate::listener;
use crate::workers::Workers;

/// OFREP's Python provider gives up after 5 s.
const MAX_WAIT: Duration = Duration::from_secs(4);

/// Each holds its context, so they take up to 32 MB.
const MAX_WAITING: usize = 2_000;

/// Each may take hundreds of megabytes while it builds.
const BUILDERS: usize = 2;

/// Answers that their clients have yet to read. They have their own budget, so that they cannot delay a document.
const ANSWERS_BYTES: usize = 64 << 20;

/// The engine of one format.
pub(crate) trait Engine: Any + Send + Sync + Default {
    /// `earlier` only saves time.
    fn build(document: &[u8], earlier: &Self) -> Result<Self, Unreadable>;

    fn weight_bytes(&self) -> usize;
}

pub struct Evaluations {
    engines: Arc<Table<(Digest, TypeId), Entry>>,
    /// The last one that each environment has built. It outlives its release, because the next one shares its flags.
    latest: Arc<Table<EnvironmentRef, Entry>>,
    builders: Workers,
    evaluators: Workers,
    answers: CapacityPool,
    pub id_sets: IdSets,
    /// Set before the listeners start.
    pub countries: OnceLock<Countries>,
    metrics: Metrics,
}

#[derive(Clone, Debug, Default)]
pub struct Metrics {
    left_out: Counter,
}

impl Metrics {
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        let help = "Flags that answers to Statsig's browsers and phones lacked, because the node could not evaluate them";
        registry.register("meridian_evaluation_left_out", help, metrics.left_out.clone());
        metrics
    }
}

#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum EvaluationError {
    #[error("this node has more evaluations than it has time for")]
    Busy,
    #[error("this version cannot be evaluated: {0}")]
    Unfit(Arc<str>),
}

#[derive(Clone)]
struct Entry {
    /// A failure is kept too, because finding it again may take seconds.
    engine: Result<Arc<dyn Any + Send + Sync>, EvaluationError>,
    bytes: usize,
}

fn charge((digest, _): &(Digest, TypeId), entry: &Entry) -> Charge {
    Charge { owner: Owner::Document(*digest), kind: Kind::Engine, bytes: entry.bytes }
}

/// An engine that is still served counts twice. This entry is soon cold, so it goes first if the budget is full.
fn charge_latest(at: &EnvironmentRef, entry: &Entry) -> Charge {
    Charge { owner: Owner::Environment(at.clone()), kind: Kind::Engine, bytes: entry.bytes }
}

impl Evaluations {
    pub fn new(derived: &Derived, metrics: Metrics) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            engines: Arc::new(Table::new(derived, charge)),
            latest: Arc::new(Table::new(derived, charge_latest)),
            builders: Workers::new(BUILDERS, MAX_WAITING),
            evaluators: Workers::new(cores / 2, MAX_WAITING),
            answers: CapacityPool::new(ANSWERS_BYTES),
            id_sets: IdSets::within(derived),
            countries: OnceLock::new(),
            metrics,
        }
    }

    pub fn countries(&self) -> &Countries {
        self.countries.get_or_init(Countries::default)
    }

    pub(crate) fn count_left_out(&self, flags: usize) {
        self.metrics.left_out.inc_by(flags as u64);
    }

    /// Builds the engine at the first evaluation of a document.
    pub(crate) async fn engine<E: Engine>(
        &self,
        at: &EnvironmentRef,
        served: &Arc<Served>,
    ) -> Result<Arc<E>, EvaluationError> {
        let key = (served.release.digest, TypeId::of::<E>());
        let engine = match self.engines.get(&key) {
            Some(entry) => entry.engine,
            // Boxed, so that other evaluations do not pay for the size of this future.
            None => {
                Box::pin(self.build::<E>(key, at, served.clone())).await.ok_or(EvaluationError::Busy)?.engine
            }
        };
        Ok(engine?.downcast().expect("the key has the type"))
    }

    async fn build<E: Engine>(
        &self,
        key: (Digest, TypeId),
        at: &EnvironmentRef,
        served: Arc<Served>,
    ) -> Option<Entry> {
        /// An engine without flags is not free.
        const ENTRY_BYTES: usize = 16 << 10;
        let turn = self.builders.turn(&at.project, MAX_WAIT).await?;
        if let Some(built_meanwhile) = self.engines.get(&key) {
            return Some(built_meanwhile);
        }
        let (engines, latest, at) = (self.engines.clone(), self.latest.clone(), at.clone());
        // The work stores its result, because it continues if the client disconnects.
        let built = turn.run(move || {
            let document = served.document.open().map_err(|error| error.to_string());
            let earlier = latest.get(&at).and_then(|entry| entry.engine.ok()?.downcast::<E>().ok()).unwrap_or_default();
            let engine = document.and_then(|document| E::build(&document, &earlier).map_err(|error| error.to_string()));
            let engine = engine.map_err(|cause| {
                tracing::warn!(project = %at.project, digest = %served.release.digest, cause, "a version cannot be evaluated");
                EvaluationError::Unfit(cause.into())
            });
            let bytes = ENTRY_BYTES + engine.as_ref().map_or(0, E::weight_bytes);
            let engine = engine.map(|engine| Arc::new(engine) as Arc<dyn Any + Send + Sync>);
            let entry = Entry { engine, bytes };
            engines.insert(key, entry.clone());
            latest.insert(at, entry.clone());
            entry
        });
        built.await
    }

    /// Runs an evaluation that is not quick.
    pub(crate) async fn in_turn<T: Send + 'static>(
        &self,
        project: &Name,
        client: &Client,
        evaluate: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, EvaluationError> {
        let turn = self.evaluators.turn_of(project, client, MAX_WAIT).await.ok_or(EvaluationError::Busy)?;
        turn.run(evaluate).await.ok_or(EvaluationError::Busy)
    }

    /// The same bytes, which hold their share of the budget until they are sent. A displaced answer costs its
    /// connection, because nothing else takes bytes back from there.
    pub(crate) fn metered(&self, client: Client, answer: Bytes) -> Result<Bytes, EvaluationError> {
        struct Metered {
            answer: Bytes,
            _claim: Claim,
        }
        impl AsRef<[u8]> for Metered {
            fn as_ref(&self) -> &[u8] {
                &self.answer
            }
        }
        let mut claim = self.answers.claim(client, listener::eviction());
        // A larger answer could otherwise never be sent.
        claim.grow(answer.len().min(ANSWERS_BYTES / 2)).map_err(|_| EvaluationError::Busy)?;
        Ok(Bytes::from_owner(Metered { answer, _claim: claim }))
    }
}
