//! The admin API, with one method of [`Client`](crate::Client) per RPC.
//!
//! Most methods are rows of `table`. The other modules hold those with logic of their own.

pub(crate) mod accept;
pub(crate) mod backup;
mod cluster;
mod current;
mod deletions;
pub(crate) mod events;
pub(crate) mod id_lists;
pub(crate) mod objects;
mod operators;
mod rollouts;
mod send;
mod table;
mod targets;
mod writes;
