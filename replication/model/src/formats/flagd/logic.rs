//! Rules for JSONLogic in flagd. Providers parse a rule only when its flag is evaluated. If they cannot, they
//! return the application's default, and the author never sees an error.

use std::borrow::Cow;

use crate::formats::json::{self, Event, Node};
use crate::formats::path::{Path, Quoted};
use crate::formats::{Findings, rule};

/// The operators of flagd's own schema, `targeting.json`. `$ref` is replaced before anything is evaluated.
const OPERATORS: [&str; 38] = [
    "!",
    "!!",
    "!=",
    "!==",
    "$ref",
    "%",
    "*",
    "+",
    "-",
    "/",
    "<",
    "<=",
    "==",
    "===",
    ">",
    ">=",
    "all",
    "and",
    "cat",
    "ends_with",
    "filter",
    "fractional",
    "if",
    "in",
    "map",
    "max",
    "merge",
    "min",
    "missing",
    "missing_some",
    "none",
    "or",
    "reduce",
    "sem_ver",
    "some",
    "starts_with",
    "substr",
    "var",
];

/// Checks a rule in one pass. `evaluators` are the names that its references may have.
pub(super) fn check(rule: Node<'_>, root: &Path<'_>, evaluators: &[Cow<'_, str>], findings: &mut Findings) {
    let walked = json::walk(rule.text(), root, |path, event| match (event, path) {
        // An object with several members is a value, not an operation.
        (Event::SoleKey(operator), _) if !OPERATORS.contains(&operator) => {
            let text = format_args!(
                "{} is not an operator that all flagd providers know: the others return the application's default",
                Quoted(operator)
            );
            findings.warning_once(rule::FLAGD_UNKNOWN_OPERATOR, path, text);
        }
        (Event::String(name), Path::Key(_, "$ref")) if evaluators.iter().all(|known| known != name) => {
            let text = format_args!(
                "{} is not in $evaluators, or not after the evaluator that refers to it: providers return the \
                 application's default",
                Quoted(name)
            );
            findings.error(rule::FLAGD_UNKNOWN_EVALUATOR, path, text);
        }
        _ => {}
    });
    walked.expect("the whole document was read before, its parts are JSON");
}
