//! Turns published documents into the bytes on the wire, and caches the results.
//!
//! Rendering is deterministic, so a release has the same bytes on every node. The renderers of foreign
//! formats are in [`crate::protocols`].

pub mod cache;
pub mod coding;
pub mod event;
pub(crate) mod gzip;
pub(crate) mod object;
pub mod patch;
pub(crate) mod streamed;
#[cfg(test)]
pub(crate) mod testing;
