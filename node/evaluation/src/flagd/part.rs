//! A part of a targeting for an explanation: what it reads, and for which users providers disagree about it.
//!
//! Providers convert between types in different ways, and that for Node often fails instead. So a part is clear only
//! if each attribute has the type that its operator expects. It cannot know that for the items of a loop.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::explain::{TARGETING_KEY, Tried};
use super::operators::{Hashing, PROPERTIES};
use super::outline::Evaluators;
use super::rules::Rule;
use crate::explain::Kind;
use crate::explain::judge::{Fact, Unknown, short};
use crate::explain::user::{Attributes, User};

const FLAG_KEY: &str = "$flagd.flagKey";

/// What the parts of one flag or evaluator share.
pub(super) struct Scope<'a> {
    /// `None` for an evaluator.
    pub(super) key: Option<&'a str>,
    pub(super) evaluators: &'a Evaluators,
    pub(super) attributes: &'a mut Attributes,
    /// The memory that is left for compiled rules.
    pub(super) remaining_bytes: usize,
}

pub(super) struct Part {
    rule: Rule,
    key: String,
    reads: Reads,
}

#[derive(Default)]
struct Reads {
    attributes: BTreeSet<(String, Expectation)>,
    /// Whether a literal or the flag's key is hashed, and is not ASCII.
    hashes_non_ascii: bool,
}

/// What the operator around an expression expects of it.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Expectation {
    /// `None` for any single value.
    kind: Option<Kind>,
    may_be_list: bool,
    /// Whether providers have no common stand-in for a missing value.
    is_needed: bool,
    /// Providers find that 0 and false loosely equal null, and the engine does not.
    is_beside_null: bool,
    /// The provider for Python finds true in a list with 1, and 0 in a list with false.
    is_beside_boolean: bool,
    is_beside_bit: bool,
    is_hashed: bool,
}

impl Scope<'_> {
    /// A part that gives true or false.
    pub(super) fn condition(&mut self, logic: Value) -> Result<Part, Unknown> {
        self.part(&json!({"!!": [logic]}))
    }

    pub(super) fn part(&mut self, logic: &Value) -> Result<Part, Unknown> {
        // The compiler refuses cycles and bounds the size, so it comes before the survey.
        let rule = Rule::compile_within(logic, self.evaluators, &mut self.remaining_bytes)?;
        let mut reads = Reads::default();
        self.survey(logic, Expectation::default(), &mut reads)?;
        Ok(Part { rule, key: self.key.unwrap_or_default().to_owned(), reads })
    }

    fn survey(&mut self, logic: &Value, place: Expectation, reads: &mut Reads) -> Result<(), Unknown> {
        let (operator, operand) = match logic {
            Value::Array(items) => return items.iter().try_for_each(|item| self.survey(item, place, reads)),
            Value::Object(members) if let Some((operator, operand)) = members.iter().next() => {
                (&**operator, operand)
            }
            literal => {
                reads.hashes_non_ascii |=
                    place.is_hashed && literal.as_str().is_some_and(|it| !it.is_ascii());
                return Ok(());
            }
        };
        let arguments = operand.as_array().map_or(std::slice::from_ref(operand), Vec::as_slice);
        let single = Expectation { is_hashed: place.is_hashed, ..Expectation::default() };
        let any = Expectation { may_be_list: true, ..single };
        let of = |kind| Expectation { kind: Some(kind), ..single };
        let inner = match (operator, arguments) {
            ("$ref", [name]) => return self.survey(self.evaluators.get(name), place, reads),
            ("var", [Value::String(name), default @ ..]) if !name.is_empty() => {
                self.read(
                    name,
                    Expectation { is_needed: place.is_needed && default.is_empty(), ..place },
                    reads,
                )?;
                return default.iter().try_for_each(|default| self.survey(default, place, reads));
            }
            ("missing" | "missing_some", _) if let Some(names) = texts(arguments) => {
                return names.iter().try_for_each(|name| self.read(name, any, reads));
            }
            ("fractional", [first, buckets @ ..]) => {
                let hashed = Expectation { is_hashed: true, ..of(Kind::Id) };
                if first.is_array() {
                    self.read(FLAG_KEY, hashed, reads)?;
                    self.read(TARGETING_KEY, hashed, reads)?;
                }
                self.survey(first, if first.is_array() { single } else { hashed }, reads)?;
                return buckets.iter().try_for_each(|bucket| self.survey(bucket, single, reads));
            }
            ("if" | "and" | "or" | "!" | "!!" | "merge", _) => any,
            ("cat", _) => of(if place.is_hashed { Kind::Id } else { Kind::Text }),
            ("in", [_, Value::String(_)]) | ("substr", _) => {
                Expectation { is_needed: true, ..of(Kind::Text) }
            }
            ("in", [Value::String(_), _]) => Expectation { may_be_list: true, ..of(Kind::Text) },
            ("in", [item, Value::Object(_)]) if !item.is_object() => of(Kind::List),
            ("in", [_, Value::Array(items)]) if has_values_with_their_texts(items) => Expectation {
                is_beside_boolean: items.iter().any(Value::is_boolean),
                is_beside_bit: items.iter().any(is_bit),
                ..single
            },
            ("in", [_, Value::Array(items)]) => {
                Expectation { kind: items.iter().find_map(kind_of), ..single }
            }
            ("in", _) => Expectation { is_needed: true, may_be_list: true, ..of(Kind::Text) },
            ("==" | "!=" | "===" | "!==", [a, b]) if !a.is_array() && !b.is_array() => {
                let kind =
                    kind_of(a).or(kind_of(b)).or((a.is_object() && b.is_object()).then_some(Kind::Text));
                let is_beside_null = ["==", "!="].contains(&operator) && (a.is_null() || b.is_null());
                Expectation { kind, is_needed: a == "" || b == "", is_beside_null, ..single }
            }
            ("<" | "<=" | ">" | ">=", _) if arguments.iter().any(Value::is_string) => {
                Expectation { is_needed: true, ..of(Kind::Text) }
            }
            ("<" | "<=" | ">" | ">=" | "+" | "-" | "*" | "/" | "%" | "min" | "max", _) => of(Kind::Number),
            ("starts_with" | "ends_with", _) => of(Kind::Text),
            ("sem_ver", _) => of(Kind::Version),
            _ => return Err(Unknown(format!("a node does not try this use of \"{}\"", short(operator)))),
        };
        arguments.iter().try_for_each(|argument| self.survey(argument, inner, reads))
    }

    fn read(&mut self, name: &str, place: Expectation, reads: &mut Reads) -> Result<(), Unknown> {
        if name == FLAG_KEY {
            let key = self.key.ok_or_else(|| Unknown("it depends on the flag that uses it".to_owned()))?;
            reads.hashes_non_ascii |= place.is_hashed && !key.is_ascii();
        } else if !name.starts_with(PROPERTIES) {
            self.attributes.add(name, if name == TARGETING_KEY { Some(Kind::Id) } else { place.kind });
            reads.attributes.insert((name.to_owned(), place));
        }
        Ok(())
    }
}

