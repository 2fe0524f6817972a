//! Appends audit records, and decides which old ones go (ADR 0031).

use std::collections::BTreeMap;

use super::{Changes, State};
use crate::audit::{self, Chain, DONE, Hash, Record, action};
use crate::bounds::{AUDIT_TRIM_INTERVAL, MAX_AUDIT_RECORDS};
use crate::holdings::Holdings;
use crate::ids::Name;
use crate::row::RowKey;
use crate::wire;

/// Actions whose newest records are kept beside [`MAX_AUDIT_RECORDS`], each with their number. They push out only
/// each other. Only an action that is new in its state version may be added, because old logs must replay alike.
const OWN_QUOTAS: &[(&str, usize)] = &[
    (action::TRIM_AUDIT, 100), // Only the newest one is needed to verify the chain.
    (action::SIGN_IN, 20_000), // Two days of a large company. A token from a sign-in lives for one at most.
    (action::SIGN_OUT, 5_000),
];

/// The actor of a trim.
const ACTOR: &str = "audit";

/// The one in whose share a record counts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Holder {
    Cluster,
    /// Refusals that name no project. Any token can cause those, so they must not displace the cluster's changes.
    Refusals,
    Project(Name),
}

/// Derived from the chain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Retention {
    shared: Holdings<u64, Holder>,
    /// In the order of [`OWN_QUOTAS`].
    own: [Holdings<u64, ()>; OWN_QUOTAS.len()],
    /// Spares each trim the hashing of all records.
    hashes: BTreeMap<u64, Hash>,
}

impl Retention {
    pub(crate) fn of(chain: &Chain) -> Self {
        let mut retention = Self::default();
        for (sequence, link) in chain.links.iter() {
            retention.add(sequence, link.hash(), &link.record().unwrap_or_default());
        }
        retention
    }

    fn add(&mut self, sequence: u64, hash: Hash, record: &Record) {
        self.hashes.insert(sequence, hash);
        if let Some(index) = OWN_QUOTAS.iter().position(|(action, _)| *action == record.action) {
            return self.own[index].insert(sequence, ());
        }
        let unowned = if record.outcome == DONE { Holder::Cluster } else { Holder::Refusals };
        self.shared.insert(sequence, record.share().map_or(unowned, Holder::Project));
    }

    fn pop_excess(&mut self, has_shares: bool) -> Option<u64> {
        let mut own = self
            .own
            .iter()
            .zip(OWN_QUOTAS)
            .filter_map(|(holdings, (_, limit))| holdings.excess(*limit, false));
        let sequence = self.shared.excess(MAX_AUDIT_RECORDS, has_shares).or_else(|| own.next())?;
        self.shared.remove(sequence);
        self.own.iter_mut().for_each(|holdings| holdings.remove(sequence));
        self.hashes.remove(&sequence);
        Some(sequence)
    }
}

impl State {
    /// Appends a complete record. With shares, old records go only together with a new seal.
    pub(super) fn append_record(&mut self, record: &Record, changes: &mut Changes) {
        let sequence = self.append_link(record, changes);
        if !self.directory.has_shares() {
            self.drop_excess(changes);
        } else if sequence > MAX_AUDIT_RECORDS as u64 && sequence.is_multiple_of(AUDIT_TRIM_INTERVAL) {
            let dropped = self.drop_excess(changes);
            let trim = Record {
                time_ms: record.time_ms,
                actor: ACTOR.to_owned(),
                action: action::TRIM_AUDIT.to_owned(),
                subject: "cluster".to_owned(),
                outcome: DONE.to_owned(),
                detail: format!("{dropped} records dropped, {} kept", self.retention.hashes.len()),
                seal: Some(audit::seal(self.retention.hashes.values().copied())),
                ..Record::default()
            };
            self.append_link(&trim, changes);
        }
    }

    fn append_link(&mut self, record: &Record, changes: &mut Changes) -> u64 {
        let before = self.directory.audit.head;
        let (sequence, link) = self.directory.audit.append(record.clone());
        let head = self.directory.audit.head;
        self.retention.add(sequence, head.hash, record);
        self.write_row(RowKey::Audit(sequence), None, Some(wire::audit_row(&link)), changes);
        let old = (before != audit::Head::default()).then(|| wire::audit_head_row(before));
        self.write_row(RowKey::AuditHead, old, Some(wire::audit_head_row(head)), changes);
        sequence
    }

    /// Returns the number of dropped records.
    fn drop_excess(&mut self, changes: &mut Changes) -> usize {
        let mut dropped = 0;
        while let Some(sequence) = self.retention.pop_excess(self.directory.has_shares()) {
            self.remove_row(RowKey::Audit(sequence), changes);
            dropped += 1;
        }
        dropped
    }
}
