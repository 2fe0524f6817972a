//! JSONLogic as conditions of the model of rules.

use std::borrow::Cow;
use std::collections::HashSet;

use super::{GRAMMAR, USER_ID};
use crate::json::text::quoted;
use crate::json::{Kind, Node};
use crate::objects::Type;
use crate::rule_model::grammar::{Pair, compact, condition, list};
use crate::rule_model::{Condition, Operator, Takes, Test};

/// A negative operator is its opposite inside of `!`. The word of a version has the comparison after a space.
pub(super) const OPERATORS: [(Operator, &str); 23] = [
    (Operator::IsOneOf, "in"),
    (Operator::IsNoneOf, "in"),
    (Operator::Contains, "in"),
    (Operator::ContainsNone, "in"),
    (Operator::StartsWith, "starts_with"),
    (Operator::StartsWithNone, "starts_with"),
    (Operator::EndsWith, "ends_with"),
    (Operator::EndsWithNone, "ends_with"),
    (Operator::Equals, "==="),
    (Operator::Below, "<"),
    (Operator::AtMost, "<="),
    (Operator::Above, ">"),
    (Operator::AtLeast, ">="),
    (Operator::VersionIs, "sem_ver ="),
    (Operator::VersionIsNot, "sem_ver !="),
    (Operator::VersionBelow, "sem_ver <"),
    (Operator::VersionAtMost, "sem_ver <="),
    (Operator::VersionAbove, "sem_ver >"),
    (Operator::VersionAtLeast, "sem_ver >="),
    (Operator::VersionSameMajor, "sem_ver ^"),
    (Operator::VersionSameMinor, "sem_ver ~"),
    (Operator::IsTrue, "==="),
    (Operator::IsFalse, "==="),
];

/// The test of a rule for all users. The literal `true` would make the rule look like a stop.
const ALWAYS: &str = r#"{"==":[1,1]}"#;

/// The expression of a segment without rules. An empty `or` is an error in some providers.
const NEVER: &str = r#"{"==":[0,1]}"#;

/// The operator and the arguments of an object with one member.
pub(super) fn operation(node: Node<'_>) -> Option<(Cow<'_, str>, Vec<Node<'_>>)> {
    let [(name, operand)] = <[_; 1]>::try_from(node.members()).ok()?;
    Some((name, if operand.kind() == Kind::Array { operand.items() } else { vec![operand] }))
}

/// The attribute that a `var` without a default reads.
pub(super) fn variable(node: Node<'_>) -> Option<String> {
    let (name, arguments) = operation(node)?;
    let [attribute] = arguments[..] else { return None };
    attribute.string().filter(|it| name == "var" && !it.is_empty()).map(Cow::into_owned)
}

/// The tests of a segment's rules.
pub(super) fn alternatives(node: Node<'_>) -> Vec<Node<'_>> {
    match operation(node) {
        Some((name, _)) if name == "==" && compact(node.text()) == NEVER => Vec::new(),
        Some((name, arguments)) if name == "or" && !arguments.is_empty() && test(node).is_none() => arguments,
        _ => vec![node],
    }
}

pub(super) fn read(node: Node<'_>) -> Vec<Condition> {
    let parts = match operation(node) {
        None if node.text() == "true" => Vec::new(),
        Some((name, _)) if name == "==" && compact(node.text()) == ALWAYS => Vec::new(),
        Some((name, arguments)) if name == "and" && !arguments.is_empty() && test(node).is_none() => {
            arguments
        }
        _ => vec![node],
    };
    let read = |part: Node<'_>| {
        let condition = condition(part.text(), test(part));
        let is_guarded = || operation(part).is_some_and(|(name, _)| name == "and");
        Condition { holds_if_missing: holds_for_zero(&condition.test) && !is_guarded(), ..condition }
    };
    parts.into_iter().map(read).collect()
}

/// Providers compare a missing attribute as 0, so `age < 18` alone holds for all users without an age.
fn holds_for_zero(test: &Test) -> bool {
    let Test::Attribute { operator, values, .. } = test else { return false };
    let Some(number) = values.first().and_then(|value| value.parse::<f64>().ok()) else { return false };
    match operator {
        Operator::Below => 0.0 < number,
        Operator::AtMost => 0.0 <= number,
        Operator::Above => 0.0 > number,
        Operator::AtLeast => 0.0 >= number,
        _ => false,
    }
}

