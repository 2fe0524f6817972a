//! Who is served now: the limits of this node in the order in which a request meets them.
//!
//! | when | what | asked by |
//! |---|---|---|
//! | a request's head was read | pressure, total, peer address: [`Admission::enter`] | the outermost layer of each protocol |
//! | it is known whose it is | project, SDK key: [`Admission::admit`] | whoever looked the credential up |
//! | it gets a whole document | bytes under way: [`Admission::deliver`] | each protocol, and each stream for itself |
//!
//! Nothing here waits but [`Admission::deliver`], and nothing grows: what is remembered of strangers was set aside at
//! the start. Quotas that operators gave to a project or a key are followed by [`quotas::follow`]. Left to others:
//! how many connections and streams there may be, and slow readers.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::Uri;
use axum::http::request::Parts;
use futures::FutureExt as _;
use meridian_model::{KeyHash, KeyId, Name};
use meridian_proto::raft::RefusedOften;
use meridian_ratelimit::{
    ByteBudget, GuardLayer, Limit, LimitError, Peer, Quota, RetryAfter, age, budget, limiter,
};
use meridian_replication::failpoint::planted;

use crate::config::Limits;

mod metered_body;
mod metrics;
mod pressure;
pub mod quotas;
mod top_rejected;

pub use metered_body::Carried;
use pressure::Pressure;
pub use pressure::watch as watch_pressure;
use top_rejected::{RefusedMost, Who};

/// Answers up to this size hold nothing: counting them would cost more than they do.
const SMALL_BYTES: u64 = 4 << 10;

/// How fast a line of deliveries is taken to drain until that was seen: a tenth of a fast network.
const ASSUMED_BYTES_PER_S: u64 = 100 << 20;

/// When to come back for a stream that found no place: nobody knows when one becomes free.
const STREAM_COMEBACK: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(20));

/// What is decided here. Cheap to clone; all clones are one.
#[derive(Clone, Debug)]
pub struct Admission(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    limits: limiter::Limiter<Name, KeyId>,
    common: Quotas,
    deliveries: ByteBudget<Name>,
    pressure: Pressure,
    comeback: RetryAfter,
    stream_age: Duration,
    connection_age: Duration,
    most_streams: MostStreams,
    refused: RefusedMost,
}

/// Streams that may be open.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MostStreams {
    pub(crate) on_node: usize,
    /// A service of thousands of processes has one key, and must not be able to keep everybody else out.
    pub(crate) with_credential: usize,
}

/// What a request is for, as its path says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Class {
    /// The operators' API: how somebody gets a full node back on its feet.
    Operators,
    /// Health checks and reflection: a node that does not answer these is taken for dead.
    Health,
    /// Edges: the readers of a whole region may stand behind one.
    Relay,
    /// A stream of configs that begins.
    Stream,
    /// Anything else: a single read.
    Fetch,
}

impl Class {
    /// By the path of a gRPC call.
    pub(crate) fn of_grpc(path: &str) -> Self {
        match path.trim_start_matches('/').split_once('/') {
            Some((service, _)) if service.starts_with("meridian.admin.") => Self::Operators,
            Some((service, _)) if service.starts_with("meridian.relay.") => Self::Relay,
            Some((service, _)) if service.starts_with("grpc.") => Self::Health,
            Some((_, "WatchConfig" | "StreamConfigSpec" | "SyncFlags")) => Self::Stream,
            _ => Self::Fetch,
        }
    }

    /// By the target of a request over HTTP.
    pub(crate) fn of_http(target: &Uri) -> Self {
        let waits = target.path().ends_with("/config/stream")
            || target.query().is_some_and(|query| query.contains("wait="));
        if waits { Self::Stream } else { Self::Fetch }
    }
}

/// The quotas of those who have none of their own, and the node's. `None` is no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quotas {
    /// All requests of this node.
    pub total: Option<Quota>,
    /// Each peer address.
    pub peer: Option<Quota>,
    /// Each project.
    pub project: Option<Quota>,
    /// Each SDK key, and each operator who reads configs.
    pub key: Option<Quota>,
}

/// Bytes that an answer holds while it is under way. Given back when dropped.
#[derive(Debug, Default)]
pub struct Held {
    /// What was asked for; a document larger than the budget holds less.
    asked: u64,
    /// Nothing for small answers.
    _bytes: Option<budget::Held<Name>>,
}

impl Held {
    /// Whether it is enough for a document of so many bytes.
    pub fn covers(&self, bytes: u64) -> bool {
        bytes <= self.asked.max(SMALL_BYTES)
    }
}

