//! The compiler's first pass: whether a rule compiles, and to how much memory.
//!
//! It replaces no `$ref`, so its time grows with the document alone, even if evaluators double each other.

use std::collections::{BTreeMap, HashMap};

use meridian_flags::json::path::Quoted;
use serde_json::Value;
use serde_json::value::RawValue;

use super::Failure;
use super::operators::is_known;
use crate::MAX_ENGINE_BYTES;

/// As deep as a document may nest. It also ends a cycle of evaluators.
pub(super) const MAX_LEVELS: usize = 128;

/// The memory of one compiled value or operation.
const NODE_BYTES: usize = 96;

pub(super) const REFERENCE: &str = "$ref";

/// Why a rule does not compile.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Flaw {
    #[error("a node cannot read it: {0}")]
    Unreadable(Box<str>),
    #[error("a node does not know the operator {0}")]
    UnknownOperator(Box<str>),
    #[error("the evaluator {0} does not exist")]
    UnknownEvaluator(Box<str>),
    #[error("the object with {0} has several fields: give each operator an object of its own")]
    SeveralMembers(Box<str>),
    #[error("its evaluators form a cycle, or nest over {MAX_LEVELS} levels")]
    TooDeep,
    #[error(
        "the set takes over {} MB with its evaluators and metadata in each flag, and this flag is among the largest: \
         split the set",
        MAX_ENGINE_BYTES >> 20
    )]
    TooLarge,
}

/// A rule without its evaluators.
#[derive(Default)]
pub(super) struct Outline {
    size: Size,
    references: Vec<Reference>,
}

#[derive(Clone, Copy, Default)]
struct Size {
    bytes: usize,
    levels: usize,
}

struct Reference {
    name: Box<str>,
    level: usize,
}

/// The shared rules of a set.
pub(super) struct Evaluators {
    rules: HashMap<String, Value>,
    /// With their own evaluators in place.
    sizes: HashMap<String, Result<Size, Flaw>>,
}

impl Outline {
    pub(super) fn of(rule: &Value) -> Result<Self, Flaw> {
        let mut outline = Self::default();
        outline.add(rule, 1)?;
        Ok(outline)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.references.iter().map(|it| size_of::<Reference>() + it.name.len()).sum()
    }

    /// The JSON parser bounds the recursion.
    fn add(&mut self, rule: &Value, level: usize) -> Result<(), Flaw> {
        self.size.bytes += NODE_BYTES + 2 * rule.as_str().map_or(0, str::len);
        self.size.levels = self.size.levels.max(level);
        let members = match rule {
            Value::Array(items) => return items.iter().try_for_each(|item| self.add(item, level + 1)),
            Value::Object(members) => members,
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => return Ok(()),
        };
        match members.iter().next() {
            None => Ok(()),
            Some((first, _)) if members.len() > 1 => Err(Flaw::SeveralMembers(quoted(first))),
            Some((operator, Value::String(name))) if operator == REFERENCE => {
                self.references.push(Reference { name: name.as_str().into(), level });
                Ok(())
            }
            Some((operator, operand)) if is_known(operator) => self.add(operand, level + 1),
            Some((operator, _)) => Err(Flaw::UnknownOperator(quoted(operator))),
        }
    }
}

impl Evaluators {
    pub(super) fn new(sources: Option<BTreeMap<String, &RawValue>>) -> Self {
        let mut evaluators = Self { rules: HashMap::new(), sizes: HashMap::new() };
        let mut open = Vec::new();
        for (name, source) in sources.unwrap_or_default() {
            let rule = serde_json::from_str(source.get()).map_err(Flaw::unreadable);
            let outline = rule.as_ref().map_err(Flaw::clone).and_then(Outline::of);
            evaluators.rules.insert(name.clone(), rule.unwrap_or_default());
            open.push((name, outline));
        }
        // Each round weighs the evaluators whose own evaluators are weighed. Those of a cycle stay open.
        for _ in 0..MAX_LEVELS {
            open.retain(|(name, outline)| {
                let mut references = outline.iter().flat_map(|outline| &outline.references);
                if references.any(|reference| evaluators.is_open(&reference.name)) {
                    return true;
                }
                let size = outline.as_ref().map_err(Flaw::clone).and_then(|it| evaluators.size_of(it));
                evaluators.sizes.insert(name.clone(), size);
                false
            });
        }
        evaluators
    }

    /// The memory of a rule with its evaluators in place.
    pub(super) fn bytes_of(&self, rule: &Outline) -> Result<usize, Flaw> {
        Ok(self.size_of(rule)?.bytes)
    }

    /// Null if it does not exist, which [`Self::bytes_of`] rules out.
    pub(super) fn get(&self, name: &Value) -> &Value {
        name.as_str().and_then(|name| self.rules.get(name)).unwrap_or(&Value::Null)
    }

    fn is_open(&self, name: &str) -> bool {
        !self.sizes.contains_key(name) && self.rules.contains_key(name)
    }

    fn size_of(&self, rule: &Outline) -> Result<Size, Flaw> {
        let mut size = rule.size;
        for Reference { name, level } in &rule.references {
            let inner = match self.sizes.get(&**name) {
                Some(inner) => inner.clone()?,
                None if self.is_open(name) => return Err(Flaw::TooDeep),
                None => return Err(Flaw::UnknownEvaluator(quoted(name))),
            };
            size.bytes = size.bytes.saturating_add(inner.bytes);
            size.levels = size.levels.max(level + inner.levels);
        }
        if size.levels > MAX_LEVELS {
            Err(Flaw::TooDeep)
        } else if size.bytes > MAX_ENGINE_BYTES {
            Err(Flaw::TooLarge)
        } else {
            Ok(size)
        }
    }
}

impl Flaw {
    pub(super) fn unreadable(error: impl ToString) -> Self {
        Self::Unreadable(crate::explain::judge::short(&error.to_string()).into())
    }

    pub(super) fn failure(&self) -> Failure {
        if *self == Self::TooLarge { Failure::TooCostly } else { Failure::Parse }
    }
}

fn quoted(text: &str) -> Box<str> {
    Quoted(text).to_string().into()
}
