//! The line in which the changes of objects in one environment wait. A stop goes to its head.
//!
//! An edit that a stop overtakes is made below that stop. A write that would end the stop fails, because its author has not
//! seen it.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use meridian_flags::objects::Id;
use meridian_model::{EnvironmentRef, RequestId};
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

use super::turns::Turns;

/// For each environment. More would wait longer than a client's deadline.
const MAX_WAITING_EDITS: usize = 64;

/// For each environment. Edits never take these places.
const MAX_WAITING_STOPS: usize = 256;

/// A client that waits for long repeats its request, so an arrival outlasts its call. No call has a longer deadline.
const ARRIVAL_LIFETIME: Duration = Duration::from_secs(60);

const MAX_ARRIVALS: usize = 1_024;

pub(super) struct Line {
    /// An edit passes this first, so that only one of them waits for the head at a time.
    edits: Turns<EnvironmentRef>,
    head: Turns<EnvironmentRef>,
    /// The recent writes that may end a stop, oldest first.
    arrivals: Mutex<VecDeque<Arrival>>,
}

/// The fields are released in this order, so a waiting stop gets the head before the next edit asks for it.
pub(crate) struct Turn {
    _head: OwnedMutexGuard<()>,
    _among_edits: Option<OwnedMutexGuard<()>>,
}

struct Arrival {
    at: EnvironmentRef,
    request: RequestId,
    time: Instant,
    /// The flags whose stops came later, and were made earlier.
    overtaken_by: BTreeSet<Id>,
}

impl Line {
    pub(super) fn new() -> Self {
        Self {
            edits: Turns::new(MAX_WAITING_EDITS),
            head: Turns::new(MAX_WAITING_STOPS),
            arrivals: Mutex::default(),
        }
    }

    /// `None` if too many wait, or if the time is over.
    pub(super) async fn wait_as_edit(&self, at: &EnvironmentRef, deadline: Instant) -> Option<Turn> {
        let among_edits = self.edits.take(at, time_until(deadline)).await?;
        Some(Turn { _head: self.head.take(at, time_until(deadline)).await?, _among_edits: Some(among_edits) })
    }

    /// `None` if too many stops wait, or if the time is over.
    pub(super) async fn wait_as_stop(&self, at: &EnvironmentRef, deadline: Instant) -> Option<Turn> {
        Some(Turn { _head: self.head.take(at, time_until(deadline)).await?, _among_edits: None })
    }

    /// Notes the first arrival of a request that may end a stop.
    pub(super) fn note_arrival(&self, at: &EnvironmentRef, request: RequestId) {
        let mut arrivals = self.arrivals.lock();
        arrivals.retain(|arrival| arrival.time.elapsed() < ARRIVAL_LIFETIME);
        if arrivals.iter().all(|arrival| arrival.request != request) {
            if arrivals.len() == MAX_ARRIVALS {
                arrivals.pop_front();
            }
            arrivals.push_back(Arrival {
                at: at.clone(),
                request,
                time: Instant::now(),
                overtaken_by: BTreeSet::new(),
            });
        }
    }

    /// Notes the flags of a stop that has `arrived` at that time. Call it before the turn of the stop ends.
    pub(super) fn note_stop<'a>(
        &self,
        at: &EnvironmentRef,
        arrived: Instant,
        flags: impl Iterator<Item = &'a Id> + Clone,
    ) {
        let mut arrivals = self.arrivals.lock();
        for earlier in arrivals.iter_mut().filter(|arrival| arrival.at == *at && arrival.time < arrived) {
            earlier.overtaken_by.extend(flags.clone().cloned());
        }
    }

    pub(super) fn is_overtaken(&self, request: RequestId, flag: &Id) -> bool {
        self.arrivals
            .lock()
            .iter()
            .any(|arrival| arrival.request == request && arrival.overtaken_by.contains(flag))
    }
}

fn time_until(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now())
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::task::unconstrained;
    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn environment(name: &str) -> EnvironmentRef {
        EnvironmentRef {
            project: "shop".parse().expect("a name"),
            environment: name.parse().expect("a name"),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn stop_waits_only_for_the_edit_in_flight_although_the_line_is_full() {
        let (line, at, deadline) = (Line::new(), environment("live"), Instant::now() + 60 * SECOND);
        let edit = || Box::pin(unconstrained(line.wait_as_edit(&at, deadline)));
        let in_flight = edit().await;
        let mut edits: Vec<_> = (0..MAX_WAITING_EDITS).map(|_| edit()).collect();
        assert!(edits.iter_mut().all(|edit| edit.now_or_never().is_none()));
        assert!(edit().await.is_none(), "the line is full");

        let mut stop = Box::pin(unconstrained(line.wait_as_stop(&at, deadline)));
        assert!((&mut stop).now_or_never().is_none());
        drop(in_flight);
        assert!(edits.iter_mut().all(|edit| edit.now_or_never().is_none()));
        assert!(stop.await.is_some());
        for edit in edits {
            assert!(edit.await.is_some());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_later_stop_of_the_same_flag_overtakes_a_request() {
        let (line, at, request) = (Line::new(), environment("live"), RequestId([1; 16]));
        let [earlier, later, elsewhere] = ["flag/earlier", "flag/later", "flag/elsewhere"].map(Id::from);
        let before = Instant::now();
        advance(SECOND).await;
        line.note_arrival(&at, request);
        advance(SECOND).await;
        line.note_stop(&at, before, [&earlier].into_iter());
        line.note_stop(&at, Instant::now(), [&later].into_iter());
        line.note_stop(&environment("test"), Instant::now(), [&elsewhere].into_iter());
        // The client repeats its request.
        line.note_arrival(&at, request);
        assert_eq!(
            [&earlier, &later, &elsewhere].map(|flag| line.is_overtaken(request, flag)),
            [false, true, false]
        );
        assert!(!line.is_overtaken(RequestId([2; 16]), &later));
    }
}
