//! A part of a targeting for a trial: what it reads, and for which users providers disagree about it.

use std::collections::BTreeSet;

use datalogic_rs::Logic;
use serde_json::{Value, json};

use super::Failure;
use super::operators::{Hashing, PROPERTIES};
use super::rules::Compiler;
use super::trial::{TARGETING_KEY, Tried};
use crate::trial::Kind;
use crate::trial::judge::{Fact, Unknown, short};
use crate::trial::user::{Attributes, User};
use crate::{Context, Weight};

/// Bounds the operations of a trial to some tens of milliseconds.
const MAX_STEPS: usize = 2_000_000;

/// The most items that fit into an attribute.
const LOOP_STEPS: usize = 500;

/// What the parts of one flag or evaluator share.
pub(super) struct Scope<'a> {
    /// `None` for an evaluator.
    pub(super) key: Option<&'a str>,
    pub(super) evaluators: &'a Context,
    pub(super) hashings: Vec<Hashing>,
    pub(super) attributes: &'a mut Attributes,
    pub(super) weight: Weight,
    pub(super) steps: usize,
}

pub(super) struct Part {
    logic: Logic,
    key: String,
    /// Only one if it has no `fractional`.
    hashings: Vec<Hashing>,
    reads: Reads,
}

#[derive(Default)]
struct Reads {
    attributes: BTreeSet<(String, Use)>,
    has_shares: bool,
    /// Whether a literal or the flag's key is hashed, and is not ASCII.
    hashes_non_ascii: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Use {
    #[default]
    Plain,
    Number,
    /// As a text or a list, for which providers have no common stand-in if the attribute is missing.
    Needed,
    Hashed,
}

/// What the operators around an expression do with it.
#[derive(Clone, Copy, Default)]
struct Place {
    kind: Option<Kind>,
    used: Use,
    is_hashed: bool,
    is_in_loop: bool,
}

impl Scope<'_> {
    /// A part that gives true or false.
    pub(super) fn condition(&mut self, logic: Value) -> Result<Part, Unknown> {
        self.part(&json!({"!!": [logic]}))
    }

    pub(super) fn part(&mut self, logic: &Value) -> Result<Part, Unknown> {
        // The compiler refuses cycles and bounds the size, so it comes before the survey.
        let rule =
            Compiler::compile(logic, self.evaluators, &mut self.weight).map_err(|_| Unknown::too_costly())?;
        let rule = rule.ok_or_else(|| Unknown(Failure::Parse.to_string()))?;
        let mut reads = Reads::default();
        self.survey(logic, Place::default(), &mut reads)?;
        let hashings = if reads.has_shares { self.hashings.clone() } else { vec![Hashing::Text] };
        Ok(Part { logic: rule.logic, key: self.key.unwrap_or_default().to_owned(), hashings, reads })
    }

    fn survey(&mut self, logic: &Value, place: Place, reads: &mut Reads) -> Result<(), Unknown> {
        self.steps += if place.is_in_loop { LOOP_STEPS } else { 1 };
        if self.steps > MAX_STEPS {
            return Err(Unknown::too_costly());
        }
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
        let inner = |kind, used| Place { kind, used, ..place };
        let inner = match (operator, arguments) {
            ("$ref", [Value::String(name)]) => return self.survey(&self.evaluators[name], place, reads),
            ("var", [Value::String(name)]) => return self.read(name, place, reads),
            ("var", [Value::String(name), default]) => {
                let used = if place.used == Use::Needed { Use::Plain } else { place.used };
                self.read(name, Place { used, ..place }, reads)?;
                return self.survey(default, place, reads);
            }
            ("missing" | "missing_some", _) if let Some(names) = texts(arguments) => {
                return names.iter().try_for_each(|name| self.read(name, inner(None, Use::Plain), reads));
            }
            ("fractional", [first, buckets @ ..]) => {
                reads.has_shares = true;
                let hashed = Place { kind: Some(Kind::Id), is_hashed: true, ..inner(None, Use::Plain) };
                if first.is_array() {
                    self.read("$flagd.flagKey", hashed, reads)?;
                    self.read(TARGETING_KEY, hashed, reads)?;
                }
                let plain = inner(None, Use::Plain);
                self.survey(first, if first.is_array() { plain } else { hashed }, reads)?;
                return buckets.iter().try_for_each(|bucket| self.survey(bucket, plain, reads));
            }
            // Only a loop over an attribute is bounded by the size of the user.
            ("all" | "none" | "some" | "filter" | "map", [list, body])
                if list["var"].is_string() && !place.is_in_loop =>
            {
                self.survey(list, inner(Some(Kind::List), Use::Needed), reads)?;
                return self.survey(body, Place { is_in_loop: true, ..Place::default() }, reads);
            }
            ("if" | "and" | "or" | "!" | "!!" | "merge", _) => inner(None, Use::Plain),
            ("in", [_, Value::String(_)]) | ("cat" | "substr", _) => {
                inner(place.kind.filter(|kind| *kind == Kind::Id).or(Some(Kind::Text)), Use::Needed)
            }
            ("==" | "!=" | "===" | "!==" | "in", _) => inner(arguments.iter().find_map(kind_of), Use::Plain),
            ("<" | "<=" | ">" | ">=", _) if arguments.iter().any(Value::is_string) => {
                inner(Some(Kind::Text), Use::Needed)
            }
            ("<" | "<=" | ">" | ">=" | "+" | "-" | "*" | "/" | "%" | "min" | "max", _) => {
                inner(Some(Kind::Number), Use::Number)
            }
            ("starts_with" | "ends_with", _) => inner(Some(Kind::Text), Use::Plain),
            ("sem_ver", _) => inner(Some(Kind::Version), Use::Plain),
            _ => return Err(Unknown(format!("a node does not try this use of \"{}\"", short(operator)))),
        };
        arguments.iter().try_for_each(|argument| self.survey(argument, inner, reads))
    }

