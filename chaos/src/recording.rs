//! The history of a run: `history.jsonl`, one event per line. The [`report`](crate::report) depends on this
//! file alone. Times are microseconds since the start, from [`Recorder::now_us`].
//!
//! The checks rely on the writer for these rules:
//!
//! - Every publish is recorded, and has a unique document. Retries under one request id are one record. After
//!   an attempt with an unknown outcome, a later "unavailable" leaves the outcome unknown.
//! - A `client` is one session: one `Reader` or one `Watch`.
//! - Every scheduled request is recorded, as `Failed` if it could not be sent.
//! - A watch records a [`WatchLink`] when it first connects, and at each change.
//! - [`Attempts`] are recorded in order, about once a second per region.
//! - After the load and all faults, each node's releases are recorded as [`Held`]. A run is inconclusive
//!   if an environment gets more than the 1,000 releases that nodes keep.
//! - A [`Fault`] is recorded when it is healed or skipped.
//! - The [`Observation`]s of an application are recorded in order, as are the publishes to its environment.

mod application;
mod event;
mod load;
mod recorder;
mod stops;

pub use application::{Application, ApplicationExit, Ending, Observation, Seen, StopWait, Tally};
pub(crate) use event::MAX_RECOVERY_US;
pub use event::{
    Attempts, Bounds, Breakdown, Change, Delivery, Demand, Elections, End, Event, Fault, FaultOutcome, Held,
    HeldRelease, NoMajority, PlaneRequirements, Publish, PublishOutcome, Read, ReadOutcome, Requirements,
    Run, StatusCheck, WatchLink,
};
pub use load::Recording;
pub use recorder::{Recorder, Writing, start};
pub use stops::{
    Action, Background, Comeback, Connections, Look, PipelineFlags, Sdk, Step, Stop, Version, Way,
};

pub const FILE: &str = "history.jsonl";

#[cfg(test)]
mod tests;
