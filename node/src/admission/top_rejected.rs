//! Whom this node refuses most, over the last seconds.
//!
//! Counted in a sketch of fixed size: whoever is refused seldom falls out of it first, and those at the top are right. Only
//! refusals pay for it.

use std::time::{Duration, Instant};

use datasketches::frequencies::{ErrorType, FrequentItemsSketch};
use meridian_model::{KeyId, Name};
use meridian_proto::raft::RefusedOften;
use meridian_proto::raft::refused_often::Who as Told;
use meridian_ratelimit::Peer;
use parking_lot::{Mutex, MutexGuard};

/// Places of the sketch; three quarters of them are used.
const PLACES: usize = 256;

/// What is told is of the last one to two of these.
const WINDOW: Duration = Duration::from_secs(5);

/// How many are told.
const SHOWN: usize = 10;

/// Somebody who has a limit.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Who {
    Peer(Peer),
    Project(Name),
    Key(KeyId),
}

/// Those who were refused.
#[derive(Debug)]
pub(super) struct RefusedMost(Mutex<Windows>);

#[derive(Debug)]
struct Windows {
    began: Instant,
    now: FrequentItemsSketch<Who>,
    before: FrequentItemsSketch<Who>,
}

impl RefusedMost {
    pub(super) fn new(now: Instant) -> Self {
        Self(Mutex::new(Windows { began: now, now: sketch(), before: sketch() }))
    }

    pub(super) fn note(&self, who: Who, now: Instant) {
        self.at(now).now.update(who);
    }

    /// The most refused first.
    pub(super) fn most(&self, now: Instant) -> Vec<RefusedOften> {
        let (all, span) = {
            let windows = self.at(now);
            let mut all = windows.before.clone();
            all.merge(&windows.now);
            (all, WINDOW + now.saturating_duration_since(windows.began))
        };
        let rows = all.frequent_items(ErrorType::NoFalsePositives).into_iter().take(SHOWN);
        let often = rows.map(|row| RefusedOften {
            who: Some(match row.item() {
                Who::Peer(peer) => Told::Peer(peer.to_string()),
                Who::Project(name) => Told::Project(name.to_string()),
                Who::Key(id) => Told::Key(id.to_string()),
            }),
            per_second: row.lower_bound() as f64 / span.as_secs_f64(),
        });
        often.collect()
    }

    /// The windows as they are by now.
    fn at(&self, now: Instant) -> MutexGuard<'_, Windows> {
        let mut windows = self.0.lock();
        let passed = now.saturating_duration_since(windows.began);
        if passed >= WINDOW {
            let last = std::mem::replace(&mut windows.now, sketch());
            windows.before = if passed < 2 * WINDOW { last } else { sketch() };
            windows.began = now;
        }
        windows
    }
}

fn sketch() -> FrequentItemsSketch<Who> {
    FrequentItemsSketch::new(PLACES).expect("a power of two, and not a small one")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_loudest_are_told_among_a_hundred_thousand_and_forgotten_when_they_stop() {
        let began = Instant::now();
        let refused = RefusedMost::new(began);
        let project = Who::Project("shop".parse().unwrap());
        for stranger in 0..100_000_u32 {
            refused.note(Who::Peer(Peer::V4(stranger.to_be_bytes())), began);
            if stranger % 4 == 0 {
                refused.note(project.clone(), began);
            }
        }
        let at = |ms| refused.most(began + Duration::from_millis(ms));
        assert_eq!(at(0)[0].who, Some(Told::Project("shop".to_owned())));
        assert!((4_000.0..=5_000.0).contains(&at(0)[0].per_second), "{:?}", at(0)[0]);
        assert!(at(0).len() <= SHOWN);
        assert_eq!(at(5_000)[0].who, Some(Told::Project("shop".to_owned())));
        assert_eq!(at(10_001), []);
    }
}
