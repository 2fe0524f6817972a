//! Limits and metrics of open config streams, for gRPC and HTTP together.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use meridian_ratelimit::{Limit, LimitError};
use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelValue;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};

use crate::admission::Admission;
use crate::auth::Holder;
use crate::observability::metrics::CounterBy;
use crate::observability::metrics::show;

/// Counts open streams. Checks and counts under one lock, so that a burst cannot exceed a limit.
#[derive(Debug)]
pub struct Streams {
    counts: Mutex<Counts>,
    admission: Admission,
    open: Gauge,
    refused: CounterBy<StreamBound>,
    push_seconds: Histogram,
}

/// The limit that refused a stream. The variant names are metric labels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub(crate) enum StreamBound {
    Node,
    Credential,
    /// Streams without a credential.
    Strangers,
}

/// Holds only credentials with a stream, so the map is bounded by the number of streams.
#[derive(Debug, Default)]
struct Counts {
    open: usize,
    by_holder: HashMap<Holder, usize>,
}

impl Streams {
    pub fn register(admission: Admission, registry: &mut Registry) -> Arc<Self> {
        /// From the same rack to a node that was disconnected.
        const BUCKETS: [f64; 11] = [0.002, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0, 60.0];
        let (open, refused, push_seconds) = (Gauge::default(), CounterBy::default(), Histogram::new(BUCKETS));
        let bounds = [StreamBound::Node, StreamBound::Credential, StreamBound::Strangers];
        show(&refused, bounds.map(|bound| [("bound", bound)]));
        let registry = registry.sub_registry_with_prefix("meridian_grpc");
        let help = "Time from a publish to its push on an open stream";
        registry.register_with_unit("push", help, Unit::Seconds, push_seconds.clone());
        registry.register("streams", "Open config streams", open.clone());
        let help = "Config streams refused because too many are open, by bound";
        registry.register("streams_refused", help, refused.clone());
        Arc::new(Self { counts: Mutex::default(), admission, open, refused, push_seconds })
    }

    pub fn open_streams(&self) -> u64 {
        self.counts.lock().open as u64
    }

    pub fn held_by(&self, holder: &Holder) -> usize {
        self.counts.lock().by_holder.get(holder).copied().unwrap_or(0)
    }

    /// Streams that were refused because the node had reached its limit.
    pub fn refused_by_node(&self) -> u64 {
        self.refused.get_or_create(&[("bound", StreamBound::Node)]).get()
    }

    pub fn open(self: &Arc<Self>, holder: Holder) -> Result<StreamPermit, LimitError> {
        let most = self.admission.config();
        let mut counts = self.counts.lock();
        let held = counts.by_holder.get(&holder).copied().unwrap_or(0);
        // Any visitor can open streams with a public key, so the other half is kept for servers.
        if matches!(holder, Holder::PublicKey(_)) && counts.open >= most.streams.div_ceil(2) {
            return Err(self.refuse(StreamBound::Credential, Limit::Streams));
        }
        if counts.open >= most.streams {
            return Err(self.refuse(StreamBound::Node, Limit::Streams));
        }
        if held >= most.streams_per_key {
            return Err(self.refuse(StreamBound::Credential, Limit::KeyStreams));
        }
        counts.open += 1;
        counts.by_holder.insert(holder, held + 1);
        self.open.inc();
        Ok(StreamPermit { streams: self.clone(), holder })
    }

    pub(crate) fn refuse(&self, bound: StreamBound, limit: Limit) -> LimitError {
        self.refused.get_or_create(&[("bound", bound)]).inc();
        self.admission.refuse_stream(limit)
    }
}

/// Counts a stream as open until dropped.
#[derive(Debug)]
pub struct StreamPermit {
    streams: Arc<Streams>,
    holder: Holder,
}

impl StreamPermit {
    /// Records the time from a publish to its push.
    pub(crate) fn pushed(&self, after: Duration) {
        self.streams.push_seconds.observe(after.as_secs_f64());
    }
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        let mut counts = self.streams.counts.lock();
        counts.open -= 1;
        if let Some(held) = counts.by_holder.get_mut(&self.holder) {
            *held -= 1;
            if *held == 0 {
                counts.by_holder.remove(&self.holder);
            }
        }
        self.streams.open.dec();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_model::KeyHash;

    use super::*;
    use crate::config::Limits;

    fn streams(per_node: usize, per_credential: usize) -> Arc<Streams> {
        let limits = Limits { streams: per_node, streams_per_key: per_credential, ..Limits::default() };
        Streams::register(Admission::new(&limits), &mut Registry::default())
    }

    fn holder(secret: &str) -> Holder {
        Holder::Key(KeyHash::of(secret))
    }

    fn refused(streams: &Arc<Streams>, secret: &str) -> Limit {
        let refused = streams.open(holder(secret)).unwrap_err();
        assert!((5..=20).contains(&refused.retry_after.as_secs()), "{refused:?}");
        refused.limit
    }

    #[test]
    fn stream_limits_are_enforced_and_released() {
        let streams = streams(3, 2);
        let first = streams.open(holder("a")).unwrap();
        let second = streams.open(holder("a")).unwrap();
        assert_eq!(refused(&streams, "a"), Limit::KeyStreams);
        let third = streams.open(holder("b")).unwrap();
        assert_eq!(refused(&streams, "c"), Limit::Streams);
        assert_eq!(streams.open.get(), 3);
        drop(first);
        let fourth = streams.open(holder("a")).unwrap();
        drop((second, third, fourth));
        let counts = streams.counts.lock();
        assert_eq!((counts.open, counts.by_holder.len()), (0, 0));
        assert_eq!(streams.open.get(), 0);
    }

    #[test]
    fn public_keys_leave_half_of_the_streams() {
        let streams = streams(4, 4);
        let open = |holder| Vec::from_iter((0..4).filter_map(|_| streams.open(holder).ok()));
        let of_browsers = open(Holder::PublicKey(KeyHash::of("a")));
        assert_eq!((of_browsers.len(), open(holder("b")).len()), (2, 2));
    }

    #[test]
    fn concurrent_opens_stay_within_limit() {
        let streams = streams(1_000, 10);
        let opened: Vec<StreamPermit> = std::thread::scope(|scope| {
            let burst = || (0..100).filter_map(|_| streams.open(holder("a")).ok()).collect::<Vec<_>>();
            let bursts: Vec<_> = (0..8).map(|_| scope.spawn(burst)).collect();
            bursts.into_iter().flat_map(|burst| burst.join().unwrap()).collect()
        });
        assert_eq!(opened.len(), 10);
    }
}
