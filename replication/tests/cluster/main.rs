//! Clusters of real members in one process.
//!
//! All tests are in one program, because cargo runs programs in turn, and these tests mostly wait for timers.
#![allow(clippy::unwrap_used, unreachable_pub)]

mod certificates;
mod freshness;
mod leadership;
mod members;
mod recovery;
mod released;
mod replication;
mod snapshots;
mod support;
mod tls;
