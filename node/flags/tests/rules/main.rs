//! The model of rules: its words, its refusals, copies, and the round trip through each format.
#![allow(clippy::unwrap_used, unreachable_pub)]

mod adjustments;
mod copies;
mod descriptions;
mod findings;
mod fixture;
mod harmless;
mod mitigations;
mod projects;
mod promotions;
mod properties;
mod queued;
mod variants;
mod words;
mod writing;
