//! The view that clients read, and the proofs of its freshness.

pub(crate) mod barrier;
pub mod catalog;
pub(crate) mod changelog;
pub mod edge_versions;
pub(crate) mod freshness;
pub(crate) mod leader_clock;
pub(crate) mod readiness;
pub(crate) mod replica;
