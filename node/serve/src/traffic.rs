//! The requests of the last seconds by environment, key and address, so that operators see the source of a spike and
//! its victims.
//!
//! | module | subject |
//! |---|---|
//! | `sampler` | chooses the admitted requests that are counted |
//! | `window` | the counts of five seconds, in bounded memory |
//! | `report` | chooses the keys and addresses that a node reports |
//! | `refusal_log` | the log line about refusals |
//!
//! Each refusal is counted. An admitted request outside the sample takes no lock and reads no clock.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use meridian_model::{EnvironmentRef, KeyId};
use meridian_proto::relay::NodeTraffic;
use meridian_ratelimit::{Demand, Limit, LimitError, Peer};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::observability::metrics::show;
use crate::observability::slo::Tally;

mod refusal_log;
mod report;
mod sampler;
mod window;

use refusal_log::RefusalLog;
use sampler::Sampler;
use window::{Counts, Credential, Window};

/// A report covers the last one or two windows.
const WINDOW: Duration = Duration::from_secs(5);

/// The keys in the report of a member, which then has about 30 KB.
pub(crate) const MAX_KEYS_OF_MEMBER: usize = 100;

/// Fewer, because an edge reports each second, and an upstream keeps the reports of all its edges.
pub(crate) const MAX_KEYS_OF_EDGE: usize = 20;

#[derive(Debug)]
pub struct Traffic {
    sampler: Sampler,
    windows: Mutex<Windows>,
    refusals: Family<RefusalLabels, Counter>,
    failed_reads: Tally,
}

type RefusalLabels = [(&'static str, &'static str); 2];

#[derive(Debug)]
struct Windows {
    previous: Window,
    current: Window,
}

/// The sender of a request with a valid key or token.
#[derive(Clone, Copy)]
pub(crate) struct Client<'a> {
    pub(crate) environment: &'a EnvironmentRef,
    pub(crate) key: KeyId,
    pub(crate) from: Option<SocketAddr>,
}

impl Default for Traffic {
    fn default() -> Self {
        let now = Instant::now();
        Self {
            sampler: Sampler::default(),
            windows: Mutex::new(Windows { previous: Window::new(now), current: Window::new(now) }),
            refusals: Family::default(),
            failed_reads: Tally::default(),
        }
    }
}

impl Traffic {
    pub fn register(&self, registry: &mut Registry) {
        for demand in [Demand::Light, Demand::Heavy] {
            show(&self.refusals, Limit::ALL.map(|limit| labels(demand, limit)));
        }
        let help =
            "Refused requests and streams, by limit and demand; a light client is within its fair share";
        registry.register("meridian_admission_refusals", help, self.refusals.clone());
    }

    /// The refused reads of light clients, for the service levels.
    pub fn failed_reads(&self) -> &Tally {
        &self.failed_reads
    }

    #[inline]
    pub(crate) fn admitted(&self, client: Client<'_>) {
        if let Some(weight) = self.sampler.draw(client.key) {
            self.add(client, Counts { admitted: weight, ..Counts::default() });
        }
    }

    pub(crate) fn refused(&self, client: Client<'_>, why: &LimitError) {
        self.add(client, Counts { refused: 1, ..self.count_refusal(why) });
    }

    pub(crate) fn refused_stream(&self, client: Client<'_>, why: &LimitError) {
        self.add(client, Counts { refused_streams: 1, ..self.count_refusal(why) });
    }

    /// Counts a request without a valid key that a limit has refused.
    pub(crate) fn refused_without_key(&self, peer: Peer, why: &LimitError) {
        let counts = Counts { refused: 1, ..self.count_refusal(why) };
        self.windows.lock().current.add(None, peer, counts);
    }

    /// Counts a request that has passed the limits, and is denied because it has no valid key.
    pub(crate) fn denied(&self, peer: Peer) {
        self.windows.lock().current.add(None, peer, Counts { refused: 1, ..Counts::default() });
    }

    /// The refused and the heaviest keys, in that order.
    pub(crate) fn report(&self, max_keys: usize) -> NodeTraffic {
        let windows = self.windows.lock();
        let span = windows.previous.began.elapsed();
        report::of_windows([&windows.previous, &windows.current], span, max_keys)
    }

    /// Begins a new window every five seconds, and logs refusals.
    pub async fn watch(self: Arc<Self>, stopping: CancellationToken) -> Result<(), Infallible> {
        let mut log = RefusalLog::default();
        while stopping.run_until_cancelled(tokio::time::sleep(WINDOW)).await.is_some() {
            log.consider(&self.report(MAX_KEYS_OF_MEMBER), Instant::now());
            self.rotate();
        }
        Ok(())
    }

    fn rotate(&self) {
        let mut windows = self.windows.lock();
        windows.previous = std::mem::replace(&mut windows.current, Window::new(Instant::now()));
        self.sampler.reset();
    }

    #[cold]
    fn add(&self, client: Client<'_>, counts: Counts) {
        let credential = Credential { environment: client.environment.clone(), key: client.key };
        let peer = client.from.map_or(Peer::Unknown, |from| from.ip().into());
        self.windows.lock().current.add(Some(credential), peer, counts);
    }

    /// Updates the metric, and returns what all kinds of refusals add to a window.
    fn count_refusal(&self, why: &LimitError) -> Counts {
        self.refusals.get_or_create(&labels(why.demand, why.limit)).inc();
        let is_light = why.demand == Demand::Light;
        Counts { refused_light: is_light.into(), limit: Some(why.limit), ..Counts::default() }
    }
}

fn labels(demand: Demand, limit: Limit) -> RefusalLabels {
    let demand = match demand {
        Demand::Light => "light",
        Demand::Heavy => "heavy",
    };
    [("demand", demand), ("limit", limit.as_str())]
}

#[cfg(test)]
mod tests;
