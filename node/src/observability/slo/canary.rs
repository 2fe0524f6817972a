//! The right to read the canary, by which nodes look whether others answer.
//!
//! Each member has a key for it that follows from its incarnation, which is told on the peer listener alone. It opens
//! nothing: whoever has it reads a constant, and how fresh the node is. So nothing has to be configured, or agreed on.

use std::collections::BTreeSet;
use std::sync::Arc;

use arc_swap::ArcSwap;
use meridian_model::KeyHash;
use meridian_replication::ListedMember;
use sha2::{Digest as _, Sha256};

/// Begins each key, so that no other credential is looked for among them.
const PREFIX: &str = "canary-";

/// The keys of all members, by hash. Cheap to clone; all clones are one.
#[derive(Clone, Debug, Default)]
pub struct Canaries(Arc<ArcSwap<BTreeSet<KeyHash>>>);

impl Canaries {
    /// From now on these are the members.
    pub(crate) fn follow(&self, members: &[ListedMember]) {
        let known = members.iter().map(|listed| KeyHash::of(&key(&listed.member.incarnation))).collect();
        if **self.0.load() != known {
            self.0.store(Arc::new(known));
        }
    }

    /// Whether it is the key of a member.
    pub(crate) fn know(&self, credential: &str) -> bool {
        credential.starts_with(PREFIX) && self.0.load().contains(&KeyHash::of(credential))
    }
}

/// The key of the member with this incarnation.
pub(crate) fn key(incarnation: &[u8; 16]) -> String {
    let digest = Sha256::new().chain_update("the canary of ").chain_update(incarnation).finalize();
    format!("{PREFIX}{}", hex::encode(&digest[..16]))
}

#[cfg(test)]
mod tests {
    use meridian_replication::Member;

    use super::*;

    #[test]
    fn only_members_read_it() {
        let listed = |node: u8| ListedMember {
            node_id: node.into(),
            member: Member { incarnation: [node; 16], ..Member::default() },
            voter: true,
        };
        let canaries = Canaries::default();
        assert!(!canaries.know(&key(&[1; 16])));
        canaries.follow(&[listed(1), listed(2)]);
        let known = [1, 2, 3].map(|node| canaries.know(&key(&[node; 16])));
        assert_eq!(known, [true, true, false]);
        canaries.follow(&[listed(3)]);
        assert!(!canaries.know(&key(&[1; 16])) && canaries.know(&key(&[3; 16])));
        assert!(!canaries.know("canary-") && !canaries.know(""));
    }
}
