//! The timeouts of the connections to one node. They grow after they expire, so that a slow link is not a dead one.

use std::time::Duration;

use meridian_link::MAX_PING_TIMEOUT;

/// For each step of opening a connection. Covers a round trip over a satellite, or one lost SYN (one second).
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);

/// A connection that has lasted this long proves that its pings had enough time.
const PROVEN_AFTER: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeouts {
    /// The timeout of pings in the client's options.
    usual_ping: Duration,
    ping: Duration,
    has_connect_expired: bool,
    has_stream_expired: bool,
    /// The slowest step of opening the last connection.
    round_trip: Duration,
}

impl Timeouts {
    pub(crate) fn new(ping: Duration) -> Self {
        Self {
            usual_ping: ping,
            ping,
            has_connect_expired: false,
            has_stream_expired: false,
            round_trip: Duration::ZERO,
        }
    }

    /// Grows a timeout for connecting. It doubles only once, because each trial of a lost node costs a call that long.
    pub(crate) fn for_connecting(&self, usual: Duration) -> Duration {
        if self.has_connect_expired { usual.saturating_mul(2) } else { usual }
    }

    /// The timeout of one step of connecting. A step is a round trip, so it gets at least the time of a ping.
    pub(crate) fn for_step(&self) -> Duration {
        self.for_connecting(CONNECT_TIMEOUT.max(self.usual_ping))
    }

    /// Grows a timeout for opening a stream, so that a stream opens even if its round trip exceeds the usual one.
    pub(crate) fn for_stream(&self, usual: Duration) -> Duration {
        if self.has_stream_expired { usual.saturating_mul(2) } else { usual }
    }

    pub(crate) fn tried_stream(&mut self, has_expired: bool) {
        self.has_stream_expired = has_expired;
    }

    pub(crate) fn round_trip(&self) -> Duration {
        self.round_trip
    }

    pub(crate) fn has_connect_expired(&self) -> bool {
        self.has_connect_expired
    }

    pub(crate) fn connect_expired(&mut self) {
        self.has_connect_expired = true;
    }

    /// Records the slowest step of opening a connection, and returns the timeout for the pings of that connection.
    pub(crate) fn connected(&mut self, round_trip: Duration) -> Duration {
        self.round_trip = round_trip;
        self.has_connect_expired &= round_trip > CONNECT_TIMEOUT / 2;
        self.ping = self.ping.max((2 * round_trip).min(MAX_PING_TIMEOUT));
        self.ping
    }

    /// Records the end of a connection of this age. The transport does not tell a stream whether a ping has expired.
    pub(crate) fn broke(&mut self, age: Duration) {
        let may_have_expired = (self.ping..PROVEN_AFTER).contains(&age);
        self.ping = if may_have_expired {
            self.ping.max((2 * self.ping).min(MAX_PING_TIMEOUT))
        } else {
            self.usual_ping
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn ping_timeout_doubles_until_a_connection_lasts() {
        let mut timeouts = Timeouts::new(ms(550));
        for expected_ms in [550, 1_100, 2_200, 4_000, 4_000] {
            let ping = timeouts.connected(ms(1));
            assert_eq!(ping, ms(expected_ms));
            timeouts.broke(ping + ms(350));
        }
        timeouts.broke(PROVEN_AFTER);
        assert_eq!(timeouts.connected(ms(1)), ms(550));
        timeouts.broke(ms(10));
        assert_eq!(timeouts.connected(ms(1)), ms(550), "no ping can have expired");
    }

    #[test]
    fn ping_timeout_fits_the_measured_round_trip() {
        for (usual_ms, round_trip_ms, expected_ms) in
            [(550, 190, 550), (550, 800, 1_600), (550, 2_900, 4_000), (9_000, 2_900, 9_000)]
        {
            assert_eq!(Timeouts::new(ms(usual_ms)).connected(ms(round_trip_ms)), ms(expected_ms));
        }
    }

    #[test]
    fn connect_timeout_stays_doubled_while_the_link_is_slow() {
        let mut timeouts = Timeouts::new(ms(550));
        timeouts.connect_expired();
        timeouts.connect_expired();
        timeouts.connected(ms(1_600));
        assert_eq!(timeouts.for_connecting(CONNECT_TIMEOUT), ms(3_000));
        timeouts.connected(ms(100));
        assert_eq!(timeouts.for_connecting(CONNECT_TIMEOUT), ms(1_500));
    }
}
