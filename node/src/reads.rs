//! The read path that all protocols share: access, consistency, rendering and watches.

pub mod access;
pub mod consistency;
pub mod freshness;
pub mod render;
pub(crate) mod watch;
