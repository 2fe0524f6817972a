//! The events of a run in which an operator stops flags. Each fault has a flag of its own, by its number in the plan.

use std::fmt;

use serde::{Deserialize, Serialize};

/// What stands between an SDK and the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Way {
    Agent,
    Edge,
    Balancer,
}

/// An application that prints the flags.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Sdk {
    pub application: u16,
    pub family: String,
    pub way: Way,
    pub polls: bool,
    /// Bounds the wait for a stop, with the SDK's own interval.
    pub within_ms: u64,
}

/// What an SDK gives for each flag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Look {
    pub application: u16,
    /// When the harness read the line.
    pub at_us: u64,
    /// `None` says that the SDK had no value.
    pub flags: Vec<Option<bool>>,
    /// Since the previous look.
    pub failed_reads: u64,
}

/// An operator made a new token, and stopped a flag in one family's document with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Stop {
    pub flag: usize,
    pub family: String,
    /// The start of the first command, and the end of the second.
    pub sent_us: u64,
    pub ended_us: u64,
    /// What a command said if it failed. The harness then stops the flag itself, so that the SDKs are still judged.
    pub failure: Option<String>,
    /// `None` if the flag was not stopped at all.
    pub release: Option<Version>,
}

/// A version, and when the leader made it or a node first served it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Version {
    pub version: u64,
    pub at_us: u64,
}

/// What a node served after a fault, during which it was down or had the stopped flag off.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Comeback {
    pub node: String,
    pub flag: usize,
    /// The versions in which the flag is on. They end with the stop.
    pub on: std::ops::Range<u64>,
    pub served: Vec<Version>,
}

/// The TCP connections that an application opened while there was no majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Connections {
    pub application: u16,
    pub from_us: u64,
    pub until_us: u64,
    pub opened: u64,
}

/// What the cluster held and did beside the stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Background {
    /// The size of the smallest family's document.
    pub document_bytes: usize,
    pub kept_releases: u64,
    /// Changes of one flag each.
    pub changes: u64,
    /// Reads of the client in a loop.
    pub loop_reads: u64,
}

impl fmt::Display for Way {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // As scenarios write it.
        self.serialize(f)
    }
}
