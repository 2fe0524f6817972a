//! The shared rules in `$evaluators`. Providers get each `$ref` replaced by its rule, so the bounds of a
//! document apply to that result. They also bound the work of following references.

use std::borrow::Cow;
use std::collections::BTreeMap;

use meridian_model::bounds::max_derived_bytes;

use super::expression::Expression;
use crate::findings::{Severity, rule};
use crate::formats::Findings;
use crate::json::Node;
use crate::json::path::Path;

/// The 127 levels of a document, less the three around a flag's rule.
const MAX_LEVELS: usize = 124;

pub(super) struct Evaluators<'a> {
    /// Each rule with the bytes that a reference to it adds.
    pub(super) by_name: BTreeMap<Cow<'a, str>, (Expression<'a>, usize)>,
    /// The bound of the set with its evaluators in place.
    max_bytes: usize,
    /// What references may still add. `None` after a bound was exceeded.
    remaining_bytes: Option<usize>,
    /// Whether providers can substitute them. A set that would grow too large is served with its references.
    are_plain: bool,
}

enum Excess {
    Levels,
    Bytes,
}

impl<'a> Evaluators<'a> {
    pub(super) fn of(root: Node<'a>) -> Self {
        let rules = root.member("$evaluators").map_or_else(Vec::new, Node::members);
        let own_bytes: usize = rules.iter().map(|(_, rule)| rule.text().len()).sum();
        let are_plain = rules.iter().all(|(_, rule)| is_plain(rule.text()));
        let parsed =
            rules.into_iter().map(|(name, rule)| (name, (Expression::of(rule), inlined_bytes(rule.text()))));
        let max_bytes = max_derived_bytes(root.text().len());
        Self {
            by_name: parsed.collect(),
            max_bytes,
            are_plain,
            remaining_bytes: Some((max_bytes + own_bytes).saturating_sub(root.text().len())),
        }
    }

    /// The evaluator that `expression` refers to.
    pub(super) fn target(&self, expression: &Expression<'_>) -> Option<&(Expression<'a>, usize)> {
        match expression.operation()? {
            ("$ref", Expression::Text(name)) => self.by_name.get(&**name),
            _ => None,
        }
    }

    /// Counts a flag's references against the bounds. Returns whether it is safe to follow them.
    pub(super) fn fit(
        &mut self,
        targeting: &Expression<'_>,
        path: &Path<'_>,
        findings: &mut Findings,
    ) -> bool {
        let Some(remaining_bytes) = self.remaining_bytes.take() else { return false };
        match self.expand(targeting, MAX_LEVELS, remaining_bytes) {
            Ok(left_bytes) => self.remaining_bytes = Some(left_bytes),
            Err(Excess::Levels) => {
                let text = format_args!(
                    "its evaluators refer to each other in a cycle, or nest over {MAX_LEVELS} levels"
                );
                findings.error(rule::FLAGD_EVALUATOR_TEXT, path, text);
            }
            Err(Excess::Bytes) => {
                let max_bytes = self.max_bytes;
                let text = format_args!(
                    "with each $ref replaced by its evaluator the set exceeds {max_bytes} bytes: split it"
                );
                let severity = if self.are_plain { Severity::Warning } else { Severity::Error };
                findings.add(severity, rule::DOCUMENT_TOO_LARGE, path, text);
            }
        }
        self.remaining_bytes.is_some()
    }

    /// How deep a rule nests with its evaluators in place. Only for a rule that [fits](Self::fit).
    pub(super) fn levels(&self, expression: &Expression<'_>) -> usize {
        let deepest = match (self.target(expression), expression) {
            (Some((rule, _)), _) => return self.levels(rule),
            (None, Expression::List(items)) => items.iter().map(|item| self.levels(item)).max(),
            (None, Expression::Object(members)) => members.iter().map(|(_, value)| self.levels(value)).max(),
            (None, _) => return 0,
        };
        1 + deepest.unwrap_or(0)
    }

    /// Returns the bytes that are left.
    fn expand(
        &self,
        expression: &Expression<'_>,
        levels: usize,
        remaining_bytes: usize,
    ) -> Result<usize, Excess> {
        let inner = |remaining_bytes, part: &Expression<'_>| {
            self.expand(part, levels.checked_sub(1).ok_or(Excess::Levels)?, remaining_bytes)
        };
        match (self.target(expression), expression) {
            (Some((rule, bytes)), _) => {
                inner(remaining_bytes.checked_sub(*bytes).ok_or(Excess::Bytes)?, rule)
            }
            (None, Expression::List(items)) => items.iter().try_fold(remaining_bytes, inner),
            (None, Expression::Object(members)) => {
                members.iter().map(|(_, value)| value).try_fold(remaining_bytes, inner)
            }
            (None, _) => Ok(remaining_bytes),
        }
    }
}

/// The renderer strips indentation, but reads at most four times the size of a document.
fn inlined_bytes(rule: &str) -> usize {
    rule.lines().map(|line| line.trim_ascii().len()).sum::<usize>().max(rule.len().div_ceil(4))
}

/// Providers substitute by regular expression, in order. Python treats backslashes as escapes, also those that
/// it generates for non-ASCII text, and Node expands some `$` patterns.
fn is_plain(rule: &str) -> bool {
    rule.is_ascii() && !["\\", "\x7f", "$ref", "$$", "$&", "$`", "$'"].iter().any(|part| rule.contains(part))
}
