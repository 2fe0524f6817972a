//! Admission control: load shedding, rate limits and the byte budget, in the order in which they apply.
//!
//! | when | limits | function |
//! |---|---|---|
//! | the credential is known | load shedding, node total, peer address, project, SDK key | [`Entry`] |
//! | a document is sent | bytes in flight | [`Admission::deliver`] |
//!
//! All waits and all memory are bounded. [`quotas`] applies the quotas that operators set.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use arc_swap::ArcSwap;
use futures::FutureExt as _;
use meridian_model::{KeyId, Name};
use meridian_ratelimit::lease::{Lease, Leases};
use meridian_ratelimit::request::Load;
use meridian_ratelimit::{ByteBudget, Limit, LimitError, RetryAfter, age, budget, limiter};
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use crate::config::Limits;
use crate::traffic::Traffic;

mod entry;
mod metered_body;
mod metrics;
pub mod quotas;

pub use entry::Entry;
pub(crate) use entry::{Sender, Verdict, sender};
pub use metered_body::MeteredBody;

/// Responses up to this size bypass the byte budget, because the accounting would cost more than they do.
const MAX_UNMETERED_BYTES: u64 = 4 << 10;

/// A larger response counts as this much. Otherwise two large documents would hold the whole share of their project.
const MAX_METERED_BYTES: u64 = 8 << 20;

/// The drain rate of the delivery queue until one is measured: a tenth of a fast network.
const ASSUMED_BYTES_PER_S: u64 = 100 << 20;

/// The retry delay of a refused stream. It is a guess, because a slot can become free at any time.
const STREAM_RETRY_AFTER: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(20));

/// Cheap to clone.
#[derive(Clone, Debug)]
pub struct Admission(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    limits: limiter::Limiter<Name, KeyId>,
    config: ArcSwap<Limits>,
    deliveries: ByteBudget<Name>,
    /// Lends the bytes of `deliveries`.
    leases: Leases<Name>,
    shedder: LoadShedder,
    retry_after: RetryAfter,
    traffic: Arc<Traffic>,
}

/// The admission class of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Class {
    /// The admin API, which operators need to rescue an overloaded node.
    Operators,
    /// Health checks and reflection. A node that fails them counts as dead.
    Health,
    /// Edges, each of which may serve a whole region.
    Edge,
    Stream,
    Fetch,
}

impl Class {
    /// The class of a gRPC path that is not an SDK method. An unknown path is limited like a fetch.
    pub(crate) fn of_grpc(path: &str) -> Self {
        match path.trim_start_matches('/').split_once('/') {
            // Has no credential, so it must not count for a service level.
            Some(("meridian.admin.v2.SignInService", _)) => Self::Health,
            Some((service, _)) if service.starts_with("meridian.admin.") => Self::Operators,
            Some((service, _)) if service.starts_with("meridian.relay.") => Self::Edge,
            Some((service, _)) if service.starts_with("grpc.") => Self::Health,
            _ => Self::Fetch,
        }
    }
}

/// A response's share of the byte budget, released on drop.
#[derive(Debug, Default)]
pub struct BytePermit {
    /// The requested size. A document larger than the budget holds less.
    requested: u64,
    /// A small response has neither.
    _shared: Option<Lease<Name>>,
    _copy: Option<Box<budget::Held<Name>>>,
}

impl BytePermit {
    pub fn covers(&self, bytes: u64) -> bool {
        bytes <= self.requested.max(MAX_UNMETERED_BYTES)
    }
}

impl Admission {
    pub fn new(config: &Limits) -> Self {
        let retry_after = RetryAfter::default();
        let Limits { total, peer, project, key, .. } = *config;
        let options = limiter::Options { total, peer, project, key, keys: config.tracked_keys };
        let budget = budget::Options {
            bytes: config.delivery_bytes,
            waiting: config.delivery_queue,
            assumed_bytes_per_s: ASSUMED_BYTES_PER_S,
        };
        let deliveries = ByteBudget::new(budget, retry_after.clone());
        Self(Arc::new(Inner {
            limits: limiter::Limiter::new(options, retry_after.clone()),
            config: ArcSwap::from_pointee(config.clone()),
            leases: Leases::new(deliveries.clone()),
            deliveries,
            shedder: LoadShedder::new(config.shed_fetches_after, config.shed_streams_after),
            retry_after,
            traffic: Arc::default(),
        }))
    }

