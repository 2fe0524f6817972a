//! Counts what callers hold of a bounded resource, against several limits at once.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

use parking_lot::Mutex;

/// The amounts by account. An account that holds nothing has no entry, so the limits bound the map too.
#[derive(Clone)]
pub(super) struct Shares<K>(Arc<Mutex<HashMap<K, usize>>>);

/// Gives its amount back when dropped.
pub(super) struct Share<K: Hash + Eq> {
    of: Shares<K>,
    limits: Vec<(K, usize)>,
    amount: usize,
}

impl<K: Hash + Eq + Clone> Shares<K> {
    pub(super) fn new() -> Self {
        Self(Arc::default())
    }

    /// Adds `amount` to all accounts or to none. The error is the first account that would exceed its limit.
    pub(super) fn take(&self, amount: usize, limits: Vec<(K, usize)>) -> Result<Share<K>, K> {
        let mut held = self.0.lock();
        if let Some((full, _)) =
            limits.iter().find(|(account, limit)| held.get(account).unwrap_or(&0) + amount > *limit)
        {
            return Err(full.clone());
        }
        for (account, _) in &limits {
            *held.entry(account.clone()).or_default() += amount;
        }
        Ok(Share { of: self.clone(), limits, amount })
    }
}

impl<K: Hash + Eq> Drop for Share<K> {
    fn drop(&mut self) {
        let mut held = self.of.0.lock();
        for (account, _) in self.limits.drain(..) {
            if let Some(before) = held.remove(&account).filter(|before| *before > self.amount) {
                held.insert(account, before - self.amount);
            }
        }
    }
}
