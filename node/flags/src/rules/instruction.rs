//! An adjustment that waits in the queue. It names its rule by the conditions, because other edits change the numbers.

use meridian_model::ids::Digest;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::adjust::position;
use super::{Adjustment, Refused, no_rules, read};
use crate::json::text::canonical;
use crate::objects::Index;
use crate::rule_model::{Flag, Rule};

/// Its JSON is stored.
#[derive(Serialize, Deserialize)]
pub(crate) struct Instruction {
    /// A digest, because a rule can list thousands of values.
    rule: String,
    /// The JSON of an [`Adjustment`], with the number that the rule had when it was queued.
    adjustment: Value,
}

impl Instruction {
    /// `None` if the adjustment names no rule of this flag.
    pub(crate) fn new(flag: &Flag, json: &Value) -> Result<Option<Self>, Refused> {
        let mut adjustment = parse(json)?;
        let Some(number) = adjustment.rule_number().copied() else { return Ok(None) };
        let rule = name(flag, &flag.rules[position(flag, number)?], &adjustment);
        let instruction = Self { rule, adjustment: json.clone() };
        instruction.number_in(flag, &adjustment)?;
        Ok(Some(instruction))
    }

    pub(crate) fn apply(&self, index: &Index, id: &str) -> Result<Flag, Refused> {
        let mut adjustment = parse(&self.adjustment)?;
        let found = self.number_in(&read(index, id).ok_or_else(|| no_rules(id))?, &adjustment)?;
        if let Some(number) = adjustment.rule_number() {
            *number = found;
        }
        adjustment.apply(index, id)
    }

    fn number_in(&self, flag: &Flag, adjustment: &Adjustment) -> Result<usize, Refused> {
        let mut named = (1..).zip(&flag.rules).filter(|(_, rule)| name(flag, rule, adjustment) == self.rule);
        let text = match (named.next(), named.next()) {
            (Some((number, _)), None) => return Ok(number),
            (Some((one, _)), Some((other, _))) => format!(
                "rules {one} and {other} have the same conditions, so a queued change cannot tell them apart: queue the \
                 whole flag with `meridian flag set`"
            ),
            (None, _) => "the rule that it names is gone".to_owned(),
        };
        Err(Refused::at("rules", text))
    }
}

fn parse(json: &Value) -> Result<Adjustment, Refused> {
    Adjustment::deserialize(json).map_err(|error| Refused::at("", format!("the edit is malformed: {error}")))
}

/// A share is that of one value, so the same conditions with another value are another rule.
fn name(flag: &Flag, rule: &Rule, adjustment: &Adjustment) -> String {
    let value = match adjustment {
        Adjustment::SetShare { .. } => flag.value(&rule.gives).map(canonical),
        _ => None,
    };
    Digest::of([rule.users(), value.unwrap_or_default()].join("\n").as_bytes()).to_hex()
}
