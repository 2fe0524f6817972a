//! The protocol-independent part of reading configs: access, consistency and streams.

pub mod access;
pub mod consistency;
pub(crate) mod streams;
pub(crate) mod watch;
