//! The events of the user's applications.

use serde::{Deserialize, Serialize};

/// An application was started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Application {
    /// Other events refer to it by this number.
    pub id: u16,
    pub name: String,
    pub region: u16,
    pub command: String,
    /// The environment of its key. The *n*th publish there has the counter *n*.
    pub environment: u32,
    /// Bounds the wait for a change. `None` if the application does not observe.
    pub max_wait_ms: Option<u64>,
}

/// Consecutive evaluations with one result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Observation {
    pub application: u16,
    /// When the harness read the first of them.
    pub at_us: u64,
    pub evaluations: u64,
    pub seen: Seen,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Seen {
    Counter(u64),
    /// The SDK had no value, so the application's default applied.
    Default,
    /// A description of a value that the application found wrong, or that is not a counter.
    Wrong(String),
}

/// An application has seen a flag stopped. It measures the wait itself, because it gives the stop too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StopWait {
    pub application: u16,
    /// When the harness read the line.
    pub at_us: u64,
    pub took_ms: u64,
}

/// How often an application has tried a promise of its own, and how often that failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Tally {
    pub application: u16,
    pub promise: String,
    pub tried: usize,
    pub failed: usize,
    /// Descriptions of some failures.
    pub examples: Vec<String>,
    /// The reason why the tries prove nothing.
    pub not_tested: Option<String>,
}

/// An application is gone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ApplicationExit {
    pub application: u16,
    pub at_us: u64,
    /// It ended before it was told to.
    pub is_early: bool,
    pub ending: Ending,
    /// Evaluations that are in no observation, because the application reported too many changes.
    pub dropped: u64,
    pub output_tail: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Ending {
    Code(i32),
    Signal(i32),
    /// It outlasted the end file and SIGTERM, and the harness killed it.
    Killed,
}

impl Application {
    /// Returns the name of an application's output in the report directory.
    pub(crate) fn log_file(name: &str) -> String {
        format!("application.{name}.log")
    }
}
