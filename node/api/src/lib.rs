//! What the daemon and the command share: JSON views, the plan of a ramp, calls to issuers of identity tokens, new
//! secrets, and the queue of their output.
//!
//! This crate is internal: its API may change in any release.
//!
//! Help texts and text forms belong in `meridian-ctl`, because each change here rebuilds the daemon.

#![forbid(unsafe_code)]

pub mod output_queue;
pub mod provider;
pub mod ramp;
pub mod released_texts;
pub mod rollouts;
pub mod secret;
pub mod vendor_secret;
pub mod views;
