//! One strategy without its constraints, or one constraint, as Yggdrasil compiles it.
//!
//! Yggdrasil pastes the texts of a document into a rule, and parses that. A text that leaves its quotes would become
//! code, which no bound has counted. So such a text does not compile here.

use std::collections::HashMap;

use unleash_types::client_features::{Constraint, Operator, Strategy};
use unleash_yggdrasil::state::EnrichedContext;
use unleash_yggdrasil::strategy_parsing::{RuleFragment, compile_rule};
use unleash_yggdrasil::strategy_upgrade::upgrade;

use super::User;
use super::flaw::Flaw;
use crate::budget::{Exceeded, Meter, text_steps};
use crate::guard::guarded;

/// Yggdrasil's parser takes about 100 bytes for each.
pub(super) const MAX_VALUES: usize = 1_000_000;

/// Longer than any number, time or version. It bounds the recursion for a value such as `1ortrueortrue…`.
const MAX_UNQUOTED_BYTES: usize = 512;

/// Calling a rule, and parsing a time or a version.
const BASE_STEPS: usize = 16;

pub(super) struct Test {
    rule: RuleFragment,
    reads: Reads,
    /// The price for the rule's own text.
    steps: usize,
    /// How often it runs through the user's text.
    passes: usize,
}

enum Reads {
    Attribute(Box<str>),
    /// The id for this stickiness.
    Id(Box<str>),
}

impl Test {
    /// Leaves out the strategy's constraints and segments.
    pub(super) fn of_strategy(strategy: &Strategy) -> Result<Self, Flaw> {
        let parameter = |name: &str| strategy.parameters.as_ref()?.get(name).map(String::as_str);
        let rule = rule_text(Strategy { parameters: strategy.parameters.clone(), ..bare(&strategy.name) });
        let rule = rule.unwrap_or_default();
        for name in ["groupId", "stickiness"] {
            let pasted = parameter(name).filter(|text| rule.contains(text));
            pasted.map_or(Ok(()), |text| {
                must_stay_quoted(text, Quotes::Kept).map_err(|it| it.in_parameter(name))
            })?;
        }
        let own = match strategy.name.as_str() {
            "userWithId" => Some(("userIds", Quotes::Escaped)),
            "remoteAddress" => Some(("IPs", Quotes::Kept)),
            "applicationHostname" => Some(("hostNames", Quotes::Kept)),
            _ => None,
        };
        if let Some((name, quotes)) = own {
            let values = parameter(name).unwrap_or_default().split(',').map(str::trim);
            must_stay_listed(values, quotes).map_err(|flaw| flaw.in_parameter(name))?;
        }
        let reads = match strategy.name.as_str() {
            "userWithId" | "gradualRolloutUserId" => "userId",
            "gradualRolloutSessionId" => "sessionId",
            "remoteAddress" => "remoteAddress",
            _ => parameter("stickiness").unwrap_or("default"),
        };
        let steps = if strategy.name == "userWithId" { 0 } else { rule.len() / 2 };
        let rule = compile(&rule).ok_or_else(|| Flaw::of_strategy(strategy))?;
        Ok(Self { rule, reads: Reads::Id(reads.into()), steps, passes: 1 })
    }

    pub(super) fn of_constraint(constraint: &Constraint) -> Result<Self, Flaw> {
        let values = constraint.values.as_deref().unwrap_or_default();
        let rule = rule_text(Strategy { constraints: Some(vec![constraint.clone()]), ..bare("default") });
        let rule = rule.ok_or_else(|| Flaw::of_constraint(constraint))?;
        must_stay_quoted(&constraint.context_name, Quotes::Kept)
            .map_err(|flaw| flaw.within(".contextName"))?;
        if takes_values(&constraint.operator) {
            must_stay_listed(values.iter().map(String::as_str), Quotes::Escaped)
                .map_err(|it| it.within(".values"))?;
        } else if constraint.value.as_deref().is_some_and(|value| !is_one_word(value) && rule.contains(value))
        {
            return Err(Flaw::of_constraint(constraint));
        }
        let steps = match constraint.operator {
            // Yggdrasil keeps their values in a hash set.
            Operator::In | Operator::NotIn => text_steps(constraint.context_name.len()),
            _ => rule.len() / 2,
        };
        let passes = if constraint.operator == Operator::StrContains { 1 + values.len() } else { 1 };
        let rule = compile(&rule).ok_or_else(|| Flaw::of_constraint(constraint))?;
        Ok(Self { rule, reads: Reads::Attribute(constraint.context_name.as_str().into()), steps, passes })
    }

    /// A share without a `groupId` hashes `feature`.
    pub(super) fn holds(&self, user: &User, feature: &str, meter: &mut Meter) -> Result<bool, Exceeded> {
        let text = match &self.reads {
            Reads::Attribute(name) => user.get(name),
            Reads::Id(stickiness) => user.id(stickiness),
        };
        let reading = self.passes * text_steps(feature.len() + text.map_or(0, str::len));
        meter.charge(BASE_STEPS + self.steps + reading)?;
        guarded(|| (self.rule)(&EnrichedContext::from(&user.0, feature, None))).ok_or_else(|| meter.exceed())
    }
}

pub(super) fn takes_values(operator: &Operator) -> bool {
    use Operator::{In, InCidr, NotIn, StrContains, StrEndsWith, StrStartsWith};
    matches!(operator, In | NotIn | InCidr | StrContains | StrEndsWith | StrStartsWith)
}

/// What Yggdrasil does to the quotes within a text.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Quotes {
    Escaped,
    Kept,
}

/// The grammar reads `\"` as a quote within the text, and has no way to write a last backslash.
pub(super) fn must_stay_quoted(text: &str, quotes: Quotes) -> Result<(), Flaw> {
    let has_bare_quote = || text.match_indices('"').any(|(at, _)| !text[..at].ends_with('\\'));
    if text.ends_with('\\') {
        Err(Flaw::last_backslash(text))
    } else if quotes == Quotes::Kept && has_bare_quote() {
        Err(Flaw::bare_quote(text))
    } else {
        Ok(())
    }
}

fn must_stay_listed<'a>(values: impl Iterator<Item = &'a str>, quotes: Quotes) -> Result<(), Flaw> {
    values.enumerate().try_for_each(|(index, value)| match index {
        MAX_VALUES.. => Err(Flaw::too_many_values()),
        _ => must_stay_quoted(value, quotes),
    })
}

fn is_one_word(value: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"+-.:".contains(&byte);
    value.len() <= MAX_UNQUOTED_BYTES && value.trim_matches([' ', '\t']).bytes().all(is_plain)
}

fn bare(name: &str) -> Strategy {
    Strategy {
        name: name.to_owned(),
        sort_order: None,
        segments: None,
        constraints: None,
        parameters: None,
        variants: None,
    }
}

fn rule_text(strategy: Strategy) -> Option<String> {
    upgrade(&[strategy], &HashMap::new()).ok()
}

fn compile(rule: &str) -> Option<RuleFragment> {
    guarded(|| compile_rule(rule).ok()).flatten()
}
