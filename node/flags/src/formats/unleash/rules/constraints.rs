//! Unleash's constraints as conditions of the model of rules.

use super::GRAMMAR;
use crate::json::text::quoted;
use crate::json::{Node, find};
use crate::rule_model::grammar::{Pair, condition, list, list_of_texts, set, text, texts};
use crate::rule_model::{Case, Condition, Operator, Takes, Test};

/// A negative operator that has the word of its opposite is `inverted`.
pub(super) const OPERATORS: [(Operator, &str); 21] = [
    (Operator::IsOneOf, "IN"),
    (Operator::IsNoneOf, "NOT_IN"),
    (Operator::Contains, "STR_CONTAINS"),
    (Operator::ContainsNone, "STR_CONTAINS"),
    (Operator::StartsWith, "STR_STARTS_WITH"),
    (Operator::StartsWithNone, "STR_STARTS_WITH"),
    (Operator::EndsWith, "STR_ENDS_WITH"),
    (Operator::EndsWithNone, "STR_ENDS_WITH"),
    (Operator::Matches, "REGEX"),
    (Operator::Equals, "NUM_EQ"),
    (Operator::Below, "NUM_LT"),
    (Operator::AtMost, "NUM_LTE"),
    (Operator::Above, "NUM_GT"),
    (Operator::AtLeast, "NUM_GTE"),
    (Operator::VersionIs, "SEMVER_EQ"),
    (Operator::VersionBelow, "SEMVER_LT"),
    (Operator::VersionAtMost, "SEMVER_LTE"),
    (Operator::VersionAbove, "SEMVER_GT"),
    (Operator::VersionAtLeast, "SEMVER_GTE"),
    (Operator::Before, "DATE_BEFORE"),
    (Operator::After, "DATE_AFTER"),
];

/// Whether SDKs heed `caseInsensitive` with this operator.
fn heeds_case(word: &str) -> bool {
    word.starts_with("STR_") || word == "REGEX"
}

pub(super) fn read(constraint: Node<'_>) -> Condition {
    condition(constraint.text(), test(constraint))
}

fn test(constraint: Node<'_>) -> Option<Test> {
    let members = constraint.members();
    let is_set = |key| find(&members, key).is_some_and(|value| value.text() == "true");
    let word = text(find(&members, "operator"));
    let operator = GRAMMAR.abilities.operator(&word)?;
    let operator = if is_set("inverted") { operator.opposite()? } else { operator };
    let values = match operator.takes() {
        Takes::Texts => texts(find(&members, "values")?)?,
        _ => vec![find(&members, "value")?.string()?.into_owned()],
    };
    // No user meets a comparison with "v1.2.3".
    if operator.takes() == Takes::Version && !values[0].starts_with(|first: char| first.is_ascii_digit()) {
        return None;
    }
    let attribute = find(&members, "contextName")?.string()?.into_owned();
    let case = (is_set("caseInsensitive") && heeds_case(&word)).then_some(Case::Ignored);
    Some(Test::Attribute { attribute, operator, values, case })
}

/// The list of a rule's conditions without its segments.
pub(super) fn write(pair: &Pair<'_>) -> String {
    list(pair.new.conditions.iter().filter_map(|Condition { test, .. }| match test {
        Test::Segment { .. } => None,
        _ if let Some(stored) = pair.stored(test) => Some(stored.to_owned()),
        Test::Custom { json } => Some(json.clone()),
        Test::Attribute { attribute, operator, values, case } => {
            let word = GRAMMAR.abilities.word(*operator)?;
            let has_list = operator.takes() == Takes::Texts;
            let is_inverted = GRAMMAR.abilities.operator(word) != Some(*operator);
            let ignores_case = *case == Some(Case::Ignored) && heeds_case(word);
            let members = [
                ("contextName", Some(quoted(attribute))),
                ("operator", Some(quoted(word))),
                ("values", Some(list_of_texts(if has_list { values } else { &[] }))),
                ("value", (!has_list).then(|| quoted(&values.concat()))),
                ("inverted", Some(is_inverted.to_string())),
                ("caseInsensitive", Some(ignores_case.to_string())),
            ];
            Some(set(pair.similar(attribute).unwrap_or_default(), members))
        }
    }))
}
