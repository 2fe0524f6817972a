//! Honours the retry-after of nodes that refuse load.
//!
//! The client skips a node for the time that it gives, and asks the others meanwhile, because each node counts quotas by
//! itself. Jitter only ever lengthens a pause.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;
use tonic::Status;
use tonic_types::StatusExt as _;

use crate::sync::lock;
use crate::{Endpoint, Options};

/// Meridian's domain in [`tonic_types::ErrorInfo`].
pub(crate) const DOMAIN: &str = "meridian";

/// gRPC's standard retry-after header. A negative value forbids a retry.
const PUSHBACK_MS: &str = "grpc-retry-pushback-ms";

const DEFAULT_WAIT: Duration = Duration::from_secs(1);

/// Prevents a busy loop when a node asks for no pause.
const MIN_WAIT: Duration = Duration::from_millis(20);

/// Caps the jitter, which is up to a quarter of the wait.
const MAX_JITTER: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pause {
    pub(crate) until: Instant,
    /// The node that asked for the pause.
    pub(crate) endpoint: Endpoint,
    pub(crate) label: Arc<str>,
    pub(crate) why: String,
}

impl Pause {
    /// The end of the pause, plus jitter.
    pub(crate) fn jittered_end(&self, now: Instant) -> Instant {
        let wait = self.until.saturating_duration_since(now);
        self.until + (wait / 4).min(MAX_JITTER).mul_f64(fastrand::f64())
    }
}

/// Parses the retry-after of a status; `None` if the refusal is final.
pub(crate) fn retry_after(status: &Status) -> Option<Duration> {
    let pushback = match status.metadata().get(PUSHBACK_MS) {
        // A negative or malformed value forbids a retry.
        Some(ms) => Some(Duration::from_millis(ms.to_str().ok()?.parse().ok()?)),
        None => None,
    };
    let reported = status.get_details_retry_info().and_then(|info| info.retry_delay).max(pushback);
    let info = status.get_details_error_info().filter(|info| info.domain == DOMAIN);
    let is_limit = info.is_some_and(|info| info.reason.starts_with("LIMIT_"));
    let wait = reported.or(is_limit.then_some(DEFAULT_WAIT))?;
    Some(wait.clamp(MIN_WAIT, Options::MAX_DEADLINE))
}

/// The pause of one node.
#[derive(Default)]
pub(crate) struct Throttle(Mutex<Option<Pause>>);

impl Throttle {
    /// Starts a pause, unless a longer one is in force.
    pub(crate) fn extend(&self, pause: Pause) {
        let mut held = lock(&self.0);
        if held.as_ref().is_none_or(|held| held.until < pause.until) {
            *held = Some(pause);
        }
    }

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
    fn retry_after_parses_wait() {
        for (reason, delay_ms, pushback, expected) in [
            ("meridian LIMIT_KEY", Some(700), None, Some(700)),
            ("meridian LIMIT_PROJECT", None, Some("30"), Some(30)),
            ("meridian LIMIT_TOTAL", Some(700), Some("30"), Some(700)),
            ("meridian LIMIT_PRESSURE", Some(30), Some("700"), Some(700)),
            ("meridian LIMIT_OF_A_LATER_VERSION", Some(0), None, Some(20)),
            ("meridian LIMIT_PEER", None, None, Some(1_000)),
            ("elsewhere LIMIT_KEY", Some(50), None, Some(50)),
            ("", None, Some("18446744073709551615"), Some(24 * 3_600_000)),
            ("meridian LIMIT_KEY", Some(5), Some("-1"), None),
            ("meridian LIMIT_KEY", Some(5), Some("soon"), None),
            ("meridian DISK_FULL", None, None, None),
            ("", None, None, None),
        ] {
            let found = retry_after(&status(reason, delay_ms, pushback)).map(|wait| wait.as_millis());
            assert_eq!(found, expected, "{reason} {delay_ms:?} {pushback:?}");
        }
    }

    fn pause(until: Instant) -> Pause {
        Pause { until, endpoint: "a:1".parse().unwrap(), label: "a:1".into(), why: "full".to_owned() }
    }

    #[test]
    fn throttle_keeps_longest_pause() {
        let (throttle, now) = (Throttle::default(), Instant::now());
        let after = |ms| now + Duration::from_millis(ms);
        assert!(throttle.is_open(now) && throttle.pause(now).is_none());
        throttle.extend(pause(after(200)));
        throttle.extend(pause(after(100)));
        assert_eq!(throttle.pause(after(150)), Some(pause(after(200))));
        assert!(!throttle.is_open(after(199)) && throttle.is_open(after(200)));
        assert_eq!(throttle.pause(after(200)), None);
    }

    #[test]
    fn pause_jitter_only_lengthens() {
        let now = Instant::now();
        let pause = pause(now + Duration::from_secs(2));
        let times: Vec<_> = (0..100).map(|_| pause.jittered_end(now)).collect();
        let bounds = pause.until..=pause.until + Duration::from_millis(500);
        assert!(times.iter().all(|time| bounds.contains(time)));
        assert!(times.iter().any(|time| *time != times[0]));
    }
}
