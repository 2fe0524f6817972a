//! How many config streams may be open, over gRPC and HTTP together: on this node, and with one credential.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use meridian_ratelimit::{Limit, LimitError};
use parking_lot::Mutex;

use crate::admission::Admission;
use crate::auth::Holder;
use crate::grpc::metrics::{Bound, Metrics, StreamBound};

/// Counts the open streams. Checking and counting are one step, so no burst of opens gets past a bound.
#[derive(Debug)]
pub struct Streams {
    counts: Mutex<Counts>,
    admission: Admission,
    metrics: Metrics,
}

/// Holders without a stream have no entry, so the map is no larger than the number of streams.
#[derive(Debug, Default)]
struct Counts {
    open: usize,
    by_holder: HashMap<Holder, usize>,
}

impl Streams {
    /// None is open yet.
    pub fn new(admission: Admission, metrics: Metrics) -> Arc<Self> {
        Arc::new(Self { counts: Mutex::default(), admission, metrics })
    }

    /// Counts one more stream for as long as the answer lives.
    pub(crate) fn open(self: &Arc<Self>, holder: Holder) -> Result<Open, LimitError> {
        let most = self.admission.most_streams();
        let mut counts = self.counts.lock();
        let held = counts.by_holder.get(&holder).copied().unwrap_or(0);
        if counts.open >= most.on_node {
            return Err(self.refused(StreamBound::Node, Limit::Streams));
        }
        if held >= most.with_credential {
            return Err(self.refused(StreamBound::Credential, Limit::KeyStreams));
        }
        counts.open += 1;
        counts.by_holder.insert(holder, held + 1);
        self.metrics.streams.inc();
        Ok(Open { streams: self.clone(), holder })
    }

    fn refused(&self, bound: StreamBound, limit: Limit) -> LimitError {
        self.metrics.streams_refused.get_or_create(&Bound { bound }).inc();
        self.admission.no_place(limit)
    }
}

/// One open stream.
#[derive(Debug)]
pub(crate) struct Open {
    streams: Arc<Streams>,
    holder: Holder,
}

impl Open {
    /// A release was sent on it, so long after it was published.
    pub(crate) fn pushed(&self, after: Duration) {
        self.streams.metrics.pushed.observe(after.as_secs_f64());
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        let mut counts = self.streams.counts.lock();
        counts.open -= 1;
        if let Some(held) = counts.by_holder.get_mut(&self.holder) {
            *held -= 1;
            if *held == 0 {
                counts.by_holder.remove(&self.holder);
            }
        }
        self.streams.metrics.streams.dec();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_model::KeyHash;
    use prometheus_client::registry::Registry;

    use super::*;
    use crate::config::Limits;

    fn streams(per_node: usize, per_credential: usize) -> Arc<Streams> {
        let limits = Limits { streams: per_node, streams_per_key: per_credential, ..Limits::default() };
        Streams::new(Admission::new(&limits), Metrics::register(&mut Registry::default()))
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
    fn each_bound_is_told_and_room_comes_back() {
        let streams = streams(3, 2);
        let first = streams.open(holder("a")).unwrap();
        let second = streams.open(holder("a")).unwrap();
        assert_eq!(refused(&streams, "a"), Limit::KeyStreams);
        let third = streams.open(holder("b")).unwrap();
        assert_eq!(refused(&streams, "c"), Limit::Streams);
        assert_eq!(streams.metrics.streams.get(), 3);
        drop(first);
        let fourth = streams.open(holder("a")).unwrap();
        drop((second, third, fourth));
        let counts = streams.counts.lock();
        assert_eq!((counts.open, counts.by_holder.len()), (0, 0));
        assert_eq!(streams.metrics.streams.get(), 0);
    }

    #[test]
    fn a_burst_of_opens_stays_within_the_bound() {
        let streams = streams(1_000, 10);
        let opened: Vec<Open> = std::thread::scope(|scope| {
            let burst = || (0..100).filter_map(|_| streams.open(holder("a")).ok()).collect::<Vec<_>>();
            let bursts: Vec<_> = (0..8).map(|_| scope.spawn(burst)).collect();
            bursts.into_iter().flat_map(|burst| burst.join().unwrap()).collect()
        });
        assert_eq!(opened.len(), 10);
    }
}
