//! The protocol-independent part of reading configs: access, consistency, payloads and streams.

pub mod access;
pub mod agents;
pub mod consistency;
pub(crate) mod counting;
pub mod countries;
pub(crate) mod denials;
pub mod evaluations;
pub mod id_sets;
mod outcomes;
pub mod payloads;
pub(crate) mod rare_header;
pub mod streams;
pub(crate) mod visible;
pub(crate) mod watch;
