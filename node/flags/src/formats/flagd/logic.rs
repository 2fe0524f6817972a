//! Rules for JSONLogic in flagd, after flagd's schema `targeting.json`. Providers parse a rule only when its
//! flag is evaluated. If they cannot, they return a default, and the author never sees an error.

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::evaluators::Evaluators;
use super::rules::USER_ID;
use crate::findings::rule;
use crate::formats::Findings;
use crate::formats::flagd::expression::Expression::{self, Bool, Float, Integer, List, Null, Object, Text};
use crate::json::path::{Path, Quoted};

/// Providers skip a `fractional` whose weights add up to more.
const MAX_TOTAL_WEIGHT: i64 = i32::MAX as i64;

/// Checks the operators of a rule and their arguments. It does not follow references.
pub(super) fn check(
    expression: &Expression<'_>,
    path: &Path<'_>,
    evaluators: &Evaluators<'_>,
    findings: &mut Findings,
) {
    check_operators(expression, path, findings);
    expression.references(path, &mut |name, path| {
        if !evaluators.by_name.contains_key(name) {
            let severity = findings.options.accepted.severity(rule::FLAGD_UNKNOWN_EVALUATOR);
            let text = format_args!(
                "{} is not in $evaluators: providers return the application's default",
                Quoted(name)
            );
            findings.add(severity, rule::FLAGD_UNKNOWN_EVALUATOR, path, text);
        }
    });
}

fn check_operators(expression: &Expression<'_>, path: &Path<'_>, findings: &mut Findings) {
    match expression {
        List(items) => {
            for (index, item) in findings.until_cancelled(items).enumerate() {
                check_operators(item, &path.index(index), findings);
            }
        }
        Object(members) => {
            for (key, value) in findings.until_cancelled(members) {
                let path = &path.key(key);
                if members.len() == 1 {
                    check_operation(key, value, path, findings);
                } else if arity(key).is_some() {
                    let text = format_args!("an operator must be the only field of its object");
                    findings.fault(rule::FLAGD_WRONG_ARGUMENT, path, text);
                }
                check_operators(value, path, findings);
            }
        }
        Null | Bool(_) | Integer(_) | Float | Text(_) => {}
    }
}

/// Checks that each literal result of a rule is a variant. [`Evaluators::fit`] must have passed the rule.
pub(super) fn check_results(
    expression: &Expression<'_>,
    path: &Path<'_>,
    variants: &BTreeSet<Cow<'_, str>>,
    evaluators: &Evaluators<'_>,
    findings: &mut Findings,
) {
    let mut result =
        |part: &Expression<'_>, path: &Path<'_>| check_results(part, path, variants, evaluators, findings);
    if let Some((operator, operand)) = expression.operation() {
        let (path, arguments) = (&path.key(operator), operand.arguments());
        match operator {
            "$ref" => evaluators.target(expression).into_iter().for_each(|(rule, _)| result(rule, path)),
            // Conditions and results alternate, and the last argument is a result.
            "if" => (0..arguments.len())
                .filter(|index| index % 2 == 1 || index + 1 == arguments.len())
                .for_each(|index| result(&arguments[index], &path.index(index))),
            // The default of `{"or": [{"var": "tier"}, "free"]}`.
            "or" | "and" if matches!(arguments.last(), Some(Text(_))) => {
                result(&arguments[arguments.len() - 1], &path.index(arguments.len() - 1));
            }
            "fractional" => {
                for (index, bucket) in arguments.iter().enumerate() {
                    if let (List(_), [variant, ..]) = (bucket, bucket.arguments()) {
                        result(variant, &path.index(index).index(0));
                    }
                }
            }
            "!" | "!!" | "==" | "===" | "!=" | "!==" | "<" | "<=" | ">" | ">=" | "in" | "all" | "some"
            | "none" | "starts_with" | "ends_with" | "sem_ver" => {
                result(&Bool(true), path);
                result(&Bool(false), path);
            }
            _ => {}
        }
        return;
    }
    // Providers look up booleans and numbers by their text.
    let name: Cow<'_, str> = match expression {
        Text(name) => Cow::Borrowed(name),
        Bool(value) => value.to_string().into(),
        Integer(value) => value.to_string().into(),
        // `check_operators` reports an operator beside other members.
        Object(members) if members.len() > 1 && members.iter().all(|(key, _)| arity(key).is_none()) => {
            let text =
                format_args!("this object has no operator: providers return the application's default");
            return findings.fault(rule::FLAGD_UNKNOWN_OPERATOR, path, text);
        }
        Null | Float | List(_) | Object(_) => return,
    };
    if !variants.contains(&*name) {
        let text = format_args!(
            "the result {} is not among the variants: providers return the application's default",
            Quoted(&name)
        );
        findings.fault(rule::FLAGD_UNKNOWN_VARIANT, path, text);
    }
}

/// The least and the most arguments of an operator. `None` if it is unknown.
fn arity(operator: &str) -> Option<(usize, usize)> {
    Some(match operator {
        "var" | "missing" => (0, usize::MAX),
        "$ref" | "!" | "!!" => (1, 1),
        "if" | "or" | "and" | "+" | "-" | "max" | "min" | "merge" | "cat" | "fractional" => (1, usize::MAX),
        "==" | "===" | "!=" | "!==" | ">" | ">=" | "%" | "/" | "map" | "filter" | "all" | "none" | "some"
        | "in" | "missing_some" | "starts_with" | "ends_with" => (2, 2),
        "<" | "<=" | "substr" => (2, 3),
        "*" => (2, usize::MAX),
        "reduce" | "sem_ver" => (3, 3),
        _ => return None,
    })
}

