//! Refusals of nodes that limit their load: how long to stay away, and whom from.
//!
//! A node that has no room is left alone for as long as it says, and others are asked. A project or a key that has used
//! up what it may ask for would hear the same everywhere, and what it asks elsewhere would come out of the same
//! allowance: all of this client waits. Nobody comes back earlier than told; what waits for the same moment comes back
//! spread out after it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;
use tonic::Status;
use tonic_types::StatusExt as _;

use crate::sync::lock;
use crate::{Endpoint, Options};

/// Of the reasons in [`tonic_types::ErrorInfo`] that are ours.
pub(crate) const DOMAIN: &str = "meridian";

/// gRPC's own way to say when to come back. Negative: not at all.
const PUSHBACK_MS: &str = "grpc-retry-pushback-ms";

/// Where a node says that it limits its load, and not for how long.
const UNSAID: Duration = Duration::from_secs(1);

/// Nobody comes back at once, whatever a node says.
const SHORTEST: Duration = Duration::from_millis(20);

/// Those who were told the same moment come within a quarter of the wait after it, and within this.
const LONGEST_SPREAD: Duration = Duration::from_secs(1);

/// Who has no room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The node that said so.
    Node,
    /// What this client asks with, its project or its key.
    Client,
}

/// What a node said.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Limited {
    pub(crate) scope: Scope,
    pub(crate) wait: Duration,
}

/// A time to stay away, and what was said.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pause {
    pub(crate) until: Instant,
    /// Who said so.
    pub(crate) endpoint: Endpoint,
    /// As errors name it.
    pub(crate) label: Arc<str>,
    pub(crate) why: String,
}

impl Pause {
    /// When one of those who wait for its end is to go on.
    pub(crate) fn spread(&self, now: Instant) -> Instant {
        let wait = self.until.saturating_duration_since(now);
        self.until + (wait / 4).min(LONGEST_SPREAD).mul_f64(fastrand::f64())
    }
}

/// What a node says with a status that is about its load; `None` if the refusal is final as far as the node says.
pub(crate) fn limited(status: &Status) -> Option<Limited> {
    let pushback = match status.metadata().get(PUSHBACK_MS) {
        // Not a number from 0 on: the caller is told not to come back.
        Some(ms) => Some(Duration::from_millis(ms.to_str().ok()?.parse().ok()?)),
        None => None,
    };
    let told = status.get_details_retry_info().and_then(|info| info.retry_delay).max(pushback);
    let info = status.get_details_error_info().filter(|info| info.domain == DOMAIN);
    let reason = info.as_ref().map(|info| info.reason.as_str()).filter(|reason| reason.starts_with("LIMIT_"));
    if told.is_none() && reason.is_none() {
        return None;
    }
    let scope = match reason {
        Some("LIMIT_PROJECT" | "LIMIT_KEY") => Scope::Client,
        _ => Scope::Node,
    };
    Some(Limited { scope, wait: told.unwrap_or(UNSAID).clamp(SHORTEST, Options::MAX_DEADLINE) })
}

/// The pause of a whole client, or of one node.
#[derive(Default)]
pub(crate) struct Gate(Mutex<Option<Pause>>);

impl Gate {
    /// Stays shut for this pause at least.
    pub(crate) fn shut(&self, pause: Pause) {
        let mut held = lock(&self.0);
        if held.as_ref().is_none_or(|held| held.until < pause.until) {
            *held = Some(pause);
        }
    }

    /// Why and until when it is shut; `None` if it is open.
    pub(crate) fn pause(&self, now: Instant) -> Option<Pause> {
        lock(&self.0).clone().filter(|pause| pause.until > now)
    }

    pub(crate) fn is_open(&self, now: Instant) -> bool {
        lock(&self.0).as_ref().is_none_or(|pause| pause.until <= now)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use tonic::Code;
    use tonic_types::ErrorDetails;

    use super::*;

    fn status(reason: &str, delay_ms: Option<u64>, pushback: Option<&str>) -> Status {
        let mut details = ErrorDetails::new();
        if let Some(ms) = delay_ms {
            details.set_retry_info(Some(Duration::from_millis(ms)));
        }
        if let Some((domain, reason)) = reason.split_once(' ') {
            details.set_error_info(reason, domain, std::collections::HashMap::new());
        }
        let mut status = Status::with_error_details(Code::ResourceExhausted, "no", details);
        if let Some(ms) = pushback {
            status.metadata_mut().insert(PUSHBACK_MS, ms.parse().unwrap());
        }
        status
    }

    #[test]
    fn each_reason_says_whom_to_leave_alone_and_for_how_long() {
        let client = |ms| Some((Scope::Client, ms));
        let node = |ms| Some((Scope::Node, ms));
        for (reason, delay_ms, pushback, expected) in [
            ("meridian LIMIT_KEY", Some(700), None, client(700)),
            ("meridian LIMIT_PROJECT", None, Some("30"), client(30)),
            ("meridian LIMIT_TOTAL", Some(700), Some("30"), node(700)),
            ("meridian LIMIT_PRESSURE", Some(30), Some("700"), node(700)),
            ("meridian LIMIT_OF_A_LATER_VERSION", Some(0), None, node(20)),
            ("meridian LIMIT_PEER", None, None, node(1_000)),
            ("elsewhere LIMIT_KEY", Some(50), None, node(50)),
            ("", None, Some("18446744073709551615"), node(24 * 3_600_000)),
            ("meridian LIMIT_KEY", Some(5), Some("-1"), None),
            ("meridian LIMIT_KEY", Some(5), Some("soon"), None),
            ("meridian DISK_FULL", None, None, None),
            ("", None, None, None),
        ] {
            let found = limited(&status(reason, delay_ms, pushback));
            let found = found.map(|limited| (limited.scope, limited.wait.as_millis() as u64));
            assert_eq!(found, expected, "{reason} {delay_ms:?} {pushback:?}");
        }
    }

    fn pause(until: Instant) -> Pause {
        Pause { until, endpoint: "a:1".parse().unwrap(), label: "a:1".into(), why: "full".to_owned() }
    }

    #[test]
    fn a_gate_is_shut_until_the_latest_time_it_was_told() {
        let (gate, now) = (Gate::default(), Instant::now());
        let after = |ms| now + Duration::from_millis(ms);
        assert!(gate.is_open(now) && gate.pause(now).is_none());
        gate.shut(pause(after(200)));
        gate.shut(pause(after(100)));
        assert_eq!(gate.pause(after(150)), Some(pause(after(200))));
        assert!(!gate.is_open(after(199)) && gate.is_open(after(200)));
        assert_eq!(gate.pause(after(200)), None);
    }

    #[test]
    fn nobody_goes_on_before_the_end_and_not_all_at_once() {
        let now = Instant::now();
        let pause = pause(now + Duration::from_secs(2));
        let times: Vec<_> = (0..100).map(|_| pause.spread(now)).collect();
        let bounds = pause.until..=pause.until + Duration::from_millis(500);
        assert!(times.iter().all(|time| bounds.contains(time)));
        assert!(times.iter().any(|time| *time != times[0]));
    }
}
