//! Black-box fault injection: real nodes run under load while faults are injected, and the history that
//! clients observed is checked afterwards.
//!
//! [`run`] executes a scenario and writes a [`recording`]. [`check`] tests the guarantees against it, and
//! [`report`] presents the verdict. [`doctor`] lists the faults that this machine supports.

mod admin;
mod availability;
pub mod check;
mod clients;
mod cluster;
mod control_group;
mod disk;
pub mod doctor;
mod document;
mod facility;
mod fault;
mod figures;
mod isolation;
mod network;
mod output;
mod random;
pub mod recording;
pub mod report;
mod rig;
pub mod run;
mod scenario;
mod standstill;
mod tool;
mod verdict;

pub use verdict::Verdict;
