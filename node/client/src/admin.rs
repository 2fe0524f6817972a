//! The admin API, with one method of [`Client`](crate::Client) per RPC.

pub(crate) mod accept;
pub(crate) mod backup;
pub(crate) mod catalog;
pub(crate) mod cluster;
mod deletions;
pub(crate) mod events;
mod expired;
pub(crate) mod id_lists;
mod issuers;
mod objects;
pub(crate) mod operators;
pub(crate) mod publish_options;
pub(crate) mod quota;
mod rollouts;
mod targets;
mod v1_fallback;
mod writes;
