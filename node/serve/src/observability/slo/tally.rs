//! Counts responses on the request path, with a few atomic additions each.
//!
//! A response is bad if the service was unavailable, broken or late, or has refused a light client. Client errors,
//! denials and the refusals of heavy clients are neither good nor bad.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use foldhash::quality::RandomState;
use meridian_model::{Name, bounds};
use parking_lot::RwLock;
use tonic::Code;

use super::series::Counts;
use crate::config::Objectives;

/// Responses since the last [`Tally::take`]. Clones share them.
#[derive(Clone, Debug)]
pub struct Tally(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// A single read that takes longer is slow, in microseconds.
    latency_us: AtomicU64,
    /// Bounded by the number of projects, because only authorized reads add an entry.
    projects: RwLock<HashMap<Name, Answers, RandomState>>,
    /// Responses whose project is unknown.
    others: Answers,
    operators: [AtomicU64; 2],
}

#[derive(Debug, Default)]
struct Answers {
    good: AtomicU64,
    failed: AtomicU64,
    fast: AtomicU64,
    slow: AtomicU64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reads {
    pub(crate) answers: Counts,
    /// Covers only successful single reads.
    pub(crate) latency: Counts,
}

impl Reads {
    pub(crate) fn add(&mut self, more: Self) {
        self.answers += more.answers;
        self.latency += more.latency;
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct TallyCounts {
    /// Only the projects that were read, in any order.
    pub(crate) projects: Vec<(Name, Reads)>,
    pub(crate) others: Reads,
    pub(crate) operators: Counts,
}

/// The sender of a request. The handler sets it, and the code that counts the response reads it.
#[derive(Debug, Default)]
pub struct Requester(OnceLock<RequesterKind>);

#[derive(Debug)]
enum RequesterKind {
    Reader(Name),
    /// Another node's probe, which is not counted.
    Prober,
}

impl Requester {
    pub(crate) fn reads(&self, project: &Name) {
        self.0.get_or_init(|| RequesterKind::Reader(project.clone()));
    }

    pub(crate) fn probes(&self) {
        self.0.get_or_init(|| RequesterKind::Prober);
    }

    pub(crate) fn is_prober(&self) -> bool {
        matches!(self.0.get(), Some(RequesterKind::Prober))
    }

    fn project(&self) -> Option<&Name> {
        match self.0.get() {
            Some(RequesterKind::Reader(project)) => Some(project),
            Some(RequesterKind::Prober) | None => None,
        }
    }
}

impl Default for Tally {
    fn default() -> Self {
        let tally = Self(Arc::default());
        tally.set_latency_threshold(Objectives::default().latency);
        tally
    }
}

impl Tally {
    /// Single reads that take longer are slow from now on.
    pub(crate) fn set_latency_threshold(&self, latency: Duration) {
        self.0.latency_us.store(latency.as_micros().try_into().unwrap_or(u64::MAX), Relaxed);
    }

    /// Counts the response to a read or to the opening of a stream. Only a single read has a duration.
    pub fn answered(&self, requester: &Requester, code: Code, took: Option<Duration>) {
        match is_good(code) {
            Some(is_good) if !requester.is_prober() => self.read(requester, is_good, took),
            _ => {}
        }
    }

    pub fn read(&self, requester: &Requester, is_good: bool, took: Option<Duration>) {
        let is_fast = |took: Duration| took.as_micros() <= u128::from(self.0.latency_us.load(Relaxed));
        let add = |answers: &Answers| {
            let answer = if is_good { &answers.good } else { &answers.failed };
            answer.fetch_add(1, Relaxed);
            if is_good && let Some(took) = took {
                let latency = if is_fast(took) { &answers.fast } else { &answers.slow };
                latency.fetch_add(1, Relaxed);
            }
        };
        self.count(requester.project(), add);
    }

    /// Counts the refusal of a client that asks for no more than its fair share.
    pub(crate) fn refused(&self, project: &Name) {
        self.count(Some(project), |answers| _ = answers.failed.fetch_add(1, Relaxed));
    }

    fn count(&self, project: Option<&Name>, add: impl Fn(&Answers)) {
        let Some(project) = project else { return add(&self.0.others) };
        if let Some(answers) = self.0.projects.read().get(project) {
            return add(answers);
        }
        let mut projects = self.0.projects.write();
        if projects.len() < bounds::MAX_PROJECTS {
            add(projects.entry(project.clone()).or_default())
        } else {
            add(&self.0.others)
        }
    }

    /// Counts the response to an operator. `Unavailable` is left out, because time without a leader is
    /// counted separately.
    pub(crate) fn operated(&self, code: Code) {
        if code != Code::Unavailable
            && let Some(is_good) = is_good(code)
        {
            self.0.operators[usize::from(is_good)].fetch_add(1, Relaxed);
        }
    }

    /// Returns the counts and resets them.
    pub fn take(&self) -> TallyCounts {
        let projects = self.0.projects.read();
        let read = projects.iter().map(|(project, answers)| (project, answers.take()));
        let read = read.filter(|(_, reads)| *reads != Reads::default());
        let projects = read.map(|(project, reads)| (project.clone(), reads)).collect();
        let [bad, good] = &self.0.operators;
        TallyCounts { projects, others: self.0.others.take(), operators: counts(good, bad) }
    }
}

impl Answers {
    fn take(&self) -> Reads {
        Reads { answers: counts(&self.good, &self.failed), latency: counts(&self.fast, &self.slow) }
    }
}

fn counts(good: &AtomicU64, bad: &AtomicU64) -> Counts {
    // Most counters are zero, and a load is cheaper than a swap.
    let take = |count: &AtomicU64| if count.load(Relaxed) == 0 { 0 } else { count.swap(0, Relaxed) };
    Counts { good: take(good), bad: take(bad) }
}

/// `None` if the code does not reflect on the service.
pub(crate) fn is_good(code: Code) -> Option<bool> {
    match code {
        Code::Ok => Some(true),
        Code::Unavailable | Code::Internal | Code::Unknown | Code::DataLoss | Code::DeadlineExceeded => {
            Some(false)
        }
        // Admission counts these, because it knows whether the client is light.
        Code::ResourceExhausted => None,
        Code::Cancelled
        | Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::FailedPrecondition
        | Code::Aborted
        | Code::OutOfRange
        | Code::Unimplemented
        | Code::Unauthenticated => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn counts(good: u64, bad: u64) -> Counts {
        Counts { good, bad }
    }

    #[test]
    fn tally_counts_only_service_errors_as_bad() {
        let (tally, requester) = (Tally::default(), Requester::default());
        for code in (0..=16).map(Code::from_i32) {
            tally.answered(&requester, code, None);
            tally.operated(code);
        }
        let others = Reads { answers: counts(1, 5), latency: counts(0, 0) };
        assert_eq!(tally.take(), TallyCounts { others, operators: counts(1, 4), ..TallyCounts::default() });
        assert_eq!(tally.take(), TallyCounts::default(), "it was taken");
    }

    #[test]
    fn tally_counts_reads_by_project_and_skips_probes() {
        let tally = Tally::default();
        tally.set_latency_threshold(Duration::from_millis(10));
        let (shop, blog): (Name, Name) = ("shop".parse().unwrap(), "blog".parse().unwrap());
        let read = |project: &Name, code, took_ms: Option<u64>| {
            let requester = Requester::default();
            requester.reads(project);
            tally.answered(&requester, code, took_ms.map(Duration::from_millis));
        };
        read(&shop, Code::Ok, Some(10));
        read(&shop, Code::Ok, Some(11));
        read(&shop, Code::Internal, Some(500));
        read(&blog, Code::Ok, None);
        read(&blog, Code::NotFound, Some(1));
        let prober = Requester::default();
        prober.probes();
        tally.answered(&prober, Code::Ok, Some(Duration::ZERO));
        tally.answered(&prober, Code::Unavailable, None);
        let mut taken = tally.take();
        taken.projects.sort_unstable_by_key(|(project, _)| project.clone());
        let expected = [
            (blog, Reads { answers: counts(1, 0), latency: counts(0, 0) }),
            (shop, Reads { answers: counts(2, 1), latency: counts(1, 1) }),
        ];
        assert_eq!(taken, TallyCounts { projects: expected.into(), ..TallyCounts::default() });
    }
}
