//! When those who were refused shall come back.
//!
//! Told the same moment, they come back as the wave they were. So each one refused gets the next place in a line that
//! moves as fast as the limit lets through: the line is as long as the drain is expected to take. Only its end is
//! kept, and the line shortens by itself as time passes. Within its place, and in a line too long to be true, the
//! moment is drawn by chance.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use governor::nanos::Nanos;

/// How far the refused are spread, and by which chance.
#[derive(Clone)]
pub struct Comeback {
    horizon: u64,
    random: Arc<dyn Fn() -> f64 + Send + Sync>,
}

impl fmt::Debug for Comeback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Comeback")
            .field("horizon", &Duration::from_nanos(self.horizon))
            .finish_non_exhaustive()
    }
}

/// Nobody is sent away for longer than a minute past the first free moment: a line that long is made of clients who
/// did not listen.
impl Default for Comeback {
    fn default() -> Self {
        Self::new(Duration::from_secs(60), fastrand::f64)
    }
}

impl Comeback {
    /// Spreads over at most `horizon` after the first free moment; an hour is the longest there is. `random` draws
    /// from 0 up to but not including 1.
    pub fn new(horizon: Duration, random: impl Fn() -> f64 + Send + Sync + 'static) -> Self {
        let horizon = horizon.min(Duration::from_secs(60 * 60));
        Self { horizon: horizon.as_nanos() as u64, random: Arc::new(random) }
    }

    /// A moment between the two, each as likely as any other: where nobody can say how long the line is.
    pub fn between(&self, shortest: Duration, longest: Duration) -> Duration {
        shortest + longest.saturating_sub(shortest).mul_f64((self.random)().clamp(0.0, 1.0))
    }

    /// How long from `now` until the next one in `line` may try. The first free moment is `earliest`; serving one
    /// takes `each`.
    pub(crate) fn next(&self, line: &Line, earliest: Nanos, each: Nanos, now: Nanos) -> Duration {
        let (earliest, each) = (earliest.as_u64(), each.as_u64());
        let latest = earliest.saturating_add(self.horizon);
        let end = |until: u64| until.max(earliest).saturating_add(each).min(latest);
        let before = line.0.fetch_update(Relaxed, Relaxed, |until| Some(end(until))).unwrap_or_default();
        let (from, to) = match before.max(earliest) {
            place if place.saturating_add(each) <= latest => {
                (place, place.saturating_add(each.max((place - earliest) / 8)).min(latest))
            }
            // Too long to be true: the second half of the line, since the first is taken.
            _ => (earliest + self.horizon / 2, latest),
        };
        let drawn = from as f64 + (self.random)().clamp(0.0, 1.0) * (to - from) as f64;
        Duration::from_nanos((drawn as u64).max(earliest).saturating_sub(now.as_u64()))
    }
}

/// The line of those who were refused: the moment at which the last of them has been served.
#[derive(Debug, Default)]
pub(crate) struct Line(AtomicU64);

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    fn told(refused: usize, each: u64, horizon: Duration) -> Vec<u64> {
        let mut rng = fastrand::Rng::with_seed(7);
        let chance: Vec<f64> = (0..refused).map(|_| rng.f64()).collect();
        let drawn = std::sync::atomic::AtomicUsize::new(0);
        let comeback = Comeback::new(horizon, move || chance[drawn.fetch_add(1, Relaxed)]);
        let line = Line::default();
        let now = Nanos::new(5 * SECOND);
        let delay = |_| comeback.next(&line, now + Nanos::new(each), Nanos::new(each), now).as_nanos() as u64;
        (0..refused).map(delay).collect()
    }

    #[test]
    fn a_herd_comes_back_at_the_rate_it_can_be_served() {
        let delays = told(20_000, SECOND / 1_000, Duration::from_secs(60));
        let mut per_second = [0; 24];
        delays.iter().for_each(|delay| per_second[(delay / SECOND) as usize] += 1);
        assert!(per_second.iter().all(|back| *back <= 1_300), "{per_second:?}");
        assert!(per_second[..18].iter().all(|back| *back >= 700), "{per_second:?}");
    }

    #[test]
    fn a_line_too_long_to_be_true_is_spread_over_its_second_half() {
        let delays = told(200_000, SECOND / 1_000, Duration::from_secs(20));
        let beyond = &delays[20_000..];
        assert!(beyond.iter().all(|delay| (10 * SECOND..=21 * SECOND).contains(delay)));
        let first_half = beyond.iter().filter(|delay| **delay < 15 * SECOND).count();
        assert!((first_half as f64 / beyond.len() as f64 - 0.5).abs() < 0.02, "{first_half}");
    }

    #[test]
    fn nobody_is_sent_back_before_the_first_free_moment_and_the_line_shortens_by_itself() {
        let comeback = Comeback::new(Duration::from_secs(60), || 0.0);
        let line = Line::default();
        let next = |now| comeback.next(&line, Nanos::new(now + 10), Nanos::new(10), Nanos::new(now));
        assert_eq!([next(0), next(0), next(0)].map(|delay| delay.as_nanos()), [10, 20, 30]);
        assert_eq!(next(20).as_nanos(), 20);
        assert_eq!(next(1_000).as_nanos(), 10);
    }
}
