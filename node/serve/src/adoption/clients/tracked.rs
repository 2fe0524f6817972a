//! The handle by which a stream tells the counts what happens to it.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use meridian_model::Version;
use meridian_proto::relay::LocalStream;
use parking_lot::Mutex;

use super::{Clients, Key};
use crate::adoption::ledger::StreamId;
use crate::adoption::local::{self, MAX_LOCAL_CLIENTS};
use crate::adoption::record::{Delivery, Report, Reporting, Stream};
use crate::adoption::registry::Ending;

/// Each client of an environment adds a millisecond, so that the reports do not slow down the push that they follow.
const MIN_REPORT_WITHIN_MS: u32 = 10;
const MAX_REPORT_WITHIN_MS: u32 = 10_000;

/// A client hangs if its document is unread for this long. The listener resets such a stream without telling it.
const HUNG_MS: u64 = 5_000;

/// Counts a stream until dropped.
pub struct TrackedStream {
    pub(super) clients: Arc<Clients>,
    pub(super) key: Arc<Key>,
    pub(super) stream: Arc<Mutex<Stream>>,
    pub(super) place: StreamId,
    pub is_ended_by_node: bool,
    /// Its connection ends although the client has not closed it.
    pub is_lost: bool,
    /// From this time on, the client ends the stream because of its own deadline.
    pub(in crate::adoption) deadline: Option<u64>,
    /// Above 0 for the client of an agent, of which the node hears late.
    pub(crate) ended_ms_ago: u64,
}

impl TrackedStream {
    /// Records that the client needs no message for this version.
    pub(crate) fn unchanged(&self, version: Version) {
        self.stream.lock().record.sent = version;
    }

    pub fn set_unread(&self, is_unread: bool) {
        self.stream.lock().is_unread = is_unread;
    }

    /// Records a message, and returns its `report_within_ms`.
    pub fn sent(&self, delivery: Delivery, has_document: bool) -> u32 {
        self.send(&mut self.stream.lock(), delivery, has_document)
    }

    /// Records what an agent says about its stream, in one step, so that no count sees a half of it.
    pub(in crate::adoption) fn mirror(
        &self,
        local: &LocalStream,
        sent: Option<Delivery>,
        report: Option<Report<'_>>,
    ) {
        let mut stream = self.stream.lock();
        if let Some(delivery) = sent {
            self.send(&mut stream, delivery, local.has_document);
        }
        if let Some(report) = report {
            self.key.report(&mut stream, report);
        }
        stream.is_unread = local.is_unread;
        stream.reporting = Reporting::of(local.client_id, local.has_reported || local.owes_report);
    }

    fn send(&self, stream: &mut Stream, delivery: Delivery, has_document: bool) -> u32 {
        let within_ms = self.key.reporters.load(Relaxed).clamp(MIN_REPORT_WITHIN_MS, MAX_REPORT_WITHIN_MS);
        stream.send(delivery, has_document, within_ms, self.clients.uptime_ms())
    }
}

impl Drop for TrackedStream {
    fn drop(&mut self) {
        let mut ledger = self.key.ledger.lock();
        let mut stream = std::mem::take(&mut *self.stream.lock());
        let now = self.clients.uptime_ms().saturating_sub(self.ended_ms_ago).max(stream.record.began);
        // A client may read a document and end before the node notices that it has.
        let hangs = std::mem::take(&mut stream.is_unread) && now >= stream.sent_at + HUNG_MS;
        let ending = match (self.is_ended_by_node, self.is_lost || hangs) {
            (true, _) => Ending::SentAway,
            (false, true) => Ending::Silent,
            (false, false) if self.deadline.is_some_and(|deadline| deadline <= now) => Ending::Deadline,
            (false, false) => Ending::Left,
        };
        self.clients.streams.fetch_sub(1, Relaxed);
        self.key.reporters.fetch_sub(u32::from(self.place.0 != 0), Relaxed);
        if let Some(ended) = self.clients.ended.get() {
            let mut ended = ended.lock();
            if ended.len() == MAX_LOCAL_CLIENTS {
                ended.pop_front();
            }
            ended.push_back(LocalStream {
                is_cut: self.is_ended_by_node,
                has_reached_deadline: ending == Ending::Deadline,
                ended_ms: now,
                ..local::describe(self.place, &stream, now)
            });
        }
        ledger.close(self.place, stream, ending, now);
        self.clients.note_change();
    }
}
