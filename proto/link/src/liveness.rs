//! Decides when a connection is silent, and when it owes a receipt. It is pure: the caller passes the time in.

use std::time::Duration;

use tokio::time::Instant;

use crate::frames::Payload;

/// Bounds the growth of a timeout on a slow link, because a watch of a lost node waits this long before it moves.
pub const MAX_PING_TIMEOUT: Duration = Duration::from_secs(4);

/// The pings of one end. A connection in use ends after a silence of both times together.
#[derive(Clone, Copy, Debug)]
pub struct Pings {
    /// The silence after which hyper sends a ping.
    pub interval: Duration,
    /// The least time for its answer.
    pub timeout: Duration,
}

/// What one read has brought.
pub(crate) struct Arrival {
    /// The rest of a TLS record, a frame or a message is still on its way.
    pub(crate) is_unfinished: bool,
    pub(crate) has_receipt: bool,
}

#[derive(Debug)]
pub(crate) struct Liveness {
    pings: Pings,
    receipt_interval: Duration,
    heard_at: Instant,
    unanswered: Option<Unanswered>,
    /// A ping cannot leave while a write is blocked.
    blocked_at: Option<Instant>,
    is_receiving: bool,
    /// The time spent receiving since the last write.
    unconfirmed: Duration,
    /// Grows with a transfer in either direction, and shrinks after it. A transfer fills the link's queue, and TCP delivers
    /// nothing after a lost packet until its repetition has passed that queue.
    grown_timeout: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Unanswered {
    since: Instant,
    newest: Payload,
}

impl Liveness {
    pub(crate) fn new(pings: Pings, receipt_interval: Duration, now: Instant) -> Self {
        Self {
            pings,
            receipt_interval,
            heard_at: now,
            unanswered: None,
            blocked_at: None,
            is_receiving: false,
            unconfirmed: Duration::ZERO,
            grown_timeout: Duration::ZERO,
        }
    }

    pub(crate) fn heard(&mut self, arrival: Arrival, now: Instant) {
        let gap = now - self.heard_at;
        if self.is_receiving {
            self.unconfirmed += gap;
        }
        self.grown_timeout = if self.is_receiving || arrival.has_receipt {
            (self.grown_timeout + 2 * gap).min(MAX_PING_TIMEOUT)
        } else {
            self.grown_timeout.saturating_sub(2 * gap)
        };
        self.is_receiving = arrival.is_unfinished;
        self.heard_at = now;
    }

    pub(crate) fn asked(&mut self, payload: Payload, now: Instant) {
        // The queue has emptied while the connection was idle.
        if now - self.heard_at > MAX_PING_TIMEOUT {
            self.grown_timeout = Duration::ZERO;
        }
        self.unanswered.get_or_insert(Unanswered { since: now, newest: payload }).newest = payload;
    }

    pub(crate) fn answered(&mut self, payload: Payload) {
        self.unanswered.take_if(|unanswered| unanswered.newest == payload);
    }

    pub(crate) fn blocked(&mut self, now: Instant) {
        self.blocked_at.get_or_insert(now);
    }

    pub(crate) fn unblocked(&mut self) {
        self.blocked_at = None;
    }

    pub(crate) fn wrote(&mut self) {
        self.unconfirmed = Duration::ZERO;
    }

    pub(crate) fn is_receiving(&self) -> bool {
        self.is_receiving
    }

    pub(crate) fn owes_receipt(&self) -> bool {
        self.is_receiving && self.unconfirmed >= self.receipt_interval
    }

    /// `None` while this end waits for nothing. The timeout counts from the ping, so a pause of this process ends nothing.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let waits_since = self.unanswered.map(|unanswered| unanswered.since).or(self.blocked_at)?;
        let silent_since = self.heard_at.checked_add(self.pings.interval)?;
        waits_since.max(silent_since).checked_add(self.pings.timeout.max(self.grown_timeout))
    }
}
