//! Compiles the targeting of a flag, with each `$ref` replaced by its evaluator.

use datalogic_rs::Logic;
use serde_json::Value;

use super::operators::{CAT, EQUAL, Hashing, ROUND, UNEQUAL};
use crate::{BuildError, Context, Weight};

/// As deep as a document may nest. It also ends a cycle of evaluators.
const MAX_LEVELS: usize = 128;

/// The memory of one compiled value or operation.
const NODE_BYTES: usize = 96;

/// Their work grows with the lists of a context.
const LOOPS: [&str; 6] = ["all", "filter", "map", "none", "reduce", "some"];

pub(super) struct Rule {
    pub(super) logic: Logic,
    /// About the size of its text. `usize::MAX` if it has a loop.
    pub(super) work_bytes: usize,
}

pub(super) struct Compiler<'a> {
    evaluators: &'a Context,
    weight: &'a mut Weight,
    work_bytes: usize,
    has_loop: bool,
}

enum Fault {
    /// Costs only this flag.
    Invalid,
    Build(BuildError),
}

impl<'a> Compiler<'a> {
    /// `None` for a rule that providers cannot parse.
    pub(super) fn compile(
        rule: &Value,
        evaluators: &'a Context,
        weight: &'a mut Weight,
    ) -> Result<Option<Rule>, BuildError> {
        let mut compiler = Self { evaluators, weight, work_bytes: 0, has_loop: false };
        match compiler.expand(rule, MAX_LEVELS) {
            Ok(rule) => {
                let logic = Hashing::Text.interpreter().compile(&rule).ok();
                let work_bytes = if compiler.has_loop { usize::MAX } else { compiler.work_bytes };
                Ok(logic.map(|logic| Rule { logic, work_bytes }))
            }
            Err(Fault::Invalid) => Ok(None),
            Err(Fault::Build(error)) => Err(error),
        }
    }

    fn expand(&mut self, rule: &Value, levels: usize) -> Result<Value, Fault> {
        let levels = levels.checked_sub(1).ok_or(Fault::Invalid)?;
        let text_bytes = rule.as_str().map_or(0, str::len);
        self.weight.add(NODE_BYTES + 2 * text_bytes).map_err(Fault::Build)?;
        self.work_bytes += 8 + text_bytes;
        let members = match rule {
            Value::Array(items) => return items.iter().map(|item| self.expand(item, levels)).collect(),
            Value::Object(members) => members,
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => return Ok(rule.clone()),
        };
        match members.iter().next() {
            None => Ok(rule.clone()),
            Some(_) if members.len() > 1 => Err(Fault::Invalid),
            Some((operator, name)) if operator == "$ref" => {
                let evaluator = name.as_str().and_then(|name| self.evaluators.get(name));
                self.expand(evaluator.ok_or(Fault::Invalid)?, levels)
            }
            Some((operator, _)) if !is_known(operator) => Err(Fault::Invalid),
            Some((operator, operand)) => {
                let operand = match operand.as_array() {
                    Some(arguments) if LOOPS.contains(&operator.as_str()) => {
                        self.expand_loop(arguments, levels)?
                    }
                    _ => self.expand(operand, levels)?,
                };
                Ok(operation(as_in_providers(operator, &operand), operand))
            }
        }
    }

    /// The second argument is the body. Each round pays for its size, so that nested loops end too.
    fn expand_loop(&mut self, arguments: &[Value], levels: usize) -> Result<Value, Fault> {
        self.has_loop = true;
        let expanded = arguments.iter().enumerate().map(|(index, argument)| {
            let before = self.work_bytes;
            let argument = self.expand(argument, levels)?;
            let price = self.work_bytes - before;
            Ok(if index == 1 { operation(ROUND, vec![argument, price.into()].into()) } else { argument })
        });
        expanded.collect()
    }
}

fn operation(operator: &str, operand: Value) -> Value {
    Value::Object(Context::from_iter([(operator.to_owned(), operand)]))
}

/// The operator that treats a missing attribute as providers do. The library takes it for the empty text.
fn as_in_providers<'a>(operator: &'a str, operand: &Value) -> &'a str {
    let has_nothing = || {
        operand
            .as_array()
            .is_some_and(|pair| pair.len() == 2 && pair.iter().any(|it| it.is_null() || it == ""))
    };
    match operator {
        "==" if has_nothing() => EQUAL,
        "!=" if has_nothing() => UNEQUAL,
        "cat" => CAT,
        _ => operator,
    }
}

/// The library would find an unknown operator only for the users who reach it.
fn is_known(operator: &str) -> bool {
    let interpreter = Hashing::Text.interpreter();
    interpreter.builtin_operator_names().any(|name| name == operator)
        || interpreter.has_custom_operator(operator) && !operator.starts_with('$')
}
