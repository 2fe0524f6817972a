//! The settings that keep the machine's speed out of a test's verdict.

use meridian_client::{Client, Keepalive, Options};
pub(crate) use meridian_testing::DEADLINE as SOON;
use meridian_testing::Timers;

/// The `--deadline` of a command that must reach it, and must reach a node before.
pub(crate) const LAPSE: &str = "5s";

/// `.ci/flaky.py` does not pause a node with this variable. It would thaw a node that a test has frozen meanwhile.
pub(crate) const NO_PAUSES: (&str, &str) = ("FLAKY_NO_PAUSES", "1");

/// A stall must not make a node refuse reads.
pub(super) const NO_SHEDDING: [(&str, &str); 2] =
    [("MERIDIAN_LIMITS__SHED_FETCHES_AFTER_MS", "0"), ("MERIDIAN_LIMITS__SHED_STREAMS_AFTER_MS", "0")];

/// When a node that hears no leader counts as stale.
#[derive(Clone, Copy)]
pub(crate) enum Staleness {
    Never,
    /// For a test whose subject is a stale node.
    AfterFiveSeconds,
}

impl Staleness {
    pub(crate) fn variables(self) -> [(&'static str, &'static str); 2] {
        let after_ms = match self {
            Self::Never => "600000",
            Self::AfterFiveSeconds => "5000",
        };
        [("MERIDIAN_FRESHNESS__DEGRADED_AFTER_MS", after_ms), ("MERIDIAN_FRESHNESS__BOUND_MS", after_ms)]
    }
}

pub(super) fn timer_variables(timers: Timers) -> [(&'static str, String); 3] {
    [
        ("MERIDIAN_RAFT__HEARTBEAT_INTERVAL_MS", timers.heartbeat_interval_ms.to_string()),
        ("MERIDIAN_RAFT__ELECTION_TIMEOUT_MIN_MS", timers.election_timeout_min_ms.to_string()),
        ("MERIDIAN_RAFT__ELECTION_TIMEOUT_MAX_MS", timers.election_timeout_max_ms.to_string()),
    ]
}

/// The variables with which a command waits for a node that stalls.
pub(crate) fn patience() -> [(&'static str, String); 2] {
    let seconds = SOON.as_secs();
    [("MERIDIAN_DEADLINE", format!("{seconds}s")), ("MERIDIAN_ATTEMPT_TIMEOUT", format!("{}s", seconds / 2))]
}

/// A client that waits for a node that stalls.
pub(crate) fn patient_client(endpoint: impl ToString, token: Option<&str>) -> Client {
    Client::new(patient_options(endpoint, token)).unwrap()
}

pub(crate) fn patient_options(endpoint: impl ToString, token: Option<&str>) -> Options {
    Options {
        token: token.map(Into::into),
        deadline: SOON,
        attempt_timeout: SOON / 2,
        keepalive: Keepalive { timeout: SOON / 2, ..Keepalive::default() },
        ..Options::new([endpoint.to_string().parse().unwrap()])
    }
}
