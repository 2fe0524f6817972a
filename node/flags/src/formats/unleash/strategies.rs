//! The rules for strategies and constraints that a schema cannot express. The engine itself tells what it cannot compile.

use std::collections::BTreeSet;

use super::{RULES, items};
use crate::findings::rule;
use crate::formats::Findings;
use crate::formats::slips::meant;
use crate::json::path::{Path, Quoted};
use crate::json::{Kind, Members, Node, find};

/// The strategies that SDKs bring along, each with the parameter that selects its users.
const STRATEGIES: [(&str, Parameter); 8] = [
    ("default", Parameter::None),
    ("flexibleRollout", Parameter::Percentage("rollout")),
    ("gradualRolloutRandom", Parameter::Percentage("percentage")),
    ("gradualRolloutSessionId", Parameter::Percentage("percentage")),
    ("gradualRolloutUserId", Parameter::Percentage("percentage")),
    ("applicationHostname", Parameter::List("hostNames")),
    ("remoteAddress", Parameter::List("IPs")),
    ("userWithId", Parameter::List("userIds")),
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Parameter {
    None,
    Percentage(&'static str),
    List(&'static str),
}

const OPERATORS_WITH_VALUES: [&str; 6] =
    ["IN", "NOT_IN", "IN_CIDR", "STR_CONTAINS", "STR_ENDS_WITH", "STR_STARTS_WITH"];

const OPERATORS_WITH_VALUE: [&str; 13] = [
    "DATE_AFTER",
    "DATE_BEFORE",
    "NUM_EQ",
    "NUM_GT",
    "NUM_GTE",
    "NUM_LT",
    "NUM_LTE",
    "REGEX",
    "SEMVER_EQ",
    "SEMVER_GT",
    "SEMVER_GTE",
    "SEMVER_LT",
    "SEMVER_LTE",
];

/// The operators of constraints.
pub fn operators() -> BTreeSet<&'static str> {
    OPERATORS_WITH_VALUES.into_iter().chain(OPERATORS_WITH_VALUE).collect()
}

pub(super) fn check(strategy: &Members<'_>, path: &Path<'_>, findings: &mut Findings) {
    check_parameters(strategy, path, findings);
    check_constraints(strategy, path, findings);
    if let Some(parameters) = given(strategy, "parameters") {
        check_stickiness(parameters, &path.key("parameters"), findings);
    }
    for (position, variant) in findings.until_cancelled(items(strategy, "variants")).enumerate() {
        check_stickiness(variant, &path.key("variants").index(position), findings);
    }
    if find(strategy, "disabled").is_some_and(|disabled| disabled.text() == "true") {
        let text = format_args!("SDKs ignore \"disabled\", so this strategy applies: remove the strategy");
        findings.warning(RULES.unknown_key, &path.key("disabled"), text);
    }
}

/// Any other word names a member of the context, so a slip silently reaches no user.
fn check_stickiness(owner: Node<'_>, path: &Path<'_>, findings: &mut Findings) {
    const BUILT_IN: [&str; 4] = ["default", "userId", "sessionId", "random"];
    let Some(word) = owner.member("stickiness").and_then(Node::string) else { return };
    if let Some(name) = meant(&word, BUILT_IN).filter(|name| *name != word) {
        let text = format_args!(
            "SDKs take {} for a field of the context, which users may not have: write \"{name}\"",
            Quoted(&word)
        );
        findings.fault(RULES.unknown_value, &path.key("stickiness"), text);
    }
}

fn check_parameters(strategy: &Members<'_>, path: &Path<'_>, findings: &mut Findings) {
    let Some(name) = find(strategy, "name").and_then(Node::string) else { return };
    let known = STRATEGIES.iter().find(|(known, _)| *known == name).map(|(_, parameter)| *parameter);
    if known.is_none() {
        let meant = meant(&name, STRATEGIES.map(|(name, _)| name));
        let advice = meant.map(|name| format!(": write \"{name}\"")).unwrap_or_default();
        let text =
            format_args!("{} passes no user unless the application implements it{advice}", Quoted(&name));
        if meant.is_some() {
            findings.fault(RULES.unknown_value, &path.key("name"), text);
        } else {
            findings.warning(RULES.unknown_value, &path.key("name"), text);
        }
    }
    let (parameter, path) = (known.unwrap_or(Parameter::None), path.key("parameters"));
    let Some(parameters) = given(strategy, "parameters") else {
        if parameter != Parameter::None || !items(strategy, "variants").is_empty() {
            let text = format_args!("required for this strategy, because the Node SDK throws without it");
            findings.error(RULES.missing_key, &path, text);
        }
        return;
    };
    let share = parameters.member("rollout").and_then(Node::string);
    if name == "default" && share.is_some_and(|share| share != "100") {
        let text =
            format_args!("the strategy default ignores \"rollout\": name the strategy flexibleRollout");
        findings.warning(rule::RULES_IGNORED, &path.key("rollout"), text);
    }
    let (Parameter::Percentage(key) | Parameter::List(key)) = parameter else { return };
    let is_percentage = |text: &str| text.parse::<u8>().is_ok_and(|number| number <= 100);
    match parameters.member(key).map(Node::string) {
        None => {
            let text = format_args!("\"{key}\" is missing, so this strategy passes no user");
            findings.fault(RULES.missing_key, &path.key(key), text);
        }
        Some(Some(text)) if matches!(parameter, Parameter::Percentage(_)) && !is_percentage(&text) => {
            let text =
                format_args!("{} is not a whole number from 0 to 100, so SDKs may disagree", Quoted(&text));
            findings.fault(RULES.out_of_range, &path.key(key), text);
        }
        Some(_) => {}
    }
}

/// `owner` is a strategy or a segment.
pub(super) fn check_constraints(owner: &Members<'_>, path: &Path<'_>, findings: &mut Findings) {
    let path = path.key("constraints");
    for (index, constraint) in findings.until_cancelled(items(owner, "constraints")).enumerate() {
        let (path, constraint) = (path.index(index), constraint.members());
        for key in ["caseInsensitive", "inverted"] {
            if find(&constraint, key).is_some_and(|value| value.kind() == Kind::Null) {
                findings.error(RULES.wrong_type, &path.key(key), format_args!("must be a boolean, is null"));
            }
        }
        let Some(operator) = find(&constraint, "operator").and_then(Node::string) else { continue };
        if !OPERATORS_WITH_VALUES.contains(&&*operator) && !OPERATORS_WITH_VALUE.contains(&&*operator) {
            let advice = match meant(&operator, operators()) {
                Some(name) => format!("\"{name}\""),
                None => format!("one of {}", Vec::from_iter(operators()).join(", ")),
            };
            let text = format_args!(
                "SDKs do not know the operator {}, so no user meets this constraint: write {advice}",
                Quoted(&operator)
            );
            findings.fault(rule::UNLEASH_UNKNOWN_OPERATOR, &path.key("operator"), text);
        }
        let is_filled =
            |key| given(&constraint, key).is_some_and(|value| !value.is_empty() && !value.is_false());
        let ignored = match &*operator {
            "IN" | "NOT_IN" if is_filled("caseInsensitive") => "caseInsensitive",
            list if OPERATORS_WITH_VALUES.contains(&list) => "value",
            single if OPERATORS_WITH_VALUE.contains(&single) => "values",
            _ => "",
        };
        if is_filled(ignored) {
            let text =
                format_args!("{operator} ignores \"{ignored}\": remove it, or choose another operator");
            findings.warning(rule::RULES_IGNORED, &path.key(ignored), text);
        }
        if OPERATORS_WITH_VALUES.contains(&&*operator) && given(&constraint, "values").is_none() {
            let text = format_args!("required for {operator}, because the Node SDK throws without it");
            findings.error(RULES.missing_key, &path.key("values"), text);
        }
    }
}

/// A member that is not null.
fn given<'a>(members: &Members<'a>, key: &str) -> Option<Node<'a>> {
    find(members, key).filter(|value| value.kind() != Kind::Null)
}
