//! The read path that all protocols share: access, consistency, rendering and watches.

pub mod access;
pub mod consistency;
pub mod freshness;
pub(crate) mod streams;
pub(crate) mod watch;
