//! Counts the stops and aborts that checks, ramps and alerts make, because no person may have seen those.

use std::sync::atomic::{AtomicU64, Ordering};

use super::{Effect, Kind, Mode, Receipt, Write};

/// Since the metrics last took them.
#[derive(Default)]
pub(crate) struct Interventions {
    pub(crate) stops: AtomicU64,
    pub(crate) aborts: AtomicU64,
    /// Counted on the node that has received the webhook.
    pub(crate) refused_stops: AtomicU64,
}

impl Interventions {
    /// The repetition of an alert changes nothing, and so does not count.
    pub(super) fn count(&self, write: &Write, receipt: &Receipt) {
        let counter = match receipt.effect {
            _ if !write.options.is_automatic || write.options.mode != Mode::Commit => return,
            Effect::Aborted => &self.aborts,
            Effect::Released if receipt.kind == Some(Kind::Stop) => &self.stops,
            Effect::Released | Effect::Queued(_) | Effect::Unchanged | Effect::ListChanged(_) => return,
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }
}
