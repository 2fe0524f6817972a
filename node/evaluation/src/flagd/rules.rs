//! Compiles the targeting of a flag. It replaces each `$ref` by its evaluator, and adds the operators of
//! [`metering`](super::metering).

use datalogic_rs::Logic;
use datalogic_rs::datavalue::OwnedDataValue as Node;
use serde_json::Value;

use super::metering::{LOOK_UP, PRINT, READ, RESULT, ROUND};
use super::operators::{CAT, EQUAL, Hashing, UNEQUAL};
use super::outline::{Evaluators, Flaw, Outline, REFERENCE};
use crate::guard::with_stack;

/// Their work grows with the lists of a context. The first argument is the list, and the second is the body.
pub(super) const LOOPS: [&str; 6] = ["all", "filter", "map", "none", "reduce", "some"];

pub(super) struct Rule {
    pub(super) logic: Logic,
    /// About the size of its text.
    pub(super) text_bytes: usize,
    /// How deep its operators and lists nest.
    pub(super) depth: usize,
}

struct Compiler<'a> {
    evaluators: &'a Evaluators,
    text_bytes: usize,
}

impl Rule {
    /// Takes its memory from `remaining_bytes`.
    pub(super) fn compile_within(
        rule: &Value,
        evaluators: &Evaluators,
        remaining_bytes: &mut usize,
    ) -> Result<Self, Flaw> {
        let bytes = evaluators.bytes_of(&Outline::of(rule)?)?;
        *remaining_bytes = remaining_bytes.checked_sub(bytes).ok_or(Flaw::TooLarge)?;
        Self::compile(rule, evaluators)
    }

    /// Only for a rule that [`Evaluators::bytes_of`] has passed, because any other may expand without end.
    pub(super) fn compile(rule: &Value, evaluators: &Evaluators) -> Result<Self, Flaw> {
        let mut compiler = Compiler { evaluators, text_bytes: 0 };
        let expanded = with_stack(0, || compiler.expand(rule));
        let depth = depth(&expanded);
        let logic = with_stack(depth, || Hashing::Text.interpreter().compile(expanded));
        Ok(Self { logic: logic.map_err(Flaw::unreadable)?, text_bytes: compiler.text_bytes, depth })
    }
}

impl Compiler<'_> {
    fn expand(&mut self, rule: &Value) -> Node {
        self.text_bytes += 8 + rule.as_str().map_or(0, str::len);
        match rule {
            Value::Array(items) => Node::Array(items.iter().map(|item| self.expand(item)).collect()),
            Value::Object(members) if let Some((operator, operand)) = members.iter().next() => {
                self.operation(operator, operand)
            }
            literal => literal.into(),
        }
    }

    fn operation(&mut self, operator: &str, operand: &Value) -> Node {
        let operand = match operand {
            _ if operator == REFERENCE => return self.expand(self.evaluators.get(operand)),
            Value::Array(arguments) if LOOPS.contains(&operator) => self.loop_arguments(arguments),
            _ => self.expand(operand),
        };
        match operator {
            "var" | "val" => call(READ, [operation(operator, operand)]),
            "merge" => call(RESULT, [operation(operator, operand)]),
            "missing" | "missing_some" => {
                call(operator, arguments(operand).into_iter().map(|paths| call(LOOK_UP, [paths])))
            }
            "substr" => {
                let mut arguments = arguments(operand).into_iter();
                let text = arguments.next().map(|text| call(PRINT, [text]));
                call(operator, text.into_iter().chain(arguments))
            }
            // The library takes a missing attribute for the empty text, and providers do not.
            "==" if compares_with_nothing(&operand) => operation(EQUAL, operand),
            "!=" if compares_with_nothing(&operand) => operation(UNEQUAL, operand),
            "cat" => operation(CAT, operand),
            _ => operation(operator, operand),
        }
    }

    /// Each round pays for the size of the body, so that nested loops end too.
    fn loop_arguments(&mut self, arguments: &[Value]) -> Node {
        let expanded = arguments.iter().enumerate().map(|(index, argument)| {
            let before = self.text_bytes;
            let argument = self.expand(argument);
            let steps = self.text_bytes - before;
            if index == 1 { call(ROUND, [argument, steps.into()]) } else { argument }
        });
        Node::Array(expanded.collect())
    }
}

fn operation(operator: &str, operand: Node) -> Node {
    Node::Object(vec![(operator.to_owned(), operand)])
}

fn call(operator: &str, arguments: impl IntoIterator<Item = Node>) -> Node {
    operation(operator, Node::Array(arguments.into_iter().collect()))
}

/// An operand that is not a list is the only argument.
fn arguments(operand: Node) -> Vec<Node> {
    match operand {
        Node::Array(arguments) => arguments,
        only => vec![only],
    }
}

fn compares_with_nothing(operand: &Node) -> bool {
    let is_nothing = |argument: &Node| argument.is_null() || argument.as_str() == Some("");
    matches!(operand, Node::Array(pair) if pair.len() == 2 && pair.iter().any(is_nothing))
}

fn depth(rule: &Node) -> usize {
    let inner = match rule {
        Node::Array(items) => items.as_slice(),
        Node::Object(members) => match members.first() {
            Some((_, Node::Array(arguments))) => arguments,
            Some((_, only)) => std::slice::from_ref(only),
            None => &[],
        },
        _ => return 0,
    };
    1 + inner.iter().map(depth).max().unwrap_or(0)
}