fn check_operation(operator: &str, operand: &Expression<'_>, path: &Path<'_>, findings: &mut Findings) {
    let Some((least, most)) = arity(operator) else {
        let text = format_args!(
            "{} is not an operator that all flagd providers know: the others return the application's default",
            Quoted(operator)
        );
        return findings.fault(rule::FLAGD_UNKNOWN_OPERATOR, path, text);
    };
    if let ("$ref", Text(_)) = (operator, operand) {
        return;
    }
    if compares_id_with_number(operator, operand.arguments()) {
        let text = format_args!("a user's id is a text, and never equals a number: write the ids in quotes");
        return findings.fault(rule::FLAGD_NUMBER_AS_ID, path, text);
    }
    let mut wrong = |path: &Path<'_>, expected: &str| {
        findings.fault(rule::FLAGD_WRONG_ARGUMENT, path, format_args!("\"{operator}\" takes {expected}"));
    };
    let arguments = operand.arguments();
    match arguments.len() {
        count if count < least => return wrong(path, &format!("more arguments: {least}, not {count}")),
        count if count > most => return wrong(path, &format!("fewer arguments: {most}, not {count}")),
        _ if operator == "fractional" => return check_buckets(arguments, path, wrong),
        _ => {}
    }
    for (index, argument) in arguments.iter().enumerate() {
        if let Some(expected) = expected_instead(operator, index, argument) {
            wrong(&if matches!(operand, List(_)) { path.index(index) } else { *path }, expected);
        }
    }
}

/// A list may have an id both as a number and as a text.
fn compares_id_with_number(operator: &str, arguments: &[Expression<'_>]) -> bool {
    let is_id = |argument: &Expression<'_>| matches!(argument.operation(), Some(("var", name)) if matches!(name.arguments(), [Text(name), ..] if name == USER_ID));
    match (operator, arguments) {
        ("in", [id, List(items)]) if is_id(id) => {
            let texts: BTreeSet<_> = items
                .iter()
                .filter_map(|it| if let Text(text) = it { Some(&**text) } else { None })
                .collect();
            items.iter().any(|it| {
                matches!(it, Integer(number) if !texts.contains(&*number.to_string())) || matches!(it, Float)
            })
        }
        ("===" | "!==", [id, Integer(_) | Float] | [Integer(_) | Float, id]) if is_id(id) => true,
        _ => false,
    }
}

/// What an operator takes at this position, if the argument is something else.
fn expected_instead(operator: &str, index: usize, argument: &Expression<'_>) -> Option<&'static str> {
    let text = if let Text(text) = argument { Some(&**text) } else { None };
    let (is_valid, expected) = match (operator, index) {
        ("$ref", _) => (false, "the name of an evaluator"),
        // The value of an operation is known only when it is evaluated.
        _ if argument.operation().is_some() => return None,
        ("var", 0) => (
            matches!(text?.strip_prefix("$flagd.")?, "timestamp" | "flagKey"),
            "only timestamp and flagKey after $flagd",
        ),
        ("starts_with" | "ends_with" | "missing", _) => (text.is_some(), "strings"),
        ("missing_some", 0) => (matches!(argument, Integer(_)), "a count first"),
        ("missing_some", _) => (matches!(argument, List(_)), "a list of names"),
        ("sem_ver", 1) => (
            matches!(text, Some("=" | "!=" | ">" | "<" | ">=" | "<=" | "~" | "^")),
            "one of = != > < >= <= ~ ^ between the versions",
        ),
        ("sem_ver", _) => (text.is_some_and(is_version), "versions such as \"1.2.3\""),
        _ => return None,
    };
    (!is_valid).then_some(expected)
}

fn check_buckets(arguments: &[Expression<'_>], path: &Path<'_>, mut wrong: impl FnMut(&Path<'_>, &str)) {
    // `None` once a weight is not a literal.
    let mut total = Some(0_i64);
    for (index, argument) in arguments.iter().enumerate() {
        let path = &path.index(index);
        let weight = match (argument, argument.arguments()) {
            _ if index == 0 && argument.operation().is_some() => Some(0),
            (List(_), [_]) => Some(1),
            (List(_), [_, Integer(weight @ 0..)]) => Some(*weight),
            (List(_), [_, weight]) => {
                if weight.operation().is_none() {
                    wrong(&path.index(1), "whole numbers from 0 as weights, without quotes");
                }
                None
            }
            _ => {
                wrong(
                    path,
                    "pairs of variant and weight, after an optional rule that yields the value to hash",
                );
                None
            }
        };
        total = total.zip(weight).map(|(total, weight)| total.saturating_add(weight));
    }
    if total.is_some_and(|total| !(1..=MAX_TOTAL_WEIGHT).contains(&total)) {
        wrong(path, &format!("weights whose sum is from 1 to {MAX_TOTAL_WEIGHT}"));
    }
}

/// Takes `v1.2` too, unlike the schema, because flagd's test bed requires that of all providers.
fn is_version(text: &str) -> bool {
    let text = text.strip_prefix(['v', 'V']).unwrap_or(text);
    let (numbers, labels) = text.split_once(['-', '+']).unwrap_or((text, "0"));
    let is_number = |part: &str| part.parse::<u64>().is_ok() && (part == "0" || !part.starts_with('0'));
    let is_label =
        |part: &str| !part.is_empty() && part.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    numbers.splitn(3, '.').all(is_number) && labels.split(['.', '+']).all(is_label)
}
