//! Compiles the targeting of a flag, with each `$ref` replaced by its evaluator.

use datalogic_rs::Logic;
use serde_json::Value;

use super::operators::{CAT, Hashing};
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
        let mut compiler = Self { evaluators, weight, work_bytes: 0 };
        match compiler.expand(rule, MAX_LEVELS) {
            Ok(rule) => {
                let logic = Hashing::Text.interpreter().compile(&rule).ok();
                Ok(logic.map(|logic| Rule { logic, work_bytes: compiler.work_bytes }))
            }
            Err(Fault::Invalid) => Ok(None),
            Err(Fault::Build(error)) => Err(error),
        }
    }

    fn expand(&mut self, rule: &Value, levels: usize) -> Result<Value, Fault> {
        let levels = levels.checked_sub(1).ok_or(Fault::Invalid)?;
        let text_bytes = rule.as_str().map_or(0, str::len);
        self.weight.add(NODE_BYTES + 2 * text_bytes).map_err(Fault::Build)?;
        self.work_bytes = self.work_bytes.saturating_add(8 + text_bytes);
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
                if LOOPS.contains(&operator.as_str()) {
                    self.work_bytes = usize::MAX;
                }
                let operand = self.expand(operand, levels)?;
                Ok(Value::Object(Context::from_iter([(
                    as_in_providers(operator, &operand).to_owned(),
                    operand,
                )])))
            }
        }
    }
}

/// The operator that treats a missing attribute as providers do. The library takes it for the empty text.
fn as_in_providers<'a>(operator: &'a str, operand: &Value) -> &'a str {
    let has_nothing = || operand.as_array().into_iter().flatten().any(|it| it.is_null() || it == "");
    match operator {
        "==" if has_nothing() => "===",
        "!=" if has_nothing() => "!==",
        "cat" => CAT,
        _ => operator,
    }
}

/// The library would find an unknown operator only for the users who reach it.
fn is_known(operator: &str) -> bool {
    let interpreter = Hashing::Text.interpreter();
    interpreter.builtin_operator_names().any(|name| name == operator)
        || interpreter.has_custom_operator(operator)
}