impl Expectation {
    fn fits(self, value: Option<&Value>) -> bool {
        match (value, self.kind) {
            (None, _) => !self.is_needed,
            (Some(value), _) if self.is_beside_null && (*value == false || *value == 0.0) => false,
            (Some(value), _) if self.is_beside_boolean && is_bit(value) => false,
            (Some(Value::Bool(_)), _) if self.is_beside_bit => false,
            (Some(Value::Array(_)), kind) => self.may_be_list || kind == Some(Kind::List),
            // Only the provider for Python reads `1.2-beta`.
            (Some(Value::String(text)), Some(Kind::Version)) => {
                text.split_once(['-', '+']).is_none_or(|(numbers, _)| numbers.split('.').count() >= 3)
            }
            (Some(value), Some(Kind::Id)) => value.is_string(),
            (Some(value), kind) => kind_of(value).is_some_and(|own| kind.is_none_or(|kind| kind == own)),
        }
    }
}

impl Part {
    pub(super) fn run(&self, user: &mut Tried<'_>) -> Result<Value, Unknown> {
        let mut hashes_non_ascii = self.reads.hashes_non_ascii;
        for (name, place) in &self.reads.attributes {
            let value = user.typed.get(name);
            if !place.fits(value) {
                return Err(Unknown(format!("SDKs may disagree when {}", user.typed.describe(name))));
            }
            hashes_non_ascii |=
                place.is_hashed && value.and_then(Value::as_str).is_some_and(|it| !it.is_ascii());
        }
        // The provider for Node that hashes a text does not hash its UTF-8.
        if hashes_non_ascii && user.hashing == Hashing::Text {
            return Err(Unknown::disagreement("about percentages for ids and flag names outside of ASCII"));
        }
        let result = user.engine.value(&self.rule, &self.key, user.hashing, user.meter);
        result.map_err(|failure| Unknown(failure.to_string()))
    }

    /// An attribute that selects the share, and that the user lacks.
    pub(super) fn missing_id(&self, user: &User) -> Option<&str> {
        let mut hashed = self.reads.attributes.iter().filter(|(_, place)| place.is_hashed);
        hashed.find(|(name, _)| user.get(name).is_none()).map(|(name, _)| &**name)
    }

    pub(super) fn describe(&self, user: &User) -> String {
        let fact = |(name, _): &(String, Expectation)| Fact { holds: true, because: user.describe(name) };
        if self.reads.attributes.is_empty() {
            return "a condition is the same for all users".to_owned();
        }
        Fact::all(&self.reads.attributes.iter().map(fact).collect::<Vec<_>>()).because
    }
}

/// Whether the list is like `["2",2]`, in which the type of an attribute does not matter.
fn has_values_with_their_texts(items: &[Value]) -> bool {
    let texts: BTreeSet<_> = items.iter().filter_map(Value::as_str).collect();
    let mut values = items.iter().filter(|item| !item.is_string()).peekable();
    values.peek().is_some() && values.all(|it| kind_of(it).is_some() && texts.contains(&*it.to_string()))
}

fn is_bit(value: &Value) -> bool {
    *value == 0.0 || *value == 1.0
}

/// `None` unless it is a single value.
fn kind_of(value: &Value) -> Option<Kind> {
    match value {
        Value::Bool(_) => Some(Kind::Boolean),
        Value::Number(_) => Some(Kind::Number),
        Value::String(_) => Some(Kind::Text),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

/// The texts in the last argument if that is a list, or else in all arguments.
fn texts(arguments: &[Value]) -> Option<Vec<&str>> {
    let names = arguments.last().and_then(Value::as_array).map_or(arguments, Vec::as_slice);
    names.iter().map(Value::as_str).collect()
}
