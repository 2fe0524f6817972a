//! The main uses of the `meridian` binary, each tested once with real processes.
//!
//! These tests are part of the default suite, so keep them few. Details and rare cases belong in `tests/e2e`.

#![allow(clippy::unwrap_used)]
#![allow(clippy::print_stdout)] // a failed test prints what its nodes logged

mod agent;
mod backup;
mod follow;
mod git;
mod publish_and_read;
mod rate_limits;
mod region_loss;
mod released_data;
mod rollout;
mod stop;
#[allow(dead_code, unused_imports, reason = "`e2e` uses the rest")]
#[path = "../support/mod.rs"]
mod support;
