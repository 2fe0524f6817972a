//! Metrics of the leader's followers, and the flush latency of the Raft log.

use std::fmt;

use meridian_replication::{FLUSH_MICROS, Flushes, Progress};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Unit;

use crate::lifecycle::Health;

/// Exports no metrics until replication runs.
#[derive(Debug)]
pub(super) struct Raft(pub(super) Health);

struct OfFollower {
    name: &'static str,
    unit: Option<Unit>,
    meaning: &'static str,
    read: fn(&Progress) -> f64,
}

const OF_FOLLOWERS: [OfFollower; 3] = [
    OfFollower {
        name: "meridian_raft_follower_answers",
        unit: None,
        meaning: "1 if the node answered the leader within two seconds, else 0; told by the leader",
        read: |follower| f64::from(u8::from(follower.answers)),
    },
    OfFollower {
        name: "meridian_raft_follower_lag_entries",
        unit: None,
        meaning: "Entries that the node lacks of the log; told by the leader",
        read: |follower| follower.behind.entries as f64,
    },
    OfFollower {
        name: "meridian_raft_follower_lag",
        unit: Some(Unit::Bytes),
        meaning: "What the entries take that the node lacks; told by the leader",
        read: |follower| follower.behind.bytes as f64,
    },
];

impl Collector for Raft {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(handle) = self.0.handle() else { return Ok(()) };
        let followers = handle.followers();
        for OfFollower { name, unit, meaning, read } in &OF_FOLLOWERS {
            let mut metric = encoder.encode_descriptor(name, meaning, unit.as_ref(), MetricType::Gauge)?;
            for (node_id, follower) in &followers {
                let node = node_id.to_string();
                let role = if follower.voter { "voter" } else { "learner" };
                let labels = [("node", node.as_str()), ("region", &follower.member.region), ("role", role)];
                ConstGauge::new(read(follower)).encode(metric.encode_family(&labels)?)?;
            }
        }
        let Flushes { counts, sum } = handle.flushes();
        let seconds = FLUSH_MICROS.iter().map(|micros| *micros as f64 / 1e6).chain([f64::INFINITY]);
        let buckets: Vec<(f64, u64)> = seconds.zip(counts).collect();
        let meaning = "How long writes to the Raft log take until they are on the disk";
        let mut metric = encoder.encode_descriptor(
            "meridian_log_flush",
            meaning,
            Some(&Unit::Seconds),
            MetricType::Histogram,
        )?;
        metric.encode_histogram::<NoLabelSet>(sum.as_secs_f64(), counts.iter().sum(), &buckets, None)
    }
}
