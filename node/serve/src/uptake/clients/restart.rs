//! Hands the rosters of all keys from one run of the node to the next.

use std::sync::atomic::Ordering::Relaxed;

use meridian_model::EnvironmentRef;

use super::{Clients, Counted};
use crate::uptake::saved::{SavedKey, SavedRosters};

impl Clients {
    pub fn save(&self) -> SavedRosters {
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
        SavedRosters {
            keys,
            denials: self.denied.read().save(self.uptime_ms()),
            forgotten_for_ms: self.forgotten_until.load(Relaxed).saturating_sub(self.uptime_ms()),
        }
    }

    /// `down_ms` is the time from the save to the node's start.
    pub fn restore(&self, saved: SavedRosters, down_ms: u64) {
        for listed in saved.keys {
            let Ok(at) = EnvironmentRef::parse(&listed.project, &listed.environment) else { continue };
            let key = self.key(Counted { at: &at, id: listed.id, is_canary: listed.is_canary });
            listed.restore(&mut key.ledger.lock().roster, down_ms, || self.next_serial());
        }
        for denial in saved.denials {
            self.await_admission(self.denied.write().restore(denial, down_ms));
        }
        self.forgotten_until.store(saved.forgotten_for_ms.saturating_sub(down_ms), Relaxed);
    }

    pub(in crate::uptake) fn note_change(&self) {
        self.changes.fetch_add(1, Relaxed);
    }

    pub(in crate::uptake) fn changes(&self) -> u64 {
        self.changes.load(Relaxed)
    }
}
