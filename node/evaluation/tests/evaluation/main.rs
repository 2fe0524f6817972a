//! Engines, reviews and trials, through the public API.

#![allow(clippy::unwrap_used)]

mod engines;
mod review;
mod trial;
