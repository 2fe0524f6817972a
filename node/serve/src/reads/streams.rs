//! Limits and metrics of open config streams, for gRPC and HTTP together.
//!
//! At `limits.streams` or `limits.streams_per_key`, a new stream displaces one of a heavier tenant, or is refused.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use meridian_ratelimit::slots::{Slot, Slots};
use meridian_ratelimit::{Demand, Limit, LimitError, Peer};
use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelValue;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};
use tokio_util::sync::CancellationToken;

use crate::admission::Admission;
use crate::claimant::{Claimant, Tenant};
use crate::config::IpFilter;
use crate::listener;
use crate::observability::metrics::CounterBy;
use crate::observability::metrics::show;

/// Each slot has the token that ends its stream.
type StreamSlots = Slots<Tenant, CancellationToken>;

/// Counts open streams. Checks and counts under one lock, so that a burst cannot exceed a limit.
#[derive(Debug)]
pub struct Streams {
    pub(crate) slots: Mutex<StreamSlots>,
    pub(crate) admission: Admission,
    /// Includes displaced streams until they have ended.
    open: Gauge,
    pub(crate) refused: CounterBy<StreamBound>,
    displaced: Counter,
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

impl Streams {
    pub fn register(admission: Admission, registry: &mut Registry) -> Arc<Self> {
        /// From the same rack to a node that was disconnected.
        const BUCKETS: [f64; 11] = [0.002, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0, 60.0];
        let (open, refused, push_seconds) = (Gauge::default(), CounterBy::default(), Histogram::new(BUCKETS));
        let bounds = [StreamBound::Node, StreamBound::Credential, StreamBound::Strangers];
        show(&refused, bounds.map(|bound| [("bound", bound)]));
        let displaced = Counter::default();
        let help = "Config streams ended to free capacity for a client that holds fewer";
        registry.register("meridian_config_streams_displaced", help, displaced.clone());
        let registry = registry.sub_registry_with_prefix("meridian_grpc");
        let help = "Time from a publish to its push on an open stream";
        registry.register_with_unit("push", help, Unit::Seconds, push_seconds.clone());
        registry.register("streams", "Open config streams", open.clone());
        let help = "Config streams refused because too many are open, by bound";
        registry.register("streams_refused", help, refused.clone());
        Arc::new(Self { slots: Mutex::default(), admission, open, refused, displaced, push_seconds })
    }

    pub fn open_streams(&self) -> u64 {
        self.open.get().unsigned_abs()
    }

    /// The streams of the credential that has the most.
    pub(crate) fn most_of_a_credential(&self) -> usize {
        self.slots.lock().most_held(|tenant| matches!(tenant, Tenant::Credential(_)))
    }

    /// The streams of a credential, from all addresses.
    pub(crate) fn claimed_by(&self, claimant: Claimant<'_>) -> usize {
        self.slots.lock().held(credential(&claimant.path(Peer::Unknown)))
    }

    pub(crate) fn claim(
        self: &Arc<Self>,
        claimant: Claimant<'_>,
        from: Option<SocketAddr>,
    ) -> Result<StreamPermit, LimitError> {
        let path = claimant.path(from.map_or(Peer::Unknown, |from| from.ip().into()));
        let end = listener::hold(claimant);
        let mut slots = self.slots.lock();
        let refuse = |slots: &StreamSlots, bound, limit| {
            // One stream is the least that a client can ask for.
            let demand = if slots.held(&path) == 0 { Demand::Light } else { Demand::Heavy };
            self.refuse(bound, limit).of(demand)
        };
        let end = end.ok_or_else(|| refuse(&slots, StreamBound::Node, Limit::Connections))?;
        if let Some(full) = self.full_tenant(&slots, &path) {
            let rival = slots.rival(&path, claimant.is_public(), full.len());
            let rival = rival.and_then(|rival| slots.remove(rival)).ok_or_else(|| match full {
                [] => refuse(&slots, StreamBound::Node, Limit::Streams),
                _ => refuse(&slots, StreamBound::Credential, Limit::KeyStreams),
            })?;
            rival.cancel();
            self.displaced.inc();
        }
        let mut permit = self.permit(slots.insert(&path, claimant.is_public(), end.clone()), end);
        permit.proxied =
            listener::proxied_clients().zip(from).map(|(lists, from)| Arc::new(Proxied { lists, from }));
        Ok(permit)
    }

    /// A free slot for a client of an agent, which this node only counts. All those of a key are one tenant, so that the
    /// agents' own streams are not displaced for them.
    pub(crate) fn count(self: &Arc<Self>, claimant: Claimant<'_>) -> Option<StreamPermit> {
        let (path, end) = (claimant.path(Peer::Unknown), CancellationToken::new());
        let mut slots = self.slots.lock();
        let has_capacity = self.full_tenant(&slots, &path).is_none();
        has_capacity.then(|| self.permit(slots.insert(&path, claimant.is_public(), end.clone()), end))
    }

    /// The path of the credential or of the node, if that is at its limit.
    fn full_tenant<'p>(&self, slots: &StreamSlots, path: &'p [Tenant]) -> Option<&'p [Tenant]> {
        let most = self.admission.config();
        let limits = [(credential(path), most.streams_per_key), (&[], most.streams)];
        limits.into_iter().find(|(tenant, limit)| slots.held(tenant) >= *limit).map(|(tenant, _)| tenant)
    }

    fn permit(self: &Arc<Self>, slot: Slot, end: CancellationToken) -> StreamPermit {
        self.open.inc();
        StreamPermit { streams: self.clone(), slot, end, proxied: None }
    }

    pub(crate) fn refuse(&self, bound: StreamBound, limit: Limit) -> LimitError {
        self.refused.get_or_create(&[("bound", bound)]).inc();
        self.admission.refuse_stream(limit)
    }
}

