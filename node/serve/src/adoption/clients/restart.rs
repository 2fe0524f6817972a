//! Hands the client registries of all keys from one run of the node to the next.

use std::sync::atomic::Ordering::Relaxed;

use meridian_model::EnvironmentRef;

use super::{Clients, Counted, MAX_KEYS};
use crate::adoption::REFUSED_MS;
use crate::adoption::saved::{SavedKey, SavedRegistries};

impl Clients {
    pub fn save(&self) -> SavedRegistries {
        let forgotten_for_ms = self.forgotten_until.load(Relaxed).saturating_sub(self.uptime_ms());
        let empty = SavedRegistries { forgotten_for_ms, ..SavedRegistries::default() };
        if self.is_handed_over.load(Relaxed) {
            return empty;
        }
        let mut keys = Vec::new();
        for (at, environment) in &self.index.read().environments {
            for (id, key) in &environment.keys {
                let ledger = key.ledger.lock();
                let now = self.uptime_ms();
                if !ledger.is_idle(now) {
                    keys.push(SavedKey::new(at, *id, &ledger, now));
                }
            }
        }
        SavedRegistries { keys, denials: self.denied.read().save(self.uptime_ms()), ..empty }
    }

    /// Adds the saved clients to the registries. `age_ms` is the time since the save.
    pub fn restore(&self, saved: SavedRegistries, age_ms: u64) {
        let now = self.uptime_ms();
        self.forgotten_until.store(now + saved.forgotten_for_ms.saturating_sub(age_ms), Relaxed);
        self.add_saved(saved, age_ms);
    }

    pub(in crate::adoption) fn add_saved(&self, saved: SavedRegistries, age_ms: u64) {
        let now = self.uptime_ms();
        for listed in saved.keys {
            let Ok(at) = EnvironmentRef::parse(&listed.project, &listed.environment) else { continue };
            let id = listed.id;
            let key = self.key(Counted { at: &at, id, is_canary: listed.is_canary });
            let registry = &mut key.ledger.lock().registry;
            listed.restore(registry, age_ms, now, || self.next_serial());
            if registry.refusals(now).next().is_some() {
                self.refusal_slot(id).fetch_max(now + REFUSED_MS, Relaxed);
            }
        }
        for denial in &saved.denials {
            self.await_admission(self.denied.write().restore(denial, age_ms, now));
        }
        self.note_change();
    }

    /// Empties each later save, because a stream without a name would be missing twice if two nodes listed it.
    pub fn set_handed_over(&self) {
        self.is_handed_over.store(true, Relaxed);
    }

    /// Whether the ledgers of further keys fit.
    pub(in crate::adoption) fn has_capacity_for_keys(&self) -> bool {
        self.index.read().keys.len() < MAX_KEYS
    }

    pub(in crate::adoption) fn note_change(&self) {
        self.changes.fetch_add(1, Relaxed);
    }

    pub(in crate::adoption) fn changes(&self) -> u64 {
        self.changes.load(Relaxed)
    }
}
