//! Who was turned away, for the log and for `/metrics`. Never says with which secret.

use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

use crate::observability::metrics::show;

/// Why somebody was turned away.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub enum Reason {
    /// There was none.
    NoCredential,
    /// Nobody here has such a credential: never, or not any more.
    Unknown,
    /// It is an operator's, who would need a higher role.
    Role,
    /// It is for other projects or another environment.
    Scope,
    /// This node is not ready, and cannot tell.
    NotReady,
    /// It was revoked, or expired, while a stream was open with it.
    Revoked,
}

impl Reason {
    const ALL: [Self; 6] =
        [Self::NoCredential, Self::Unknown, Self::Role, Self::Scope, Self::NotReady, Self::Revoked];
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Labels {
    reason: Reason,
}

/// Counts and logs. Cheap to clone; all clones are one.
#[derive(Clone, Debug)]
pub struct Denials {
    counted: Family<Labels, Counter>,
    lines: Arc<Mutex<Lines>>,
}

impl Denials {
    /// Makes the counters and shows them in `registry`.
    pub fn register(registry: &mut Registry) -> Self {
        let counted = Family::<Labels, Counter>::default();
        show(&counted, Reason::ALL.map(|reason| Labels { reason }));
        registry.register(
            "meridian_auth_denied",
            "Requests turned away for want of a credential or a right, by reason",
            counted.clone(),
        );
        Self { counted, lines: Arc::default() }
    }

    /// Counts one, and logs it unless there were many lately. `who` is known of operators only.
    pub fn note(&self, reason: Reason, origin: Option<SocketAddr>, who: Option<&dyn Display>) {
        self.counted.get_or_create(&Labels { reason }).inc();
        // A node that starts says so elsewhere, and not once for each client.
        if reason == Reason::NotReady {
            return;
        }
        let allowed = self.lines.lock().take(Instant::now());
        if let Some(unsaid) = allowed {
            let origin = origin.map(tracing::field::display);
            let who = who.map(tracing::field::display);
            tracing::warn!(?reason, origin, who, unsaid, "denied");
        }
    }
}

/// How many lines may still be written in this second.
#[derive(Debug, Default)]
struct Lines {
    second: Option<Instant>,
    written: u32,
    unsaid: u64,
}

/// Denials that are logged in a second. A flood is counted and not written: a disk full of it would be worse.
const LINES_PER_S: u32 = 5;

impl Lines {
    /// Whether a line may be written now, and how many were left out before it.
    fn take(&mut self, now: Instant) -> Option<u64> {
        if self.second.is_none_or(|began| now.duration_since(began) >= Duration::from_secs(1)) {
            (self.second, self.written) = (Some(now), 0);
        }
        if self.written == LINES_PER_S {
            self.unsaid += 1;
            return None;
        }
        self.written += 1;
        Some(std::mem::take(&mut self.unsaid))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_counted_and_said_once() {
        let mut registry = Registry::default();
        let denials = Denials::register(&mut registry);
        for _ in 0..1_000 {
            denials.note(Reason::Unknown, None, None);
        }
        assert_eq!(denials.counted.get_or_create(&Labels { reason: Reason::Unknown }).get(), 1_000);

        let (mut lines, began) = (Lines::default(), Instant::now());
        let at = |ms| began + Duration::from_millis(ms);
        let said: Vec<_> = (0..10).map(|ms| lines.take(at(ms)).is_some()).collect();
        assert_eq!(said, [true, true, true, true, true, false, false, false, false, false]);
        assert_eq!(lines.take(at(999)), None);
        assert_eq!((lines.take(at(1_000)), lines.take(at(1_001))), (Some(6), Some(0)));
    }
}
