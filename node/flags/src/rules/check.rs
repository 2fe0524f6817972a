//! Refuses rules that cannot be written or cannot be meant.
//!
//! Only what differs from the stored object is refused, so that an old mistake does not block another change.

use std::collections::HashSet;
use std::fmt;

use meridian_model::Shown;
use meridian_model::document::Format;
use serde::Serialize;

use super::contradictions;
use crate::json::path::Quoted;
use crate::json::{self, Node};
use crate::objects::Index;
use crate::rule_model::grammar::{Grammar, ON, Pair, Writing, compact};
use crate::rule_model::{Flag, Kind, Operator, Rule, State, Takes, Test, ValueType, countries};

/// Further problems are left out, because an author mends a few and tries again.
const MAX_PROBLEMS: usize = 20;

const MAX_NAME_BYTES: usize = 200;

/// Of rules and variants in a flag, and of conditions and parts in a rule. Pairing them takes quadratic time.
const MAX_ITEMS: usize = 1_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Problem {
    /// The field in the JSON of a [`Flag`], such as `rules[1].share`. Empty for the whole.
    pub path: String,
    pub message: String,
}

/// Has at least one problem.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, thiserror::Error)]
#[non_exhaustive]
pub struct Refused {
    pub problems: Vec<Problem>,
}

impl Refused {
    pub(super) fn at(path: &str, message: String) -> Self {
        Self { problems: vec![Problem { path: path.to_owned(), message }] }
    }
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, Problem { path, message }) in self.problems.iter().enumerate() {
            let before = if position > 0 { "; " } else { "" };
            write!(f, "{before}{path}{}{message}", if path.is_empty() { "" } else { ": " })?;
        }
        Ok(())
    }
}

/// Why a text is not JSON. `None` if it is.
pub(super) fn not_json(text: &[u8]) -> Option<String> {
    crate::formats::check(Format::Json, text).errors().next().map(|finding| finding.message.clone())
}

/// The flag with its JSON as reading gives it, so that layout is not a change.
pub(super) fn tidy(flag: &Flag) -> Flag {
    let mut flag = flag.clone();
    let mut texts: Vec<_> = flag.variants.iter_mut().map(|variant| &mut variant.value).collect();
    for rule in &mut flag.rules {
        texts.extend(&mut rule.custom);
        for condition in &mut rule.conditions {
            if let Test::Custom { json } = &mut condition.test {
                texts.push(json);
            }
        }
    }
    for text in texts.into_iter().filter(|text| not_json(text.as_bytes()).is_none()) {
        *text = compact(text);
    }
    flag
}

/// Checks the name and type of a new object.
pub(super) fn name(
    index: &Index,
    grammar: &Grammar,
    name: &str,
    kind: Kind,
    value_type: ValueType,
) -> Result<(), Refused> {
    let types = grammar.abilities.value_types;
    if !types.contains(&value_type) {
        let advice = if types.contains(&ValueType::Json) {
            ": put one value into a field, as with --value 30 --field NAME, and give further values by rules"
        } else {
            ""
        };
        let types: Vec<_> = types.iter().map(|it| format!("{it:?}").to_lowercase()).collect();
        let text =
            format!("a flag in the format {} has the type {}{advice}", index.format(), types.join(" or "));
        return Err(Refused::at("value_type", text));
    }
    let is_allowed = |c: char| c.is_alphanumeric() || "_-.".contains(c) || c == ' ' && kind == Kind::Segment;
    let is_taken = || match kind {
        Kind::Flag => types.iter().any(|it| index.get(&(grammar.id)(index, name, kind, *it)).is_some()),
        Kind::Segment => super::copy::segment_named(index, grammar, name).is_some(),
    };
    let problem = if name.is_empty() {
        "give it a name".to_owned()
    } else if name.len() > MAX_NAME_BYTES {
        format!("a name has at most {MAX_NAME_BYTES} bytes")
    } else if !name.chars().all(is_allowed) || name.trim() != name {
        "use only letters, digits, \"_\", \"-\" and \".\" in a name".to_owned()
    } else if is_taken() || index.get(&(grammar.id)(index, name, kind, value_type)).is_some() {
        format!("{} exists already: choose another name", Quoted(name))
    } else {
        return Ok(());
    };
    Err(Refused::at("name", problem))
}

