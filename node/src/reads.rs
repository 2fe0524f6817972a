//! The protocol-independent part of reading configs: access, consistency, payloads and streams.

pub mod access;
pub(crate) mod agents;
pub mod consistency;
pub(crate) mod counting;
pub(crate) mod evaluations;
pub mod payloads;
pub(crate) mod streams;
pub(crate) mod visible;
pub(crate) mod watch;
