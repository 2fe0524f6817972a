//! Test support: processes, commands, and waiting with a deadline.
//!
//! No daemon outlives the test program, because each one stops when its stdin closes.

mod addresses;
mod cluster;
mod collector;
mod command;
mod documents;
mod fixture;
mod grpc;
mod manual_cluster;
#[path = "../../../../replication/tests/cluster/patience.rs"]
mod patience;
mod ports;
mod process;
mod team;
mod wire;

use std::time::{Duration, Instant};

pub(crate) use addresses::fetch_from;
pub(crate) use cluster::{Cluster, TLS_FILES, shared};
pub(crate) use collector::{Behavior, Collector, Span, texts};
pub(crate) use command::{CommandOutput, meridian, meridian_with};
pub(crate) use documents::{file, gates, without_time};
pub(crate) use fixture::Fixture;
pub(crate) use grpc::{admin, bearer, channel, statsig};
pub(crate) use manual_cluster::{JOIN_TOKEN, ManualCluster, Node, OPERATOR_TOKEN};
pub(crate) use patience::stretched;
pub(crate) use ports::reserve_ports;
pub(crate) use process::{Process, command, is_alive, signal};
pub(crate) use team::Team;
pub(crate) use wire::{http_exchange, http_get, http_get_with, http_post_with, send_garbage};

/// A deadline that only a failing test reaches.
pub(crate) const SOON: Duration = Duration::from_secs(30);

/// A busy machine must not cause an election. A follower campaigns after 3 s of silence at most.
pub(crate) const PATIENT_TIMERS: [(&str, &str); 3] = [
    ("MERIDIAN_RAFT__HEARTBEAT_INTERVAL_MS", "400"),
    ("MERIDIAN_RAFT__ELECTION_TIMEOUT_MIN_MS", "1400"),
    ("MERIDIAN_RAFT__ELECTION_TIMEOUT_MAX_MS", "1500"),
];

/// A busy machine must not make a node refuse reads.
const NO_SHEDDING: [(&str, &str); 2] =
    [("MERIDIAN_LIMITS__SHED_FETCHES_AFTER_MS", "0"), ("MERIDIAN_LIMITS__SHED_STREAMS_AFTER_MS", "0")];

/// Polls until the closure returns a value. Panics after `within`, or later on an overloaded machine.
pub(crate) fn eventually<T>(what: &str, within: Duration, mut look: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(seen) = look() {
            return seen;
        }
        assert!(began.elapsed() < stretched(within), "not within {:?}: {what}", began.elapsed());
        pause(began);
    }
}

/// Polls until the condition holds. Panics after [`SOON`].
pub(crate) fn until(what: &str, mut holds: impl FnMut() -> bool) {
    eventually(what, SOON, || holds().then_some(()));
}

/// Grows with the wait, because many polls start a command, which takes the processor from the nodes.
#[expect(clippy::disallowed_methods, reason = "other processes give no notice")]
fn pause(began: Instant) {
    std::thread::sleep((began.elapsed() / 8).clamp(Duration::from_millis(20), Duration::from_millis(250)));
}
