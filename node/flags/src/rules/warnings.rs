//! Warns about changes of objects that do not do what they seem to do.

use meridian_model::Shown;

use super::stored;
use crate::findings::{Finding, rule};
use crate::objects::{Index, Type};
use crate::rule_model::countries;

/// Further warnings are left out, so that the answer stays small.
const MAX_WARNINGS: usize = 20;

/// Warns of a changed default that no user gets, and of a new country that is not a code.
/// `known` has the findings of the format's own check.
pub(crate) fn warnings(old: &Index, new: &Index, written: &[&str], known: &[Finding]) -> Vec<Finding> {
    let knows_countries = known.iter().any(|finding| finding.rule == rule::RULES_COUNTRY);
    let mut findings = Vec::new();
    for id in written {
        if findings.len() >= MAX_WARNINGS {
            break;
        }
        let Some(after) = stored(new, id) else { continue };
        let before = stored(old, id);
        let mut warn = |rule, text: &str| {
            let path = Type::split(id).and_then(|(of_type, _)| of_type.map()).unwrap_or_default();
            let message = format!("{}: {text}", Shown(id));
            findings.push(Finding::warning(rule, message).at(format!("$.{path}")));
        };
        if let Some(before) = &before
            && after.facts.hides_default
            && after.facts.default != before.facts.default
            && after.rules.iter().map(|rule| &rule.source).eq(before.rules.iter().map(|rule| &rule.source))
        {
            let text =
                "the new default changes nothing, because the rules decide for all users: change the rules";
            warn(rule::RULES_UNUSED_DEFAULT, text);
        }
        let stored_countries = countries::named_in(before.iter().flat_map(|flag| &flag.rules));
        let added = &countries::named_in(&after.rules) - &stored_countries;
        if !knows_countries && let Some(problem) = added.into_iter().find_map(countries::problem) {
            warn(rule::RULES_COUNTRY, &problem);
        }
    }
    findings
}