    pub fn traffic(&self) -> &Arc<Traffic> {
        &self.0.traffic
    }

    /// Waits for capacity in the byte budget, for a document that its responses share. Dropping the future leaves the queue.
    pub async fn deliver(&self, project: &Name, bytes: u64) -> Result<BytePermit, LimitError> {
        let mut permit = BytePermit { requested: bytes, ..BytePermit::default() };
        if bytes > MAX_UNMETERED_BYTES {
            permit._shared = Some(self.0.leases.take(project, bytes.min(MAX_METERED_BYTES)).await?);
        }
        Ok(permit)
    }

    /// Like [`Self::deliver`], for a response that has its own copy. It keeps its bytes until it is sent.
    pub async fn deliver_copy(&self, project: &Name, bytes: u64) -> Result<BytePermit, LimitError> {
        let mut permit = BytePermit { requested: bytes, ..BytePermit::default() };
        if bytes > MAX_UNMETERED_BYTES {
            permit._copy = Some(Box::new(self.0.leases.hold(project, bytes.min(MAX_METERED_BYTES)).await?));
        }
        Ok(permit)
    }

    /// Calls `look` and reserves the bytes that `weigh` reports for its result. Looks again after a wait,
    /// because the view may be outdated or the credential revoked.
    pub async fn deliver_newest<V, E, L>(
        &self,
        project: &Name,
        look: impl Fn() -> L,
        weigh: impl Fn(&V) -> u64,
    ) -> Result<(V, BytePermit), E>
    where
        L: Future<Output = Result<V, E>>,
        E: From<LimitError>,
    {
        let mut permit = BytePermit::default();
        loop {
            let seen = look().await?;
            let bytes = weigh(&seen);
            if permit.covers(bytes) {
                return Ok((seen, permit));
            }
            // Releases the old permit first, so that it does not count twice.
            drop(std::mem::take(&mut permit));
            if let Some(at_once) = self.deliver(project, bytes).now_or_never() {
                return Ok((seen, at_once?));
            }
            // A view keeps outdated documents alive.
            drop(seen);
            // Boxed, so that a request that does not wait has a small future.
            permit = Box::pin(self.deliver(project, bytes)).await?;
        }
    }

    /// Draws the maximum age of a new stream.
    pub fn stream_age(&self) -> Duration {
        age::draw(self.config().stream_age)
    }

    /// Shorter than the stream age, so that an expired stream reopens on a new connection.
    pub fn connection_age(&self) -> Duration {
        self.config().stream_age.mul_f64(1.0 - age::JITTER)
    }

    /// The configured limits, without the overrides of projects and keys.
    pub fn config(&self) -> Arc<Limits> {
        self.0.config.load_full()
    }

    /// Applies the rate limits and stream limits of a new configuration. Open streams stay.
    pub fn reload(&self, config: &Limits) {
        let Limits { total, peer, project, key, streams, streams_per_key, tracked_keys: keys, .. } = *config;
        self.0.limits.set_defaults(&limiter::Options { total, peer, project, key, keys });
        self.0.config.rcu(|old| Limits { total, peer, project, key, streams, streams_per_key, ..**old });
    }

    /// Records how late a timer of the serving runtime fired.
    pub fn note_lateness(&self, late: Duration) {
        self.0.shedder.record_lag(late);
    }

    /// The refusal of a stream beyond a limit.
    pub(crate) fn refuse_stream(&self, limit: Limit) -> LimitError {
        let (shortest, longest) = STREAM_RETRY_AFTER;
        LimitError::new(limit, self.0.retry_after.between(shortest, longest), None)
    }
}

/// Each sample wakes an idle node once.
const LAG_SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

