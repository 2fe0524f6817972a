//! One module per subject.

pub(crate) mod doctor;
pub(crate) mod drain;
pub(crate) mod drill;
pub(crate) mod events;
pub(crate) mod get;
pub(crate) mod gitops;
pub(crate) mod journal;
pub(crate) mod keys;
pub(crate) mod members;
pub(crate) mod operators;
pub(crate) mod outcome;
pub(crate) mod placement;
pub(crate) mod projects;
pub(crate) mod quota;
pub(crate) mod slo;
pub(crate) mod status;
