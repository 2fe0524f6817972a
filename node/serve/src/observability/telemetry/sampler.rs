//! Samples the first requests of each project and method in every quarter hour, across the cluster.
//!
//! Small projects thus appear in traces, and large ones cost no more. Nodes exchange their counts. A
//! partitioned node counts alone, and so samples more.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

const WINDOW_MS: u64 = 15 * 60 * 1_000;

/// Three methods of 20,000 projects, in about 2 MB. Requests of further kinds never count as first.
const MAX_KINDS: usize = 65_536;

const SHARDS: usize = 16;

/// Further kinds wait for the next message.
const MAX_GOSSIP_KINDS: usize = 4_096;

/// A hash of project and method. It may differ between versions, whose nodes then count separately.
pub(super) type Kind = u64;

pub(super) fn kind(project: &str, method: &str) -> Kind {
    let mut hasher = DefaultHasher::new();
    (project, method).hash(&mut hasher);
    hasher.finish()
}

#[derive(Debug)]
pub(super) struct Sampler {
    /// The number of requests to sample of each kind.
    first: u8,
    window: AtomicU64,
    shards: [Mutex<Shard>; SHARDS],
}

#[derive(Debug, Default)]
struct Shard {
    window: u64,
    counts: HashMap<Kind, Count>,
    /// Kinds whose counts changed since the last message.
    unsent: Vec<Kind>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Count {
    own: u8,
    /// The highest count of another node. A sum would count repeated messages twice.
    others: u8,
    is_unsent: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) window: u64,
    pub(super) kinds: Vec<Kind>,
    /// One for each kind.
    pub(super) counts: Vec<u8>,
}

impl Sampler {
    pub(super) fn new(first: u8) -> Self {
        Self { first, window: AtomicU64::new(0), shards: Default::default() }
    }

    /// Whether this request is one of the first of its kind. Counts it if it is.
    pub(super) fn is_first(&self, kind: Kind) -> bool {
        let mut shard = self.shard(kind);
        let Shard { counts, unsent, .. } = &mut *shard;
        if counts.len() >= MAX_KINDS / SHARDS && !counts.contains_key(&kind) {
            return false;
        }
        let count = counts.entry(kind).or_default();
        if count.own.saturating_add(count.others) >= self.first {
            return false;
        }
        count.own += 1;
        if !std::mem::replace(&mut count.is_unsent, true) {
            unsent.push(kind);
        }
        true
    }

    /// Sets the quarter hour. A change discards all counts.
    pub(super) fn set_window(&self, window: u64) {
        self.window.store(window, Ordering::Relaxed);
    }

    /// Returns the counts that changed since the last call.
    pub(super) fn take_changes(&self) -> Counts {
        let mut reported = Counts { window: self.window.load(Ordering::Relaxed), ..Counts::default() };
        for shard in &self.shards {
            let mut shard = self.open(shard);
            let Shard { counts, unsent, .. } = &mut *shard;
            let fitting = unsent.len().min(MAX_GOSSIP_KINDS - reported.kinds.len());
            for kind in unsent.drain(..fitting) {
                if let Some(count) = counts.get_mut(&kind) {
                    count.is_unsent = false;
                    reported.kinds.push(kind);
                    reported.counts.push(count.own);
                }
            }
        }
        reported
    }

    /// Merges another node's counts, if they are of the same quarter hour.
    pub(super) fn merge(&self, reported: &Counts) {
        if reported.window != self.window.load(Ordering::Relaxed) {
            return;
        }
        for (&kind, &reported) in reported.kinds.iter().zip(&reported.counts).take(MAX_GOSSIP_KINDS) {
            let mut shard = self.shard(kind);
            if shard.counts.len() < MAX_KINDS / SHARDS || shard.counts.contains_key(&kind) {
                let count = shard.counts.entry(kind).or_default();
                count.others = count.others.max(reported);
            }
        }
    }

    fn shard(&self, kind: Kind) -> MutexGuard<'_, Shard> {
        self.open(&self.shards[(kind % SHARDS as u64) as usize])
    }

    fn open<'a>(&self, shard: &'a Mutex<Shard>) -> MutexGuard<'a, Shard> {
        let mut shard = shard.lock();
        let window = self.window.load(Ordering::Relaxed);
        if shard.window != window {
            shard.window = window;
            shard.counts.clear();
            shard.unsent.clear();
        }
        shard
    }
}

/// Tells which quarter hour it is.
#[derive(Debug)]
pub(super) struct Clock {
    cluster_ms: u64,
    moved: Instant,
}

impl Clock {
    pub(super) fn new(now: Instant) -> Self {
        Self { cluster_ms: 0, moved: now }
    }

