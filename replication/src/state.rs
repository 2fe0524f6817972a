//! The Raft state machine, and how it is saved and restored.

pub(crate) mod disk;
pub(crate) mod export;
pub(crate) mod machine;
pub(crate) mod maintenance;
pub(crate) mod projection;
pub(crate) mod restart_floor;
pub(crate) mod rows;
