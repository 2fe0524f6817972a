//! One module per subject: arguments, calls, output and golden tests.

pub(crate) mod doctor;
pub(crate) mod drain;
pub(crate) mod drill;
pub(crate) mod events;
pub(crate) mod expired;
pub(crate) mod follow;
pub(crate) mod get;
pub(crate) mod gitops;
pub(crate) mod history;
pub(crate) mod id_lists;
pub(crate) mod journal;
pub(crate) mod keys;
mod last_use;
pub(crate) mod members;
pub(crate) mod objects;
pub(crate) mod operators;
pub(crate) mod outcome;
pub(crate) mod pins;
pub(crate) mod placement;
pub(crate) mod projects;
pub(crate) mod publish;
pub(crate) mod quota;
pub(crate) mod rollout;
pub(crate) mod slo;
pub(crate) mod status;
