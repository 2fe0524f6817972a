//! Tracks the attempts of one call: its deadline, its back-off, and the error to report when it gives up.

use std::sync::Arc;
use std::time::Duration;

use meridian_proto::config::Stale;
use tokio::time::{Instant, sleep_until};

use crate::Error;
use crate::backoff::Backoff;
use crate::backpressure::Pause;
use crate::peer::Peer;
use crate::pool::Pool;
use crate::retry_policy::AttemptError;

/// No attempt starts with less time left, because its outcome would probably be unknown.
const MIN_ATTEMPT_TIME: Duration = Duration::from_millis(50);

/// Keeps the list of failed endpoints in an error readable.
const MAX_REPORTED_ENDPOINTS: usize = 16;

pub(crate) struct Call<'a> {
    pool: &'a Pool,
    pub(crate) deadline: Instant,
    attempt_timeout: Duration,
    backoff: Backoff,
    /// The last failure at each endpoint.
    notes: Vec<Note>,
    /// The freshest node that missed the consistency requirement.
    stale: Option<Box<Stale>>,
    /// A denial from a node that may only be lagging.
    denied: Option<Error>,
    /// The earliest retry-after time that has not passed.
    retry_at: Option<Instant>,
    /// A handshake failed permanently.
    had_handshake_failure: bool,
    /// An attempt failed for another reason.
    had_other_failure: bool,
}

/// The time that the next attempt of a call may take.
#[derive(Clone, Copy)]
pub(crate) struct AttemptTime {
    pub(crate) timeout: Duration,
    /// That of the whole call.
    pub(crate) deadline: Instant,
}

struct Note {
    label: Arc<str>,
    why: String,
    contact: Contact,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Contact {
    Answered,
    Silent,
    /// The lookup or the handshake has failed.
    Unusable,
}

impl<'a> Call<'a> {
    pub(crate) fn new(pool: &'a Pool, deadline: Duration, attempt_timeout: Duration) -> Self {
        Self {
            pool,
            deadline: Instant::now() + deadline,
            attempt_timeout,
            backoff: Backoff::within_a_call(),
            notes: Vec::new(),
            stale: None,
            denied: None,
            retry_at: None,
            had_handshake_failure: false,
            had_other_failure: false,
        }
    }

    pub(crate) fn attempt_time(&self) -> AttemptTime {
        AttemptTime { timeout: self.attempt_timeout, deadline: self.deadline }
    }

    /// Records a failed attempt. A timeout doubles the next attempt's timeout.
    pub(crate) fn note(&mut self, peer: &Peer, failure: AttemptError) {
        if failure == AttemptError::Silent {
            self.attempt_timeout = self.attempt_timeout.saturating_mul(2);
        }
        if let AttemptError::Stale(stale) = &failure
            && self.stale.as_ref().is_none_or(|best| rank(stale) > rank(best))
        {
            self.stale = Some(stale.clone());
        }
        if let AttemptError::Final(error) = &failure
            && error.may_be_outdated()
        {
            self.denied = Some(error.clone());
        }
        if let AttemptError::Limited { wait, .. } = &failure {
            self.retry_no_earlier_than(Instant::now() + *wait);
        }
        if let AttemptError::Handshake { why } = failure {
            self.had_handshake_failure = true;
            self.write_down(Note { label: peer.label.clone(), why, contact: Contact::Unusable });
        } else {
            self.had_other_failure = true;
            let is_silent = matches!(
                failure,
                AttemptError::Unreachable { .. }
                    | AttemptError::Silent
                    | AttemptError::Ambiguous { is_broken: true, .. }
            );
            let contact = if is_silent { Contact::Silent } else { Contact::Answered };
            self.write_down(Note { label: peer.label.clone(), why: failure.why(), contact });
        }
    }

    /// Whether all attempts failed in the handshake, so that a retry cannot help.
    pub(crate) fn only_handshakes_failed(&self) -> bool {
        self.had_handshake_failure && !self.had_other_failure
    }

    fn retry_no_earlier_than(&mut self, at: Instant) {
        let now = Instant::now();
        self.retry_at =
            Some(self.retry_at.filter(|retry_at| *retry_at > now).map_or(at, |other| other.min(at)));
    }

    /// Whether a node denied the request and no other node knows the environment.
    pub(crate) fn is_denied(&self) -> bool {
        self.denied.is_some() && self.stale.is_none()
    }

