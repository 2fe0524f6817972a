//! Finds the derived values of one type by their keys. A table has no bound of its own, because the ledger removes its values.

use std::fmt;
use std::hash::Hash;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use quick_cache::UnitWeighter;
use quick_cache::sync::Cache;

use super::Derived;
use super::ledger::{Charge, Kept, Ledger};

/// A key must contain every input of its value, or the reader must check the value.
pub(crate) struct Table<K, V> {
    slots: Arc<Slots<K, V>>,
    derived: Derived,
    charge: fn(&K, &V) -> Charge,
}

type Slots<K, V> = Cache<K, Arc<Slot<K, V>>>;

struct Slot<K, V> {
    key: K,
    value: V,
    /// Of its entry in the ledger.
    id: u64,
    used_s: AtomicU64,
    table: Weak<Slots<K, V>>,
}

impl<K, V> Table<K, V>
where
    K: Clone + Eq + Hash + Send + Sync + 'static,
    V: Clone + Send + Sync + 'static,
{
    pub(crate) fn new(derived: &Derived, charge: fn(&K, &V) -> Charge) -> Self {
        let unbounded = crate::cache_options(u32::MAX.into());
        let slots = Cache::with_options(unbounded, UnitWeighter, Default::default(), Default::default());
        Self { slots: Arc::new(slots), derived: derived.clone(), charge }
    }

    pub(crate) fn derived(&self) -> &Derived {
        &self.derived
    }

    pub(crate) fn get(&self, key: &K) -> Option<V> {
        self.slots.get(key).map(|slot| self.read(&slot))
    }

    /// Concurrent requests for one key make its value once.
    pub(crate) async fn get_or_make<E>(
        &self,
        key: &K,
        make: impl Future<Output = Result<V, E>>,
    ) -> Result<V, E> {
        let vacancy = match self.slots.get_value_or_guard_async(key).await {
            Ok(slot) => return Ok(self.read(&slot)),
            Err(vacancy) => vacancy,
        };
        let value = make.await?;
        // This only hands the value to the waiting requests, because `keep` has filled the vacancy.
        let _ = vacancy.insert(self.keep(key.clone(), value.clone()));
        Ok(value)
    }

    pub(crate) fn insert(&self, key: K, value: V) {
        self.keep(key, value);
    }

    pub(crate) fn remove(&self, key: &K) {
        self.derived.change(|ledger| self.remove_from(ledger, key));
    }

    fn read(&self, slot: &Slot<K, V>) -> V {
        slot.used_s.store(self.derived.now_s(), Relaxed);
        slot.value.clone()
    }

    /// The table changes only under the ledger's lock, so that both have the same values.
    fn keep(&self, key: K, value: V) -> Arc<Slot<K, V>> {
        let charge = (self.charge)(&key, &value);
        self.derived.change(|ledger| {
            self.remove_from(ledger, &key);
            let slot = Arc::new(Slot {
                key: key.clone(),
                value,
                id: ledger.next_id(),
                used_s: self.derived.now_s().into(),
                table: Arc::downgrade(&self.slots),
            });
            self.slots.insert(key, slot.clone());
            ledger.add(slot.id, charge, slot.clone());
            slot
        })
    }

    fn remove_from(&self, ledger: &mut Ledger, key: &K) {
        if let Some(slot) = self.slots.peek(key) {
            ledger.remove(&(self.charge)(key, &slot.value).owner, slot.id);
        }
    }
}

impl<K: Eq + Hash + Send + Sync, V: Send + Sync> Kept for Slot<K, V> {
    fn used_s(&self) -> u64 {
        self.used_s.load(Relaxed)
    }

    fn leave_table(&self) {
        if let Some(table) = self.table.upgrade() {
            table.remove(&self.key);
        }
    }
}

impl<K, V> fmt::Debug for Table<K, V> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Table").finish_non_exhaustive()
    }
}