pub(super) fn flag(index: &Index, grammar: &Grammar, writing: &Writing<'_>) -> Result<(), Refused> {
    let (old, new) = (writing.old, writing.new);
    let counts = new.rules.iter().flat_map(|rule| [rule.conditions.len(), rule.also.len()]);
    if counts.chain([new.rules.len(), new.variants.len()]).any(|count| count > MAX_ITEMS) {
        let text =
            format!("over {MAX_ITEMS} rules, conditions or variants are too many: change the JSON instead");
        return Err(Refused::at("rules", text));
    }
    let mut check = Check { index, grammar, old, new, problems: Vec::new() };
    check.header();
    check.variants();
    for (position, pair) in writing.rules.iter().enumerate() {
        check.rule(pair, &format!("rules[{position}]"));
    }
    if check.problems.is_empty() { Ok(()) } else { Err(Refused { problems: check.problems }) }
}

fn pattern_problem(pattern: &str) -> Option<String> {
    let error = regex_syntax::ast::parse::Parser::new().parse(pattern).err()?;
    Some(format!(
        "{} is not a regular expression ({}): write one such as .*@shop[.]com",
        Quoted(pattern),
        error.kind()
    ))
}

struct Check<'a> {
    index: &'a Index,
    grammar: &'a Grammar,
    old: &'a Flag,
    new: &'a Flag,
    problems: Vec<Problem>,
}

