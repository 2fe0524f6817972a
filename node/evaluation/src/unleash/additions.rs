//! Checks what an edit adds to one feature or segment. A flaw that it had before does not count, because that must not
//! keep an operator from changing another rule.

use std::collections::HashSet;

use serde::Deserialize;
use serde_json::Value;
use unleash_types::client_features::{Constraint, Strategy};

use super::document::{self, Constraint as Compiled};
use super::flaw::Flaw;
use super::probes::items;
use super::test::Test;
use crate::guard::with_stack;
use crate::pattern::{Source, Unusable};
use crate::review::COMPILING_OPERATORS;

/// Bounds the time of the check, which holds a turn of validations. The review of the document covers all patterns.
const MAX_PATTERNS_BYTES: usize = 48 << 20;

/// Why the engine cannot compile a strategy or a constraint that only `new` has. Both are the JSON of the object.
pub(crate) fn new_flaw(old: Option<&str>, new: &str) -> Option<String> {
    let read = |source: &str| serde_json::from_str::<Value>(source).unwrap_or_default();
    let old = old.map(read).unwrap_or_default();
    let new = read(new);
    let old_strategies: HashSet<_> = items(&old["strategies"]).iter().map(parameters).collect();
    let old_constraints: HashSet<_> = constraints(&old).collect();
    let mut remaining_bytes = MAX_PATTERNS_BYTES;
    let flaw = with_stack(COMPILING_OPERATORS, || {
        let mut strategies =
            items(&new["strategies"]).iter().filter(|it| !old_strategies.contains(&parameters(it)));
        let mut added = constraints(&new).filter(|constraint| !old_constraints.contains(constraint));
        strategies
            .find_map(|strategy| Test::of_strategy(&Strategy::deserialize(strategy).ok()?).err())
            .or_else(|| {
                added.find_map(|constraint| {
                    match document::constraint(&Constraint::deserialize(constraint).ok()?) {
                        Ok(Compiled::Test(_)) => None,
                        Ok(Compiled::Pattern { source, .. }) => {
                            let unusable = judge(&source, &mut remaining_bytes)?;
                            Some(Flaw::of_pattern(&source, unusable))
                        }
                        Err(flaw) => Some(flaw),
                    }
                })
            })
    });
    flaw.map(|flaw| {
        format!("this rule would fail in browsers and in SDKs with Unleash's engine, because {}", flaw.cause)
    })
}

/// `None` if the pattern works, or if the check has no memory left for it.
fn judge(source: &Source, remaining_bytes: &mut usize) -> Option<Unusable> {
    *remaining_bytes = remaining_bytes.checked_sub(source.reading_bytes())?;
    match source.compiled_bytes() {
        Ok(bytes) => {
            *remaining_bytes = remaining_bytes.checked_sub(bytes)?;
            (!source.is_portable(bytes)).then_some(Unusable::TooLarge)
        }
        Err(unusable) => Some(unusable),
    }
}

fn parameters(strategy: &Value) -> [&Value; 2] {
    [&strategy["name"], &strategy["parameters"]]
}

fn constraints(object: &Value) -> impl Iterator<Item = &Value> {
    items(&object["strategies"]).iter().chain([object]).flat_map(|owner| items(&owner["constraints"]))
}
