//! The nodes and edges that are not known to serve a version. A result names them, and never says "all" beside them.

use meridian_proto::admin::RolloutProgress;
use serde::Serialize;

/// Keeps the sentence readable.
const MAX_NAMED: usize = 3;

/// A fact about each, such as `node 3 in eu-west does not answer`. The responding node lists ten at most.
#[derive(Default, Serialize)]
#[serde(transparent)]
pub struct Unconfirmed(Vec<String>);

impl From<&RolloutProgress> for Unconfirmed {
    fn from(progress: &RolloutProgress) -> Self {
        let nodes = progress.laggards.iter().filter(|laggard| laggard.key.is_empty());
        Self(nodes.map(|node| format!("{} in {} {}", node.name, node.region, node.why)).collect())
    }
}

impl Unconfirmed {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// How many of them the sentence names.
    pub fn named_count(&self) -> usize {
        self.0.len().min(MAX_NAMED)
    }

    /// Says that their clients may lack `what`. `None` if there are none.
    pub fn sentence(&self, what: &str) -> Option<String> {
        let (named, further) = self.0.split_at(self.named_count());
        let facts = named.join(", and ");
        match (named.len(), further.len()) {
            (0, _) => None,
            (1, _) => Some(format!("{facts}, so its clients may not have {what}")),
            (_, 0) => Some(format!("{facts}, so their clients may not have {what}")),
            (_, more) => Some(format!(
                "{facts}, so their clients and those of at least {more} more may not have {what}"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use meridian_proto::admin::rollout_progress::Laggard;

    use super::*;

    #[test]
    fn sentence_names_nodes_but_no_clients() {
        let node = |id| Laggard {
            name: format!("node {id}"),
            region: "a".into(),
            why: "is late".into(),
            ..Laggard::default()
        };
        let client = Laggard { key: "web (12ab34cd)".into(), ..node(0) };
        for (count, expected) in [
            (0, None),
            (1, Some("node 1 in a is late, so its clients may not have it")),
            (2, Some("node 1 in a is late, and node 2 in a is late, so their clients may not have it")),
            (
                5,
                Some(
                    "and node 3 in a is late, so their clients and those of at least 2 more may not have it",
                ),
            ),
        ] {
            let laggards = (1..=count).map(node).chain([client.clone()]).collect();
            let sentence =
                Unconfirmed::from(&RolloutProgress { laggards, ..Default::default() }).sentence("it");
            assert_eq!(sentence.is_some(), expected.is_some());
            assert!(sentence.unwrap_or_default().ends_with(expected.unwrap_or_default()), "{count}");
        }
    }
}
