//! The applications of a scenario, as its file describes them.

use std::fmt;

use serde::Deserialize;

use super::{DocumentFile, Sdk};

/// Statsig's SDKs wait up to a minute before they reconnect.
const DEFAULT_MAX_WAIT_MS: u64 = 60_000;

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Application {
    /// [`Scenario::parse`](super::Scenario::parse) replaces an empty name.
    #[serde(default)]
    pub(crate) name: String,
    pub(crate) region: String,
    pub(crate) command: CommandLine,
    /// Runs before the cluster starts. If it fails, this machine lacks something that `command` needs.
    pub(crate) precheck: Option<CommandLine>,
    /// Takes the place of the scenario's document.
    pub(crate) document: Option<DocumentFile>,
    /// The application prints the counter that it evaluates.
    #[serde(default)]
    pub(crate) observes: bool,
    pub(super) max_wait_ms: Option<u64>,
    /// The application prints tallies of its own promises. The run ends when it has exited.
    #[serde(default)]
    pub(crate) judges: bool,
    /// The application prints the flags that the operator of `stops` stops.
    pub(crate) sdk: Option<Sdk>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(untagged, expecting = "a line for sh, or a list of the program and its arguments")]
pub(crate) enum CommandLine {
    Shell(String),
    Words(Vec<String>),
}

impl Application {
    /// Returns the bound on the wait for a change, if the application observes.
    pub(crate) fn max_wait_ms(&self) -> Option<u64> {
        self.observes.then(|| self.max_wait_ms.unwrap_or(DEFAULT_MAX_WAIT_MS))
    }
}

impl CommandLine {
    pub(crate) fn words(&self) -> Vec<&str> {
        match self {
            Self::Shell(line) => vec!["sh", "-c", line],
            Self::Words(words) => words.iter().map(String::as_str).collect(),
        }
    }

    /// Returns the program, unless only a shell can tell it.
    pub(crate) fn program(&self) -> Option<&str> {
        let is_plain = |c: char| c.is_alphanumeric() || "/._-".contains(c);
        match self {
            Self::Shell(line) => {
                line.split_whitespace().next().filter(|word| word.contains('/') && word.chars().all(is_plain))
            }
            Self::Words(words) => words.first().map(String::as_str),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.to_string().trim().is_empty()
    }
}

impl fmt::Display for CommandLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Shell(line) => f.write_str(line),
            Self::Words(words) => f.write_str(&words.join(" ")),
        }
    }
}
