//! The tests whose claim is about real time. Each calls [`crate::support::run_alone`].
//!
//! Tests start in the order of their names. This module's name is the last, so that its waiting tests hold up no other.

mod bench;
mod disks;
mod drills;
mod floods;
mod quorum;
