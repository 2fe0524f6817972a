//! Exit codes. They are a contract with scripts.

pub const OK: u8 = 0;
/// Any failure without a code of its own.
pub const FAILED: u8 = 1;
/// The command line is invalid.
pub const USAGE: u8 = 2;
/// `plan` and `drift` found differences, as in other planning tools. Unlike [`USAGE`] it comes with output.
pub const DIFFERENT: u8 = 2;
/// The project, environment, key or version is not there.
pub const NOT_FOUND: u8 = 3;
/// `--expect-version` is not the newest version, or a rollout is in the way.
pub const VERSION_CONFLICT: u8 = 4;
/// The document has errors; they are listed.
pub const DOCUMENT_REFUSED: u8 = 5;
/// The token is missing, unknown, or does not allow this.
pub const NOT_ALLOWED: u8 = 6;
/// No node answered, and nothing was changed.
pub const UNAVAILABLE: u8 = 7;
/// Time ran out, and the change may have been made.
pub const OUTCOME_UNKNOWN: u8 = 8;
/// No node meets the consistency requirement.
pub const STALE: u8 = 9;
/// `status --check` found problems, or there is no leader.
pub const UNHEALTHY: u8 = 10;
/// A wait timed out. The requested change stays in force.
pub const NOT_IN_TIME: u8 = 11;
/// A rate limit refused the call, which had no effect. Stderr has the retry-after.
pub const BUSY: u8 = 12;
/// The awaited rollout was reverted, aborted or superseded, clients reject the awaited version, or the awaited change was
/// dropped from the queue.
pub const ROLLOUT_ENDED: u8 = 13;

/// Builds the end of a command's help: its examples and the exit codes.
macro_rules! examples {
    ($($line:literal),+) => {
        concat!(
            "Example:\n",
            $("  ", $line, "\n",)+
            "\nExit codes: 0 done, 1 refused or failed, 2 usage, 3 not found, 4 version conflict, \
             5 document refused, 6 not allowed, 7 no node answered, 8 outcome unknown, 9 not fresh enough, \
             10 not healthy, 11 not in time, 12 busy, 13 rollout ended early or version rejected"
        )
    };
}
pub(crate) use examples;
