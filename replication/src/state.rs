//! The Raft state machine, and how it is saved and restored.

pub(crate) mod applied;
pub(crate) mod compaction;
pub(crate) mod disk;
mod disk_budget;
pub(crate) mod documents;
mod legacy_catalog;
pub(crate) mod machine;
pub(crate) mod patches;
pub(crate) mod publisher;
pub(crate) mod store;
#[cfg(test)]
mod tests;