impl Admission {
    /// Nobody has spent anything yet.
    pub fn new(config: &Limits) -> Self {
        let common =
            Quotas { total: config.total, peer: config.peer, project: config.project, key: config.key };
        let comeback = RetryAfter::default();
        let options = limiter::Options {
            total: common.total,
            peer: common.peer,
            project: common.project,
            key: common.key,
            keys: config.remembered,
        };
        let budget = budget::Options {
            bytes: config.delivery_bytes,
            waiting: config.delivery_waiting,
            assumed_bytes_per_s: ASSUMED_BYTES_PER_S,
        };
        Self(Arc::new(Inner {
            limits: limiter::Limiter::new(options, comeback.clone()),
            common,
            deliveries: ByteBudget::new(budget, comeback.clone()),
            pressure: Pressure::new(config.shed_fetches_after, config.shed_streams_after),
            comeback,
            stream_age: config.stream_age,
            connection_age: config.stream_age.mul_f64(1.0 - age::JITTER),
            most_streams: MostStreams { on_node: config.streams, with_credential: config.streams_per_key },
            refused: RefusedMost::new(Instant::now()),
        }))
    }

    /// A request from this address, before anybody knows who asks. Operators, edges and health checks do not count in
    /// the total and are never shed.
    pub fn enter(&self, peer: impl Into<Peer>, class: Class) -> Result<(), LimitError> {
        let Inner { limits, pressure, comeback, refused, .. } = &*self.0;
        let peer = peer.into();
        let entered = match class {
            Class::Operators | Class::Health | Class::Relay => limits.enter_reserved(peer),
            Class::Stream | Class::Fetch => {
                // Who is shed caused no work, and is charged for none.
                pressure.check(class, comeback)?;
                limits.enter(peer)
            }
        };
        entered.inspect_err(|why| {
            if why.limit == Limit::Peer {
                refused.note(Who::Peer(peer), Instant::now());
            }
        })
    }

    /// The same request, once it is known whose it is. Only for requests that count in the total.
    pub fn admit(&self, project: &Name, key: &KeyHash) -> Result<(), LimitError> {
        if planted("ignore-limits") {
            return Ok(());
        }
        self.0.limits.admit(project, &key.id()).inspect_err(|why| {
            let who =
                if why.limit == Limit::Key { Who::Key(key.id()) } else { Who::Project(project.clone()) };
            self.0.refused.note(who, Instant::now());
        })
    }

    /// Whom limits refuse most on this node, over the last seconds; the most refused first.
    pub fn refused_most(&self) -> Vec<RefusedOften> {
        self.0.refused.most(Instant::now())
    }

    /// Waits until so many bytes of a project's document may be under way; small ones need not wait. Dropping the future
    /// leaves the line.
    pub async fn deliver(&self, project: &Name, bytes: u64) -> Result<Held, LimitError> {
        let held =
            if bytes <= SMALL_BYTES { None } else { Some(self.0.deliveries.hold(project, bytes).await?) };
        Ok(Held { asked: bytes, _bytes: held })
    }

    /// What to answer from, and the bytes that its document holds. `weigh` says how many those are. After a wait it looks
    /// again: what was seen before may be old by then, and who asks may have lost the right to it.
    pub async fn deliver_newest<V, E, L>(
        &self,
        project: &Name,
        look: impl Fn() -> L,
        weigh: impl Fn(&V) -> u64,
    ) -> Result<(V, Held), E>
    where
        L: Future<Output = Result<V, E>>,
        E: From<LimitError>,
    {
        let mut held = Held::default();
        loop {
            let seen = look().await?;
            let bytes = weigh(&seen);
            if held.covers(bytes) {
                return Ok((seen, held));
            }
            // What is held does not count twice.
            drop(std::mem::take(&mut held));
            if let Some(at_once) = self.deliver(project, bytes).now_or_never() {
                return Ok((seen, at_once?));
            }
            // A view holds on to documents that are no longer served.
            drop(seen);
            held = self.deliver(project, bytes).await?;
        }
    }

    /// How old a stream that begins now may become.
    pub fn stream_age(&self) -> Duration {
        age::draw(self.0.stream_age)
    }

    /// How old a connection may become. A stream that ends of its age finds its connection older, and begins anew on another one.
    pub fn connection_age(&self) -> Duration {
        self.0.connection_age
    }

    /// A timer of the runtime that serves SDKs ran so late: [`watch_pressure`] says it every 10 ms.
    pub fn note_lateness(&self, late: Duration) {
        self.0.pressure.seen(late);
    }

    /// How many streams may be open.
    pub(crate) fn most_streams(&self) -> MostStreams {
        self.0.most_streams
    }

