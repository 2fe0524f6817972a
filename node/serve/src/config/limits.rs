//! The `[limits]` table: default quotas, caps on bytes, streams and connections, and load shedding.
//!
//! The quota of a single project or key is replicated state and overrides these defaults.

use std::ops::RangeInclusive;
use std::time::Duration;

use meridian_ratelimit::Quota;
use meridian_ratelimit::min_throughput::MinThroughput;
use meridian_ratelimit::quota;

use super::memory;
use super::reader::{self, Table};
use crate::derived::DEFAULT_BUDGET_BYTES;

/// A quota of `None` is unlimited.
#[derive(Clone, Debug, PartialEq)]
pub struct Limits {
    /// Requests of this node. Operators and health checks do not count.
    pub total: Option<Quota>,
    pub peer: Option<Quota>,
    pub project: Option<Quota>,
    pub key: Option<Quota>,
    /// Capacity of each rate limiter table: addresses, projects and keys.
    pub tracked_keys: usize,
    /// The budget of all that is derived from documents.
    pub cache_bytes: u64,
    /// Bytes of whole documents in flight.
    pub delivery_bytes: u64,
    /// Responses that may wait for `delivery_bytes`.
    pub delivery_queue: usize,
    pub streams: usize,
    /// Prevents a service with thousands of processes and one key from taking all streams.
    pub streams_per_key: usize,
    /// Each stream ends between three quarters of this age and all of it.
    pub stream_age: Duration,
    /// Shared by both public listeners, and capped by the file descriptor limit.
    pub connections: usize,
    pub connections_per_peer: usize,
    /// The minimum throughput of a client.
    pub floor: MinThroughput,
    /// The timer lag at which the node sheds fetches. `None` disables shedding.
    pub shed_fetches_after: Option<Duration>,
    /// The same for new streams. Not below `shed_fetches_after`.
    pub shed_streams_after: Option<Duration>,
}

impl Default for Limits {
    fn default() -> Self {
        reader::unset(Self::read)
    }
}

/// Smaller tables make new keys share one quota too soon. Larger ones need more than a gigabyte.
const TRACKED_KEYS: RangeInclusive<u64> = 1_024..=4_194_304;

/// The minimum fits the largest document.
const DELIVERY_BYTES: RangeInclusive<u64> = 4 << 20..=1 << 40;

/// A smaller number is probably meant as megabytes.
const CACHE_BYTES: RangeInclusive<u64> = 1 << 20..=1 << 40;

const COUNT: RangeInclusive<u64> = 1..=1_000_000;

/// The default of both streams and connections, because most SDKs have one stream on a connection of their own.
const CLIENTS: u64 = 50_000;

/// The peak of a TLS connection with a stream.
const CONNECTION_BYTES: u64 = 45_000;

/// The default on a machine with little memory.
const MIN_DEFAULT_CONNECTIONS: u64 = 20_000;

/// With less, clients would reconnect constantly.
const STREAM_AGE_MS: RangeInclusive<u64> = 1_000..=604_800_000;

/// With more, only the fastest clients would stay connected.
const MIN_BYTES_PER_S: RangeInclusive<u64> = 1..=1 << 20;

/// With less, a lost packet would disconnect a client.
const FLOOR_GRACE_MS: RangeInclusive<u64> = 1_000..=600_000;

/// With less, a noisy neighbour would trigger shedding. More would never trigger, because lag samples are
/// capped at 500 ms.
const SHED_MS: RangeInclusive<u64> = 10..=400;

