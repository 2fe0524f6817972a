//! What the exit code of an operator's script means: for a check, and for a script that takes a change.

use std::ffi::OsStr;
use std::time::Duration;

use crate::shell::{self, Ended, Failure};
use crate::text::{millis, span};

/// Fits into the bytes of a reason in any script.
const MAX_LINE_CHARS: usize = 200;

/// Only exit codes 0 and 1 are findings. Each text continues "the check".
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Passed,
    Failed(String),
    NoResult(String),
    /// It has no result, because the shell cannot find or start it.
    Broken(String),
}

/// Parses `--run`. The shell ends an empty command with 0, so an unset variable would pass every check.
pub fn command(text: &str) -> Result<String, &'static str> {
    if text.trim().is_empty() { Err("write a shell command") } else { Ok(text.to_owned()) }
}

/// Runs a script with a change as `{text}`, and as a line of JSON on stdin. The error continues "the script".
pub async fn hand_over(command: &str, text: &str, json: &str, limit: Duration) -> Result<(), String> {
    let input = Some(format!("{json}\n"));
    let run = shell::run_with_input("change", command, &["{text}"], &[OsStr::new(text)], input, limit).await;
    match Verdict::of(run, limit) {
        Verdict::Passed => Ok(()),
        Verdict::Failed(why) | Verdict::NoResult(why) | Verdict::Broken(why) => Err(why),
    }
}

impl Verdict {
    pub(crate) fn of(run: Result<Ended, Failure>, limit: Duration) -> Self {
        let ended = match run {
            Ok(ended) => ended,
            Err(Failure::CannotRun(error)) => return Self::Broken(format!("cannot run: {error}")),
            Err(Failure::TimedOut) => {
                return Self::NoResult(format!(
                    "did not end within {}: see --run-timeout",
                    span(millis(limit))
                ));
            }
        };
        let said = ended
            .last_line()
            .map(|line| format!(": {:.MAX_LINE_CHARS$}", line.replace(char::is_control, " ")));
        let said = said.unwrap_or_default();
        let status = ended.status;
        match status.code() {
            Some(0) => Self::Passed,
            Some(1) => Self::Failed(format!("failed{said}")),
            Some(126 | 127) => Self::Broken(format!("ended with {status}{said}")),
            _ => Self::NoResult(format!("ended with {status}{said}")),
        }
    }
}
