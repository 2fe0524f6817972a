//! The settings that keep the machine's speed out of what a node does.

use meridian_testing::Timers;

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

/// The environment of a node, in which a stall does not make it refuse reads. Only a member has timers.
pub(crate) fn variables(timers: Option<Timers>, staleness: Staleness) -> Vec<(String, String)> {
    let mut numbers = vec![("LIMITS__SHED_FETCHES_AFTER_MS", 0), ("LIMITS__SHED_STREAMS_AFTER_MS", 0)];
    if let Some(timers) = timers {
        numbers.extend([
            ("RAFT__HEARTBEAT_INTERVAL_MS", timers.heartbeat_interval_ms),
            ("RAFT__ELECTION_TIMEOUT_MIN_MS", timers.election_timeout_min_ms),
            ("RAFT__ELECTION_TIMEOUT_MAX_MS", timers.election_timeout_max_ms),
        ]);
    }
    let numbers = numbers.iter().map(|(name, value)| (format!("MERIDIAN_{name}"), value.to_string()));
    numbers.chain(staleness.variables().map(|(name, value)| (name.to_owned(), value.to_owned()))).collect()
}