    fn read(&mut self, name: &str, place: Place, reads: &mut Reads) -> Result<(), Unknown> {
        if name == "$flagd.flagKey" {
            let key = self.key.ok_or_else(|| Unknown("it depends on the flag that uses it".to_owned()))?;
            reads.hashes_non_ascii |= place.is_hashed && !key.is_ascii();
        } else if !place.is_in_loop && !name.starts_with(PROPERTIES) {
            self.attributes.add(name, if name == TARGETING_KEY { Some(Kind::Id) } else { place.kind });
            reads.attributes.insert((name.to_owned(), place.used));
            reads.attributes.extend(place.is_hashed.then(|| (name.to_owned(), Use::Hashed)));
        }
        Ok(())
    }
}

impl Part {
    pub(super) fn run(&self, user: &mut Tried<'_>) -> Result<Value, Unknown> {
        let mut hashes_non_ascii = self.reads.hashes_non_ascii;
        for (name, used) in &self.reads.attributes {
            let value = user.typed.get(name);
            let is_agreed = match used {
                Use::Plain => true,
                Use::Number => value.is_none_or(|value| {
                    value.is_number()
                        || value.as_str().is_some_and(|it| it.parse::<serde_json::Number>().is_ok())
                }),
                Use::Needed => value.is_some(),
                Use::Hashed => {
                    hashes_non_ascii |= value.and_then(Value::as_str).is_some_and(|it| !it.is_ascii());
                    true
                }
            };
            if !is_agreed {
                return Err(Unknown::disagreement(format_args!("when {}", user.typed.describe(name))));
            }
        }
        // The provider for Node does not hash UTF-8.
        if hashes_non_ascii && self.hashings.contains(&Hashing::Text) {
            return Err(Unknown::disagreement("about shares for ids and flag names outside of ASCII"));
        }
        let mut run = |hashing| {
            let result = user.engine.run(&self.logic, &self.key, hashing, |result| result.to_serde_value());
            result.map_err(|failure| Unknown(failure.to_string()))
        };
        let result = run(self.hashings[0])?;
        match self.hashings.get(1).copied().map(run).transpose()? {
            Some(other) if other != result => Err(Unknown::disagreement(format_args!(
                "about this user's share: the provider for Node finds {}, and that for Python {}. Set metadata.{} to \"text\" for Node or \"cbor\" for Python",
                short(&result.to_string()),
                short(&other.to_string()),
                Hashing::MEMBER,
            ))),
            _ => Ok(result),
        }
    }

    pub(super) fn describe(&self, user: &User) -> String {
        let fact = |(name, _): &(String, Use)| Fact { holds: true, because: user.describe(name) };
        if self.reads.attributes.is_empty() {
            return "a condition is the same for all users".to_owned();
        }
        Fact::all(&Vec::from_iter(self.reads.attributes.iter().map(fact))).because
    }
}

/// What an attribute must be to equal this literal, or an item of it.
fn kind_of(literal: &Value) -> Option<Kind> {
    match literal {
        Value::Bool(_) => Some(Kind::Boolean),
        Value::Number(_) => Some(Kind::Number),
        Value::String(_) => Some(Kind::Text),
        Value::Array(items) => items.first().and_then(kind_of),
        Value::Null | Value::Object(_) => None,
    }
}

/// The texts in the last argument if that is a list, or else in all arguments.
fn texts(arguments: &[Value]) -> Option<Vec<&str>> {
    let names = arguments.last().and_then(Value::as_array).map_or(arguments, Vec::as_slice);
    names.iter().map(Value::as_str).collect()
}
