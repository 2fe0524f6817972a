//! Sets what a rule gives: a value for a share of its users, or a split between several variants.

use meridian_model::Shown;
use serde::Deserialize;

use super::Refused;
use super::values::{MAX_CHOICES, Typed, Values};
use crate::json::path::Quoted;
use crate::rule_model::grammar::{Grammar, ON};
use crate::rule_model::weighted::{Stock, TOTAL_WEIGHT};
use crate::rule_model::{Flag, Part, Rule, WeightedVariant};

/// One part of a split, as a person has typed it.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TypedPart {
    value: Typed,
    /// In percent of the users that meet the rule's conditions.
    share: f64,
}

/// A rule that gives all its users this value. Without one, they get the value that the flag launches.
pub(super) fn whole(values: &Values<'_>, flag: &mut Flag, typed: Option<&Typed>) -> Result<Rule, Refused> {
    let has_variants = !flag.facts.stock.all.is_empty();
    match typed.and_then(Typed::name) {
        Some(name) if has_variants && !["on", "off", "true", "false"].contains(&name) => {
            Ok(Rule { variants: Some(vec![weighted(flag, name, TOTAL_WEIGHT)?]), ..Rule::default() })
        }
        name => {
            let gives = values.chosen_or_launched(flag, typed)?;
            // Whoever writes `on` where the rules differ has chosen none of their variants.
            let variants = (name.is_some() && flag.facts.stock.rules_differ).then(Vec::new);
            Ok(Rule { gives, variants, ..Rule::default() })
        }
    }
}

/// A rule that divides its users. The users that no part has are outside of its share.
pub(super) fn split(
    grammar: &Grammar,
    values: &Values<'_>,
    flag: &mut Flag,
    parts: &[TypedPart],
) -> Result<Rule, Refused> {
    if !grammar.abilities.weighs_variants {
        let part =
            |typed: &TypedPart| Ok(Part { share: typed.share, gives: values.variant(flag, &typed.value)? });
        let mut also = parts.iter().map(part).collect::<Result<Vec<_>, _>>()?;
        let Part { share, gives } = also.remove(0);
        return Ok(Rule { share, gives, also, ..Rule::default() });
    }
    let share = (parts.iter().map(|part| part.share).sum::<f64>() * 1e6).round() / 1e6;
    if share <= 0.0 || parts.iter().any(|part| part.share < 0.0) {
        return Err(Refused::at("split", "give at least one variant a percentage above 0".to_owned()));
    }
    // The borders are rounded, and not the weights, so that these add up.
    let border = |percent: f64| (percent / share * f64::from(TOTAL_WEIGHT)).round() as u32;
    let mut below = 0.0;
    let variants = parts.iter().map(|part| {
        let weight = border(below + part.share) - border(below);
        below += part.share;
        weighted(flag, part.value.name().unwrap_or_default(), weight)
    });
    Ok(Rule { share, variants: Some(variants.collect::<Result<_, _>>()?), ..Rule::default() })
}

/// The variants of a new rule that names none.
pub(super) fn usual_variants(stock: &Stock) -> Result<Vec<WeightedVariant>, Refused> {
    if !stock.rules_differ {
        return Ok(stock.usual.clone());
    }
    let text = format!(
        "its rules give different variants, so it is unclear which one these users get: use `meridian flag allow` or \
         `meridian flag rule add` with --value and one of {}, or with --value {ON} for none",
        choices(stock)
    );
    Err(Refused::at("value", text))
}

fn weighted(flag: &Flag, name: &str, weight: u32) -> Result<WeightedVariant, Refused> {
    let stock = &flag.facts.stock;
    let mut namesakes = stock.all.iter().filter(|variant| variant.name == name);
    let by_json = "edit the file that `meridian flag get` prints, and write it back with `meridian flag set`";
    let text = match namesakes.next() {
        Some(first) if namesakes.all(|other| other.payload == first.payload) => {
            return Ok(WeightedVariant { weight, ..first.clone() });
        }
        Some(_) => format!("its rules give the variant {} different payloads: {by_json}", Quoted(name)),
        None if stock.all.is_empty() => format!("it has no variants. To add some, {by_json}"),
        None => format!("{} is not one of its variants: name one of {}", Quoted(name), choices(stock)),
    };
    Err(Refused::at("value", text))
}

fn choices(stock: &Stock) -> String {
    let names: std::collections::BTreeSet<_> = stock.all.iter().map(|variant| &variant.name).collect();
    names.iter().take(MAX_CHOICES).map(|name| Shown(name).to_string()).collect::<Vec<_>>().join(", ")
}
