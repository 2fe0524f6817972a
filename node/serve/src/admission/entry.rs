//! Charges a request to the limits, as soon as the node knows its sender.
//!
//! A route charges a valid key before it does any work. Every other request is charged as one without a key: before
//! the node asks the leader about its credential, or else by [`Admission::finish`].

use std::net::IpAddr;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use meridian_model::{EnvironmentRef, KeyId, Name};
use meridian_ratelimit::request::{Purpose, Request};
use meridian_ratelimit::{Limit, LimitError, Peer, Turn};
use meridian_replication::failpoint::planted;

use super::{Admission, Class};
use crate::auth::{Holder, Reason};

/// The node serves a valid credential at any rate of its address, so only this delay keeps guessing slow. Like any slow
/// request, a delayed one holds a place of its connection.
const GUESS_DELAY: Duration = Duration::from_secs(1);

pub(crate) type Sender<'a> = meridian_ratelimit::request::Sender<'a, Name, KeyId>;

/// A request on its way through admission.
#[derive(Debug)]
pub struct Entry {
    pub(crate) peer: Peer,
    pub(crate) class: Class,
    /// Set by the first charge, also by one that is refused.
    turn: OnceLock<Turn>,
    lacks_valid_key: AtomicBool,
}

impl Entry {
    pub fn new(from: IpAddr, class: Class) -> Self {
        Self { peer: from.into(), class, turn: OnceLock::new(), lacks_valid_key: AtomicBool::new(false) }
    }

    /// [`Admission::finish`] counts the denial, because a limit may still refuse the request.
    pub(crate) fn deny(&self, reason: Reason) {
        self.lacks_valid_key.store(matches!(reason, Reason::NoCredential | Reason::Unknown), Relaxed);
    }
}

/// The decision about a request, which takes effect after a delay.
#[derive(Debug)]
#[must_use]
pub(crate) struct Verdict {
    pub(crate) delay: Duration,
    pub(crate) result: Result<(), LimitError>,
}

impl Verdict {
    pub(crate) const ADMITTED: Self = Self { delay: Duration::ZERO, result: Ok(()) };

    pub(crate) async fn wait(self) -> Result<(), LimitError> {
        if !self.delay.is_zero() {
            // Boxed, so that a request that does not wait has a small future.
            Box::pin(tokio::time::sleep(self.delay)).await;
        }
        self.result
    }
}

pub(crate) fn sender<'a>(at: &'a EnvironmentRef, holder: &Holder) -> Sender<'a> {
    Sender::Key {
        project: &at.project,
        environment: &at.environment,
        key: holder.hash().id(),
        is_public: matches!(holder, Holder::PublicKey(_)),
    }
}

impl Admission {
    pub(crate) fn charge(&self, entry: &Entry, sender: Sender<'_>, purpose: Purpose) -> Verdict {
        let load = self.0.shedder.load(entry.class);
        let request = Request { peer: entry.peer, sender, purpose, load };
        let decision =
            if planted("ignore-limits") { Ok(Turn::default()) } else { self.0.limits.admit(&request) };
        let verdict = match &decision {
            Ok(turn) => Verdict { delay: turn.wait, result: Ok(()) },
            Err(refused) => self.refuse(entry, &request.sender, *refused),
        };
        _ = entry.turn.set(decision.unwrap_or_default());
        verdict
    }

    /// Charges a request as one without a valid key, unless it is charged already.
    pub(crate) fn charge_keyless(&self, entry: &Entry) -> Verdict {
        match entry.turn.get() {
            Some(_) => Verdict::ADMITTED,
            None => self.charge(entry, Sender::Keyless, Purpose::Other),
        }
    }

    /// Ends each request. A refusal replaces its response.
    pub(crate) fn finish(&self, entry: &Entry, response_bytes: u64) -> Verdict {
        if let Some(turn) = entry.turn.get() {
            self.0.limits.weigh(turn, response_bytes);
        }
        let verdict = self.charge_keyless(entry);
        if entry.lacks_valid_key.load(Relaxed) && verdict.result.is_ok() {
            self.0.traffic.denied(entry.peer);
        }
        verdict
    }

    #[cold]
    fn refuse(&self, entry: &Entry, sender: &Sender<'_>, refused: LimitError) -> Verdict {
        if refused.limit == Limit::Pressure {
            self.0.shedder.count(entry.class);
        }
        // `Access::charge` counts the requests with a key.
        if matches!(sender, Sender::Keyless | Sender::Probe) {
            self.0.traffic.refused_without_key(entry.peer, &refused);
        }
        let delay = if matches!(sender, Sender::Keyless) { GUESS_DELAY } else { Duration::ZERO };
        Verdict { delay, result: Err(refused) }
    }
}
