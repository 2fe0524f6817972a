//! Metrics for certificate expiry, reloads and refused peers.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::Arc;

use meridian_proto::admin::Certificate;
use meridian_replication::PeerTls;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

use super::material::CertificateInfo;
use super::validity::Validity;

/// The setting that names a file of certificates.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Setting {
    setting: &'static str,
}

#[derive(Clone, Debug, Default)]
pub struct Metrics {
    pub(super) reloads: Counter,
    pub(super) reload_failures: Counter,
    expiry: Family<Setting, Gauge>,
    /// A copy of `expiry` for the status API, because a metric family cannot be iterated.
    expiries: Arc<Mutex<BTreeMap<&'static str, Validity>>>,
}

impl Metrics {
    pub fn register(registry: &mut Registry, peers: Option<PeerTls>) -> Self {
        let metrics = Self::default();
        registry.register(
            "meridian_tls_reloads",
            "Certificates replaced while running",
            metrics.reloads.clone(),
        );
        registry.register(
            "meridian_tls_reload_failures",
            "Certificate reloads that failed; the previous certificate stays active",
            metrics.reload_failures.clone(),
        );
        registry.register_with_unit(
            "meridian_tls_certificate_expiry",
            "Unix time at which the certificates in the file of this setting expire",
            Unit::Seconds,
            metrics.expiry.clone(),
        );
        if let Some(peers) = peers {
            registry.register_collector(Box::new(RefusedPeers(peers)));
        }
        metrics
    }

    pub(super) fn show(&self, info: &CertificateInfo) {
        for (setting, validity) in &info.validities {
            let until = validity.until.as_secs();
            self.expiry.get_or_create(&Setting { setting }).set(until.try_into().unwrap_or(i64::MAX));
            self.expiries.lock().insert(setting, *validity);
        }
    }

    /// The expiry of each active certificate file.
    pub fn certificates(&self) -> Expiries {
        Expiries::of(self.expiries.lock().clone())
    }
}

/// What a node's status says about its certificate files.
#[derive(Default)]
pub struct Expiries {
    pub(crate) certificates: Vec<Certificate>,
    /// By setting.
    pub(crate) lives_ms: HashMap<String, u64>,
}

impl Expiries {
    pub(super) fn of(validities: impl IntoIterator<Item = (&'static str, Validity)>) -> Self {
        let mut expiries = Self::default();
        for (setting, validity) in validities {
            let expires_at_ms = validity.until.as_secs().saturating_mul(1_000);
            expiries.certificates.push(Certificate { setting: setting.to_owned(), expires_at_ms });
            expiries.lives_ms.insert(setting.to_owned(), crate::millis(validity.life()));
        }
        expiries
    }
}

/// Reads the replication crate's counter at scrape time.
#[derive(Debug)]
struct RefusedPeers(PeerTls);

impl Collector for RefusedPeers {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let encoder = encoder.encode_descriptor(
            "meridian_tls_peers_refused",
            "Connections to the peer listener that ended without a valid certificate",
            None,
            MetricType::Counter,
        )?;
        ConstCounter::new(self.0.refused()).encode(encoder)
    }
}
