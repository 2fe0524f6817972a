//! Says why a part of a feature does not compile, and how to mend it.

use meridian_flags::formats::{meant, unleash_operators};
use meridian_flags::json::path::Quoted;
use unleash_types::client_features::{Constraint, Operator, Strategy};

use super::test::{MAX_VALUES, takes_values};
use crate::explain::judge::short;
use crate::pattern::{Source, Unusable};

#[derive(Clone, Debug)]
pub(super) struct Flaw {
    /// The rest of a JSON path, such as `.strategies[0].constraints[1].value`.
    pub(super) place: String,
    pub(super) cause: String,
}

impl Flaw {
    fn new(place: &str, cause: String) -> Self {
        Self { place: place.to_owned(), cause }
    }

    /// Puts a further part of the path before its place.
    pub(super) fn within(self, outer: &str) -> Self {
        Self { place: format!("{outer}{}", self.place), ..self }
    }

    pub(super) fn in_parameter(self, name: &str) -> Self {
        self.within(&format!(".parameters.{name}"))
    }

    pub(super) fn unreadable(error: &serde_json::Error) -> Self {
        Self::new("", format!("that engine cannot read it: {}", short(&error.to_string())))
    }

    pub(super) fn last_backslash(text: &str) -> Self {
        let text = Quoted(text);
        Self::new(
            "",
            format!(
                "that engine cannot read {text}: remove its last backslash, or match it with \\x5c in a pattern"
            ),
        )
    }

    pub(super) fn bare_quote(text: &str) -> Self {
        Self::new("", format!("that engine cannot read {}: remove its quotes", Quoted(text)))
    }

    pub(super) fn too_many_values() -> Self {
        Self::new("", format!("a list has over {MAX_VALUES} values: split it over several strategies"))
    }

    pub(super) fn of_pattern(source: &Source, unusable: Unusable) -> Self {
        let pattern = Quoted(&source.text);
        let cause = match unusable {
            Unusable::Syntax => format!(
                "{pattern} is not a pattern in the syntax of RE2: escape a literal * or (, and use no lookaround"
            ),
            Unusable::TooLarge => format!(
                "the pattern {pattern} is too large: write [A-Za-z0-9_] for \\w, and + for a range such as {{1,255}}"
            ),
        };
        Self::new("", cause)
    }

    pub(super) fn of_strategy(strategy: &Strategy) -> Self {
        let name = Quoted(&strategy.name);
        let cause =
            format!("that engine cannot read the parameters of {name}: give a percentage from 0 to 100");
        Self::new(".parameters", cause)
    }

    /// For a constraint that Yggdrasil has refused.
    pub(super) fn of_constraint(constraint: &Constraint) -> Self {
        if let Operator::Unknown(name) = &constraint.operator {
            let advice = meant(name, unleash_operators())
                .map(|name| format!(": write \"{name}\""))
                .unwrap_or_default();
            return Self::new(".operator", format!("the operator {} is unknown{advice}", Quoted(name)));
        }
        let operator = serde_json::to_value(&constraint.operator).unwrap_or_default();
        let operator = operator.as_str().unwrap_or_default();
        if takes_values(&constraint.operator) {
            return Self::new(
                ".values",
                format!("{operator} has no values: add one, or remove the constraint"),
            );
        }
        let Some(value) = &constraint.value else {
            return Self::new(".value", format!("{operator} compares with \"value\", which is missing"));
        };
        let example = match operator.split('_').next() {
            Some("DATE") => "a time such as \"2026-01-31T09:30:00Z\" or \"2026-01-31T09:30:00.000+01:00\"",
            Some("SEMVER") => "a version such as \"1.2.3\"",
            _ => "a number such as \"0.5\"",
        };
        Self::new(".value", format!("that engine cannot read {operator} {}: write {example}", Quoted(value)))
    }
}
