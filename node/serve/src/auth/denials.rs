//! Counts and logs denied requests, without their secrets.

use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelValue;
use prometheus_client::registry::Registry;

use crate::observability::metrics::{CounterBy, show};

/// The reason for a denial. Variant names are metric labels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub enum Reason {
    NoCredential,
    /// The credential never existed, expired, or was revoked.
    Unknown,
    /// The operator needs a higher role.
    Role,
    /// The credential is for other projects or another environment.
    Scope,
    /// This node is not ready, and cannot tell.
    NotReady,
    /// The credential was revoked or expired during a stream.
    Revoked,
}

impl Reason {
    const ALL: [Self; 6] =
        [Self::NoCredential, Self::Unknown, Self::Role, Self::Scope, Self::NotReady, Self::Revoked];
}

#[derive(Clone, Debug)]
pub struct Denials {
    counted: CounterBy<Reason>,
    lines: Arc<Mutex<LogLimiter>>,
}

impl Denials {
    pub fn register(registry: &mut Registry) -> Self {
        let counted = CounterBy::default();
        show(&counted, Reason::ALL.map(|reason| [("reason", reason)]));
        registry.register(
            "meridian_auth_denied",
            "Requests denied for a missing credential or permission, by reason",
            counted.clone(),
        );
        Self { counted, lines: Arc::default() }
    }

    /// Counts a denial, and logs it within the rate limit. `who` names an operator.
    pub fn note(&self, reason: Reason, origin: Option<SocketAddr>, who: Option<&dyn Display>) {
        self.counted.get_or_create(&[("reason", reason)]).inc();
        // A starting node logs its state once, not for each client.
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

/// Limits the rate of log lines.
#[derive(Debug, Default)]
struct LogLimiter {
    second: Option<Instant>,
    written: u32,
    unsaid: u64,
}

/// Further denials are only counted, so that a flood cannot fill the disk.
const MAX_LINES_PER_S: u32 = 5;

impl LogLimiter {
    /// Whether a line may be written now, and how many were left out before it.
    fn take(&mut self, now: Instant) -> Option<u64> {
        if self.second.is_none_or(|began| now.duration_since(began) >= Duration::from_secs(1)) {
            (self.second, self.written) = (Some(now), 0);
        }
        if self.written == MAX_LINES_PER_S {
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
    fn denial_flood_is_counted_and_logged_at_limited_rate() {
        let mut registry = Registry::default();
        let denials = Denials::register(&mut registry);
        for _ in 0..1_000 {
            denials.note(Reason::Unknown, None, None);
        }
        assert_eq!(denials.counted.get_or_create(&[("reason", Reason::Unknown)]).get(), 1_000);

        let (mut lines, began) = (LogLimiter::default(), Instant::now());
        let at = |ms| began + Duration::from_millis(ms);
        let said: Vec<_> = (0..10).map(|ms| lines.take(at(ms)).is_some()).collect();
        assert_eq!(said, [true, true, true, true, true, false, false, false, false, false]);
        assert_eq!(lines.take(at(999)), None);
        assert_eq!((lines.take(at(1_000)), lines.take(at(1_001))), (Some(6), Some(0)));
    }
}
