//! Counts of SDK events on one node, and their sum over all nodes.

use std::collections::HashMap;

use meridian_proto::admin::{EventCount, EventCounts};
use meridian_proto::raft::ActivityCounts;

use super::truncate;
use super::uniques::{Merged, Uniques};

/// Further event names of a project share one count, because an application may put ids into its names.
const MAX_NAMES: usize = 200;

/// The counts of one project on one node.
#[derive(Debug)]
pub(super) struct Counts {
    since_ms: u64,
    names: HashMap<Box<str>, u64>,
    others: u64,
    pub(super) sdk_instances: Uniques,
    users: Uniques,
}

impl Counts {
    pub(super) fn since(now_ms: u64) -> Self {
        let (sdk_instances, users) = (Uniques::default(), Uniques::default());
        Self { since_ms: now_ms, names: HashMap::new(), others: 0, sdk_instances, users }
    }

    pub(super) fn add(&mut self, name: &str, user: Option<&str>) {
        self.add_named(truncate(name), 1);
        if let Some(user) = user {
            self.users.add(user);
        }
    }

    fn add_named(&mut self, name: &str, events: u64) {
        if let Some(count) = self.names.get_mut(name) {
            *count += events;
        } else if self.names.len() < MAX_NAMES {
            self.names.insert(name.into(), events);
        } else {
            self.others += events;
        }
    }

    /// Adds the counts of the previous run.
    pub(super) fn restore(&mut self, saved: &ActivityCounts) {
        self.since_ms = self.since_ms.min(saved.since_ms);
        self.others += saved.others;
        // Only the most frequent names return, so that a restart frees capacity for new ones.
        let mut names: Vec<_> = saved.names.iter().collect();
        names.sort_by_key(|named| std::cmp::Reverse(named.count));
        for (rank, named) in names.into_iter().enumerate() {
            if rank < MAX_NAMES / 2 || self.names.contains_key(named.name.as_str()) {
                self.add_named(&named.name, named.count);
            } else {
                self.others += named.count;
            }
        }
        self.sdk_instances.restore(&saved.sdk_instances);
        self.users.restore(&saved.users);
    }

    pub(super) fn encode(&self) -> ActivityCounts {
        let names =
            self.names.iter().map(|(name, count)| EventCount { name: name.to_string(), count: *count });
        ActivityCounts {
            names: names.collect(),
            others: self.others,
            sdk_instances: self.sdk_instances.encode().into(),
            users: self.users.encode().into(),
            since_ms: self.since_ms,
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        /// A short name, its count, and the map's bookkeeping.
        const NAME_BYTES: u64 = 96;
        self.names.len() as u64 * NAME_BYTES + self.sdk_instances.bytes() + self.users.bytes()
    }
}

/// Sums the counts of all nodes. `None` stands for a node that did not respond.
pub fn merge(nodes: impl IntoIterator<Item = (u64, Option<ActivityCounts>)>) -> EventCounts {
    let (mut names, mut merged) = (HashMap::<String, u64>::new(), EventCounts::default());
    let (mut sdk_instances, mut users) = (Merged::default(), Merged::default());
    for (node, counts) in nodes {
        let Some(counts) = counts else {
            merged.missing_nodes.push(node);
            continue;
        };
        if counts.since_ms == 0 {
            continue;
        }
        let added = sdk_instances.add(&counts.sdk_instances).and_then(|()| users.add(&counts.users));
        if let Err(error) = added {
            tracing::debug!(node, %error, "a node counts in another way");
            merged.missing_nodes.push(node);
            continue;
        }
        for EventCount { name, count } in counts.names {
            *names.entry(name).or_default() += count;
        }
        merged.others += counts.others;
        merged.since_ms = match merged.since_ms {
            0 => counts.since_ms,
            since_ms => since_ms.min(counts.since_ms),
        };
    }
    merged.names = names.into_iter().map(|(name, count)| EventCount { name, count }).collect();
    merged.names.sort_unstable_by(|a, b| b.count.cmp(&a.count).then_with(|| a.name.cmp(&b.name)));
    (merged.sdk_instances, merged.users) = (sdk_instances.estimate(), users.estimate());
    merged
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(since_ms: u64, events: &[(&str, &str)]) -> ActivityCounts {
        let mut counts = Counts::since(since_ms);
        for (name, user) in events {
            counts.add(name, Some(user));
            counts.sdk_instances.add("one");
        }
        counts.encode()
    }

    #[test]
    fn merge_sums_nodes_and_counts_users_once() {
        let merged = merge([
            (1, Some(node(20, &[("bought", "ada"), ("seen", "ada"), ("bought", "bob")]))),
            (2, Some(node(10, &[("bought", "ada"), ("left", "cy")]))),
            (3, None),
            // It has seen no event.
            (4, Some(ActivityCounts::default())),
            (
                5,
                Some(ActivityCounts {
                    users: b"nonsense".as_slice().into(),
                    ..node(5, &[("bought", "eve")])
                }),
            ),
        ]);
        let names: Vec<_> = merged.names.iter().map(|named| (named.name.as_str(), named.count)).collect();
        assert_eq!(names, [("bought", 3), ("left", 1), ("seen", 1)]);
        assert_eq!((merged.users, merged.sdk_instances, merged.since_ms), (3, 1, 10));
        assert_eq!(merged.missing_nodes, [3, 5]);
    }
}
