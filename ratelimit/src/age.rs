//! The maximum age of streams and connections, which keeps a client from staying on one node forever.

use std::time::Duration;

/// The random fraction of a lifetime. Clients that connected together must not reconnect together.
pub const JITTER: f64 = 0.25;

/// Draws a lifetime between `max * (1 - JITTER)` and `max`.
pub fn draw(max: Duration) -> Duration {
    max.mul_f64(1.0 - JITTER * fastrand::f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lifetimes_spread_over_the_last_quarter() {
        let mut seconds = [(); 10_000].map(|()| draw(Duration::from_secs(100)).as_secs());
        seconds.sort_unstable();
        assert!(matches!(seconds, [75, .., 99 | 100]));
    }
}
