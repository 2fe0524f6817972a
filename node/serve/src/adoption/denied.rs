//! The clients that ask this node for a config with a credential that it does not accept.
//!
//! The node only lists them, because an edge cannot tell a revoked key from a lost or an invented one.
//! All times are milliseconds since the node's start.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;

use meridian_model::Name;
use meridian_proto::relay::Denial;
use meridian_proto::relay::denial::Asker;

use super::registry::MISSING_MS;

/// They take about 40 KB of an answer. A project may have as many as it leaves free, and so may all unknown keys together.
const MAX_ENTRIES: usize = 1_024;

/// The further clients of a key share one entry, so that a large fleet leaves capacity for other keys.
const MAX_PER_KEY: usize = 64;

/// A host that invents keys leaves capacity for other hosts.
const MAX_UNKNOWN_PER_ADDRESS: usize = 128;

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct DeniedClient {
    pub key: u64,
    /// 0: it has none.
    pub name: u64,
    /// `None` stands for the clients of the key that did not fit.
    pub address: Option<IpAddr>,
    pub asker: Asker,
}

impl DeniedClient {
    /// The entry that it shares with the further clients of its key.
    pub(super) fn among_others(self) -> Self {
        Self { name: 0, address: None, ..self }
    }
}

#[derive(Default)]
pub(super) struct Denied(BTreeMap<DeniedClient, Entry>);

struct Entry {
    until: u64,
    /// `None` if the node does not know the key.
    project: Option<Name>,
}

/// The tags are stored.
#[derive(prost::Message)]
pub(super) struct SavedDenial {
    #[prost(message, required, tag = "1")]
    pub(super) denial: Denial,
    #[prost(string, tag = "2")]
    pub(super) project: String,
}

impl Denied {
    /// Returns whether it has added an entry.
    pub(super) fn add(&mut self, client: DeniedClient, project: Option<Name>, now: u64) -> bool {
        self.add_until(client, project, now + MISSING_MS)
    }

    fn add_until(&mut self, client: DeniedClient, project: Option<Name>, until: u64) -> bool {
        let first = DeniedClient { key: client.key, ..DeniedClient::default() };
        let of_key = self.0.range(first..).take_while(|(it, _)| it.key == client.key);
        let client = if self.0.contains_key(&client) || of_key.count() < MAX_PER_KEY {
            client
        } else {
            client.among_others()
        };
        if let Some(known) = self.0.get_mut(&client) {
            known.until = until.max(known.until);
            return false;
        }
        let of_project = || self.0.iter().filter(|(_, entry)| entry.project == project);
        let of_address = of_project().filter(|(it, _)| it.address == client.address);
        let has_capacity = of_project().count() + self.0.len() < MAX_ENTRIES
            && (project.is_some() || of_address.count() < MAX_UNKNOWN_PER_ADDRESS);
        if has_capacity {
            self.0.insert(client, Entry { until, project });
        }
        has_capacity
    }

    pub(super) fn contains(&self, client: &DeniedClient) -> bool {
        self.0.contains_key(client)
    }

    /// The entries of a key without a name at this address.
    pub(super) fn nameless(&self, key: u64, address: IpAddr) -> Vec<DeniedClient> {
        let first = DeniedClient { key, name: 0, address: Some(address), asker: Asker::Unspecified };
        let last = DeniedClient { asker: Asker::Edge, ..first };
        self.0.range(first..=last).map(|(client, _)| *client).collect()
    }

    pub(super) fn named(&self, name: u64) -> Vec<DeniedClient> {
        self.0.keys().filter(|client| client.name == name).copied().collect()
    }

    pub(super) fn remove(&mut self, client: &DeniedClient) {
        self.0.remove(client);
    }

    pub(super) fn expire(&mut self, now: u64) {
        self.0.retain(|_, entry| now < entry.until);
    }

    /// Known keys come first, and the newest denial of each key, because a long report is cut.
    pub(super) fn list(&self, now: u64) -> Vec<Denial> {
        let mut entries = Vec::from_iter(&self.0);
        entries.sort_by_key(|(client, entry)| (entry.project.is_none(), client.key, Reverse(entry.until)));
        entries.into_iter().map(|(client, entry)| entry.denial(client, now)).collect()
    }

    pub(super) fn save(&self, now: u64) -> Vec<SavedDenial> {
        let saved = self.0.iter().map(|(client, entry)| SavedDenial {
            denial: entry.denial(client, now),
            project: entry.project.as_ref().map(Name::to_string).unwrap_or_default(),
        });
        saved.collect()
    }

    /// `age_ms` is the time since the save.
    pub(super) fn restore(&mut self, saved: &SavedDenial, age_ms: u64, now: u64) -> DeniedClient {
        let Denial { key, name, ref address, ago_ms, .. } = saved.denial;
        let client = DeniedClient { key, name, address: address.parse().ok(), asker: saved.denial.asker() };
        let until = now + MISSING_MS.saturating_sub(ago_ms.saturating_add(age_ms));
        self.add_until(client, saved.project.parse().ok(), until);
        client
    }
}

impl Entry {
    fn denial(&self, client: &DeniedClient, now: u64) -> Denial {
        Denial {
            key: client.key,
            name: client.name,
            address: client.address.map(|address| address.to_string()).unwrap_or_default(),
            ago_ms: (now + MISSING_MS).saturating_sub(self.until),
            asker: client.asker.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invented_keys_and_large_fleets_leave_capacity_for_other_denied_clients() {
        let client = |key, name, host| DeniedClient {
            key,
            name,
            address: Some([10, 0, 0, host].into()),
            ..DeniedClient::default()
        };
        let mut denied = Denied::default();
        (100..2_000).for_each(|key| _ = denied.add(client(key, 0, 1), None, 0));
        assert!(denied.add(client(1, 0, 2), None, 0));
        (100..2_000).for_each(|key| _ = denied.add(client(key, 0, key as u8), None, 0));
        (0..2_000).for_each(|name| _ = denied.add(client(2, name, 1), "shop".parse().ok(), 0));
        assert!(denied.contains(&DeniedClient { key: 2, ..DeniedClient::default() }));
        assert!(denied.add(client(3, 0, 1), "shop".parse().ok(), 0));
        (2_000..4_000).for_each(|key| _ = denied.add(client(key, 0, 1), "shop".parse().ok(), 0));
        assert!(denied.add(client(4, 0, 1), "blog".parse().ok(), 1));
        denied.expire(MISSING_MS);
        assert_eq!(denied.list(MISSING_MS).len(), 1);
    }
}
