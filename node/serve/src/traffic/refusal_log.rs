//! Logs that limits refuse requests, with their source. A spike of any length writes few lines.

use std::time::Duration;

use meridian_model::KeyId;
use meridian_proto::relay::{KeyTraffic, NodeTraffic, RequestCounts};
use tokio::time::Instant;

/// Only the first refusal of a light client is logged sooner after a line.
const PAUSE: Duration = Duration::from_secs(300);

#[derive(Default)]
pub(super) struct RefusalLog {
    last: Option<Line>,
}

struct Line {
    at: Instant,
    has_victims: bool,
}

impl RefusalLog {
    /// Returns whether it has written a line. Denials have lines of their own.
    pub(super) fn consider(&mut self, traffic: &NodeTraffic, now: Instant) -> bool {
        let counted = traffic.keys.iter().filter_map(|key| Some((key, key.counts.as_ref()?)));
        let limited = counted.filter(|(_, counts)| !counts.limit.is_empty());
        let Some((source, counts)) = limited.clone().max_by_key(|(_, counts)| refusals(counts)) else {
            return false;
        };
        let light: u64 = limited.map(|(_, counts)| u64::from(counts.refused_light)).sum();
        let has_victims = light > 0;
        let is_due = |last: &Line| now >= last.at + PAUSE || has_victims && !last.has_victims;
        if !self.last.as_ref().is_none_or(is_due) {
            return false;
        }
        self.last = Some(Line { at: now, has_victims });

        let per_s = |count: u64| (count * 1_000).div_ceil(traffic.span_ms);
        let KeyTraffic { environment, key, addresses, .. } = source;
        let has_key = !environment.is_empty();
        let victims = if has_victims { "also of light clients" } else { "but none of a light client" };
        tracing::warn!(
            environment = has_key.then_some(environment.as_str()),
            key = has_key.then(|| tracing::field::display(KeyId(key.to_be_bytes()))),
            address = addresses.first().map(|heaviest| heaviest.address.as_str()),
            limit = counts.limit.as_str(),
            refused_per_s = per_s(refusals(counts)),
            light_refused_per_s = per_s(light),
            "limits refuse requests, {victims}: `meridian limit show` lists the sources"
        );
        true
    }
}

fn refusals(counts: &RequestCounts) -> u64 {
    u64::from(counts.refused) + u64::from(counts.refused_streams)
}
