//! Tracks the most rejected peers, projects and keys of the last seconds in a heavy-hitters sketch of fixed
//! size. Only rejections update it.

use std::time::{Duration, Instant};

use datasketches::frequencies::{ErrorType, FrequentItemsSketch};
use meridian_model::{KeyId, Name};
use meridian_proto::raft::RefusedOften;
use meridian_proto::raft::refused_often::Who;
use meridian_ratelimit::Peer;
use parking_lot::{Mutex, MutexGuard};

/// The sketch uses three quarters of these.
const SKETCH_SLOTS: usize = 256;

/// A report covers the last one or two windows.
const WINDOW: Duration = Duration::from_secs(5);

const MAX_REPORTED: usize = 10;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Subject {
    Peer(Peer),
    Project(Name),
    Key(KeyId),
}

#[derive(Debug)]
pub(super) struct TopRejected(Mutex<Windows>);

#[derive(Debug)]
struct Windows {
    began: Instant,
    now: FrequentItemsSketch<Subject>,
    before: FrequentItemsSketch<Subject>,
}

impl TopRejected {
    pub(super) fn new(now: Instant) -> Self {
        Self(Mutex::new(Windows { began: now, now: sketch(), before: sketch() }))
    }

    pub(super) fn note(&self, subject: Subject, now: Instant) {
        self.at(now).now.update(subject);
    }

    /// In descending order.
    pub(super) fn top(&self, now: Instant) -> Vec<RefusedOften> {
        let (all, span) = {
            let windows = self.at(now);
            let mut all = windows.before.clone();
            all.merge(&windows.now);
            (all, WINDOW + now.saturating_duration_since(windows.began))
        };
        let rows = all.frequent_items(ErrorType::NoFalsePositives).into_iter().take(MAX_REPORTED);
        let often = rows.map(|row| RefusedOften {
            who: Some(match row.item() {
                Subject::Peer(peer) => Who::Peer(peer.to_string()),
                Subject::Project(name) => Who::Project(name.to_string()),
                Subject::Key(id) => Who::Key(id.to_string()),
            }),
            per_second: row.lower_bound() as f64 / span.as_secs_f64(),
        });
        often.collect()
    }

    /// Rotates the windows if they are due.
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

fn sketch() -> FrequentItemsSketch<Subject> {
    FrequentItemsSketch::new(SKETCH_SLOTS).expect("a power of two, and not a small one")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn top_rejected_finds_heavy_hitter_and_expires_it() {
        let began = Instant::now();
        let refused = TopRejected::new(began);
        let project = Subject::Project("shop".parse().unwrap());
        for client in 0..100_000_u32 {
            refused.note(Subject::Peer(Peer::V4(client.to_be_bytes())), began);
            if client % 4 == 0 {
                refused.note(project.clone(), began);
            }
        }
        let at = |ms| refused.top(began + Duration::from_millis(ms));
        assert_eq!(at(0)[0].who, Some(Who::Project("shop".to_owned())));
        assert!((4_000.0..=5_000.0).contains(&at(0)[0].per_second), "{:?}", at(0)[0]);
        assert!(at(0).len() <= MAX_REPORTED);
        assert_eq!(at(5_000)[0].who, Some(Who::Project("shop".to_owned())));
        assert_eq!(at(10_001), []);
    }
}