    pub(crate) fn note_text(&mut self, label: &Arc<str>, why: String) {
        self.had_other_failure = true;
        self.write_down(Note { label: label.clone(), why, contact: Contact::Answered });
    }

    fn write_down(&mut self, note: Note) {
        if let Some(last) = self.notes.iter_mut().find(|last| last.label == note.label) {
            *last = note;
        } else {
            self.notes.push(note);
        }
    }

    pub(crate) fn note_unresolved(&mut self, unresolved: Vec<(crate::Endpoint, String)>) {
        for (endpoint, why) in unresolved {
            self.had_other_failure = true;
            self.write_down(Note { label: endpoint.to_string().into(), why, contact: Contact::Unusable });
        }
    }

    /// Whether the deadline leaves no time for another attempt.
    pub(crate) fn is_over(&self) -> bool {
        Instant::now() + MIN_ATTEMPT_TIME >= self.deadline
    }

    /// Waits before the next round; false when the deadline leaves no time for it.
    pub(crate) async fn pause(&mut self) -> bool {
        let until = Instant::now() + self.backoff.pause();
        self.wait_until(until).await
    }

    /// Waits for a retry-after time. Returns false at once if that would pass the deadline.
    pub(crate) async fn wait_out(&mut self, pause: Pause) -> bool {
        let until = pause.jittered_end(Instant::now());
        self.retry_no_earlier_than(pause.until);
        self.note_text(&pause.label, pause.why);
        self.wait_until(until).await
    }

    async fn wait_until(&self, until: Instant) -> bool {
        if until + MIN_ATTEMPT_TIME >= self.deadline {
            return false;
        }
        sleep_until(until).await;
        true
    }

    /// A lost quorum comes first and replaces the errors of sockets, because those are only its symptoms.
    pub(crate) fn summary(&self) -> String {
        let quorum = self.lost_quorum();
        let describe = |Note { label, why, contact }: &Note| match why.strip_prefix(Error::QUORUM_LOST) {
            Some(_) if quorum.is_some() => None,
            Some(own_view) => Some(format!("{label}: {own_view}")),
            None if quorum.is_some() && *contact == Contact::Silent => {
                Some(format!("{label} does not answer"))
            }
            None => Some(format!("{label}: {why}")),
        };
        let others = self.notes.iter().filter_map(describe).take(MAX_REPORTED_ENDPOINTS);
        quorum.map(str::to_owned).into_iter().chain(others).collect::<Vec<_>>().join("; ")
    }

    /// A node's report of a lost quorum, if the call has tried every node and none says otherwise. A node that is only
    /// cut off reports the same.
    fn lost_quorum(&self) -> Option<&str> {
        let names_quorum = |note: &Note| note.why.starts_with(Error::QUORUM_LOST);
        let report = self.notes.iter().find(|note| names_quorum(note))?;
        let has_tried_all =
            self.pool.peers().all(|peer| self.notes.iter().any(|note| note.label == peer.label));
        let is_disputed =
            self.notes.iter().any(|note| note.contact == Contact::Answered && !names_quorum(note));
        (has_tried_all && !is_disputed).then_some(&report.why)
    }

    /// The error of a read that no node answered.
    pub(crate) fn into_read_error(self) -> Error {
        let message = self.summary();
        match self.stale {
            Some(stale) => Error::Stale {
                message,
                version: stale.version,
                freshness: Box::new(stale.freshness.unwrap_or_default()),
            },
            None => self.denied.clone().unwrap_or_else(|| self.no_effect_error()),
        }
    }

    /// The error of a call that certainly had no effect.
    pub(crate) fn no_effect_error(&self) -> Error {
        let message = self.summary();
        let back_in = self.retry_at.map(|at| at.saturating_duration_since(Instant::now()));
        match back_in.filter(|wait| !wait.is_zero()) {
            Some(wait) => Error::Busy { message, retry_after: Some(wait) },
            None if self.only_handshakes_failed() => Error::Handshake { message },
            None => Error::Unavailable { message },
        }
    }
}

/// Orders by version, then by freshness.
fn rank(stale: &Stale) -> (u64, u64) {
    (stale.version, stale.freshness.as_ref().map_or(0, |freshness| freshness.fresh_as_of_ms))
}
