//! Finds conditions that no user can meet.

use std::collections::HashSet;

use crate::rule_model::grammar::word;
use crate::rule_model::{Operator, Test};

/// Why no user meets both. `None` if one may.
pub(super) fn between(first: &Test, second: &Test) -> Option<String> {
    let (
        Test::Attribute { attribute, operator, values, .. },
        Test::Attribute { attribute: name, operator: other, values: others, .. },
    ) = (first, second)
    else {
        return None;
    };
    if attribute != name {
        return None;
    }
    // Some formats ignore the case.
    let folded = |values: &[String]| values.iter().map(|it| it.to_lowercase()).collect::<HashSet<_>>();
    let is_within = |some: &[String], all: &[String]| {
        HashSet::<&String>::from_iter(some).is_subset(&all.iter().collect())
    };
    let advice = match (operator, other) {
        (Operator::IsOneOf, Operator::IsOneOf) if folded(values).is_disjoint(&folded(others)) => {
            "list the alternatives in one condition, as in country=DE,AT"
        }
        (Operator::IsOneOf, Operator::IsNoneOf) if is_within(values, others) => "remove one",
        (Operator::IsNoneOf, Operator::IsOneOf) if is_within(others, values) => "remove one",
        (Operator::IsTrue, Operator::IsFalse) | (Operator::IsFalse, Operator::IsTrue) => "remove one",
        _ if Range::of(*operator, values)?.excludes(&Range::of(*other, others)?) => "give each its own rule",
        _ => return None,
    };
    Some(format!(
        "all conditions of a rule must hold, and no user meets both on {}: {advice}",
        word(attribute)
    ))
}

/// The numbers that a comparison takes, with both ends.
struct Range {
    least: f64,
    most: f64,
}

impl Range {
    fn of(operator: Operator, values: &[String]) -> Option<Self> {
        let number: f64 = values.first()?.parse().ok()?;
        let (least, most) = match operator {
            Operator::Equals => (number, number),
            Operator::Below => (f64::MIN, number.next_down()),
            Operator::AtMost => (f64::MIN, number),
            Operator::Above => (number.next_up(), f64::MAX),
            Operator::AtLeast => (number, f64::MAX),
            _ => return None,
        };
        Some(Self { least, most })
    }

    fn excludes(&self, other: &Self) -> bool {
        self.most < other.least || other.most < self.least
    }
}
