//! Builds test histories, with times in milliseconds. By default version *n* has the digest `[n; 32]`.

use std::ops::Range;

use super::Finding;
use crate::document::Digest;
use crate::recording::{
    Change, Delivery, Demand, End, Fault, FaultOutcome, Publish, PublishOutcome, Read, ReadOutcome,
    Recording, Run, WatchLink,
};

/// A recording that ends at 10 s.
#[derive(Default)]
pub(crate) struct Case {
    pub(crate) run: Run,
    pub(crate) publishes: Vec<Publish>,
    pub(crate) reads: Vec<Read>,
    pub(crate) deliveries: Vec<Delivery>,
    pub(crate) watch_links: Vec<WatchLink>,
    pub(crate) faults: Vec<Fault>,
}

impl Case {
    /// Asserts the number of violations.
    #[track_caller]
    pub(crate) fn check(self, judge: impl Fn(&Recording) -> Finding, broken: usize) {
        let recording = self.recording();
        let Finding { check, .. } = judge(&recording);
        assert_eq!(check.violations, broken, "{:?} in {recording:#?}", check.examples);
    }

    pub(crate) fn recording(self) -> Recording {
        let Self { run, publishes, reads, deliveries, watch_links, faults } = self;
        let end = Some(End { at_us: 10_000_000, dropped: 0 });
        Recording { run, publishes, reads, deliveries, watch_links, faults, end, ..Recording::default() }
    }
}

fn document(version: u64) -> Digest {
    [u8::try_from(version).expect("few versions"); 32]
}

pub(crate) fn read(client: u32, version: u64, ms: Range<u64>) -> Read {
    Read {
        client,
        region: 0,
        environment: 0,
        demand: Demand::Any,
        intended_us: ms.start * 1_000,
        sent_us: ms.start * 1_000,
        ended_us: ms.end * 1_000,
        outcome: ReadOutcome::Good { version, digest: document(version), node: 1, staleness_ms: None },
    }
}

/// A read that left at the end of the range, although it was due at its start.
pub(crate) fn late(ms: Range<u64>) -> Read {
    Read { intended_us: ms.start * 1_000, ..read(2, 1, ms.end..ms.end) }
}

pub(crate) fn linearizable(version: u64, ms: Range<u64>) -> Read {
    Read { demand: Demand::Linearizable, ..read(1, version, ms) }
}

/// Adds a reported staleness to a read.
pub(crate) fn stale(claimed_ms: u64, read: Read) -> Read {
    let ReadOutcome::Good { version, digest, node, .. } = read.outcome else { return read };
    Read { outcome: ReadOutcome::Good { version, digest, node, staleness_ms: Some(claimed_ms) }, ..read }
}

pub(crate) fn acknowledged(version: u64, ms: Range<u64>) -> Publish {
    let digest = document(version);
    Publish { outcome: PublishOutcome::Acknowledged { version, digest }, ..unknown(version, ms) }
}

pub(crate) fn unknown(version: u64, ms: Range<u64>) -> Publish {
    Publish {
        client: 100,
        environment: 0,
        expect_version: None,
        digest: document(version),
        intended_us: ms.start * 1_000,
        sent_us: ms.start * 1_000,
        ended_us: ms.end * 1_000,
        outcome: PublishOutcome::Unknown { reason: "time ran out".to_owned() },
    }
}

pub(crate) fn delivery(client: u32, version: u64, at_ms: u64) -> Delivery {
    let digest = document(version);
    Delivery { client, region: 0, environment: 0, version, digest, at_us: at_ms * 1_000 }
}

pub(crate) fn connected(client: u32, at_ms: u64) -> WatchLink {
    WatchLink { client, region: 0, environment: 0, connected: true, at_us: at_ms * 1_000 }
}

pub(crate) fn lost(client: u32, at_ms: u64) -> WatchLink {
    WatchLink { connected: false, ..connected(client, at_ms) }
}

/// A fault whose injection and healing take no time.
pub(crate) fn fault(regions: &[u16], ms: Range<u64>) -> Fault {
    let change = |at_ms| Some(Change { dispatched_us: at_ms * 1_000, acknowledged_us: at_ms * 1_000 });
    Fault {
        class: "region-loss".to_owned(),
        target: "a region".to_owned(),
        amid: None,
        regions: regions.to_vec(),
        is_outage: false,
        required: true,
        install: change(ms.start),
        heal: change(ms.end),
        outcome: FaultOutcome::Installed { proof: "9 packets dropped".to_owned() },
    }
}