/// A sample's weight is one in this many: about 80 ms on a healthy node, a second on one that is 100 ms late.
const LAG_SMOOTHING: u64 = 8;

/// Caps a sample, so that a single stall does not start shedding.
const MAX_LAG_SAMPLE: Duration = Duration::from_millis(500);

/// Measures load by the timer lag of the serving runtime, which grows with any kind of queued work. Fetches are
/// shed first, then new streams, so that admitted requests stay fast and the others try another node.
#[derive(Debug)]
struct LoadShedder {
    lag_us: AtomicU64,
    fetches: Shed,
    streams: Shed,
}

/// The shedding state of one request class.
#[derive(Debug)]
struct Shed {
    threshold_us: Option<u64>,
    is_on: AtomicBool,
    refused: AtomicU64,
}

impl LoadShedder {
    /// `None` turns shedding off for the class.
    fn new(fetches_after: Option<Duration>, streams_after: Option<Duration>) -> Self {
        Self {
            lag_us: AtomicU64::new(0),
            fetches: Shed::new(fetches_after),
            streams: Shed::new(streams_after),
        }
    }

    fn record_lag(&self, late: Duration) {
        let (before, now) = (self.lag_us.load(Relaxed), late.min(MAX_LAG_SAMPLE).as_micros() as u64);
        let smoothed = (before * (LAG_SMOOTHING - 1) + now) / LAG_SMOOTHING;
        // There is only one writer.
        self.lag_us.store(smoothed, Relaxed);
        self.fetches.update(smoothed, "single reads");
        self.streams.update(smoothed, "new streams");
    }

    /// The smoothed timer lag.
    fn late(&self) -> Duration {
        Duration::from_micros(self.lag_us.load(Relaxed))
    }

    /// Operators, edges and health checks are never shed.
    fn of(&self, class: Class) -> Option<&Shed> {
        match class {
            Class::Fetch => Some(&self.fetches),
            Class::Stream => Some(&self.streams),
            Class::Operators | Class::Health | Class::Edge => None,
        }
    }

    fn load(&self, class: Class) -> Load {
        let Some(shed) = self.of(class) else { return Load::Exempt };
        let lag_us = self.lag_us.load(Relaxed) as f64;
        let pressure = shed.threshold_us.map_or(0.0, |threshold_us| lag_us / threshold_us as f64);
        Load::Pressure(if shed.is_on() { pressure.max(1.0) } else { pressure })
    }

    fn count(&self, class: Class) {
        if let Some(shed) = self.of(class) {
            shed.refused.fetch_add(1, Relaxed);
        }
    }
}

impl Shed {
    fn new(after: Option<Duration>) -> Self {
        let threshold_us = after.map(|after| after.as_micros() as u64);
        Self { threshold_us, is_on: AtomicBool::new(false), refused: AtomicU64::new(0) }
    }

    fn update(&self, lag_us: u64, what: &str) {
        let Some(threshold_us) = self.threshold_us else { return };
        let was_on = self.is_on();
        // Shedding ends at half the threshold, so that it does not flap.
        let is_on = lag_us >= if was_on { threshold_us / 2 } else { threshold_us };
        self.is_on.store(is_on, Relaxed);
        match (was_on, is_on) {
            (false, true) => {
                tracing::warn!(
                    late_ms = lag_us / 1_000,
                    "this node falls behind: it refuses the {what} of heavy clients"
                )
            }
            (true, false) => tracing::info!("this node keeps up again: it takes {what}"),
            (false, false) | (true, true) => {}
        }
    }

    fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    fn refused(&self) -> u64 {
        self.refused.load(Relaxed)
    }
}

/// Samples the timer lag of the current runtime until cancelled.
pub async fn watch_pressure(admission: Admission, stopping: CancellationToken) -> Result<(), Infallible> {
    let mut ticks = tokio::time::interval(LAG_SAMPLE_INTERVAL);
    // The late sample already covers missed ticks.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while let Some(due) = stopping.run_until_cancelled(ticks.tick()).await {
        admission.note_lateness(due.elapsed());
    }
    Ok(())
}

#[cfg(test)]
mod tests;
