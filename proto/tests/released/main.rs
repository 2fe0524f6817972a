//! Holds this build to the released contracts, as bytes and as Rust types, and to the table of releases.
#![allow(clippy::unwrap_used)]

mod application;
mod contract;
mod exhaustive;
mod releases;
mod tables;
