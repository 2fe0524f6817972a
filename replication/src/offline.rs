//! Tools that work on a data directory or a backup instead of a running member.

pub mod audit;
pub mod recovery;