    /// A stream that finds no place.
    pub(crate) fn no_place(&self, limit: Limit) -> LimitError {
        let (shortest, longest) = STREAM_COMEBACK;
        LimitError::new(limit, self.0.comeback.between(shortest, longest), None)
    }

    /// What counts for everybody who has no quota of their own.
    pub fn common(&self) -> Quotas {
        self.0.common
    }

    /// Before the HTTP routes, outermost.
    pub fn http_layer(&self) -> GuardLayer<impl Fn(&mut Parts) -> Result<(), LimitError> + Clone + use<>> {
        let admission = self.clone();
        GuardLayer(move |head: &mut Parts| admission.enter(peer(head), Class::of_http(&head.uri)))
    }
}

/// Whose connection it came on.
pub(crate) fn peer(head: &Parts) -> Peer {
    crate::auth::origin(&head.extensions).map_or(Peer::Unknown, |address| address.ip().into())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::net::{IpAddr, Ipv4Addr};

    use super::*;

    #[test]
    fn a_path_says_what_a_call_is_for() {
        for (path, expected) in [
            ("/meridian.admin.v1.AdminService/Publish", Class::Operators),
            ("/grpc.health.v1.Health/Check", Class::Health),
            ("/meridian.relay.v1.RelayService/Follow", Class::Relay),
            ("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", Class::Health),
            ("/meridian.config.v1.ConfigService/WatchConfig", Class::Stream),
            ("/statsig_forward_proxy.StatsigForwardProxy/StreamConfigSpec", Class::Stream),
            ("/flagd.sync.v1.FlagSyncService/SyncFlags", Class::Stream),
            ("/flagd.sync.v1.FlagSyncService/FetchAllFlags", Class::Fetch),
            ("/meridian.config.v1.ConfigService/GetConfig", Class::Fetch),
            ("/statsig_forward_proxy.StatsigForwardProxy/getConfigSpec", Class::Fetch),
            ("/", Class::Fetch),
            ("", Class::Fetch),
            ("/meridian.admin.v1", Class::Fetch),
        ] {
            assert_eq!(Class::of_grpc(path), expected, "{path}");
        }
    }

    #[test]
    fn who_wants_to_wait_over_http_wants_a_stream() {
        for (target, expected) in [
            ("/v1/projects/shop/environments/live/config", Class::Fetch),
            ("/v1/projects/shop/environments/live/config?since=7", Class::Fetch),
            ("/v1/projects/shop/environments/live/config?since=7&wait=30s", Class::Stream),
            ("/v1/projects/shop/environments/live/config/stream", Class::Stream),
            ("/v1/log_event", Class::Fetch),
        ] {
            assert_eq!(Class::of_http(&target.parse().unwrap()), expected, "{target}");
        }
    }

    #[test]
    fn the_total_is_not_for_operators_and_health_checks() {
        let limits =
            Limits { total: Quota::new(1.0, 2).ok(), peer: Quota::new(1.0, 6).ok(), ..Limits::default() };
        let admission = Admission::new(&limits);
        let enter = |class| admission.enter(IpAddr::V4(Ipv4Addr::LOCALHOST), class).map_err(|why| why.limit);
        for (class, expected) in [
            (Class::Fetch, Ok(())),
            (Class::Stream, Ok(())),
            (Class::Fetch, Err(Limit::Total)),
            (Class::Stream, Err(Limit::Total)),
            (Class::Operators, Ok(())),
            (Class::Health, Ok(())),
            (Class::Operators, Ok(())),
            (Class::Relay, Ok(())),
            (Class::Operators, Err(Limit::Peer)),
            (Class::Health, Err(Limit::Peer)),
        ] {
            assert_eq!(enter(class), expected, "{class:?}");
        }
    }

    #[test]
    fn a_hundred_thousand_strangers_are_not_remembered_past_the_bound() {
        let limits = Limits { remembered: 1_024, total: None, ..Limits::default() };
        let admission = Admission::new(&limits);
        let project: Name = "shop".parse().unwrap();
        for stranger in 0..100_000 {
            let peer = IpAddr::V4(Ipv4Addr::from_bits(stranger));
            if admission.enter(peer, Class::Fetch).is_ok() {
                let mut hash = KeyHash([0; 32]);
                hash.0[..4].copy_from_slice(&stranger.to_be_bytes());
                _ = admission.admit(&project, &hash);
            }
        }
        for (limit, counts) in admission.0.limits.counts() {
            assert!(counts.keys <= 1_024, "{limit:?}: {counts:?}");
        }
    }
}
