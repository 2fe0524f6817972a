//! The streams of one key that have ended at their own deadline during a rollout.
//!
//! flagd's providers end their stream after ten minutes, pause, and open another, perhaps at another node. They send no id,
//! so each stream is judged alone: one that began with the version and lasted until its deadline has shown that its
//! process survived. All times are milliseconds since the node's start.

use std::collections::VecDeque;
use std::time::Duration;

use super::history::WINDOW_MS;
use crate::millis;

/// The time for a client's next stream. The providers pause for 5 s, or for 12 s in Java.
pub(super) const RECONNECT_MS: u64 = 30_000;

const SLOT_MS: u64 = 1_000;

/// The age from which a stream with this timeout has reached its deadline.
///
/// The client's timer started before the call arrived, and gRPC rounds a timeout up by as much as 1 %.
pub(super) fn full_life_ms(timeout: Duration) -> u64 {
    millis(timeout - timeout / 100 - Duration::from_secs(1).min(timeout / 10))
}

/// Oldest first. The last slot is never dropped.
#[derive(Default)]
pub(super) struct DeadlineEnds(VecDeque<Slot>);

struct Slot {
    since: u64,
    ends: u32,
    survivors: u32,
}

impl DeadlineEnds {
    pub(super) fn add(&mut self, now: u64, has_survived: bool) {
        match self.0.back_mut() {
            Some(slot) if now < slot.since + SLOT_MS => {
                slot.ends += 1;
                slot.survivors += u32::from(has_survived);
            }
            _ => self.0.push_back(Slot { since: now, ends: 1, survivors: has_survived.into() }),
        }
        while self.0.pop_front_if(|slot| slot.since + WINDOW_MS <= now).is_some() {}
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// A survivor counts for the proof time, after which its next stream counts by itself.
    pub(super) fn survivors(&self, proof_ms: u64, now: u64) -> u32 {
        self.0.iter().filter(|slot| now < slot.since + proof_ms).map(|slot| slot.survivors).sum()
    }

    /// The clients that may still be in their pause.
    pub(super) fn reconnecting(&self, now: u64) -> u32 {
        self.0.iter().filter(|slot| now < slot.since + RECONNECT_MS).map(|slot| slot.ends).sum()
    }
}