impl Check<'_> {
    fn refuse(&mut self, path: impl Into<String>, message: impl Into<String>) {
        if self.problems.len() < MAX_PROBLEMS {
            self.problems.push(Problem { path: path.into(), message: message.into() });
        }
    }

    /// Whether it is a segment that is stored as mere conditions.
    fn is_plain_segment(&self) -> bool {
        self.old.kind == Kind::Segment && self.grammar.segment_needs_condition
    }

    /// Whether each rule gives on, and all other users get off.
    fn is_only_on(&self) -> bool {
        self.is_plain_segment() || !self.grammar.abilities.sets_otherwise
    }

    fn header(&mut self) {
        let (old, new, abilities) = (self.old, self.new, &self.grammar.abilities);
        let is_segment = old.kind == Kind::Segment;
        if new.value_type != old.value_type {
            self.refuse(
                "value_type",
                "the type cannot change, because applications ask for it: make a new flag",
            );
        }
        if is_segment && !abilities.describes_segments && !new.description.is_empty() {
            self.refuse("description", "a segment has no description in this format: leave it empty");
        }
        if new.targets != old.targets {
            if is_segment {
                self.refuse(
                    "targets",
                    "a segment has no applications, because it follows the flags that use it",
                );
            } else if abilities.max_targets.is_some_and(|most| new.targets.len() > most) {
                self.refuse("targets", "a flag has one application in this format: choose one");
            } else if new.targets.iter().any(|target| target.trim().is_empty()) {
                self.refuse("targets", "the name of an application is empty");
            }
        }
        if is_segment && abilities.max_segment_rules.is_some_and(|most| new.rules.len() > most) {
            self.refuse("rules", "a segment has one rule in this format: make a second segment");
        }
        match &new.otherwise {
            otherwise if self.is_only_on() && *otherwise != old.otherwise => {
                self.refuse("otherwise", "all other users get off here: add a rule for them instead");
            }
            Some(variant) => self.gives(variant, "otherwise".to_owned()),
            None if abilities.names_variants => {}
            None => self.refuse("otherwise", "choose what all other users get"),
        }
    }

    fn variants(&mut self) {
        let (old, new, abilities) = (self.old, self.new, &self.grammar.abilities);
        let is_fixed = self.is_only_on() || old.value_type == ValueType::Boolean && !abilities.names_variants;
        if is_fixed && new.variants != old.variants {
            return self.refuse("variants", "the variants are on and off here, and cannot change");
        } else if new.variants.is_empty() {
            return self.refuse("variants", "a flag needs a variant: add one");
        }
        if let Some(name) = &old.facts.while_inactive
            && old.state == State::Stopped
            && new.value(name) != old.value(name)
        {
            let text =
                format!("all users get {} while the flag is forced to it: keep it as it is", Quoted(name));
            self.refuse("variants", text);
        }
        let (kind, example) = match old.value_type {
            ValueType::Boolean => (json::Kind::Bool, "true or false"),
            ValueType::Text => (json::Kind::String, "a text in double quotes"),
            ValueType::Number => (json::Kind::Number, "a number such as 2.5"),
            ValueType::Json => (json::Kind::Object, "a JSON object such as {\"size\": 2}"),
        };
        let stored_kind = old.variants.first().map(|variant| Node::of(&variant.value).kind());
        let mut names = HashSet::new();
        for (position, variant) in new.variants.iter().enumerate() {
            let path = |field: &str| format!("variants[{position}].{field}");
            if !names.insert(&variant.name) {
                self.refuse(path("name"), format!("two variants are named {}", Quoted(&variant.name)));
            } else if old.variants.contains(variant) {
                continue;
            } else if variant.name.trim().is_empty() {
                self.refuse(path("name"), "give the variant a name");
            }
            let found = Node::of(&variant.value).kind();
            match not_json(variant.value.as_bytes()) {
                Some(why) if old.value_type == ValueType::Json => self.refuse(path("value"), why),
                None if found == kind || Some(found) == stored_kind => {}
                _ => self.refuse(path("value"), format!("write {example}")),
            }
        }
    }

    fn gives(&mut self, variant: &str, path: String) {
        if self.new.value(variant).is_none() {
            self.refuse(path, format!("{} is not a variant of this flag: choose one", Quoted(variant)));
        }
    }

    fn rule(&mut self, pair: &Pair<'_>, path: &str) {
        let rule = pair.new;
        if self.is_plain_segment() && rule.conditions.is_empty() && !pair.keeps_conditions() {
            self.refuse(format!("{path}.conditions"), "add a condition, or the segment has all users");
        }
        for (position, condition) in rule.conditions.iter().enumerate() {
            if pair.stored(&condition.test).is_none() {
                let path = format!("{path}.conditions[{position}]");
                let problems = self.problems.len();
                self.condition(pair, &condition.test, &path);
                if self.problems.len() > problems {
                    continue;
                }
                let others = rule.conditions.iter().enumerate();
                let mut others =
                    others.filter(|(other, it)| *other < position || pair.stored(&it.test).is_some());
                if let Some(why) =
                    others.find_map(|(_, other)| contradictions::between(&other.test, &condition.test))
                {
                    self.refuse(format!("{path}.values"), why);
                }
            }
        }
        if let Some(by) = &rule.by {
            let user_id = self.grammar.vocabulary.user_id;
            match pair.old.map(|old| old.by.as_deref().unwrap_or(user_id)) {
                None => self.attribute(by, format!("{path}.by")),
                Some(stored) if stored == by => {}
                Some(stored) => {
                    let text = format!(
                        "this percentage goes by {}, and a change would move its users: remove the rule, and add a new one",
                        Quoted(stored)
                    );
                    self.refuse(format!("{path}.by"), text);
                }
            }
        }
        if self.is_plain_segment() && !rule.has_result_of(&Rule::default()) {
            return self.refuse(format!("{path}.share"), "a segment has all users that meet its conditions");
        }
        if !pair.keeps_result() && !rule.variants().is_empty() {
            if !self.grammar.abilities.weighs_variants {
                self.refuse(format!("{path}.variants"), "a rule has no variants of its own in this format");
            } else if rule.variants().iter().all(|variant| variant.weight == 0) {
                self.refuse(format!("{path}.variants"), "give at least one variant a weight above 0");
            }
        }
        if let Some(custom) = &rule.custom {
            if !pair.keeps_result() {
                self.custom(custom, format!("{path}.custom"));
            }
            return;
        }
        let step = self.grammar.abilities.share_step;
        let problems = self.problems.len();
        for (position, part) in rule.parts().iter().enumerate() {
            let path = if position == 0 { path.to_owned() } else { format!("{path}.also[{}]", position - 1) };
            let steps = part.share / step;
            if self.is_only_on() && part.gives != ON {
                self.refuse(
                    format!("{path}.gives"),
                    "a rule can only give on here, so a further rule only adds users: to keep users out, name them in \
                     `meridian flag deny`, or add the negated condition to each of the flag's rules in the console",
                );
            } else {
                self.gives(&part.gives, format!("{path}.gives"));
            }
            if pair.keeps_result() {
                continue;
            } else if !(0.0..=100.0).contains(&part.share) {
                self.refuse(format!("{path}.share"), "a percentage is from 0 to 100 %");
            } else if (steps - steps.round()).abs() > 1e-6 {
                self.refuse(
                    format!("{path}.share"),
                    format!("a percentage has steps of {step} % in this format"),
                );
            }
        }
        if self.problems.len() > problems {
            return;
        }
        if !rule.also.is_empty() && !self.grammar.abilities.splits {
            self.refuse(
                format!("{path}.also"),
                "a rule gives one value in this format: use --share with --value",
            );
        } else if rule.rest() < 0.0 && !pair.keeps_result() {
            let text = format!("the percentages add up to {} %: lower them to 100 %", 100.0 - rule.rest());
            self.refuse(format!("{path}.share"), text);
        } else if rule.rest() > 0.0 && self.new.otherwise.is_none() && self.grammar.abilities.names_variants {
            self.refuse("otherwise", format!("choose what the other {} % of a rule get", rule.rest()));
        }
    }

    fn custom(&mut self, text: &str, path: String) {
        if let Some(why) = not_json(text.as_bytes()) {
            self.refuse(path, why);
        } else if Node::of(text).kind() != json::Kind::Object || Node::of(text).is_empty() {
            self.refuse(path, "write a JSON object with fields");
        }
    }

    fn attribute(&mut self, name: &str, path: String) {
        if name.trim().is_empty() {
            self.refuse(path, "choose an attribute");
        } else if name.trim() != name || name.contains(|c: char| c.is_control() || "\"\\".contains(c)) {
            self.refuse(path, "write the attribute without quotes, backslashes and outer spaces");
        }
    }

    fn condition(&mut self, pair: &Pair<'_>, test: &Test, path: &str) {
        let field = |name: &str| format!("{path}.{name}");
        let (attribute, operator, values) = match test {
            Test::Custom { json } => return self.custom(json, field("json")),
            Test::Segment { segment, negated } => return self.segment(segment, *negated, path),
            Test::Attribute { attribute, operator, values, .. } => (attribute, *operator, values),
        };
        self.attribute(attribute, field("attribute"));
        let compares_strictly = matches!(self.grammar.abilities.word(operator), Some("==="));
        if attribute == self.grammar.vocabulary.user_id && compares_strictly {
            return self.refuse(
                field("operator"),
                "the user's id is a text, so this never holds: compare it with a list",
            );
        }
        if self.grammar.abilities.word(operator).is_none() {
            let text =
                format!("this format cannot ask whether an attribute {}: choose another", operator.words());
            return self.refuse(field("operator"), text);
        }
        match (operator.takes(), values.len()) {
            (Takes::Nothing, 0) | (Takes::Texts, 1..) => {}
            (Takes::Nothing, _) => return self.refuse(field("values"), "this comparison takes no value"),
            (_, 0) => {
                return self.refuse(field("values"), "the condition is empty: add a value, or remove it");
            }
            (_, 1) => {}
            _ => return self.refuse(field("values"), "this comparison takes one value"),
        }
        let known = countries::named_in(pair.old);
        let takes_countries = countries::listed(test).is_some();
        for (position, value) in values.iter().enumerate() {
            let is_number = || !value.contains(['e', 'E']) && Node::of(value).number().is_some();
            let problem = match operator.takes() {
                _ if value.trim().is_empty() => {
                    Some("the value is empty: fill it in, or remove it".to_owned())
                }
                _ if takes_countries && !known.contains(&**value) => countries::problem(value),
                _ if operator == Operator::Matches => pattern_problem(value),
                Takes::Number if !is_number() || value.trim() != value => {
                    Some(format!("{} is not a number such as 18 or 2.5", Quoted(value)))
                }
                Takes::Version if !(self.grammar.fits)(Takes::Version, value) => {
                    Some(format!("{} is not a version such as 1.2.3", Quoted(value)))
                }
                Takes::Time if !(self.grammar.fits)(Takes::Time, value) => {
                    Some(format!("{} is not a time such as 2026-01-31T09:30:00Z", Quoted(value)))
                }
                _ => None,
            };
            if let Some(problem) = problem {
                self.refuse(field(&format!("values[{position}]")), problem);
            }
        }
    }

    fn segment(&mut self, id: &str, negated: bool, path: &str) {
        let own = &*self.new.id;
        let leads_back = || self.index.indirectly_from(&[id], |_| true).iter().any(|it| &*it.to == own);
        let problem = if id.is_empty() {
            "choose a segment".to_owned()
        } else if (self.grammar.segment)(self.index, id).is_none() {
            format!("there is no segment {}: make it first, or choose another", Shown(id))
        } else if self.old.kind == Kind::Segment && self.grammar.abilities.max_segment_rules.is_some() {
            "a segment cannot name another one in this format: repeat its conditions".to_owned()
        } else if id == own || leads_back() {
            format!("{} depends on {}, so this makes a circle: choose another", Shown(id), Shown(own))
        } else if negated && !self.grammar.abilities.negates_segments {
            let text = "this format cannot ask for users outside of a segment: make a segment of them";
            return self.refuse(format!("{path}.negated"), text);
        } else {
            return;
        };
        self.refuse(format!("{path}.segment"), problem);
    }
}
