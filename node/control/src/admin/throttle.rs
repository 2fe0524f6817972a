//! Slows down the calls of a project that floods this node, for as long as another project is at work (ADR 0031).
//!
//! Each call costs its token and its project some time. A caller may be [`BURST`] ahead of the clock.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use meridian_model::{KeyId, Name};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

/// 100 calls a second take a few percent of the leader.
const TOKEN_COST: Duration = Duration::from_millis(10);

/// Half of [`TOKEN_COST`], so that one runaway token does not delay a kill switch of its own project.
const PROJECT_COST: Duration = Duration::from_millis(5);

/// This many bytes of a request count as one more call.
const BYTES_PER_CALL: usize = 64 << 10;

/// The `plan` of an ordinary project ends within it.
const BURST: Duration = Duration::from_secs(2);

/// A project counts as at work for this long after a call.
const AT_WORK: Duration = Duration::from_secs(10);

/// Half of a client's attempt.
const MAX_WAIT: Duration = Duration::from_secs(1);

#[derive(Clone, Default)]
pub(super) struct Throttle(Arc<Mutex<Loads>>);

#[derive(Default)]
struct Loads {
    /// The calls under way, by project.
    calls: HashMap<Name, usize>,
    /// The end of the time that each account has spent. An entry goes when the clock has passed it.
    spent_until: HashMap<Account, Instant>,
    swept_at: Option<Instant>,
    /// The last two projects with a call that was not part of a flood, newest first.
    at_work: [Option<(Name, Instant)>; 2],
}

#[derive(Clone, PartialEq, Eq, Hash)]
enum Account {
    Token(Name, KeyId),
    Project(Name),
}

/// What decides the pace of a call.
pub(super) struct Call {
    pub(super) project: Name,
    pub(super) token: KeyId,
    pub(super) bytes: usize,
    /// The call counts, but never waits.
    pub(super) is_exempt: bool,
}

/// A call that is under way until this is dropped.
pub(super) struct UnderWay {
    throttle: Throttle,
    project: Name,
}

impl Throttle {
    /// Waits until the call may run. `None` if that would take too long.
    pub(super) async fn enter(&self, call: Call, time_left: Duration) -> Option<UnderWay> {
        let Call { project, token, bytes, is_exempt } = call;
        let is_alone = self.0.lock().begin(&project);
        let under_way = UnderWay { throttle: self.clone(), project: project.clone() };
        // A client that makes one small call at a time cannot build a queue in front of others.
        if is_alone && bytes <= BYTES_PER_CALL {
            return Some(under_way);
        }
        let calls = 1 + (bytes / BYTES_PER_CALL) as u32;
        let mut patience = MAX_WAIT.min(time_left / 2);
        for (account, cost) in [
            (Account::Token(project.clone(), token), TOKEN_COST),
            (Account::Project(project.clone()), PROJECT_COST),
        ] {
            let wait = {
                let mut loads = self.0.lock();
                let must_wait = !is_exempt && loads.is_another_at_work(&project);
                loads.spend(account, cost * calls, must_wait.then_some(patience))?
            };
            if !wait.is_zero() {
                patience -= wait;
                sleep(wait).await;
            }
        }
        Some(under_way)
    }
}

impl Loads {
    /// Returns whether this is the project's only call.
    fn begin(&mut self, project: &Name) -> bool {
        let now = Instant::now();
        if self.swept_at.is_none_or(|swept_at| now >= swept_at + BURST) {
            self.spent_until.retain(|_, until| *until > now);
            self.swept_at = Some(now);
        }
        let calls = self.calls.entry(project.clone()).or_default();
        *calls += 1;
        let is_alone = *calls == 1;
        // A flood has no call under way for a moment when one commit answers all of them.
        let spent_until = self.spent_until.get(&Account::Project(project.clone()));
        if is_alone && spent_until.is_none_or(|until| *until < now + BURST / 2) {
            if self.at_work[0].as_ref().is_some_and(|(newest, _)| newest != project) {
                self.at_work.swap(0, 1);
            }
            self.at_work[0] = Some((project.clone(), now));
        }
        is_alone
    }

    fn is_another_at_work(&self, project: &Name) -> bool {
        self.at_work.iter().flatten().any(|(other, at)| other != project && at.elapsed() < AT_WORK)
    }

    /// Returns the time to wait, or `None` if it exceeds `patience`. Without `patience` the call does not wait.
    fn spend(&mut self, account: Account, cost: Duration, patience: Option<Duration>) -> Option<Duration> {
        let now = Instant::now();
        let until = self.spent_until.entry(account).or_insert(now);
        let ahead = until.saturating_duration_since(now);
        let wait = patience.map_or(Duration::ZERO, |_| ahead.saturating_sub(BURST));
        if patience.is_some_and(|patience| wait > patience) {
            return None;
        }
        *until = now + ahead.min(BURST) + wait + cost;
        Some(wait)
    }
}

impl Drop for UnderWay {
    fn drop(&mut self) {
        let calls = &mut self.throttle.0.lock().calls;
        if let Some((project, before @ 2..)) = calls.remove_entry(&self.project) {
            calls.insert(project, before - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use futures::future::join_all;

    use super::*;

    async fn enter(throttle: &Throttle, project: &str, token: u8, bytes: usize) -> Option<UnderWay> {
        let call =
            Call { project: project.parse().unwrap(), token: KeyId([token; 8]), bytes, is_exempt: false };
        throttle.enter(call, Duration::from_secs(10)).await
    }

    /// The milliseconds that these calls of `shop` take, one after the other.
    async fn time_ms(throttle: &Throttle, calls: usize, token: u8, bytes: usize) -> u128 {
        let began = Instant::now();
        for _ in 0..calls {
            enter(throttle, "shop", token, bytes).await.unwrap();
        }
        began.elapsed().as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn flood_waits_only_while_another_project_is_at_work() {
        let throttle = Throttle::default();
        let _concurrent = enter(&throttle, "shop", 1, 0).await;
        assert_eq!(time_ms(&throttle, 10_000, 1, 0).await, 0);
        enter(&throttle, "blog", 9, 0).await.unwrap();
        assert_eq!(time_ms(&throttle, 100, 1, 0).await, 1_000);
        assert_eq!(time_ms(&throttle, 10, 2, 0).await, 0, "another token of the project");
        let admitted = join_all((0..500).map(|_| enter(&throttle, "shop", 1, 0))).await.into_iter().flatten();
        assert_eq!(admitted.count(), 100, "the others would wait for over a second");
        sleep(AT_WORK).await;
        assert_eq!(time_ms(&throttle, 10_000, 1, 0).await, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn many_tokens_share_the_pace_of_their_project() {
        let throttle = Throttle::default();
        enter(&throttle, "blog", 9, 0).await.unwrap();
        let calls = (0..1_000).map(|nth: u32| enter(&throttle, "shop", nth as u8, 0));
        // The first is alone, 401 fit the burst, and 200 the second of waiting.
        assert_eq!(join_all(calls).await.into_iter().flatten().count(), 602);
    }

    #[tokio::test(start_paused = true)]
    async fn single_calls_wait_only_if_they_are_large() {
        let throttle = Throttle::default();
        enter(&throttle, "blog", 9, 0).await.unwrap();
        assert_eq!(time_ms(&throttle, 10_000, 1, 1_000).await, 0);
        assert_eq!(time_ms(&throttle, 9, 1, 49 * BYTES_PER_CALL).await, 2_000);
        assert_eq!(time_ms(&throttle, 1, 1, 1_000).await, 0, "a kill switch after the uploads");
    }
}
