//! Decides when a packet arrives, or that it is dropped. Pure: the caller supplies time and randomness.

use std::time::{Duration, Instant};

use crate::random::Random;

/// The queue of a link with a bandwidth limit, about as deep as a router's.
const MAX_QUEUE_DELAY: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Quality {
    pub(crate) delay: Duration,
    /// The maximum extra delay. Packets stay in order.
    pub(crate) jitter: Duration,
    /// The probability of a loss, from 0 to 1.
    pub(crate) loss: f64,
    pub(crate) bytes_per_s: Option<u32>,
    pub(crate) is_cut: bool,
    pub(crate) max_packet_bytes: Option<usize>,
    /// Drops what is sent to a listening port, and passes the answers of one.
    pub(crate) hides_listeners: bool,
}

#[derive(Clone, Copy)]
pub(super) struct Packet {
    pub(super) bytes: usize,
    pub(super) is_for_listener: bool,
}

/// Packet counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) passed: u64,
    pub(crate) cut: u64,
    /// Dropped at random.
    pub(crate) lost: u64,
    /// Dropped because the queue was full.
    pub(crate) overflowed: u64,
}

pub(super) struct Link {
    pub(super) quality: Quality,
    pub(super) counts: Counts,
    random: Random,
    /// When the queue becomes empty.
    free_at: Option<Instant>,
    last_arrival: Option<Instant>,
}

impl Link {
    pub(super) fn new(quality: Quality, random: Random) -> Self {
        Self { quality, counts: Counts::default(), random, free_at: None, last_arrival: None }
    }

    /// Returns the arrival time, or `None` for a dropped packet.
    pub(super) fn send(
        &mut self,
        now: Instant,
        Packet { bytes, is_for_listener }: Packet,
    ) -> Option<Instant> {
        let Quality { delay, jitter, loss, bytes_per_s, is_cut, max_packet_bytes, hides_listeners } =
            self.quality;
        // Drawn for every packet, so that cuts do not shift the random sequence.
        let (luck, late) = (self.random.share(), self.random.share());
        if is_cut || max_packet_bytes.is_some_and(|max| bytes > max) || hides_listeners && is_for_listener {
            self.counts.cut += 1;
            return None;
        }
        if luck < loss {
            self.counts.lost += 1;
            return None;
        }
        let mut left = now;
        if let Some(bytes_per_s) = bytes_per_s {
            let begins = self.free_at.map_or(now, |free_at| free_at.max(now));
            if begins - now > MAX_QUEUE_DELAY {
                self.counts.overflowed += 1;
                return None;
            }
            left = begins + Duration::from_secs_f64(bytes as f64 / f64::from(bytes_per_s));
            self.free_at = Some(left);
        }
        let arrival = left + delay + jitter.mul_f64(late);
        let arrival = self.last_arrival.map_or(arrival, |last| last.max(arrival));
        self.last_arrival = Some(arrival);
        self.counts.passed += 1;
        Some(arrival)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn link(quality: Quality) -> Link {
        Link::new(quality, Random::new(7, 1))
    }

    fn packet(bytes: usize) -> Packet {
        Packet { bytes, is_for_listener: false }
    }

    #[test]
    fn filters_drop_only_their_packets() {
        let now = Instant::now();
        let mut link =
            link(Quality { max_packet_bytes: Some(1_400), hides_listeners: true, ..Quality::default() });
        assert_eq!(link.send(now, packet(1_400)), Some(now));
        assert_eq!(link.send(now, packet(1_401)), None);
        assert_eq!(link.send(now, Packet { bytes: 60, is_for_listener: true }), None);
    }

    #[test]
    fn cut_link_drops_until_healed() {
        let now = Instant::now();
        let mut link = link(Quality { is_cut: true, ..Quality::default() });
        assert_eq!(link.send(now, packet(100)), None);
        link.quality.is_cut = false;
        assert_eq!(link.send(now, packet(100)), Some(now));
        assert_eq!(link.counts, Counts { passed: 1, cut: 1, ..Counts::default() });
    }

    #[test]
    fn packets_take_their_time_and_stay_in_order() {
        let now = Instant::now();
        let (delay, jitter) = (Duration::from_millis(40), Duration::from_millis(10));
        let mut link = link(Quality { delay, jitter, ..Quality::default() });
        let arrivals: Vec<_> = (0..1_000).map(|_| link.send(now, packet(100)).unwrap() - now).collect();
        assert!(arrivals.is_sorted());
        assert!(arrivals.iter().all(|took| (delay..=delay + jitter).contains(took)));
        assert!(arrivals[0] < arrivals[999]);
    }

    #[test]
    fn loss_is_as_asked_and_repeats_with_the_seed() {
        let now = Instant::now();
        let lost = || {
            let mut link = link(Quality { loss: 0.1, ..Quality::default() });
            let mut lost = Vec::new();
            for index in 0..10_000 {
                if link.send(now, packet(100)).is_none() {
                    lost.push(index);
                }
            }
            lost
        };
        assert!((900..1_100).contains(&lost().len()), "{}", lost().len());
        assert_eq!(lost(), lost());
    }

    #[test]
    fn limited_link_queues_then_drops() {
        let now = Instant::now();
        let mut link = link(Quality { bytes_per_s: Some(10_000), ..Quality::default() });
        let arrivals: Vec<_> = (0..20).filter_map(|_| link.send(now, packet(1_000))).collect();
        assert_eq!(arrivals[0] - now, Duration::from_millis(100));
        assert_eq!(arrivals.len(), 6);
        assert_eq!(link.counts.overflowed, 14);
        assert!(link.send(now + Duration::from_secs(1), packet(1_000)).is_some());
    }
}
