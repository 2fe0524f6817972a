//! Listener metrics, and the periodic log summary of rejected connections.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use meridian_replication::PublicPort;
use parking_lot::Mutex;
use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::door::Shortage;

/// Why a connection or stream was closed early. The variant names are metric labels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub enum Reason {
    /// The network filter denies the address.
    Denied,
    /// The address has reached its connection limit.
    Peer,
    /// The client does not speak TLS, or its certificate was rejected.
    HandshakeFailed,
    HandshakeLate,
    RequestLate,
    BodyLate,
    /// Invalid HTTP, or too many header bytes, resets or control frames.
    Protocol,
    /// The client read below the minimum throughput.
    TooSlow,
    /// An address that is not a named proxy sent a PROXY header.
    ProxyUnknown,
    /// A named proxy sent no valid PROXY header.
    ProxyHeader,
}

impl Reason {
    const ALL: [Self; 10] = [
        Self::Denied,
        Self::Peer,
        Self::HandshakeFailed,
        Self::HandshakeLate,
        Self::RequestLate,
        Self::BodyLate,
        Self::Protocol,
        Self::TooSlow,
        Self::ProxyUnknown,
        Self::ProxyHeader,
    ];
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Listener {
    listener: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ReasonLabels {
    listener: &'static str,
    reason: Reason,
}

/// The counters of all listeners.
#[derive(Clone, Debug, Default)]
pub struct Metrics {
    open: Family<Listener, Gauge>,
    accepted: Family<Listener, Counter>,
    refused: Family<ReasonLabels, Counter>,
    full: Family<Listener, Counter>,
    accept_errors: Family<Listener, Counter>,
    handshakes: Family<Listener, Counter>,
}

impl Metrics {
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        let registry = registry.sub_registry_with_prefix("meridian_listener");
        registry.register("connections", "Open connections", metrics.open.clone());
        registry.register("accepted", "Accepted connections", metrics.accepted.clone());
        registry.register(
            "refused",
            "Connections and streams closed early, by reason",
            metrics.refused.clone(),
        );
        registry.register(
            "full",
            "Connections closed early because the connection limit was reached",
            metrics.full.clone(),
        );
        registry.register(
            "accept_errors",
            "Failed accepts, mostly because file descriptors ran out",
            metrics.accept_errors.clone(),
        );
        registry.register("handshakes", "Finished TLS handshakes", metrics.handshakes.clone());
        metrics
    }

    pub fn of(&self, listener: &'static str) -> Counts {
        let label = Listener { listener };
        Counts(Arc::new(Counters {
            listener,
            open: self.open.get_or_create_owned(&label),
            accepted: self.accepted.get_or_create_owned(&label),
            refused: Reason::ALL
                .map(|reason| self.refused.get_or_create_owned(&ReasonLabels { listener, reason })),
            last_refused: Mutex::default(),
            full: self.full.get_or_create_owned(&label),
            accept_errors: self.accept_errors.get_or_create_owned(&label),
            handshakes: self.handshakes.get_or_create_owned(&label),
            public_port: OnceLock::new(),
        }))
    }
}

/// The counters of one listener. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Counts(Arc<Counters>);

#[derive(Debug)]
struct Counters {
    listener: &'static str,
    open: Gauge,
    accepted: Counter,
    /// In the order of [`Reason::ALL`].
    refused: [Counter; Reason::ALL.len()],
    /// In the same order.
    last_refused: Mutex<[Option<IpAddr>; Reason::ALL.len()]>,
    full: Counter,
    accept_errors: Counter,
    handshakes: Counter,
    public_port: OnceLock<PublicPort>,
}

impl Counts {
    /// Lets a member know whether its gRPC listener gets connections, so that it steps down as leader if the port is blocked.
    pub fn report_to(&self, port: PublicPort) {
        self.0.public_port.get_or_init(|| port);
    }

    pub(super) fn public_port(&self) -> Option<&PublicPort> {
        self.0.public_port.get()
    }

