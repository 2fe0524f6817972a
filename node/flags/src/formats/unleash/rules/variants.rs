//! Unleash's variants in the model of rules.
//!
//! A user gets the variants of the first strategy that passes, or those of the feature if that strategy has none. SDKs choose
//! among a strategy's variants by its group and its stickiness, so a new strategy needs these too.

use super::{parameter, read_rule};
use crate::json::Node;
use crate::json::text::quoted;
use crate::rule_model::grammar::{items, list, set, text};
use crate::rule_model::weighted::Stock;
use crate::rule_model::{Operator, Rule, Test, WeightedVariant};

pub(super) const VARIANTS: &str = "variants";
const OVERRIDES: &str = "overrides";

fn parse<'a>(variants: impl IntoIterator<Item = Node<'a>>) -> Vec<WeightedVariant> {
    variants.into_iter().filter_map(|variant| serde_json::from_str(variant.text()).ok()).collect()
}

/// The variants of a strategy or of a feature that a user can get.
fn own(owner: Node<'_>) -> Vec<WeightedVariant> {
    let has_users = |variant: &Node<'_>| {
        variant.member("weight").and_then(Node::integer) != Some(0)
            || !items(variant.member(OVERRIDES)).is_empty()
    };
    parse(items(owner.member(VARIANTS)).into_iter().filter(has_users))
}

/// Gives each rule its variants, unless the feature has none at all.
pub(super) fn read(feature: Node<'_>, rules: &mut [Rule]) -> Stock {
    // Spares most features the parsing.
    if !feature.text().contains("weight") {
        return Stock::default();
    }
    let owners = [feature].into_iter().chain(rules.iter().map(stored));
    let all = parse(owners.flat_map(|owner| items(owner.member(VARIANTS))));
    if all.is_empty() {
        return Stock::default();
    }
    let of_feature = own(feature);
    for rule in rules.iter_mut() {
        let own = own(stored(rule));
        rule.variants = Some(if own.is_empty() { of_feature.clone() } else { own });
    }
    let examples = examples(rules);
    let rules_differ = examples.windows(2).any(|pair| !give_alike(pair[0], pair[1]));
    let usual = match examples.first() {
        _ if rules_differ => Vec::new(),
        Some(example) => example.variants().to_vec(),
        None => of_feature,
    };
    Stock { all, usual, rules_differ }
}

/// The stored strategy after which a new one with these variants is made.
pub(super) fn example(feature: Node<'_>, variants: &[WeightedVariant]) -> Option<Rule> {
    let mut rules: Vec<_> = items(feature.member(super::STRATEGIES)).into_iter().map(read_rule).collect();
    read(feature, &mut rules);
    examples(&rules).into_iter().find(|rule| rule.variants() == variants).cloned()
}

/// The rules that show what the feature gives. A list of users counts only if there is no other, because it is the exception.
fn examples(rules: &[Rule]) -> Vec<&Rule> {
    let is_list = |rule: &&Rule| {
        let names_users = |test: &Test| matches!(test, Test::Attribute { attribute, operator: Operator::IsOneOf, .. } if attribute == "userId");
        matches!(&rule.conditions[..], [only] if names_users(&only.test))
    };
    let telling = rules.iter().filter(|rule| rule.share > 0.0 || !rule.variants().is_empty());
    let (lists, others): (Vec<_>, Vec<_>) = telling.partition(is_list);
    if others.is_empty() { lists } else { others }
}

fn give_alike(one: &Rule, other: &Rule) -> bool {
    let seed = |rule: &Rule| {
        let strategy = stored(rule);
        (!own(strategy).is_empty()).then(|| (parameter(strategy, "groupId"), unit(strategy)))
    };
    one.variants() == other.variants() && (one.variants().len() < 2 || seed(one) == seed(other))
}

/// What chooses among the variants of a strategy. `None` for the user's id.
pub(super) fn unit(strategy: Node<'_>) -> Option<String> {
    parameter(strategy, "stickiness").filter(|name| !["default", "userId"].contains(&&**name))
}

/// The member of a strategy that gives these variants. It keeps what the model lacks of those that `like` has.
/// The others of those stay without a weight, because a strategy may be the only place that has their payloads.
pub(super) fn write(
    variants: &[WeightedVariant],
    feature: Node<'_>,
    like: Node<'_>,
    unit: Option<String>,
) -> Option<String> {
    let stored = own(like);
    if variants.is_empty() || stored.is_empty() && variants == own(feature) {
        return None;
    } else if variants == stored && unit == self::unit(like) {
        return like.member(VARIANTS).map(|stored| stored.text().to_owned());
    }
    let stored = items(like.member(VARIANTS));
    let unused =
        stored.iter().filter(|it| variants.iter().all(|wanted| wanted.name != text(it.member("name"))));
    let unused = unused.map(|it| set(it.text(), [("weight", Some("0".to_owned())), (OVERRIDES, None)]));
    let given = variants.iter().map(|WeightedVariant { name, weight, payload }| {
        let namesake = stored.iter().find(|it| text(it.member("name")) == *name);
        let members = [
            ("name", Some(quoted(name))),
            ("weight", Some(weight.to_string())),
            // The SDK for Node reads this, and the others read that of the strategy.
            ("stickiness", Some(quoted(unit.as_deref().unwrap_or("default")))),
            ("payload", payload.as_ref().and_then(|payload| serde_json::to_string(payload).ok())),
        ];
        set(namesake.map_or("{}", |it| it.text()), members)
    });
    Some(list(given.chain(unused)))
}

/// The rule that stands for no strategies has none.
pub(super) fn stored(rule: &Rule) -> Node<'_> {
    Node::of(if rule.source.is_empty() { "{}" } else { &rule.source })
}
