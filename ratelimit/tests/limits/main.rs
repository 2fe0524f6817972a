//! Limits and their layers, through the public API.

#![allow(clippy::unwrap_used)]

mod chain;
mod layers;
