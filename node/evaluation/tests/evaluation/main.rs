//! Engines, reviews and explanations, through the public API.

#![allow(clippy::unwrap_used)]

mod engines;
mod explain;
mod review;
