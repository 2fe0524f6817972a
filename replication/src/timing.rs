//! Raft's timers, and their profiles.

/// Raft's timers. A dead leader is detected after `max` plus a random time between `min` and `max`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// The longest time between two messages to a near follower. A far one gets the next when it has answered.
    pub heartbeat_interval_ms: u64,
    /// At least twice the heartbeat interval. Also the timeout of a vote request.
    pub election_timeout_min_ms: u64,
    /// Above the minimum. Also the duration of the leader's lease, so it must be equal on all nodes.
    pub election_timeout_max_ms: u64,
}

impl Timing {
    /// The longest round trip at which a leader keeps its lease without a gap.
    ///
    /// The lease runs from the sending of a heartbeat until the answer to the next one, which takes two round trips.
    /// A fifth of it remains for the time in which a heartbeat waits for its turn.
    pub const fn max_round_trip_ms(&self) -> u64 {
        self.election_timeout_max_ms * 2 / 5
    }
}

impl Default for Timing {
    fn default() -> Self {
        Profile::default().timing()
    }
}

/// Preset timers, named after the distance between voters. Must be equal on all nodes.
///
/// A follower campaigns after a silence of `max + min` to `2 * max`. `min` is close to `max`, which tolerates
/// the longest silence for a given failover time. Simultaneous campaigns are harmless, because the higher id
/// wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Profile {
    /// Voters within a few milliseconds, on machines that are not overloaded.
    Lan,
    /// Voters up to about 30 ms apart, or machines that stall at times.
    #[default]
    Default,
    /// Voters up to about 190 ms apart, round trip.
    Wan,
    /// Voters up to about 350 ms apart, which covers any two places on Earth.
    Global,
}

impl Profile {
    pub const ALL: [Self; 4] = [Self::Lan, Self::Default, Self::Wan, Self::Global];

    /// The name in the configuration.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Lan => "lan",
            Self::Default => "default",
            Self::Wan => "wan",
            Self::Global => "global",
        }
    }

    pub const fn timing(self) -> Timing {
        let (heartbeat_interval_ms, election_timeout_min_ms, election_timeout_max_ms) = match self {
            Self::Lan => (25, 100, 140),
            Self::Default => (75, 250, 350),
            Self::Wan => (150, 350, 500),
            Self::Global => (300, 750, 1_000),
        };
        Timing { heartbeat_interval_ms, election_timeout_min_ms, election_timeout_max_ms }
    }
}
