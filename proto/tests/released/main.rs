//! Holds this build to the released contracts, and to the table of releases.
#![allow(clippy::unwrap_used)]

mod contract;
mod releases;
mod tables;
