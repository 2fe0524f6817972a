//! Tracks the attempts of one call: its deadline, its back-off, and the error to report when it gives up.

use std::sync::Arc;
use std::time::Duration;

use meridian_proto::config::Stale;
use tokio::time::{Instant, sleep_until};

use crate::Error;
use crate::backoff::Backoff;
use crate::backpressure::Pause;
use crate::peer::Peer;
use crate::retry_policy::Verdict;

/// No attempt starts with less time left, because its outcome would probably be unknown.
const LEAST_ATTEMPT: Duration = Duration::from_millis(50);

/// Keeps the list of failed endpoints in an error readable.
const NOTES: usize = 16;

pub(crate) struct Call {
    pub(crate) deadline: Instant,
    patience: Duration,
    backoff: Backoff,
    /// The last failure at each endpoint.
    notes: Vec<(Arc<str>, String)>,
    /// The freshest node that missed the consistency requirement.
    stale: Option<Box<Stale>>,
    /// A denial from a node that may only be lagging.
    denied: Option<Error>,
    /// The earliest retry-after time that has not passed.
    back_at: Option<Instant>,
    /// A handshake failed permanently.
    met_unfit: bool,
    /// An attempt failed for another reason.
    met_other: bool,
}

impl Call {
    pub(crate) fn new(deadline: Duration, attempt_timeout: Duration) -> Self {
        Self {
            deadline: Instant::now() + deadline,
            patience: attempt_timeout,
            backoff: Backoff::within_a_call(),
            notes: Vec::new(),
            stale: None,
            denied: None,
            back_at: None,
            met_unfit: false,
            met_other: false,
        }
    }

    pub(crate) fn attempt_ends(&self) -> Instant {
        self.deadline.min(Instant::now() + self.patience)
    }

    /// Records a failed attempt. A timeout doubles the next attempt's timeout.
    pub(crate) fn note(&mut self, peer: &Peer, verdict: Verdict) {
        if verdict == Verdict::Silent {
            self.patience = self.patience.saturating_mul(2);
        }
        if let Verdict::Stale(stale) = &verdict
            && self.stale.as_ref().is_none_or(|best| rank(stale) > rank(best))
        {
            self.stale = Some(stale.clone());
        }
        if let Verdict::Final(error) = &verdict
            && error.may_be_outdated()
        {
            self.denied = Some(error.clone());
        }
        if let Verdict::Limited { limited, .. } = &verdict {
            self.comes_back_at(Instant::now() + limited.wait);
        }
        if let Verdict::Unfit { why } = verdict {
            self.met_unfit = true;
            self.write_down(&peer.label, why);
        } else {
            self.note_text(&peer.label, verdict.why());
        }
    }

    /// Whether all attempts failed in the handshake, so that a retry cannot help.
    pub(crate) fn is_hopeless(&self) -> bool {
        self.met_unfit && !self.met_other
    }

    fn comes_back_at(&mut self, at: Instant) {
        let now = Instant::now();
        self.back_at = Some(self.back_at.filter(|back_at| *back_at > now).map_or(at, |other| other.min(at)));
    }

    /// Whether a node denied the request and no other node knows the environment.
    pub(crate) fn is_denied(&self) -> bool {
        self.denied.is_some() && self.stale.is_none()
    }

    pub(crate) fn note_text(&mut self, label: &Arc<str>, why: String) {
        self.met_other = true;
        self.write_down(label, why);
    }

    fn write_down(&mut self, label: &Arc<str>, why: String) {
        if let Some((_, last)) = self.notes.iter_mut().find(|(known, _)| known == label) {
            *last = why;
        } else if self.notes.len() < NOTES {
            self.notes.push((label.clone(), why));
        }
    }

    pub(crate) fn note_unresolved(&mut self, unresolved: Vec<(crate::Endpoint, String)>) {
        for (endpoint, why) in unresolved {
            self.note_text(&endpoint.to_string().into(), why);
        }
    }

    /// Whether the deadline leaves no time for another attempt.
    pub(crate) fn is_over(&self) -> bool {
        Instant::now() + LEAST_ATTEMPT >= self.deadline
    }

    /// Waits before the next round; false when the deadline leaves no time for it.
    pub(crate) async fn pause(&mut self) -> bool {
        let until = Instant::now() + self.backoff.pause();
        self.wait_until(until).await
    }

    /// Waits for a retry-after time. Returns false at once if that would pass the deadline.
    pub(crate) async fn wait_out(&mut self, pause: Pause) -> bool {
        let until = pause.spread(Instant::now());
        self.comes_back_at(pause.until);
        self.note_text(&pause.label, pause.why);
        self.wait_until(until).await
    }

    async fn wait_until(&self, until: Instant) -> bool {
        if until + LEAST_ATTEMPT >= self.deadline {
            return false;
        }
        sleep_until(until).await;
        true
    }

    pub(crate) fn summary(&self) -> String {
        let notes: Vec<_> = self.notes.iter().map(|(label, why)| format!("{label}: {why}")).collect();
        notes.join("; ")
    }

    /// The error of a read that no node answered.
    pub(crate) fn unanswered(self) -> Error {
        let message = self.summary();
        match self.stale {
            Some(stale) => Error::Stale {
                message,
                version: stale.version,
                freshness: Box::new(stale.freshness.unwrap_or_default()),
            },
            None => self.denied.clone().unwrap_or_else(|| self.undone()),
        }
    }

    /// The error of a call that certainly had no effect.
    pub(crate) fn undone(&self) -> Error {
        let message = self.summary();
        let back_in = self.back_at.map(|at| at.saturating_duration_since(Instant::now()));
        match back_in.filter(|wait| !wait.is_zero()) {
            Some(wait) => Error::Busy { message, retry_after: Some(wait) },
            None if self.is_hopeless() => Error::Handshake { message },
            None => Error::Unavailable { message },
        }
    }
}

/// Orders by version, then by freshness.
fn rank(stale: &Stale) -> (u64, u64) {
    (stale.version, stale.freshness.as_ref().map_or(0, |freshness| freshness.fresh_as_of_ms))
}
