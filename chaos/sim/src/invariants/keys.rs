//! No wrong clock ends a key (invariant I15). A run revokes no key, and is shorter than any lifetime.

use anyhow::ensure;
use meridian_replication::simulation::Seen;

/// The highest applied index so far, and the number of keys at it.
#[derive(Default)]
pub(super) struct Keys(u64, usize);

impl Keys {
    pub(super) fn check(&mut self, nodes: &[Seen]) -> anyhow::Result<()> {
        for Seen { status, view, .. } in nodes {
            let (index, keys) = (status.applied_index, view.directory.key_count());
            if index > self.0 {
                ensure!(keys >= self.1, "a key has expired early, between entries {} and {index}", self.0);
                *self = Self(index, keys);
            }
        }
        Ok(())
    }
}
