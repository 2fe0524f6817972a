//! How much a node takes on: from everybody, from one address, for one project and with one key; how many bytes,
//! streams and connections at a time; and from when on it sheds what it cannot do in time.
//!
//! A project or a key may be given a quota of its own, which is replicated and no part of this.

use std::ops::RangeInclusive;
use std::time::Duration;

use meridian_ratelimit::Quota;
use meridian_ratelimit::min_throughput::MinThroughput;
use meridian_ratelimit::quota;

use super::reader::{self, Table};

/// The bounds of one node. A quota of `None` is no limit.
#[derive(Clone, Debug, PartialEq)]
pub struct Limits {
    /// Requests of this node. Operators and health checks do not count.
    pub total: Option<Quota>,
    /// Requests from each address. A proxy is one address: raise it where many clients stand behind one.
    pub peer: Option<Quota>,
    /// Requests for each project without a quota of its own.
    pub project: Option<Quota>,
    /// Requests with each key without a quota of its own.
    pub key: Option<Quota>,
    /// Addresses, projects and keys of which it is remembered what they spent, each.
    pub remembered: usize,
    /// Bytes of whole documents under way at once.
    pub delivery_bytes: u64,
    /// Answers that may wait for some of these bytes.
    pub delivery_waiting: usize,
    /// Open config streams.
    pub streams: usize,
    /// Open config streams with one credential.
    pub streams_per_key: usize,
    /// How old a stream may become; the shortest-lived ends at three quarters of it.
    pub stream_age: Duration,
    /// Connections of both public listeners together. Fewer where the process may not open so many files. The last of them
    /// are for addresses that have few.
    pub connections: usize,
    /// Of these, from one address.
    pub connections_per_peer: usize,
    /// The least that readers must take.
    pub floor: MinThroughput,
    /// How late the node's timers may be before it refuses single reads; `None`: it never does.
    pub shed_fetches_after: Option<Duration>,
    /// The same for new streams. Not below `shed_fetches_after`.
    pub shed_streams_after: Option<Duration>,
}

impl Default for Limits {
    fn default() -> Self {
        reader::unset(Self::read)
    }
}

/// Below, keys that were never seen before share one quota too soon; above, the tables take more than a gigabyte.
const REMEMBERED: RangeInclusive<u64> = 1_024..=4_194_304;

/// At least one of the largest documents; at most what a machine may have.
const DELIVERY_BYTES: RangeInclusive<u64> = 4 << 20..=1 << 40;

/// What a process can hold at all.
const COUNT: RangeInclusive<u64> = 1..=1_000_000;

/// Below, streams do nothing but come back; above, none ever ends.
const STREAM_AGE_MS: RangeInclusive<u64> = 1_000..=604_800_000;

/// Above, only the fastest readers are left.
const FLOOR_BYTES_PER_S: RangeInclusive<u64> = 1..=1 << 20;

/// Below, each packet that is lost on the way is a reader that is cut.
const FLOOR_GRACE_MS: RangeInclusive<u64> = 1_000..=600_000;

/// Below, any garbage that some neighbour collects is pressure; above, nothing would ever be: no reading counts for more
/// than half a second.
const SHED_MS: RangeInclusive<u64> = 10..=400;

impl Limits {
    /// By default what two cores serve with room to spare, and a tenth of it for each peer and key: one that runs wild leaves the
    /// rest to the others.
    pub(super) fn read(root: &mut Table<'_>) -> Self {
        let mut limits = root.table("limits");
        let limits = &mut limits;
        let read = Self {
            total: quota(limits, ["total_per_s", "total_burst"], [50_000, 50_000]),
            peer: quota(limits, ["peer_per_s", "peer_burst"], [5_000, 10_000]),
            project: quota(limits, ["project_per_s", "project_burst"], [10_000, 20_000]),
            key: quota(limits, ["key_per_s", "key_burst"], [5_000, 10_000]),
            remembered: limits.count("remembered", 114_688, REMEMBERED, "of each kind"),
            delivery_bytes: limits.number("delivery_bytes", 128 << 20, DELIVERY_BYTES, "bytes"),
            delivery_waiting: limits.count("delivery_waiting", 50_000, COUNT, "answers"),
            streams: limits.count("streams", 50_000, COUNT, "streams"),
            streams_per_key: limits.count("streams_per_key", 10_000, COUNT, "streams"),
            stream_age: limits.ms("stream_age_ms", 2 * 3_600_000, STREAM_AGE_MS),
            connections: limits.count("connections", 20_000, COUNT, "connections"),
            connections_per_peer: limits.count("connections_per_peer", 10_000, COUNT, "connections"),
            floor: MinThroughput {
                bytes_per_s: limits.number(
                    "floor_bytes_per_s",
                    16 << 10,
                    FLOOR_BYTES_PER_S,
                    "bytes per second",
                ),
                grace: limits.ms("floor_grace_ms", 20_000, FLOOR_GRACE_MS),
            },
            shed_fetches_after: shed(limits, "shed_fetches_after_ms", 100),
            shed_streams_after: shed(limits, "shed_streams_after_ms", 250),
        };
        if let (Some(fetches), Some(streams)) = (read.shed_fetches_after, read.shed_streams_after)
            && limits.are_good(&["shed_fetches_after_ms", "shed_streams_after_ms"])
            && streams < fetches
        {
            limits.refuse(
                "shed_streams_after_ms",
                format!(
                    "must be at least limits.shed_fetches_after_ms ({}): a stream that is refused comes back as a herd",
                    fetches.as_millis()
                ),
            );
        }
        read
    }
}

/// `None` where a rate of 0 says that there is no limit.
fn quota(limits: &mut Table<'_>, [rate, burst]: [&'static str; 2], default: [u64; 2]) -> Option<Quota> {
    let (per_s, at_once) = (limits.or(rate, default[0]), limits.or(burst, default[1]));
    if per_s == 0 || !limits.are_good(&[rate, burst]) {
        return None;
    }
    let (key, way_out, why) = match Quota::new(per_s as f64, i64::try_from(at_once).unwrap_or(i64::MAX)) {
        Ok(quota) => return Some(quota),
        Err(why @ quota::Error::Rate(_)) => (rate, "or 0 for no limit".to_owned(), why),
        Err(why @ (quota::Error::Burst(_) | quota::Error::TooLong { .. })) => {
            (burst, format!("limits.{rate} being {per_s}"), why)
        }
    };
    limits.refuse(key, format!("is no limit: {why}, {way_out}"));
    None
}

/// `None` where 0 says that nothing is shed.
fn shed(limits: &mut Table<'_>, key: &'static str, default_ms: u64) -> Option<Duration> {
    let given_ms = limits.or(key, default_ms);
    if given_ms > 0 {
        limits.within(key, given_ms, SHED_MS, "milliseconds, or 0 for never");
    }
    limits.bound(key, 0, *SHED_MS.end());
    (given_ms > 0).then(|| Duration::from_millis(given_ms))
}
