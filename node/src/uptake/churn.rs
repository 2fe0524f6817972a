//! Counts the streams that each SDK key opens, and those that its clients end early.
//!
//! A crashed process and a broken link both end a stream. An early end counts as *interrupted* by the network
//! if its client says that it had reconnected. For a client that cannot say so, it counts as interrupted if
//! other hosts ended streams of other environments early at the same time.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::time::Duration;

use meridian_model::{EnvironmentRef, Version};
use meridian_proto::relay::StreamCounts;
use tokio::time::Instant;

/// A stream that ends within this time has ended early.
pub(crate) const EARLY: Duration = Duration::from_secs(10);

/// Fewer early ends prove nothing.
const MIN_EARLY_ENDS: u64 = 5;

const HISTORY: Duration = Duration::from_secs(3_600);
const BUCKET: Duration = Duration::from_secs(300);

/// An hour of a key, with 20 versions in it. The oldest bucket goes first.
const MAX_BUCKETS: usize = 32;

/// Early ends within this time of each other have a common cause. Each is counted after this delay.
const COINCIDENCE: Duration = Duration::from_secs(2);

/// Beyond this many waiting ends, the oldest is counted without the delay.
const MAX_WAITING: usize = 20_000;

/// The network is calm after this time without an interruption.
const CALM: Duration = Duration::from_secs(15);

/// A key that ended its streams early this long ago says nothing about the network.
const HABIT_AGE: Duration = Duration::from_secs(1_800);

/// The rule for crash loops.
pub(crate) fn is_loop(early: u64, opened: u64) -> bool {
    early >= MIN_EARLY_ENDS && early * 2 > opened
}

/// Whether early ends are normal for a key, as for a short job.
pub(crate) fn is_habit(early: u64, opened: u64) -> bool {
    early >= MIN_EARLY_ENDS && early * 10 > opened
}

/// A stream as it was opened.
#[derive(Clone)]
pub(super) struct Opened {
    pub(super) environment: EnvironmentRef,
    pub(super) key: u64,
    pub(super) version: Version,
    pub(super) at: Instant,
    pub(super) address: Option<IpAddr>,
    /// `None` for a client without an id.
    pub(super) is_reconnect: Option<bool>,
}

#[derive(Default)]
pub(super) struct Churn {
    /// Has only keys that opened a stream in the last hour.
    keys: BTreeMap<(EnvironmentRef, u64), VecDeque<Bucket>>,
    /// Early ends that are not counted yet, oldest first.
    waiting: VecDeque<(Instant, Opened)>,
    /// The last early end of each environment that the network may have caused.
    disturbed: BTreeMap<EnvironmentRef, (Instant, Option<IpAddr>)>,
    /// The last early end of each host in each environment, for at most [`MAX_WAITING`] of them.
    hosts: BTreeMap<(EnvironmentRef, Option<IpAddr>), Instant>,
}

/// The streams of one key that were opened on one version within [`BUCKET`].
struct Bucket {
    since: Instant,
    counts: StreamCounts,
    interrupted_at: Option<Instant>,
}

impl Churn {
    pub(super) fn opened(&mut self, stream: &Opened) {
        let buckets = self.keys.entry((stream.environment.clone(), stream.key)).or_default();
        if let Some(bucket) = buckets.iter_mut().find(|bucket| bucket.has(stream)) {
            bucket.counts.opened += 1;
            return;
        }
        if buckets.len() == MAX_BUCKETS {
            buckets.pop_front();
        }
        let counts =
            StreamCounts { key: stream.key, version: stream.version, opened: 1, ..Default::default() };
        buckets.push_back(Bucket { since: stream.at, counts, interrupted_at: None });
    }

    /// Forgets a young stream that cannot show whether its client lives on.
    pub(super) fn discard(&mut self, stream: &Opened) {
        if let Some(bucket) = self.bucket(stream) {
            bucket.counts.opened = bucket.counts.opened.saturating_sub(1);
        }
    }

    /// Call [`Self::settle`] first, so that this end does not excuse older ones.
    pub(super) fn ended_early(&mut self, stream: Opened) {
        if stream.is_reconnect == Some(false) {
            // Nothing excuses a new process, so it counts without the delay.
            if let Some(bucket) = self.bucket(&stream) {
                bucket.counts.ended_early += 1;
            }
            return;
        }
        let is_usual = self.keys.get(&(stream.environment.clone(), stream.key)).is_some_and(has_habit);
        if !is_usual {
            self.disturbed.insert(stream.environment.clone(), (Instant::now(), stream.address));
        }
        if self.hosts.len() < MAX_WAITING {
            self.hosts.insert((stream.environment.clone(), stream.address), Instant::now());
        }
        self.waiting.push_back((Instant::now(), stream));
    }

