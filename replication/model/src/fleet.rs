//! Replicated facts about nodes: placement, drained and retired nodes, their first tokens, and a journal of changes.
//! Membership itself belongs to Raft.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use rpds::RedBlackTreeMapSync;

use crate::ids::{KeyHash, Name};

/// Never reused for another machine.
pub type NodeId = u64;

/// The preferred leader regions, and the policy for replacing lost voters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// Rises by one with each change; 0 before the first.
    pub version: u64,
    /// Most preferred first, none twice. Empty: no preference.
    pub regions: Vec<Name>,
    /// A voter that is unreachable for this long is replaced. `None` disables that.
    pub repair_after_ms: Option<u64>,
}

/// The first four bytes of a token's SHA-256, which is all that nodes tell each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TokenPrefix(pub u32);

impl TokenPrefix {
    pub fn of(KeyHash([a, b, c, d, ..]): &KeyHash) -> Self {
        Self(u32::from_be_bytes([*a, *b, *c, *d]))
    }
}

/// As the audit log names its holder.
impl fmt::Display for TokenPrefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "operator-{:08x}", self.0)
    }
}

/// The tokens of `auth.operator_token_sha256`. A node accepts each one in its own file that is not retired.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FirstTokens {
    /// In the file of at least one voter.
    pub(crate) listed: BTreeSet<TokenPrefix>,
    /// Those that have left the files of all voters, oldest first.
    pub(crate) retired: Vec<TokenPrefix>,
}

impl FirstTokens {
    const MAX_RETIRED: usize = 1_000;

    pub fn is_listed(&self, token: TokenPrefix) -> bool {
        self.listed.contains(&token)
    }

    pub fn is_retired(&self, token: TokenPrefix) -> bool {
        self.retired.contains(&token)
    }

    /// The state once the voters' files list these tokens. `None` if that changes nothing.
    pub fn after(&self, listed: &BTreeSet<TokenPrefix>) -> Option<Self> {
        let valid: BTreeSet<_> = listed.iter().copied().filter(|token| !self.is_retired(*token)).collect();
        // A cluster that was restored with an old file must not retire its present token.
        let has_only_old_files = valid.is_empty() && !listed.is_empty();
        if valid == self.listed || has_only_old_files {
            return None;
        }
        let mut retired = self.retired.clone();
        retired.extend(self.listed.difference(&valid));
        retired.drain(..retired.len().saturating_sub(Self::MAX_RETIRED));
        Some(Self { listed: valid, retired })
    }

    /// The line for the journal and the audit log, if [`Self::after`] retires a token.
    pub(crate) fn retirement(&self, listed: &BTreeSet<TokenPrefix>) -> Option<String> {
        let after = self.after(listed)?;
        let retired: Vec<_> = self.listed.difference(&after.listed).map(TokenPrefix::to_string).collect();
        (!retired.is_empty()).then(|| {
            format!("first tokens: no voter lists {} any more, so no node accepts it", retired.join(", "))
        })
    }
}

/// One entry of the cluster's journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub time_ms: u64,
    pub actor: String,
    pub text: String,
}

/// The maps are ordered, so that all nodes iterate alike.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fleet {
    pub(crate) placement: Arc<Placement>,
    pub(crate) first_tokens: Arc<FirstTokens>,
    pub(crate) drained: RedBlackTreeMapSync<NodeId, u64>,
    pub(crate) retired: RedBlackTreeMapSync<NodeId, u64>,
    pub(crate) events: RedBlackTreeMapSync<u64, Arc<Event>>,
}

impl Fleet {
    pub fn placement(&self) -> &Placement {
        &self.placement
    }

    pub fn first_tokens(&self) -> &FirstTokens {
        &self.first_tokens
    }

    pub fn drained_since_ms(&self, node: NodeId) -> Option<u64> {
        self.drained.get(&node).copied()
    }

    pub fn drained(&self) -> impl Iterator<Item = NodeId> {
        self.drained.keys().copied()
    }

    pub fn retired(&self) -> impl Iterator<Item = NodeId> {
        self.retired.keys().copied()
    }

    /// The time at which a node was removed from the cluster.
    pub fn retired_at_ms(&self, node: NodeId) -> Option<u64> {
        self.retired.get(&node).copied()
    }

    /// The journal, oldest first, each entry with its number.
    pub fn events(&self) -> impl DoubleEndedIterator<Item = (u64, &Event)> {
        self.events.iter().map(|(sequence, event)| (*sequence, event.as_ref()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_token_is_retired_when_it_has_left_all_files() {
        let mut tokens = FirstTokens::default();
        // The fourth step is a restore with the first day's file.
        for (listed, retired) in [
            (&[1][..], &[][..]),
            (&[1, 2], &[]),
            (&[2], &[1]),
            (&[1], &[1]),
            (&[1, 3], &[1, 2]),
            (&[], &[1, 2, 3]),
        ] {
            tokens = tokens.after(&listed.iter().copied().map(TokenPrefix).collect()).unwrap_or(tokens);
            assert_eq!(tokens.retired.iter().map(|token| token.0).collect::<Vec<_>>(), retired, "{listed:?}");
        }
    }
}
