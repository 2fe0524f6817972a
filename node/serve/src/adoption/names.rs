//! The objects for which Statsig SDKs asked in the last day, and the sessions that did not find them.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_proto::relay::NameUse;
use meridian_proto::relay::name_use::Miss;
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;

use crate::events::batch::Batch;

const USE_LIFETIME: Duration = Duration::from_secs(86_400);
const MISS_LIFETIME: Duration = Duration::from_secs(3_600);

/// Of all environments. The least used go first, because an application may put ids into its names.
const MAX_NAMES: usize = 100_000;

/// Longer ids are not counted.
const MAX_ID_BYTES: usize = 256;

/// The newest sessions that missed a name. Two hold a rollout.
const MAX_MISSES: usize = 4;

/// An edge reports an unchanged name this often.
const REFRESH_INTERVAL: Duration = Duration::from_secs(600);

/// The names that wait for an edge's next reports. A further one is queued when an SDK next asks for it.
const MAX_CHANGED: usize = 5_000;

/// Keeps the names of one report below 256 KB.
const MAX_REPORTED: usize = 500;

pub struct Names {
    /// By the hash of environment and id.
    uses: Cache<u64, Use>,
    /// Environment and id, by the same hash. Only an edge drains it. Its lock also serializes updates.
    changed: Mutex<BTreeMap<u64, (String, String)>>,
}

#[derive(Clone)]
struct Use {
    at: Instant,
    queued_at: Option<Instant>,
    misses: Vec<(Miss, Instant)>,
}

impl Default for Names {
    fn default() -> Self {
        Self { uses: Cache::new(MAX_NAMES), changed: Mutex::default() }
    }
}

impl Names {
    /// Records the exposures of a batch, and its checks without one. SDKs without a session id count as one session.
    pub(crate) fn received(&self, environment: &str, batch: &Batch<'_>, session: Option<&str>) {
        let session = hash(environment, session.unwrap_or_default());
        let mut lookups = BTreeMap::<String, Option<u64>>::new();
        for (id, missed_in) in batch.events.iter().filter_map(|event| event.lookup()) {
            let newest = lookups.entry(id).or_default();
            *newest = missed_in.max(*newest);
        }
        for id in batch.events.iter().flat_map(|event| event.unexposed_ids()) {
            lookups.entry(id).or_default();
        }
        for (id, missed_in) in lookups {
            self.record(
                environment,
                &id,
                missed_in.map(|release_ms| Miss { session, release_ms }).as_slice(),
            );
        }
    }

    pub(super) fn record(&self, environment: &str, id: &str, misses: &[Miss]) {
        if id.len() > MAX_ID_BYTES {
            return;
        }
        let (key, now) = (hash(environment, id), Instant::now());
        let mut changed = self.changed.lock();
        let mut used = self.uses.get(&key).unwrap_or(Use { at: now, queued_at: None, misses: Vec::new() });
        used.at = now;
        for miss in misses.iter().take(MAX_MISSES) {
            used.misses.retain(|(known, _)| known.session != miss.session);
            used.misses.insert(0, (*miss, now));
            used.misses.truncate(MAX_MISSES);
        }
        let is_due = !misses.is_empty() || used.queued_at.is_none_or(|at| at.elapsed() >= REFRESH_INTERVAL);
        if is_due && changed.len() < MAX_CHANGED {
            changed.insert(key, (environment.to_owned(), id.to_owned()));
            used.queued_at = Some(now);
        }
        self.uses.insert(key, used);
    }

    /// Those of the ids that are in use.
    pub(super) fn used(&self, environment: &str, ids: &[String]) -> Vec<NameUse> {
        ids.iter().filter_map(|id| self.get(environment, id)).collect()
    }

    pub(super) fn take_changed(&self) -> Vec<NameUse> {
        let changed = std::iter::from_fn(|| self.changed.lock().pop_first()).take(MAX_REPORTED);
        changed.filter_map(|(_, (environment, id))| self.get(&environment, &id)).collect()
    }

    /// Queues the names of a failed report again.
    pub(super) fn restore_changed(&self, names: Vec<NameUse>) {
        let mut changed = self.changed.lock();
        for NameUse { environment, id, .. } in names {
            changed.insert(hash(&environment, &id), (environment, id));
        }
    }

    fn get(&self, environment: &str, id: &str) -> Option<NameUse> {
        let used = self.uses.peek(&hash(environment, id)).filter(|used| used.at.elapsed() < USE_LIFETIME)?;
        let misses = used.misses.iter().filter(|(_, at)| at.elapsed() < MISS_LIFETIME);
        let misses = misses.map(|(miss, _)| *miss).collect();
        Some(NameUse { environment: environment.to_owned(), id: id.to_owned(), misses })
    }
}

/// The same on all nodes, because one session may send to several.
fn hash(environment: &str, text: &str) -> u64 {
    let digest = Sha256::new().chain_update(environment).chain_update([0]).chain_update(text).finalize();
    u64::from_be_bytes(std::array::from_fn(|index| digest[index]))
}
