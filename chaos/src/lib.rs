//! Black-box fault injection: real nodes run under load while faults are injected, and the history that
//! clients observed is checked afterwards.
//!
//! [`run`] executes a scenario and writes a [`recording`]. [`check`] tests the guarantees against it, and
//! [`report`] presents the verdict. [`doctor`] lists the faults that this machine supports, and [`shipped`] the
//! scenarios that are compiled in.

pub mod actor;
mod admin;
mod application;
mod availability;
mod cgroup;
pub mod check;
mod clients;
mod cluster;
mod daemon;
mod delays;
mod disk;
pub mod doctor;
mod document;
mod drill;
mod facility;
mod fault;
mod isolation;
mod network;
mod output;
mod percentiles;
pub mod random;
pub mod recording;
pub mod report;
pub mod run;
mod scenario;
pub mod shipped;
mod suspend;
mod tool;
pub mod usage;
mod verdict;

pub use verdict::Verdict;
