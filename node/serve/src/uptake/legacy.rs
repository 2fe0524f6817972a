//! The counts by which an older leader judges this node during an upgrade. Remove them with support for it.

use meridian_model::Version;
use meridian_proto::relay::{StreamCounts, VersionUptake};

use super::record::Stream;

/// A stream that ends within this time has ended early.
const EARLY_MS: u64 = 10_000;

/// The rejections that a node lists.
const MAX_REJECTIONS: usize = 1_000;

/// The streams of one key.
#[derive(Default)]
pub(super) struct Legacy {
    /// Those that were opened on the newest version, and on the one before it.
    opened: [StreamCounts; 2],
    ended_at: Option<u64>,
    /// The newest version that an ended stream got.
    ended_with: Version,
}

impl Legacy {
    pub(super) fn opened(&mut self, version: Version) {
        if self.opened[0].version != version {
            self.opened = [StreamCounts { version, ..StreamCounts::default() }, self.opened[0]];
        }
        self.opened[0].opened = self.opened[0].opened.saturating_add(1);
    }

    pub(super) fn closed(&mut self, stream: &Stream, opened_on: Version, is_cut: bool, now: u64) {
        let record = &stream.record;
        self.ended_at = Some(now);
        self.ended_with = self.ended_with.max(record.sent);
        let is_early =
            now < record.began + EARLY_MS && record.sent == opened_on && !record.is_reconnect && !is_cut;
        if let Some(counts) = self.opened.iter_mut().find(|counts| counts.version == opened_on) {
            counts.ended_early = counts.ended_early.saturating_add(is_early.into());
        }
    }

    pub(super) fn add_key(&self, sum: &mut VersionUptake, key: u64, version: Version, now: u64) {
        let idle_ms = self.ended_at.map(|at| now.saturating_sub(at));
        sum.idle_ms = sum.idle_ms.into_iter().chain(idle_ms).min();
        sum.delivered |= self.ended_with >= version;
        let opened = self.opened.iter().filter(|counts| counts.opened > 0);
        sum.streams.extend(opened.map(|counts| StreamCounts { key, ..*counts }));
    }

    pub(super) fn add_stream(sum: &mut VersionUptake, id: u64, stream: &Stream, version: Version) {
        let is_reporter = id != 0;
        let rejects = stream.rejection(version).is_some();
        sum.idle_ms = Some(0);
        sum.delivered |= stream.record.sent >= version;
        sum.reporters += u32::from(is_reporter && !rejects);
        sum.applied += u32::from(is_reporter && stream.has() >= version);
        if rejects && !stream.rejects_old_too && sum.rejected_by.len() < MAX_REJECTIONS {
            sum.rejected_by.push(id);
        }
    }
}
