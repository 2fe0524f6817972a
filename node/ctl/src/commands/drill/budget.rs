//! How much of the error budget readers have left: whether it is a good moment to make a fault on purpose.
//!
//! Of ten thousand answers one may fail. What the nodes count is taken together; each counts for 30 days at most, and no
//! longer than its process runs.

use meridian_client::proto::admin::{Answers, Node};

use crate::text::span;

/// One answer in so many may fail: 99.99 %.
const ANSWERS_PER_FAILURE: u64 = 10_000;

/// With fewer answers one failure is more than a tenth of the budget, and says little. They are judged as if they were
/// so many: a few failures pass, many do not.
const ANSWERS_MIN: u64 = 100_000;

/// With less than this left there is none to spare for a drill.
const PERCENT_MIN: u64 = 25;

/// What readers have left.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Budget {
    good: u64,
    failed: u64,
    /// Of the node that remembers furthest back.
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

    /// What is left of it, rounded down; 0 also when it is overspent.
    fn left_percent(&self) -> u64 {
        let spent = u128::from(self.failed) * u128::from(ANSWERS_PER_FAILURE) * 100;
        let spent = spent.div_ceil(self.answers().max(ANSWERS_MIN).into());
        100_u64.saturating_sub(spent.try_into().unwrap_or(u64::MAX))
    }

    pub(super) fn is_low(&self) -> bool {
        self.left_percent() < PERCENT_MIN
    }

    /// One line for people.
    pub(super) fn text(&self) -> String {
        let Self { failed, window_ms, .. } = self;
        let counted =
            format!("{failed} of {} answers to readers failed in {}", self.answers(), span(*window_ms));
        if self.answers() < ANSWERS_MIN && !self.is_low() {
            return format!("error budget: too few answers to tell; {counted}");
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
    fn a_drill_needs_a_quarter_of_the_budget() {
        for (good, failed, is_low, says) in [
            (0, 0, false, "too few answers to tell; 0 of 0"),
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
            assert!(budget.text().contains(says), "{}", budget.text());
        }
    }

    #[test]
    fn all_nodes_count_together() {
        let nodes = [node(5, 1, 10_000), Node::default(), node(7, 2, 90_000_000)];
        assert_eq!(Budget::of(&nodes), Budget { good: 12, failed: 3, window_ms: 90_000_000 });
    }
}
