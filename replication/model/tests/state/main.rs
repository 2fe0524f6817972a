//! What each command does to the state.
#![allow(clippy::unwrap_used, unreachable_pub)]

mod audit;
mod commands;
mod credentials;
mod deletions;
mod fixture;
mod pins;
mod properties;
mod released;
mod releases;
mod rollouts;
mod shares;
mod sign_ins;
