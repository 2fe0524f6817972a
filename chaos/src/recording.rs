//! What happened in one run, as the clients and whoever made the faults saw it: `history.jsonl`, one event a line.
//!
//! Everything that is said of a run is computed from this file by [`report`](crate::report), so it can be judged again
//! (`meridian-chaos check DIR`).
//! All times are microseconds since the start of the run, by one monotonic clock: [`Recorder::now_us`].
//!
//! # How a run writes it
//!
//! ```no_run
//! # async fn example(reader: meridian_client::Reader, run: meridian_chaos::recording::Run) -> anyhow::Result<()> {
//! use meridian_chaos::recording::{self, Demand, Read, ReadOutcome};
//!
//! let (recorder, writing) = recording::start("report-directory".as_ref(), run)?; // the clock starts here
//! let recorder = recorder.clone(); // one for each client; recording never waits
//! let (intended_us, sent_us) = (1_000, recorder.now_us()); // intended: by the plan, whatever became of it
//! let answer = reader.read().await;
//! let ended_us = recorder.now_us();
//! let outcome = ReadOutcome::of(answer.as_deref());
//! let (client, region, environment, demand) = (7, 0, 0, Demand::Any);
//! recorder.record(Read { client, region, environment, demand, intended_us, sent_us, ended_us, outcome });
//! let dropped = writing.end().await?; // after the load: the last line, without which there is no verdict
//! # Ok(()) }
//! ```
//!
//! What the verdict rests on, and what only the writer can keep:
//!
//! - **Every** publish to an environment of the run is recorded, the first ones too, each with a document of its own.
//!   One that is repeated under its request id is one record, from the first attempt to the last; once an attempt ended
//!   unknown, a later "unavailable" leaves it unknown.
//! - A `client` is one memory: one `Reader`, or one `Watch`. What it sees must not go back.
//! - Each request that the plan intends becomes a record, also one that found no place to be sent from (`Failed`).
//! - A watch says [`WatchLink`] connected when its first stream is accepted, and lost or connected whenever that changes.
//! - [`Attempts`] are written about once a second for each region, in order.
//! - When the load has ended and all faults are healed, each node is asked for all releases of each environment:
//!   [`Held`]. Nodes keep the newest 1,000, so an environment gets fewer publishes than that.
//! - A [`Fault`] is written once it was healed, or when it is known that it was not installed.

mod event;
mod load;
mod recorder;

pub use event::{
    Attempts, Bounds, Breakdown, Change, Delivery, Demand, End, Event, Fault, FaultOutcome, Held,
    HeldRelease, PlaneRequirements, Publish, PublishOutcome, Read, ReadOutcome, Requirements, Run, WatchLink,
};
pub use load::Recording;
pub use recorder::{Recorder, Writing, start};

/// The file in the directory of a run.
pub const FILE: &str = "history.jsonl";

#[cfg(test)]
mod tests;