    /// Counts the ends that have waited long enough. `active` environments have open streams.
    pub(super) fn settle(&mut self, active: usize) {
        // A tenth, because a large node always has some service that crashes.
        let needed = (active / 10).max(1);
        while self
            .waiting
            .front()
            .is_some_and(|(at, _)| at.elapsed() >= COINCIDENCE || self.waiting.len() >= MAX_WAITING)
            && let Some((at, stream)) = self.waiting.pop_front()
        {
            let is_interrupted =
                stream.is_reconnect.unwrap_or_else(|| self.coinciding(at, &stream).nth(needed - 1).is_some());
            let Some(bucket) = self.bucket(&stream) else { continue };
            if is_interrupted {
                bucket.counts.interrupted += 1;
                bucket.interrupted_at = Some(at);
            } else {
                bucket.counts.ended_early += 1;
            }
        }
    }

    /// The other environments with an early end around this one. A host that lost streams in both does not
    /// count, because one crashing service may read both.
    fn coinciding(&self, at: Instant, stream: &Opened) -> impl Iterator<Item = &EnvironmentRef> {
        self.disturbed.iter().filter_map(move |(other, (last, host))| {
            let reads_both = || {
                self.hosts
                    .get(&(stream.environment.clone(), *host))
                    .is_some_and(|own| *own + COINCIDENCE >= *last)
            };
            (*last + COINCIDENCE >= at && *other != stream.environment && !reads_both()).then_some(other)
        })
    }

    /// One entry for each key and version.
    pub(super) fn counts(&self, at: &EnvironmentRef) -> Vec<StreamCounts> {
        let mut sums = BTreeMap::new();
        for (_, buckets) in self.keys.range((at.clone(), 0)..=(at.clone(), u64::MAX)) {
            for Bucket { counts, interrupted_at, .. } in buckets {
                let StreamCounts { key, version, .. } = *counts;
                let flapping = interrupted_at.is_some_and(|at| at.elapsed() < CALM) && !has_habit(buckets);
                let sum =
                    sums.entry((key, version)).or_insert(StreamCounts { key, version, ..Default::default() });
                add(sum, &StreamCounts { flapping, ..*counts });
            }
        }
        sums.into_values().collect()
    }

    pub(super) fn expire(&mut self) {
        self.hosts.retain(|_, at| at.elapsed() < 3 * COINCIDENCE);
        self.disturbed.retain(|_, (at, _)| at.elapsed() < 2 * COINCIDENCE);
        self.keys.retain(|_, buckets| {
            buckets.retain(|bucket| bucket.since.elapsed() < HISTORY);
            !buckets.is_empty()
        });
    }

    fn bucket(&mut self, stream: &Opened) -> Option<&mut Bucket> {
        self.keys
            .get_mut(&(stream.environment.clone(), stream.key))?
            .iter_mut()
            .find(|bucket| bucket.has(stream))
    }
}

impl Bucket {
    fn has(&self, stream: &Opened) -> bool {
        self.counts.version == stream.version && stream.at < self.since + BUCKET
    }
}

pub(crate) fn add(sum: &mut StreamCounts, counts: &StreamCounts) {
    sum.opened = sum.opened.saturating_add(counts.opened);
    sum.ended_early = sum.ended_early.saturating_add(counts.ended_early);
    sum.interrupted = sum.interrupted.saturating_add(counts.interrupted);
    sum.flapping |= counts.flapping;
}

/// The early ends of either cause.
pub(crate) fn short_lived(counts: &StreamCounts) -> u64 {
    u64::from(counts.ended_early) + u64::from(counts.interrupted)
}

fn has_habit(buckets: &VecDeque<Bucket>) -> bool {
    let mut sum = StreamCounts::default();
    for bucket in buckets.iter().take_while(|bucket| bucket.since.elapsed() >= HABIT_AGE) {
        add(&mut sum, &bucket.counts);
    }
    is_habit(short_lived(&sum), sum.opened.into())
}
