//! Decides whether enough of the read error budget is left for a drill. It sums the counts of all nodes,
//! which cover at most 30 days.

use meridian_client::proto::admin::{Answers, Node};

use crate::text::span;

/// The objective is 99.99 %.
const ANSWERS_PER_FAILURE: u64 = 10_000;

/// Smaller samples are judged as if they had this size, because a single failure would otherwise spend over a
/// tenth of the budget.
const MIN_ANSWERS: u64 = 100_000;

const MIN_PERCENT_LEFT: u64 = 25;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Budget {
    good: u64,
    failed: u64,
    /// The longest window of any node.
    window_ms: u64,
}

impl Budget {
    pub(super) fn of(nodes: &[Node]) -> Self {
        let mut budget = Self { good: 0, failed: 0, window_ms: 0 };
        for Answers { good, failed, window_ms } in nodes.iter().filter_map(|node| node.answers) {
            budget.good = budget.good.saturating_add(good);
            budget.failed = budget.failed.saturating_add(failed);
            budget.window_ms = budget.window_ms.max(window_ms);
        }
        budget
    }

    fn answers(&self) -> u64 {
        self.good.saturating_add(self.failed)
    }

    /// Rounds down, and returns 0 for an overspent budget.
    fn left_percent(&self) -> u64 {
        let spent = u128::from(self.failed) * u128::from(ANSWERS_PER_FAILURE) * 100;
        let spent = spent.div_ceil(self.answers().max(MIN_ANSWERS).into());
        100_u64.saturating_sub(spent.try_into().unwrap_or(u64::MAX))
    }

    pub(super) fn is_low(&self) -> bool {
        self.left_percent() < MIN_PERCENT_LEFT
    }

    pub(super) fn text(&self) -> String {
        let Self { failed, window_ms, .. } = self;
        let counted =
            format!("{failed} of {} answers to readers failed in {}", self.answers(), span(*window_ms));
        if self.answers() < MIN_ANSWERS && !self.is_low() {
            return format!("error budget: too few answers to judge; {counted}");
        }
        let left = self.left_percent();
        format!("error budget: {left} % left; {counted}, and one in {ANSWERS_PER_FAILURE} may")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(good: u64, failed: u64, window_ms: u64) -> Node {
        Node { answers: Some(Answers { good, failed, window_ms }), ..Node::default() }
    }

    #[test]
    fn budget_below_quarter_is_low() {
        for (good, failed, is_low, text) in [
            (0, 0, false, "too few answers to judge; 0 of 0"),
            (99_000, 0, false, "too few"),
            (10, 7, false, "too few"),
            (10, 8, true, "20 % left; 8 of 18"),
            (100_000, 0, false, "100 % left"),
            (999_925, 75, false, "25 % left"),
            (999_924, 76, true, "24 % left"),
            (999_900, 100, true, "0 % left"),
            (0, 1_000_000, true, "0 % left"),
            (u64::MAX, u64::MAX, true, "0 % left"),
        ] {
            let budget = Budget::of(&[node(good, failed, 1_000)]);
            assert_eq!(budget.is_low(), is_low, "{budget:?}");
            assert!(budget.text().contains(text), "{}", budget.text());
        }
    }

    #[test]
    fn budget_sums_all_nodes() {
        let nodes = [node(5, 1, 10_000), Node::default(), node(7, 2, 90_000_000)];
        assert_eq!(Budget::of(&nodes), Budget { good: 12, failed: 3, window_ms: 90_000_000 });
    }
}
