//! Calls between members that do not go through the log: status, activity and drills.

pub(crate) mod activity;
pub(crate) mod service_state;
pub(crate) mod trace_sampling;
