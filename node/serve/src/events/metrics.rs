//! Metrics of the events that SDKs send.

use std::fmt;

use axum::http::StatusCode;
use prometheus_client::encoding::EncodeLabelValue;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

use super::Sender;
use crate::observability::metrics::{CounterBy, show};

#[derive(Clone, Debug, Default)]
pub struct Metrics {
    batches: CounterBy<u16>,
    pub(super) received: Counter,
    forwarded: Counter,
    pub(super) failed_attempts: Counter,
    passed: CounterBy<Recipient>,
    refused: CounterBy<RefusalReason>,
    dropped: CounterBy<DropReason>,
    pub(super) oversized_reports: Counter,
    pub(super) spooled_bytes: Gauge,
    relayed: CounterBy<Relayed>,
}

/// What becomes of a report for a vendor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub(super) enum Relayed {
    Sent,
    /// The vendor refused it permanently.
    Refused,
    /// The queue was full, or all attempts failed.
    Dropped,
}

/// The destination of a spool.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub(super) enum Recipient {
    Sink,
    Vendor,
    Upstream,
}

impl fmt::Display for Recipient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Sink => "sink",
            Self::Vendor => "vendor",
            Self::Upstream => "upstream",
        })
    }
}

/// Why a batch with a valid key was not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
enum RefusalReason {
    /// The SDK repeats it a few times, and then drops it.
    Unavailable,
    /// The SDK drops it at once.
    Invalid,
    /// Either, for a public key.
    Public,
}

/// Why an acknowledged event does not reach its destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub(super) enum DropReason {
    /// The spool was full.
    Spool,
    /// The disk failed, or is full.
    Disk,
    /// The destination refused it permanently.
    Refused,
    /// The node could not read it.
    Malformed,
    Oversized,
    /// It was malformed or oversized, and came with a public key.
    Public,
}

impl DropReason {
    const ALL: [Self; 6] =
        [Self::Spool, Self::Disk, Self::Refused, Self::Malformed, Self::Oversized, Self::Public];
}

impl Metrics {
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        show(&metrics.dropped, DropReason::ALL.map(|reason| [("reason", reason)]));
        show(
            &metrics.relayed,
            [Relayed::Sent, Relayed::Refused, Relayed::Dropped].map(|it| [("result", it)]),
        );
        show(&metrics.passed, [Recipient::Vendor, Recipient::Upstream].map(|it| [("to", it)]));
        let reasons = [RefusalReason::Unavailable, RefusalReason::Invalid, RefusalReason::Public];
        show(&metrics.refused, reasons.map(|it| [("reason", it)]));
        let registry = registry.sub_registry_with_prefix("meridian_events");
        registry.register("batches", "Batches of events that SDKs sent, by status", metrics.batches.clone());
        registry.register("received", "Events in the accepted batches", metrics.received.clone());
        registry.register("forwarded", "Events that the sink accepted", metrics.forwarded.clone());
        registry.register(
            "passed",
            "Spooled events that Statsig or the upstream accepted",
            metrics.passed.clone(),
        );
        registry.register(
            "failed_attempts",
            "Attempts in which a destination took none of the waiting events",
            metrics.failed_attempts.clone(),
        );
        registry.register(
            "dropped",
            "Acknowledged events that their destination never got, by reason",
            metrics.dropped.clone(),
        );
        registry.register(
            "refused",
            "Events in refused batches, as their SDKs count them, by reason",
            metrics.refused.clone(),
        );
        registry.register(
            "oversized_reports",
            "Reports of Unleash's SDKs that were dropped or cut off for their size",
            metrics.oversized_reports.clone(),
        );
        registry.register("relayed", "Reports of SDKs for a vendor, by result", metrics.relayed.clone());
        registry.register_with_unit(
            "spooled",
            "Disk space of the events that wait for their destination",
            Unit::Bytes,
            metrics.spooled_bytes.clone(),
        );
        metrics
    }

    pub(super) fn dropped(&self, reason: DropReason, events: u64) {
        self.dropped.get_or_create(&[("reason", reason)]).inc_by(events);
    }

    #[cfg(test)]
    pub(super) fn dropped_for(&self, reason: DropReason) -> u64 {
        self.dropped.get_or_create(&[("reason", reason)]).get()
    }

    pub(super) fn relayed(&self, result: Relayed, reports: u64) {
        self.relayed.get_or_create(&[("result", result)]).inc_by(reports);
    }

    pub(super) fn delivered(&self, to: Recipient, events: u64) {
        match to {
            Recipient::Sink => self.forwarded.inc_by(events),
            Recipient::Vendor | Recipient::Upstream => {
                self.passed.get_or_create(&[("to", to)]).inc_by(events)
            }
        };
    }

    pub(crate) fn refused(&self, sender: Sender, status: StatusCode, events: u64) {
        let reason = match (sender, status) {
            (Sender::ClientSide, _) => RefusalReason::Public,
            (Sender::Server, StatusCode::SERVICE_UNAVAILABLE) => RefusalReason::Unavailable,
            (Sender::Server, _) => RefusalReason::Invalid,
        };
        self.refused.get_or_create(&[("reason", reason)]).inc_by(events);
    }

    pub fn answered(&self, status: StatusCode) {
        self.batches.get_or_create(&[("status", status.as_u16())]).inc();
    }
}
