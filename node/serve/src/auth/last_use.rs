//! Records when each SDK key and operator token was last presented to this node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use meridian_model::KeyId;
use meridian_model::state::Directory;
use quick_cache::sync::Cache;

use crate::counters::Table;

/// Beyond this number, the credentials that are used least are forgotten.
const MAX_CREDENTIALS: usize = 131_072;

/// A time is updated only when it is this old, so that a busy key takes only a read lock.
const RESOLUTION_MS: u64 = 1_000;

/// Unix times in milliseconds, by credential. Clones share them.
#[derive(Clone, Debug)]
pub struct LastUse {
    times: Arc<Cache<KeyId, u64>>,
    /// Tokens of the node's configuration, which the directory does not list.
    configured: Arc<[KeyId]>,
    is_restored: Arc<AtomicBool>,
}

impl LastUse {
    pub(super) fn new(configured: Arc<[KeyId]>) -> Self {
        Self { times: Arc::new(Cache::new(MAX_CREDENTIALS)), configured, is_restored: Arc::default() }
    }

    /// Until the times of earlier runs are read, a credential without a time may still be in use.
    pub(crate) fn is_restored(&self) -> bool {
        self.is_restored.load(Ordering::Acquire)
    }

    pub(super) fn record(&self, id: KeyId, now_ms: u64) {
        // In both directions, so that a time from a clock that was ahead is replaced too.
        if self.times.get(&id).is_none_or(|last_ms| last_ms.abs_diff(now_ms) >= RESOLUTION_MS) {
            self.times.insert(id, now_ms);
        }
    }

    pub(crate) fn get(&self, id: KeyId) -> Option<u64> {
        self.times.peek(&id)
    }
}

impl Table for LastUse {
    fn name(&self) -> &'static str {
        "last-use"
    }

    fn revisions(&self) -> Vec<(String, u64)> {
        self.times.iter().map(|(id, time_ms)| (id.to_string(), time_ms)).collect()
    }

    fn encode(&self, key: &str) -> Option<Vec<u8>> {
        Some(self.get(key.parse().ok()?)?.to_be_bytes().into())
    }

    fn restore(&self, key: &str, value: &[u8]) -> Option<()> {
        let id: KeyId = key.parse().ok()?;
        self.times.get_or_insert_with(&id, || value.try_into().map(u64::from_be_bytes)).ok().map(drop)
    }

    fn finish_restore(&self) {
        self.is_restored.store(true, Ordering::Release);
    }

    fn prune(&self, key: &str, directory: &Directory) -> bool {
        let Ok(id) = key.parse() else { return false };
        // An undelete brings a key back, and a later deletion asks for its last use.
        let directory = directory.rows_with(id);
        let exists = directory.key_by_id(id).is_some()
            || directory.operator_by_id(id).is_some()
            || self.configured.contains(&id);
        !exists && self.times.remove(&id).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_use_prefers_this_run_and_forgets_revoked_credentials() {
        let (configured, revoked) = (KeyId([1; 8]), KeyId([2; 8]));
        let last_use = LastUse::new([configured].into());
        last_use.record(configured, 5_000);
        last_use.record(configured, 5_999);
        for (id, restored, kept) in [(configured, 5_000, Some(5_000)), (revoked, 7, None)] {
            last_use.restore(&id.to_string(), &7_u64.to_be_bytes());
            assert_eq!(last_use.get(id), Some(restored));
            assert_eq!(last_use.prune(&id.to_string(), &Directory::default()), kept.is_none());
            assert_eq!(last_use.get(id), kept);
        }
    }
}