/// The test that a user has an attribute.
fn guard(attribute: &str) -> String {
    format!(r#"{{"!==":[{{"var":{}}},null]}}"#, quoted(attribute))
}

fn test(node: Node<'_>) -> Option<Test> {
    let (name, arguments) = operation(node)?;
    let one = |attribute, operator, value: &str| {
        Some(Test::attribute(&variable(attribute)?, operator, vec![value.to_owned()]))
    };
    match (&*name, &arguments[..]) {
        ("$ref", [name]) => {
            Some(Test::Segment { segment: Type::Evaluator.id(&name.string()?).to_string(), negated: false })
        }
        ("and", [first, comparison]) if first.member("!==").is_some() => test(*comparison).filter(|test| {
            holds_for_zero(test)
                && matches!(test, Test::Attribute { attribute, .. } if compact(first.text()) == guard(attribute))
        }),
        ("!", [inner]) => opposite(test(*inner)?),
        ("or", [first, others @ ..]) => {
            others.iter().try_fold(test(*first)?, |all, it| either(all, test(*it)?))
        }
        ("in", [attribute, values]) if values.kind() == Kind::Array => {
            Some(Test::attribute(&variable(*attribute)?, Operator::IsOneOf, read_choices(*values)?))
        }
        ("in", [part, attribute]) => one(*attribute, Operator::Contains, &part.string()?),
        ("==" | "===", [a, b]) => equality(&name, *a, *b).or_else(|| equality(&name, *b, *a)),
        ("!=" | "!==", [a, b]) => opposite(equality(&name, *a, *b).or_else(|| equality(&name, *b, *a))?),
        ("starts_with" | "ends_with", [attribute, part]) => {
            one(*attribute, GRAMMAR.abilities.operator(&name)?, &part.string()?)
        }
        ("<" | "<=" | ">" | ">=", [attribute, number]) if number.kind() == Kind::Number => {
            one(*attribute, GRAMMAR.abilities.operator(&name)?, number.text())
        }
        ("sem_ver", [attribute, comparison, version]) => {
            let operator = GRAMMAR.abilities.operator(&format!("sem_ver {}", comparison.string()?))?;
            one(*attribute, operator, &version.string()?)
        }
        _ => None,
    }
}

/// The texts of a list for `in`. `None` if it has a boolean or a number without its text.
fn read_choices(list: Node<'_>) -> Option<Vec<String>> {
    let (texts, others): (Vec<_>, Vec<_>) =
        list.items().into_iter().partition(|it| it.kind() == Kind::String);
    let texts: Vec<_> =
        texts.into_iter().map(|it| it.string().map(Cow::into_owned)).collect::<Option<_>>()?;
    let literals: HashSet<_> = texts.iter().map(String::as_str).filter(|text| is_literal(text)).collect();
    others.iter().all(|other| literals.contains(other.text())).then_some(texts)
}

/// Providers compare types too, so `2` becomes `["2",2]`. The id of a user is always a text.
fn write_choices(attribute: &str, values: &[String]) -> String {
    let is_id = attribute == USER_ID;
    let literal = |value: &String| (!is_id && is_literal(value)).then(|| value.clone());
    list(values.iter().flat_map(|value| [Some(quoted(value)), literal(value)]).flatten())
}

/// Whether a boolean or a number is written exactly so. `007` and `1.10` are only texts.
fn is_literal(text: &str) -> bool {
    /// JavaScript rounds larger numbers, which would then match their neighbours.
    const MAX_EXACT: f64 = 9_007_199_254_740_991.0;
    // Adding zero turns -0 into 0.
    let is_exact = |number: f64| number.abs() <= MAX_EXACT && (number + 0.0).to_string() == text;
    matches!(text, "true" | "false") || text.parse().is_ok_and(is_exact)
}

fn equality(name: &str, attribute: Node<'_>, value: Node<'_>) -> Option<Test> {
    // Providers disagree on whether a missing attribute loosely equals 0 and false.
    let is_strict = name == "===";
    let (operator, values) = match value.kind() {
        Kind::String => (Operator::IsOneOf, vec![value.string()?.into_owned()]),
        Kind::Number if is_strict || value.number() != Some(0.0) => {
            (Operator::Equals, vec![value.text().to_owned()])
        }
        Kind::Bool if !value.is_false() => (Operator::IsTrue, Vec::new()),
        Kind::Bool if is_strict => (Operator::IsFalse, Vec::new()),
        _ => return None,
    };
    Some(Test::attribute(&variable(attribute)?, operator, values))
}

fn opposite(mut test: Test) -> Option<Test> {
    match &mut test {
        Test::Attribute { operator, .. } => *operator = operator.opposite()?,
        Test::Segment { negated, .. } => *negated = !*negated,
        Test::Custom { .. } => return None,
    }
    Some(test)
}

/// One test for two that differ only in their texts.
fn either(mut first: Test, second: Test) -> Option<Test> {
    match (&mut first, second) {
        (
            Test::Attribute { attribute, operator, values, .. },
            Test::Attribute { attribute: other, operator: same, values: more, .. },
        ) if *attribute == other
            && *operator == same
            && same.takes() == Takes::Texts
            && !same.is_negative() =>
        {
            values.extend(more);
            Some(first)
        }
        _ => None,
    }
}

/// The test of a rule.
pub(super) fn write(pair: &Pair<'_>) -> String {
    if pair.new.conditions.is_empty() { ALWAYS.to_owned() } else { joined("and", parts(pair)) }
}

/// The expression of a segment.
pub(super) fn write_alternatives(rules: &[Pair<'_>]) -> String {
    let alternative = |pair: &Pair<'_>| match pair.old {
        Some(old)
            if pair.keeps_conditions()
                && (rules.len() == 1 || alternatives(Node::of(&old.source)).len() == 1) =>
        {
            old.source.clone()
        }
        // With `and`, two rules about one attribute are not read as one.
        _ if rules.len() > 1 => format!(r#"{{"and":{}}}"#, list(parts(pair))),
        _ => write(pair),
    };
    if rules.is_empty() { NEVER.to_owned() } else { joined("or", rules.iter().map(alternative).collect()) }
}

fn parts(pair: &Pair<'_>) -> Vec<String> {
    let tests = pair.new.conditions.iter().map(|condition| &condition.test);
    tests.map(|test| pair.stored(test).map_or_else(|| write_test(test), str::to_owned)).collect()
}

fn joined(operator: &str, mut parts: Vec<String>) -> String {
    if parts.len() == 1 { parts.remove(0) } else { format!(r#"{{"{operator}":{}}}"#, list(parts)) }
}

fn write_test(test: &Test) -> String {
    let negate =
        |is_negated: bool, json: String| if is_negated { format!(r#"{{"!":[{json}]}}"#) } else { json };
    let (attribute, operator, values) = match test {
        Test::Custom { json } => return json.clone(),
        Test::Segment { segment, negated } => {
            let (_, name) = segment.split_once('/').unwrap_or_default();
            return negate(*negated, format!(r#"{{"$ref":{}}}"#, quoted(name)));
        }
        Test::Attribute { attribute, operator, values, .. } => (attribute, *operator, values),
    };
    let word = GRAMMAR.abilities.word(operator).unwrap_or_default();
    let (name, comparison) = word.split_once(' ').unwrap_or((word, ""));
    let guard = holds_for_zero(test).then(|| guard(attribute));
    let variable = format!(r#"{{"var":{}}}"#, quoted(attribute));
    let compare = |value: &str| format!(r#"{{"{name}":[{variable},{value}]}}"#);
    let each =
        |test: &dyn Fn(&str) -> String| joined("or", values.iter().map(|it| test(&quoted(it))).collect());
    let json = match (operator, operator.takes()) {
        (Operator::IsOneOf | Operator::IsNoneOf, _) => compare(&write_choices(attribute, values)),
        (Operator::Contains | Operator::ContainsNone, _) => {
            each(&|part| format!(r#"{{"in":[{part},{variable}]}}"#))
        }
        (_, Takes::Nothing) => compare(&(operator == Operator::IsTrue).to_string()),
        (_, Takes::Number) => joined("and", guard.into_iter().chain([compare(&values.concat())]).collect()),
        (_, Takes::Version) => each(&|version| compare(&format!(r#""{comparison}",{version}"#))),
        (_, Takes::Texts | Takes::Text | Takes::Time) => each(&compare),
    };
    negate(operator.is_negative(), json)
}