/// A client's path without its address.
fn credential(path: &[Tenant]) -> &[Tenant] {
    &path[..path.len() - 1]
}

/// Counts a stream as open until dropped. The stream must end when it is displaced.
#[derive(Debug)]
pub struct StreamPermit {
    streams: Arc<Streams>,
    slot: Slot,
    end: CancellationToken,
    proxied: Option<Arc<Proxied>>,
}

/// A client behind an HTTP proxy. A denial has to end its stream, because the connection is the proxy's.
#[derive(Debug)]
struct Proxied {
    lists: IpFilter,
    from: SocketAddr,
}

impl StreamPermit {
    /// Resolves when the stream or its connection has lost its slot, or a reload denies its client.
    pub(crate) fn displaced(&self) -> impl Future<Output = ()> + use<> {
        let end = self.end.clone();
        let Some(client) = self.proxied.clone() else { return end.cancelled_owned().left_future() };
        let either = async move {
            end.run_until_cancelled(client.lists.denies(client.from.ip())).await;
        };
        // Boxed, so that the streams without a proxy stay small.
        Box::pin(either).right_future()
    }

    pub(crate) fn is_displaced(&self) -> bool {
        self.end.is_cancelled()
    }

    /// Records the time from a publish to its push.
    pub(crate) fn pushed(&self, after: Duration) {
        self.streams.push_seconds.observe(after.as_secs_f64());
    }
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        self.streams.slots.lock().remove(self.slot);
        self.streams.open.dec();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_model::{EnvironmentRef, KeyId};

    use super::*;
    use crate::config::Limits;

    fn streams(per_node: usize, per_credential: usize) -> Arc<Streams> {
        let limits = Limits { streams: per_node, streams_per_key: per_credential, ..Limits::default() };
        Streams::register(Admission::new(&limits), &mut Registry::default())
    }

    fn open(streams: &Arc<Streams>, key: u8, host: u8) -> Result<StreamPermit, LimitError> {
        let at = EnvironmentRef::parse("shop", "live").unwrap();
        streams.claim(Claimant::Server(&at, KeyId([key; 8])), Some(([192, 0, 2, host], 1).into()))
    }

    fn refused(streams: &Arc<Streams>, key: u8, host: u8) -> (Limit, Demand) {
        let refused = open(streams, key, host).unwrap_err();
        assert!((5..=20).contains(&refused.retry_after.as_secs()), "{refused:?}");
        (refused.limit, refused.demand)
    }

    #[test]
    fn stream_limits_are_enforced_and_released() {
        let streams = streams(3, 2);
        let [first, second] = [1, 2].map(|host| open(&streams, 1, host).unwrap());
        assert_eq!(refused(&streams, 1, 1), (Limit::KeyStreams, Demand::Heavy));
        assert_eq!(refused(&streams, 1, 3), (Limit::KeyStreams, Demand::Light));
        let third = open(&streams, 2, 1).unwrap();
        assert_eq!(refused(&streams, 2, 1), (Limit::Streams, Demand::Heavy));
        assert_eq!(streams.open_streams(), 3);
        drop(first);
        let fourth = open(&streams, 1, 1).unwrap();
        drop((second, third, fourth));
        assert_eq!((streams.slots.lock().held(&[]), streams.open_streams()), (0, 0));
    }

    #[test]
    fn leaked_stream_is_displaced_at_either_limit() {
        for (streams, key) in [(streams(100, 3), 1), (streams(3, 100), 2)] {
            let leaked = [(); 3].map(|()| open(&streams, 1, 1).unwrap());
            let newcomer = open(&streams, key, 2).unwrap();
            assert_eq!(leaked.each_ref().map(StreamPermit::is_displaced), [true, false, false]);
            assert_eq!(refused(&streams, 1, 1).1, Demand::Heavy);
            drop(leaked);
            assert_eq!((newcomer.is_displaced(), streams.slots.lock().held(&[])), (false, 1));
        }
    }

    #[test]
    fn clients_of_agents_yield_to_streams() {
        let streams = streams(100, 3);
        let at = EnvironmentRef::parse("shop", "live").unwrap();
        let agent = open(&streams, 1, 1).unwrap();
        let counted: Vec<_> =
            std::iter::from_fn(|| streams.count(Claimant::Server(&at, KeyId([1; 8])))).collect();
        let _other_agent = open(&streams, 1, 2).unwrap();
        assert_eq!(counted.iter().map(StreamPermit::is_displaced).collect::<Vec<_>>(), [true, false]);
        assert!(!agent.is_displaced());
    }

    #[test]
    fn concurrent_opens_stay_within_limit() {
        let streams = streams(1_000, 10);
        let opened: Vec<StreamPermit> = std::thread::scope(|scope| {
            let burst = || (0..100).filter_map(|_| open(&streams, 1, 1).ok()).collect::<Vec<_>>();
            let bursts: Vec<_> = (0..8).map(|_| scope.spawn(burst)).collect();
            bursts.into_iter().flat_map(|burst| burst.join().unwrap()).collect()
        });
        assert_eq!(opened.len(), 10);
    }
}
