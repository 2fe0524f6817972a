//! Counts the stops and aborts that checks, ramps and alerts make, because no person may have seen those.

use std::sync::atomic::{AtomicU64, Ordering};

use meridian_model::EnvironmentRef;
use meridian_model::state::Directory;

use super::{Effect, Kind, Mode, Receipt, Write};

/// Since the metrics last took them.
#[derive(Default)]
pub(crate) struct Interventions {
    pub(crate) stops: AtomicU64,
    pub(crate) aborts: AtomicU64,
    /// Queued changes that were paused or dropped.
    pub(crate) halts: AtomicU64,
    /// Counted on the node that has received the webhook.
    pub(crate) refused_stops: AtomicU64,
}

impl Interventions {
    /// Counts the queued changes that the cluster itself has paused or dropped after `since_ms`. Returns the time of the last one.
    pub(super) fn count_halts(&self, directory: &Directory, queues: &[EnvironmentRef], since_ms: u64) -> u64 {
        let changes = queues.iter().flat_map(|at| directory.queue(at).chain(directory.dropped(at)));
        let halts = changes.filter_map(|(_, change)| change.halt.as_ref());
        let times: Vec<_> =
            halts.filter(|it| it.is_automatic && it.time_ms > since_ms).map(|it| it.time_ms).collect();
        self.halts.fetch_add(times.len() as u64, Ordering::Relaxed);
        times.into_iter().max().unwrap_or(since_ms)
    }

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
