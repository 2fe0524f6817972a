//! Finds the events for which a destination refuses a request, by halving it within a bound.
//!
//! The largest parts go out first, and batches are parted before their events are. So a search that reaches its bound
//! loses the neighbours of bad events, which mostly come from the same client.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use tokio::time::Instant;

use crate::events::spool::{Span, Tenant};

/// Finds any ten bad events among 10,000.
pub(super) const MAX_SPLITS: u32 = 128;

/// The splits that a tenant gets in [`FRUITLESS_TIME`] while the destination accepts nothing of it. Beyond them, a search
/// tries only its first two halves.
pub(super) const MAX_FRUITLESS_SPLITS: u32 = 32;
const FRUITLESS_TIME: Duration = Duration::from_secs(60);

/// It holds no content, so it can wait for its tenant's turns and outlast an outage.
#[derive(Default)]
pub(super) struct Search {
    /// Each is a request that has yet to go out.
    pub(super) parts: VecDeque<Vec<Span>>,
    pub(super) has_accepted: bool,
    splits: u32,
}

/// The splits of each tenant since the destination last accepted events of it.
#[derive(Default)]
pub(super) struct Fruitless(HashMap<Tenant, Tally>);

struct Tally {
    since: Instant,
    splits: u32,
}

impl Search {
    /// Returns whether the halves of a refused request will go out. Otherwise its events are lost.
    pub(super) fn split(&mut self, refused: &[Span], tenant: Tenant, fruitless: &mut Fruitless) -> bool {
        if self.splits >= MAX_SPLITS {
            return false;
        }
        let Some(halves) = halves(refused) else { return false };
        let is_allowed = self.has_accepted || self.splits == 0 || fruitless.allow(tenant);
        if is_allowed {
            self.splits += 1;
            self.parts.extend(halves);
        }
        is_allowed
    }
}

impl Fruitless {
    pub(super) fn forget(&mut self, tenant: Tenant) {
        self.0.remove(&tenant);
    }

    fn allow(&mut self, tenant: Tenant) -> bool {
        let now = Instant::now();
        self.0.retain(|_, tally| now - tally.since < FRUITLESS_TIME);
        let tally = self.0.entry(tenant).or_insert(Tally { since: now, splits: 0 });
        tally.splits += 1;
        tally.splits <= MAX_FRUITLESS_SPLITS
    }
}

/// `None` for a single event.
fn halves(spans: &[Span]) -> Option<[Vec<Span>; 2]> {
    let [span] = spans else {
        let (first, second) = spans.split_at(spans.len() / 2);
        return Some([first.to_vec(), second.to_vec()]);
    };
    let middle = span.events.start + span.count() / 2;
    let ranges = [span.events.start..middle, middle..span.events.end];
    (span.count() > 1).then(|| ranges.map(|events| vec![Span { number: span.number, events }]))
}
