//! The limits, through the public API.

#![allow(clippy::unwrap_used)]

mod chain;
mod fairness;
mod slots;
