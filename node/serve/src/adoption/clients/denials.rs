//! Adds clients to the list of the denied ones, and takes them off it.

use std::net::IpAddr;
use std::sync::atomic::Ordering::Relaxed;

use meridian_model::EnvironmentRef;
use meridian_proto::relay::Denial;

use super::{Clients, Counted};
use crate::adoption::{DeniedClient, MISSING_MS};

impl Clients {
    /// `known` is its key, if the directory knows it.
    pub fn denied(&self, client: DeniedClient, known: Option<Counted<'_>>) {
        // The directory forgets a revoked key, but this node knows those that it has served.
        let served = self.index.read().keys.get(&client.key).cloned();
        let at = known.map(|key| key.at).or(served.as_ref().map(|key| &key.at));
        let now = self.uptime_ms();
        let mut denied = self.denied.write();
        if denied.add(client, at.map(|at| at.project.clone()), now) {
            self.note_change();
        }
        if denied.contains(&client) {
            self.await_admission(client);
        } else if !denied.contains(&client.among_others()) {
            drop(denied);
            if let Some(key) = known.map(|key| self.key(key)).or(served) {
                key.ledger.lock().registry.overflowed_until = now + MISSING_MS;
            }
        }
    }

    pub fn denials(&self) -> Vec<Denial> {
        self.denied.read().list(self.uptime_ms())
    }

    /// No registry shows a single fetch without a name, so the admission of such a client must end its denial.
    pub(super) fn await_admission(&self, client: DeniedClient) {
        if client.name == 0 {
            self.refusal_slot(client.key).fetch_max(self.uptime_ms() + MISSING_MS, Relaxed);
        }
    }

    /// A client renews its key after one denial. The status would go on warning of it, because it calls no roll.
    pub(in crate::adoption) fn end_denials_of(&self, name: u64, at: &EnvironmentRef) {
        if name == 0 {
            return;
        }
        let named = self.denied.try_read().map(|denied| denied.named(name));
        for client in named.into_iter().flatten() {
            if self.index.read().key(at, client.key).is_some() {
                self.denied.write().remove(&client);
            }
        }
    }

    /// Skips a list that is being written, because a flood of invented keys must not delay a valid request.
    pub(super) fn end_denial(&self, key: u64, address: IpAddr) {
        let nameless = self.denied.try_read().map(|denied| denied.nameless(key, address));
        for client in nameless.into_iter().flatten() {
            self.denied.write().remove(&client);
        }
    }
}
