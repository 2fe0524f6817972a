//! The names for which SDKs have just asked, on their way to the record of use, and the sessions that did not find them.

use std::collections::BTreeMap;
use std::hash::BuildHasher as _;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use foldhash::quality::FixedState;
use meridian_model::KeyId;
use meridian_proto::relay::NameUse;
use meridian_proto::relay::name_use::Miss;
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;

use super::usage::Subject;
use crate::events::batch::Batch;

const MISS_LIFETIME: Duration = Duration::from_secs(3_600);

/// Of all environments. The least used go first, because an application may put ids into its names.
const MAX_NAMES: usize = 100_000;

/// Longer ids are not counted.
pub const MAX_ID_BYTES: usize = 256;

/// The newest sessions that missed a name. Two hold a rollout.
const MAX_MISSES: usize = 4;

/// An unchanged name is passed on this often.
const REFRESH_INTERVAL: Duration = Duration::from_secs(600);

/// The names that wait to be passed on. A further one is a gap in the record, and is queued when an SDK next asks for it.
const MAX_CHANGED: usize = 20_000;

/// A flag whose slot another one has taken only costs more time.
const RECENT_SLOTS: usize = 65_536;

pub struct Names {
    /// By the hash of environment and id.
    uses: Cache<u64, Use>,
    /// Environment and id, by the same hash. Its lock also serializes updates.
    changed: Mutex<BTreeMap<u64, (String, String)>>,
    /// The hashes of what was recorded in this minute, so that an evaluation takes no lock.
    recent: Box<[AtomicU32]>,
}

#[derive(Clone)]
struct Use {
    queued_at: Option<Instant>,
    misses: Vec<(Miss, Instant)>,
}

impl Default for Names {
    fn default() -> Self {
        Self {
            uses: Cache::new(MAX_NAMES),
            changed: Mutex::default(),
            recent: (0..RECENT_SLOTS).map(|_| AtomicU32::new(0)).collect(),
        }
    }
}

impl Names {
    /// Records the exposures of a batch, and its checks without one. SDKs without a session id count as one session.
    pub(crate) fn received(
        &self,
        environment: &str,
        key: Option<KeyId>,
        batch: &Batch<'_>,
        session: Option<&str>,
    ) {
        let session = hash(environment, session.unwrap_or_default());
        let mut lookups = BTreeMap::<String, Option<u64>>::new();
        for (id, missed_in) in batch.events.iter().filter_map(|event| event.lookup()) {
            let newest = lookups.entry(id).or_default();
            *newest = missed_in.max(*newest);
        }
        for id in batch.events.iter().flat_map(|event| event.unexposed_ids()) {
            lookups.entry(id).or_default();
        }
        lookups.retain(|id, _| matches!(Subject::parse(id), Some(Subject::Object(_))));
        if let Some(key) = key
            && !lookups.is_empty()
        {
            self.note(environment, Subject::Reports(key));
        }
        if let Some(key) = key
            && batch.is_of_legacy_sdk()
        {
            self.note(environment, Subject::LegacySdk(key));
        }
        for (id, missed_in) in lookups {
            self.record(
                environment,
                &id,
                missed_in.map(|release_ms| Miss { session, release_ms }).as_slice(),
            );
        }
    }

    pub(crate) fn note(&self, environment: &str, subject: Subject<'_>) {
        self.record(environment, &subject.to_string(), &[]);
    }

    /// False for the same key and name within a minute.
    #[inline]
    pub(crate) fn is_news(&self, key: KeyId, name: Option<&str>) -> bool {
        let hash = FixedState::default().hash_one((key, name, crate::now_ms() / 60_000));
        let (slot, tag) = (&self.recent[hash as usize % RECENT_SLOTS], (hash >> 32) as u32);
        slot.load(Ordering::Relaxed) != tag && slot.swap(tag, Ordering::Relaxed) != tag
    }

    /// Takes over what an agent with this key has recorded.
    pub(crate) fn of_agent(&self, environment: &str, key: KeyId, ids: &[String]) {
        for subject in ids.iter().filter_map(|id| Subject::parse(id)) {
            let own = match subject {
                Subject::Reports(_) | Subject::AnyReport => Subject::Reports(key),
                Subject::ReadsAll(_) => Subject::ReadsAll(key),
                Subject::LegacySdk(_) => Subject::LegacySdk(key),
                Subject::Object(_) | Subject::Gap => subject,
            };
            self.note(environment, own);
        }
    }

    pub(super) fn record(&self, environment: &str, id: &str, misses: &[Miss]) {
        if id.len() > MAX_ID_BYTES {
            return;
        }
        let (key, now) = (hash(environment, id), Instant::now());
        let mut changed = self.changed.lock();
        let mut used = self.uses.get(&key).unwrap_or(Use { queued_at: None, misses: Vec::new() });
        for miss in misses.iter().take(MAX_MISSES) {
            used.misses.retain(|(known, _)| known.session != miss.session);
            used.misses.insert(0, (*miss, now));
            used.misses.truncate(MAX_MISSES);
        }
        let is_due = !misses.is_empty() || used.queued_at.is_none_or(|at| at.elapsed() >= REFRESH_INTERVAL);
        if is_due && changed.len() < MAX_CHANGED {
            changed.insert(key, (environment.to_owned(), id.to_owned()));
            used.queued_at = Some(now);
        } else if is_due && !changed.contains_key(&key) {
            let gap = Subject::Gap.to_string();
            changed.insert(hash(environment, &gap), (environment.to_owned(), gap));
        }
        self.uses.insert(key, used);
    }

    /// Those of the ids that sessions have missed in the last hour.
    pub(super) fn missed(&self, environment: &str, ids: &[String]) -> Vec<NameUse> {
        ids.iter()
            .map(|id| self.get(environment.to_owned(), id.clone()))
            .filter(|it| !it.misses.is_empty())
            .collect()
    }

    pub(super) fn take_changed(&self, count: usize) -> Vec<NameUse> {
        let changed = std::iter::from_fn(|| self.changed.lock().pop_first()).take(count);
        changed.map(|(_, (environment, id))| self.get(environment, id)).collect()
    }

    /// Each with its environment.
    pub(super) fn take_all_changed(&self) -> impl Iterator<Item = (String, String)> + use<> {
        std::mem::take(&mut *self.changed.lock()).into_values()
    }

    /// Queues the names of a failed report again.
    pub(super) fn restore_changed(&self, names: Vec<NameUse>) {
        let mut changed = self.changed.lock();
        for NameUse { environment, id, .. } in names {
            changed.insert(hash(&environment, &id), (environment, id));
        }
    }

    fn get(&self, environment: String, id: String) -> NameUse {
        let misses = self.uses.peek(&hash(&environment, &id)).into_iter().flat_map(|used| used.misses);
        let misses = misses.filter(|(_, at)| at.elapsed() < MISS_LIFETIME).map(|(miss, _)| miss).collect();
        NameUse { environment, id, misses }
    }
}

/// The same on all nodes, because one session may send to several.
fn hash(environment: &str, text: &str) -> u64 {
    let digest = Sha256::new().chain_update(environment).chain_update([0]).chain_update(text).finalize();
    u64::from_be_bytes(std::array::from_fn(|index| digest[index]))
}
