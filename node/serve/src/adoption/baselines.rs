//! The baselines of all nodes, which each member stores so that they outlive a node and a leader.

use std::collections::BTreeMap;

use meridian_model::Version;
use meridian_proto::raft::KeptCounts;
use prost::Message as _;

/// Keeps a request far below the limit of peer messages. A further node's numbers last only as long as it runs.
const MAX_BYTES: usize = 1 << 20;

#[derive(Default)]
pub struct Baselines {
    /// By environment, and then by rollout, node and boot.
    environments: BTreeMap<String, BTreeMap<(Version, u64, u64), KeptCounts>>,
    bytes: usize,
}

impl Baselines {
    /// Keeps the newer report of each run of a node.
    pub fn merge(&mut self, counts: KeptCounts) {
        let place = (counts.rollout, counts.node, counts.boot);
        let known = self.environments.get(&counts.environment).and_then(|runs| runs.get(&place));
        let bytes = self.bytes - known.map_or(0, KeptCounts::encoded_len) + counts.encoded_len();
        if bytes <= MAX_BYTES && known.is_none_or(|known| known.uptime_ms <= counts.uptime_ms) {
            self.bytes = bytes;
            self.environments.entry(counts.environment.clone()).or_default().insert(place, counts);
        }
    }

    pub fn of(&self, environment: &str, rollout: Version) -> impl Iterator<Item = &KeptCounts> + use<'_> {
        let runs = self.environments.get(environment).into_iter();
        runs.flat_map(move |runs| runs.range((rollout, 0, 0)..=(rollout, u64::MAX, u64::MAX)))
            .map(|(_, it)| it)
    }

    pub fn all(&self) -> impl Iterator<Item = &KeptCounts> {
        self.environments.values().flat_map(BTreeMap::values)
    }

    pub fn retain(&mut self, is_needed: impl Fn(&str, Version) -> bool) {
        self.environments.retain(|environment, runs| {
            runs.retain(|(rollout, ..), _| is_needed(environment, *rollout));
            !runs.is_empty()
        });
        self.bytes = self.all().map(KeptCounts::encoded_len).sum();
    }
}