impl Limits {
    /// The default total suits two cores. Each address and key gets a tenth, so that one client cannot starve
    /// the others.
    pub(super) fn read(root: &mut Table<'_>) -> Self {
        let mut limits = root.table("limits");
        let limits = &mut limits;
        let read = Self {
            total: quota(limits, ["total_per_s", "total_burst"], [50_000, 50_000]),
            peer: quota(limits, ["peer_per_s", "peer_burst"], [5_000, 10_000]),
            project: quota(limits, ["project_per_s", "project_burst"], [10_000, 20_000]),
            key: quota(limits, ["key_per_s", "key_burst"], [5_000, 10_000]),
            tracked_keys: limits.count("tracked_keys", 114_688, TRACKED_KEYS, "of each kind"),
            cache_bytes: cache_bytes(limits),
            delivery_bytes: limits.number("delivery_bytes", 128 << 20, DELIVERY_BYTES, "bytes"),
            delivery_queue: limits.count("delivery_queue", 50_000, COUNT, "responses"),
            streams: limits.count("streams", CLIENTS, COUNT, "streams"),
            streams_per_key: limits.count("streams_per_key", 10_000, COUNT, "streams"),
            stream_age: limits.ms("stream_age_ms", 2 * 3_600_000, STREAM_AGE_MS),
            connections: connections(limits),
            connections_per_peer: limits.count("connections_per_peer", 10_000, COUNT, "connections"),
            floor: MinThroughput {
                bytes_per_s: limits.number("min_bytes_per_s", 16 << 10, MIN_BYTES_PER_S, "bytes per second"),
                grace: limits.ms("floor_grace_ms", 20_000, FLOOR_GRACE_MS),
            },
            shed_fetches_after: shed(limits, "shed_fetches_after_ms", 100),
            shed_streams_after: shed(limits, "shed_streams_after_ms", 250),
        };
        if let (Some(fetches), Some(streams)) = (read.shed_fetches_after, read.shed_streams_after)
            && limits.are_valid(&["shed_fetches_after_ms", "shed_streams_after_ms"])
            && streams < fetches
        {
            limits.refuse(
                "shed_streams_after_ms",
                format!(
                    "must be at least limits.shed_fetches_after_ms ({}): refused streams reconnect and add load",
                    fetches.as_millis()
                ),
            );
        }
        read
    }
}

/// Takes a third of the memory unless it is set, because connections may take half.
fn cache_bytes(limits: &mut Table<'_>) -> u64 {
    let given = limits.find("cache_bytes");
    limits.within("cache_bytes", given.unwrap_or(DEFAULT_BUDGET_BYTES), CACHE_BYTES, "bytes");
    given.unwrap_or_else(|| memory::allowed_bytes().map_or(DEFAULT_BUDGET_BYTES, |bytes| bytes / 3))
}

fn connections(limits: &mut Table<'_>) -> usize {
    let is_set = limits.is_set("connections");
    let connections = limits.count("connections", CLIENTS, COUNT, "connections");
    if is_set { connections } else { default_connections(memory::allowed_bytes()) }
}

/// Gives connections half of the memory at most, so that a spike does not get the node killed.
fn default_connections(memory_bytes: Option<u64>) -> usize {
    let fitting = memory_bytes.unwrap_or(0) / 2 / CONNECTION_BYTES;
    fitting.clamp(MIN_DEFAULT_CONNECTIONS, CLIENTS) as usize
}

/// A rate of 0 means unlimited.
fn quota(limits: &mut Table<'_>, [rate, burst]: [&'static str; 2], default: [u64; 2]) -> Option<Quota> {
    let (per_s, at_once) = (limits.or(rate, default[0]), limits.or(burst, default[1]));
    if per_s == 0 || !limits.are_valid(&[rate, burst]) {
        return None;
    }
    let (key, remedy, why) = match Quota::new(per_s as f64, i64::try_from(at_once).unwrap_or(i64::MAX)) {
        Ok(quota) => return Some(quota),
        Err(why @ quota::Error::Rate(_)) => (rate, "or 0 for no limit".to_owned(), why),
        Err(why @ (quota::Error::Burst(_) | quota::Error::TooLong { .. })) => {
            (burst, format!("limits.{rate} being {per_s}"), why)
        }
    };
    limits.refuse(key, format!("is not a valid limit: {why}, {remedy}"));
    None
}

/// 0 disables shedding.
fn shed(limits: &mut Table<'_>, key: &'static str, default_ms: u64) -> Option<Duration> {
    let given_ms = limits.or(key, default_ms);
    if given_ms > 0 {
        limits.within(key, given_ms, SHED_MS, "milliseconds, or 0 for never");
    }
    limits.bound(key, 0, *SHED_MS.end());
    (given_ms > 0).then(|| Duration::from_millis(given_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_connections_match_streams_if_memory_allows() {
        assert_eq!(default_connections(Some(8 << 30)), Limits::default().streams);
        assert_eq!([Some(2 << 30), Some(1 << 20), None].map(default_connections), [23_860, 20_000, 20_000]);
    }
}
