//! Limits retries and hedges to a share of the calls, because they add load to a cluster that is struggling.

use std::sync::Mutex;

use tokio::time::Instant;

use crate::sync::lock;

/// A token bucket. For `n` calls it grants at most `capacity + n * share + seconds * rate` tokens.
pub(crate) struct Budget {
    share: f64,
    rate: f64,
    capacity: f64,
    state: Mutex<State>,
}

struct State {
    tokens: f64,
    filled_at: Instant,
}

impl Budget {
    /// Allows one hedge per ten calls. The capacity covers the time to detect a silent region at 1,000 calls
    /// a second. The bucket starts almost empty, so that short runs keep the ratio too.
    pub(crate) fn of_hedges() -> Self {
        Self::new(0.1, 0.0, 200.0, 10.0)
    }

    /// Allows one retry per five calls, plus ten a second so that a quiet client can retry every call.
    pub(crate) fn of_retries() -> Self {
        Self::new(0.2, 10.0, 200.0, 200.0)
    }

    fn new(share: f64, rate: f64, capacity: f64, tokens: f64) -> Self {
        Self { share, rate, capacity, state: Mutex::new(State { tokens, filled_at: Instant::now() }) }
    }

    pub(crate) fn earn(&self) {
        self.change(|tokens| *tokens = (*tokens + self.share).min(self.capacity));
    }

    /// Takes a token, if there is one.
    pub(crate) fn take(&self) -> bool {
        self.change(|tokens| {
            let enough = *tokens >= 1.0;
            if enough {
                *tokens -= 1.0;
            }
            enough
        })
    }

    fn change<T>(&self, change: impl FnOnce(&mut f64) -> T) -> T {
        let mut state = lock(&self.state);
        let now = Instant::now();
        let trickle = now.duration_since(state.filled_at).as_secs_f64() * self.rate;
        state.tokens = (state.tokens + trickle).min(self.capacity);
        state.filled_at = now;
        change(&mut state.tokens)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// `true` is a call, and `false` tries to take a token.
        #[test]
        fn budget_never_exceeds_its_share(steps in prop::collection::vec(any::<bool>(), 1..3_000)) {
            let budget = Budget::new(0.1, 0.0, 5.0, 2.0);
            let (mut calls, mut taken) = (0_u32, 0_u32);
            for call in steps {
                if call {
                    calls += 1;
                    budget.earn();
                } else {
                    taken += u32::from(budget.take());
                }
                prop_assert!(f64::from(taken) <= 2.0 + f64::from(calls) * 0.1 + 1e-6, "{taken} for {calls}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn budget_refills_up_to_capacity() {
        let budget = Budget::new(0.0, 10.0, 3.0, 0.0);
        assert!(!budget.take());
        tokio::time::advance(std::time::Duration::from_millis(150)).await;
        assert!(budget.take() && !budget.take());
        tokio::time::advance(std::time::Duration::from_secs(3_600)).await;
        let taken: [bool; 5] = std::array::from_fn(|_| budget.take());
        assert_eq!(taken, [true, true, true, false, false]);
    }
}
