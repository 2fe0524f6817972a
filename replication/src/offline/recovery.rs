//! Inspects the data of a stopped node, recovers a cluster from a survivor, and restores a backup.
//!
//! These calls block, lock the data directory, and use no network. Call them outside of an async runtime.
//!
//! A cluster that lost most of its voters cannot commit, and acknowledged changes may be on none of the
//! survivors. [`Stopped::recover`] makes one survivor the only voter. Changes that it lacks are lost, so
//! [`judge`] demands the survivor with the newest log.

mod archive;
mod continuation;
mod eligibility;
mod force_single_voter;
mod inspect;
mod owner;
mod restore;

use std::io;

pub use archive::{Archive, verify};
pub use continuation::Continuation;
pub use eligibility::{IneligibleError, Verdict, judge};
pub use force_single_voter::Recovered;
pub use inspect::{Head, Inspection, LogPoint, MemberLocation, Stopped, Unconfirmed};
pub use restore::{Restore, restore};

pub use crate::recovery_mark::retired_by;

use crate::storage;

/// The text names the cause and the way out.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

impl From<storage::Error> for Error {
    fn from(error: storage::Error) -> Self {
        Self(error.with_cause())
    }
}

impl Error {
    fn log(doing: &str) -> impl FnOnce(io::Error) -> Self {
        move |error| Self(format!("cannot {doing} the log: {error}"))
    }
}

/// Runs async calls of the log, which only wait for its writer thread.
fn wait<T>(work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    // The simulated disk waits for timers, and the simulated clock needs a paused runtime.
    #[cfg(feature = "simulation")]
    builder.enable_time().start_paused(true);
    builder.build().map_err(|error| Error(format!("cannot start a runtime: {error}")))?.block_on(work)
}
