//! Admits the regular expressions that match without backtracking, within a bound on their size.

use meridian_model::Shown;
use regex_syntax::ast::Ast;
use regex_syntax::ast::parse::Parser;
use regex_syntax::hir::{Hir, HirKind};
use serde_json::{Map, Value, json};

/// The characters and classes of a pattern, with its repetitions written out.
const MAX_SIZE: usize = 1_000;
const MAX_SIZE_OF_ALL: usize = 16_000;

/// The library parses a pattern again for each `\d` in it.
const MAX_BYTES: usize = 8 << 10;

#[derive(Default)]
pub(super) struct Patterns {
    size: usize,
}

impl Patterns {
    /// Takes the look-aheads out of a subschema's pattern, and returns subschemas that say the same.
    pub(super) fn take(&mut self, keywords: &mut Map<String, Value>) -> Result<Vec<Value>, String> {
        for pattern in
            keywords.get("patternProperties").and_then(Value::as_object).into_iter().flat_map(Map::keys)
        {
            self.count(pattern)?;
        }
        let Some(Value::String(pattern)) = keywords.get_mut("pattern") else { return Ok(Vec::new()) };
        let mut conditions = Vec::new();
        while let Some((is_negated, ahead, rest)) = split_look_ahead(pattern) {
            self.count(&ahead)?;
            conditions.push(if is_negated {
                json!({ "not": { "type": "string", "pattern": ahead } })
            } else {
                json!({ "pattern": ahead })
            });
            *pattern = rest;
        }
        self.count(pattern)?;
        // In `^(?!a)b|c`, the look-ahead holds for only one alternative.
        if !conditions.is_empty() && matches!(Parser::new().parse(pattern), Ok(Ast::Alternation(_))) {
            return Err(
                "a look-ahead must hold for the whole pattern: put its alternatives in a group".to_owned()
            );
        }
        Ok(conditions)
    }

    fn count(&mut self, pattern: &str) -> Result<(), String> {
        self.size += size(pattern).map_err(|why| format!("the pattern {} {why}", Shown(pattern)))?;
        if self.size > MAX_SIZE_OF_ALL {
            return Err(format!("the patterns stand for over {MAX_SIZE_OF_ALL} characters together"));
        }
        Ok(())
    }
}

/// The error continues "the pattern".
pub(super) fn size(pattern: &str) -> Result<usize, &'static str> {
    match (pattern.len() <= MAX_BYTES)
        .then(|| regex_syntax::parse(pattern).ok().map(|it| size_of_parsed(&it)))
    {
        Some(Some(size)) if size <= MAX_SIZE => Ok(size),
        Some(None) => Err(
            "is invalid, or has a back reference, or a look-around other than a look-ahead after the ^ of a `pattern`",
        ),
        _ => Err("is too large: use maxLength instead of a count"),
    }
}

fn size_of_parsed(pattern: &Hir) -> usize {
    match pattern.kind() {
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Repetition(it) => {
            size_of_parsed(&it.sub).saturating_mul(it.max.unwrap_or(it.min).max(1) as usize)
        }
        kind => kind.subs().iter().map(size_of_parsed).fold(0, usize::saturating_add).max(1),
    }
}

/// Splits `^(?!a)b` into whether it is negated, `^(?:a)` and `^b`. Zod writes its pattern for email addresses so.
fn split_look_ahead(pattern: &str) -> Option<(bool, String, String)> {
    let is_negated = pattern.starts_with("^(?!");
    if !is_negated && !pattern.starts_with("^(?=") || pattern.len() > MAX_BYTES {
        return None;
    }
    let inner = &pattern["^(?!".len()..];
    let end = inner
        .match_indices(')')
        .map(|(end, _)| end)
        .find(|end| Parser::new().parse(&inner[..*end]).is_ok())?;
    let rest = &inner[end + 1..];
    // A quantifier would belong to the look-ahead.
    (!rest.starts_with(['?', '*', '+', '{']))
        .then(|| (is_negated, format!("^(?:{})", &inner[..end]), format!("^{rest}")))
}