    /// Uses the cluster's clock, so that nodes agree. The monotonic clock extends it while there is no
    /// leader.
    pub(super) fn window(&mut self, cluster_ms: u64, now: Instant) -> u64 {
        if cluster_ms != self.cluster_ms {
            *self = Self { cluster_ms, moved: now };
        }
        let since: Duration = now.saturating_duration_since(self.moved);
        (self.cluster_ms + since.as_millis() as u64) / WINDOW_MS
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::print_stdout)] // measurements, shown with --nocapture
    use super::*;
    use crate::config::Sampling;

    fn first(sampler: &Sampler, kind: Kind, requests: usize) -> usize {
        (0..requests).map(|_| usize::from(sampler.is_first(kind))).sum()
    }

    #[test]
    fn sampler_takes_first_requests_of_each_window() {
        let sampler = Sampler::new(3);
        let (shop, blog) = (kind("shop", "GetConfig"), kind("blog", "GetConfig"));
        assert_eq!((first(&sampler, shop, 100), first(&sampler, blog, 2)), (3, 2));
        assert_eq!((first(&sampler, shop, 100), first(&sampler, blog, 2)), (0, 1));
        assert_eq!(first(&sampler, kind("shop", "WatchConfig"), 9), 3);
        sampler.set_window(1);
        assert_eq!(first(&sampler, shop, 100), 3);
        assert_eq!(first(&Sampler::new(0), shop, 100), 0);
    }

    #[test]
    fn samplers_share_counts_by_gossip() {
        let (one, two) = (Sampler::new(10), Sampler::new(10));
        let shop = kind("shop", "GetConfig");
        assert_eq!(first(&one, shop, 7), 7);
        let reported = one.take_changes();
        assert_eq!((&*reported.kinds, &*reported.counts), (&[shop][..], &[7][..]));
        assert!(one.take_changes().kinds.is_empty());
        two.merge(&reported);
        two.merge(&reported);
        assert_eq!(first(&two, shop, 100), 3);
        one.merge(&two.take_changes());
        assert_eq!(first(&one, shop, 100), 0);
        // A node in another quarter hour counts alone.
        two.set_window(1);
        two.merge(&reported);
        assert_eq!(first(&two, shop, 100), 10);
    }

    #[test]
    fn sampler_bounds_tracked_kinds() {
        let (sampler, other) = (Sampler::new(1), Sampler::new(1));
        let mut sampled = 0;
        for project in 0..200_000 {
            sampled += usize::from(sampler.is_first(kind(&project.to_string(), "GetConfig")));
        }
        assert_eq!(sampled, MAX_KINDS);
        let mut reported = 0;
        loop {
            let counts = sampler.take_changes();
            assert!(counts.kinds.len() <= MAX_GOSSIP_KINDS);
            if counts.kinds.is_empty() {
                break;
            }
            reported += counts.kinds.len();
            other.merge(&counts);
        }
        assert_eq!(reported, MAX_KINDS);
        let held = |sampler: &Sampler| -> usize {
            sampler.shards.iter().map(|shard| sampler.open(shard).counts.len()).sum()
        };
        assert_eq!((held(&sampler), held(&other)), (MAX_KINDS, MAX_KINDS));
        sampler.set_window(1);
        assert_eq!(held(&sampler), 0);
    }

    #[test]
    fn sampling_window_advances_without_leader() {
        let began = Instant::now();
        let mut clock = Clock::new(began);
        let at = |minutes: u64| began + Duration::from_secs(60 * minutes);
        let ms = |minutes: u64| minutes * 60 * 1_000;
        assert_eq!(clock.window(0, at(0)), 0);
        assert_eq!(clock.window(ms(1_499), at(1)), 99);
        assert_eq!(clock.window(ms(1_500), at(2)), 100);
        assert_eq!(clock.window(ms(1_500), at(16)), 100);
        assert_eq!(clock.window(ms(1_500), at(17)), 101);
        assert_eq!(clock.window(ms(1_516), at(18)), 101);
    }

    /// One project has a hundred times the requests of a hundred small ones together. Sampling by ratio needs
    /// a hundred times the lines to show as much of each small project.
    #[test]
    fn sampler_covers_small_projects_with_hundredth_of_lines() {
        const SMALL: usize = 100;
        const REQUESTS: usize = 1_000_000;
        let Sampling { first, one_in, .. } = Sampling::default();
        let (sampler, mut random) = (Sampler::new(first), fastrand::Rng::with_seed(7));
        let kinds: Vec<Kind> =
            (0..=SMALL).map(|project| kind(&format!("project-{project}"), "GetConfig")).collect();
        let mut sampled = vec![0_usize; SMALL + 1];
        // The lowest ratio that would sample each request.
        let mut ratios = vec![Vec::new(); SMALL + 1];
        for request in 0..REQUESTS {
            let project = if request % 101 == 0 { 1 + request / 101 % SMALL } else { 0 };
            let is_sampled = sampler.is_first(kinds[project]) || random.u32(..one_in) == 0;
            sampled[project] += usize::from(is_sampled);
            ratios[project].push(random.f64());
        }
        assert!(sampled.iter().all(|lines| *lines >= usize::from(first)), "{sampled:?}");
        ratios.iter_mut().for_each(|ratios| ratios.sort_by(f64::total_cmp));
        let needed = ratios[1..].iter().map(|ratios| ratios[usize::from(first) - 1]).fold(0.0, f64::max);
        let lines: usize = sampled.iter().sum();
        let by_ratio = ratios.iter().flatten().filter(|ratio| **ratio <= needed).count();
        println!("{lines} lines; {by_ratio} by a ratio of {needed:.2}");
        assert!(by_ratio >= 100 * lines, "{by_ratio} lines by ratio, {lines} here");
    }
}
