//! Metrics of this member and of the leader's followers, and the flush latency of the Raft log.

use std::fmt;

use meridian_replication::{FLUSH_MICROS, Flushes};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

use super::Scrape;
use crate::lifecycle::Health;

/// Exports no metrics until replication runs.
#[derive(Debug)]
pub(super) struct Raft(pub(super) Health);

const FOLLOWER_METRICS: [(&str, &str); 3] = [
    ("meridian_raft_follower_answers", "On the leader: 1 if the follower responded within 2 s, else 0"),
    ("meridian_raft_follower_lag_entries", "On the leader: log entries that the follower is missing"),
    ("meridian_raft_follower_lag_bytes", "On the leader: size of the entries that the follower is missing"),
];

impl Collector for Raft {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(handle) = self.0.handle() else { return Ok(()) };
        let followers = handle.followers();
        let mut out = Scrape(encoder);
        if let Some((replica, freshness)) = self.0.freshness() {
            let help = "1 if the member's staleness is at most `freshness.degraded_after_ms`, else 0";
            let mut metric = out.family("meridian_member_current", help, MetricType::Gauge)?;
            let is_current = freshness.is_current(replica.staleness());
            let labels = [("node", handle.node_id().to_string())];
            ConstGauge::new(f64::from(is_current)).encode(metric.encode_family(&labels)?)?;
        }
        for (index, (name, help)) in FOLLOWER_METRICS.into_iter().enumerate() {
            let mut metric = out.family(name, help, MetricType::Gauge)?;
            for (node_id, follower) in &followers {
                let node = node_id.to_string();
                let role = if follower.voter { "voter" } else { "learner" };
                let labels = [("node", node.as_str()), ("region", &follower.member.region), ("role", role)];
                let values = [follower.answers.into(), follower.behind.entries, follower.behind.bytes];
                ConstGauge::new(values[index] as f64).encode(metric.encode_family(&labels)?)?;
            }
        }
        let status = handle.status();
        let help = "Addresses of members at which another history of this cluster answers";
        out.gauge("meridian_rival_nodes", help, status.rivals.len() as f64)?;
        let help = "1 for a day after this node, as the leader, has found that the voter is missing entries \
            which it had acknowledged";
        let reverted = status.reverted_voters.iter().map(|id| ([("node", id.to_string())], 1.0));
        out.gauges("meridian_raft_voter_lost_entries", help, reverted)?;
        let Flushes { counts, sum } = handle.flushes();
        let seconds = FLUSH_MICROS.iter().map(|micros| *micros as f64 / 1e6).chain([f64::INFINITY]);
        let buckets: Vec<(f64, u64)> = seconds.zip(counts).collect();
        let help = "Time until a write to the Raft log is durable";
        let mut metric = out.family("meridian_log_flush_seconds", help, MetricType::Histogram)?;
        metric.encode_histogram::<NoLabelSet>(sum.as_secs_f64(), counts.iter().sum(), &buckets, None)
    }
}
