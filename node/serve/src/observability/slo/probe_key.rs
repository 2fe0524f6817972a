//! Probe keys, with which nodes read each other's canary config.
//!
//! A member's key derives from its incarnation, which only the peer listener reveals, so it needs no
//! configuration. The key reads only a constant and the node's freshness.

use std::collections::BTreeSet;
use std::sync::Arc;

use arc_swap::ArcSwap;
use meridian_model::KeyHash;
use meridian_replication::ListedMember;
use sha2::{Digest as _, Sha256};

/// Lets other credentials skip the lookup.
const PREFIX: &str = "canary-";

/// The hashes of all members' keys. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct ProbeKeys(Arc<ArcSwap<BTreeSet<KeyHash>>>);

impl ProbeKeys {
    pub fn set_members(&self, members: &[ListedMember]) {
        let known = members.iter().map(|listed| KeyHash::of(&key(&listed.member.incarnation))).collect();
        if **self.0.load() != known {
            self.0.store(Arc::new(known));
        }
    }

    pub fn contains(&self, credential: &str) -> bool {
        credential.starts_with(PREFIX) && self.0.load().contains(&KeyHash::of(credential))
    }
}

pub(crate) fn key(incarnation: &[u8; 16]) -> String {
    let digest = Sha256::new().chain_update("the canary of ").chain_update(incarnation).finalize();
    format!("{PREFIX}{}", hex::encode(&digest[..16]))
}

#[cfg(test)]
mod tests {
    use meridian_replication::Member;

    use super::*;

    #[test]
    fn probe_keys_accept_only_current_members() {
        let listed = |node: u8| ListedMember {
            node_id: node.into(),
            member: Member { incarnation: [node; 16], ..Member::default() },
            voter: true,
        };
        let probe_keys = ProbeKeys::default();
        assert!(!probe_keys.contains(&key(&[1; 16])));
        probe_keys.set_members(&[listed(1), listed(2)]);
        let known = [1, 2, 3].map(|node| probe_keys.contains(&key(&[node; 16])));
        assert_eq!(known, [true, true, false]);
        probe_keys.set_members(&[listed(3)]);
        assert!(!probe_keys.contains(&key(&[1; 16])) && probe_keys.contains(&key(&[3; 16])));
        assert!(!probe_keys.contains("canary-") && !probe_keys.contains(""));
    }
}
