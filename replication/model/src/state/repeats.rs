//! Records a repeated refusal once, and its count in one later record, because records never change.

use std::collections::BTreeMap;

use super::{Changes, State};
use crate::audit::{Record, action};
use crate::bounds::{MAX_COUNTED_REFUSALS, MAX_REPEATS_MS, REPEATS_END_AFTER_MS};
use crate::checksum::{self, Checksum};
use crate::row::RowKey;
use crate::wire;

/// The refusals that are being counted, by what makes two of them the same.
pub(crate) type Counted = BTreeMap<Checksum, Repeats>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Repeats {
    /// A copy, because a flood may push the record out before its count is due.
    pub(crate) first: Record,
    /// Without the first.
    pub(crate) count: u64,
    pub(crate) last_time_ms: u64,
}

impl State {
    /// Counts a refusal if it repeats a recent one, and otherwise records it.
    pub(super) fn record_refusal(&mut self, record: Record, changes: &mut Changes) {
        let Record { actor, origin, action, subject, outcome, .. } = &record;
        let key = checksum::of([[actor, origin, action, subject, outcome]
            .map(String::as_str)
            .join("\0")
            .as_bytes()]);
        if let Some(known) = self.repeats.get(&key) {
            let repeats = Repeats { count: known.count + 1, last_time_ms: record.time_ms, ..known.clone() };
            return self.put_repeats(key, Some(repeats), changes);
        }
        let sequence = self.directory.audit.head.sequence + 1;
        self.append_record(&record, changes);
        if self.repeats.len() < MAX_COUNTED_REFUSALS {
            let last_time_ms = record.time_ms;
            let first = Record { sequence, detail: String::new(), ..record.bounded() };
            self.put_repeats(key, Some(Repeats { first, count: 0, last_time_ms }), changes);
        }
    }

    /// Audits how often a refusal was repeated, once the repeats have ended or have lasted [`MAX_REPEATS_MS`].
    pub(super) fn end_repeats(&mut self, clock_ms: u64, changes: &mut Changes) {
        let due = self.repeats.iter().filter(|(_, repeats)| {
            clock_ms.abs_diff(repeats.last_time_ms) >= REPEATS_END_AFTER_MS
                || clock_ms.abs_diff(repeats.first.time_ms) >= MAX_REPEATS_MS
        });
        for (key, Repeats { first, count, .. }) in due.map(|(key, it)| (*key, it.clone())).collect::<Vec<_>>()
        {
            self.put_repeats(key, None, changes);
            if count > 0 {
                let record = Record {
                    time_ms: clock_ms,
                    action: action::REPEAT_REFUSAL.to_owned(),
                    detail: format!("{count} more like {} in record {}", first.action, first.sequence),
                    request_id: None,
                    before_version: None,
                    after_version: None,
                    ..first
                };
                self.append_record(&record, changes);
            }
        }
    }

    fn put_repeats(&mut self, key: Checksum, repeats: Option<Repeats>, changes: &mut Changes) {
        let new = repeats.as_ref().map(wire::repeats_row);
        let old = match repeats {
            Some(repeats) => self.repeats.insert(key, repeats),
            None => self.repeats.remove(&key),
        };
        self.write_row(RowKey::Repeats(key), old.as_ref().map(wire::repeats_row), new, changes);
    }
}