    pub(super) fn rejected(&self, reason: Reason) {
        self.0.refused[reason as usize].inc();
    }

    /// The summary names the address.
    pub(super) fn rejected_from(&self, reason: Reason, address: IpAddr) {
        self.0.last_refused.lock()[reason as usize] = Some(address);
        self.rejected(reason);
    }

    pub(super) fn count_shortage(&self, shortage: Shortage, address: IpAddr) {
        match shortage {
            Shortage::Address => self.rejected_from(Reason::Peer, address),
            Shortage::Node => {
                self.0.full.inc();
            }
        }
    }

    pub(super) fn accept_failed(&self) {
        self.0.accept_errors.inc();
    }

    pub(super) fn handshake_completed(&self) {
        self.0.handshakes.inc();
    }

    /// Counts a connection as open until the guard is dropped.
    pub(super) fn opened(&self) -> Open {
        self.0.accepted.inc();
        self.0.open.inc();
        Open(self.0.open.clone())
    }
}

pub(super) struct Open(Gauge);

impl Drop for Open {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// Logs counter increments periodically, because a line per rejection would let a flood fill the disk.
pub(super) struct Summary {
    counts: Counts,
    logged: [u64; Self::LINES],
}

impl Summary {
    const LINES: usize = Reason::ALL.len() + 2;

    const INTERVAL: Duration = Duration::from_secs(5);

    pub(super) fn of(counts: Counts) -> Self {
        // Counters outlive listeners.
        let logged = Self::read(&counts);
        Self { counts, logged }
    }

    pub(super) async fn run(mut self) {
        loop {
            tokio::time::sleep(Self::INTERVAL).await;
            if let Some(increments) = self.increments() {
                tracing::warn!(listener = self.counts.0.listener, "in the last seconds: {increments}");
            }
        }
    }

    fn read(Counts(counts): &Counts) -> [u64; Self::LINES] {
        let mut read = [0; Self::LINES];
        let counters = counts.refused.iter().chain([&counts.full, &counts.accept_errors]);
        for (slot, counter) in read.iter_mut().zip(counters) {
            *slot = counter.get();
        }
        read
    }

    fn increments(&mut self) -> Option<String> {
        const WORDS: [&str; Summary::LINES] = [
            "from denied networks",
            "over the limit of their address",
            "without a valid tls handshake",
            "handshake timeouts",
            "first request timeouts",
            "request body timeouts",
            "protocol violations",
            "too slow readers",
            "with a PROXY header from an address that is not in proxy_protocol_from: add it if it is your proxy",
            "without a PROXY header from an address in proxy_protocol_from: let it send one, or remove it",
            "closed early because limits.connections is reached",
            "failed accepts",
        ];
        let now = Self::read(&self.counts);
        let logged = std::mem::replace(&mut self.logged, now);
        let addresses = std::mem::take(&mut *self.counts.0.last_refused.lock());
        let last = |line: usize| match addresses.get(line) {
            Some(Some(address)) => format!(" (last from {address})"),
            Some(None) | None => String::new(),
        };
        let increments: Vec<String> = (0..Self::LINES)
            .filter(|line| now[*line] > logged[*line])
            .map(|line| format!("{} {}{}", now[line] - logged[line], WORDS[line], last(line)))
            .collect();
        (!increments.is_empty()).then(|| increments.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_reports_each_increment_once() {
        let counts = Metrics::default().of("grpc");
        let mut summary = Summary::of(counts.clone());
        for (place, reason) in Reason::ALL.into_iter().enumerate() {
            assert_eq!(reason as usize, place);
        }
        assert_eq!(summary.increments(), None);
        counts.rejected(Reason::TooSlow);
        counts.rejected_from(Reason::Denied, IpAddr::from([192, 0, 2, 7]));
        counts.rejected(Reason::TooSlow);
        counts.accept_failed();
        assert_eq!(
            summary.increments().as_deref(),
            Some("1 from denied networks (last from 192.0.2.7), 2 too slow readers, 1 failed accepts")
        );
        assert_eq!(summary.increments(), None);
    }
}
