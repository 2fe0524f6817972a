//! Keeps from Yggdrasil what would exhaust its stack or memory, or make it divide by zero.
//!
//! Yggdrasil writes the strategies of a feature as one text, with a copy of each segment, and compiles that twice.

use std::collections::HashMap;
use std::slice::from_ref;

use regex::RegexBuilder;
use unleash_yggdrasil::ClientFeatures;
use unleash_yggdrasil::strategy_upgrade::upgrade;

use crate::{BuildError, Weight};

/// Each `and` and `or` of a feature can cost a level of recursion. Unleash allows 30 strategies of 30
/// constraints.
const MAX_JOINTS: usize = 2_000;

/// Yggdrasil writes two levels. A value that it does not quote can add more.
const MAX_PARENTHESES: usize = 8;

/// Memory for each byte of a rule's text.
const BYTES_PER_RULE_BYTE: usize = 10;

/// Turns off the features that are too deep, and drops variants without weight. Returns the size of all rules and
/// answers, or `usize::MAX` if a rule has a regular expression.
pub(super) fn apply(document: &mut ClientFeatures, weight: &mut Weight) -> Result<usize, BuildError> {
    const FEATURE_BYTES: usize = 128;
    let segments = document.segments.iter().flatten();
    let segments: HashMap<_, _> = segments.map(|segment| (segment.id, segment.clone())).collect();
    let mut work_bytes: usize = 0;
    let mut parents: usize = 0;
    for feature in &mut document.features {
        weight.add(8 * FEATURE_BYTES)?;
        feature.variants.take_if(|variants| !has_weight(variants.iter().map(|variant| variant.weight)));
        let variants = feature.variants.iter().flatten();
        let mut answer_bytes =
            variants.filter_map(|it| Some(it.payload.as_ref()?.value.len())).sum::<usize>();
        parents += feature.dependencies.as_ref().map_or(0, Vec::len);
        let mut joints: usize = 0;
        for strategy in feature.strategies.iter_mut().flatten() {
            strategy.variants.take_if(|variants| !has_weight(variants.iter().map(|variant| variant.weight)));
            let variants = strategy.variants.iter().flatten();
            answer_bytes += variants.filter_map(|it| Some(it.payload.as_ref()?.value.len())).sum::<usize>();
            // A repeat changes no result, but would be copied before it can be weighed.
            let mut ids = strategy.segments.take().unwrap_or_default();
            ids.sort_unstable();
            ids.dedup();
            let shared = ids.iter().filter_map(|id| segments.get(id)).flat_map(|it| &it.constraints);
            for constraint in strategy.constraints.iter().flatten().chain(shared) {
                // The library does not export the type of an operator.
                if serde_json::to_value(&constraint.operator)? == "REGEX" {
                    let pattern = constraint.value.as_deref().unwrap_or_default();
                    weight.add(regex_bytes(pattern, constraint.case_insensitive))?;
                    work_bytes = usize::MAX;
                }
            }
            strategy.segments = Some(ids);
            let rule = upgrade(from_ref(strategy), &segments).unwrap_or_default();
            weight.add(BYTES_PER_RULE_BYTE * rule.len())?;
            work_bytes = work_bytes.saturating_add(rule.len());
            joints = joints.saturating_add(count_joints(&rule).unwrap_or(usize::MAX));
        }
        work_bytes = work_bytes.saturating_add(FEATURE_BYTES + answer_bytes);
        if joints > MAX_JOINTS {
            feature.enabled = false;
            feature.strategies = None;
        }
    }
    // A parent is evaluated again for each child, and may be the largest feature.
    Ok(work_bytes.saturating_mul(1 + parents))
}

/// Whether a hash can be divided by their sum.
fn has_weight(weights: impl Iterator<Item = i32>) -> bool {
    let mut weights = weights.map(|weight| u32::try_from(weight).ok());
    weights.try_fold(0_u32, |sum, weight| sum.checked_add(weight?)).is_some_and(|sum| sum > 0)
}

/// Counts outside of quotes, as Yggdrasil's grammar reads them. `None` if parentheses nest too deep, or if a quote
/// stays open and so would turn the next strategy inside out.
fn count_joints(rule: &str) -> Option<usize> {
    let rule = rule.as_bytes();
    let mut joints = 1;
    let mut depth: usize = 0;
    let mut is_quoted = false;
    for (index, byte) in rule.iter().enumerate() {
        match byte {
            b'"' => is_quoted = !is_quoted || rule[..index].ends_with(b"\\"),
            _ if is_quoted => {}
            b'(' if depth == MAX_PARENTHESES => return None,
            b'(' => depth += 1,
            b')' => depth = depth.checked_sub(1)?,
            _ => joints += usize::from(rule[index..].starts_with(b"and") || rule[index..].starts_with(b"or")),
        }
    }
    (!is_quoted && depth == 0).then_some(joints)
}

/// Matching takes linear time, but a short pattern such as `\w{200}` compiles to megabytes.
fn regex_bytes(pattern: &str, ignores_case: bool) -> usize {
    /// The last is the library's own limit. Beyond it a pattern matches nothing, but has cost as much time.
    const LIMITS: [usize; 4] = [8 << 10, 128 << 10, 1 << 20, 10 << 20];
    let is_too_small = |limit: &&usize| {
        let built = RegexBuilder::new(pattern).case_insensitive(ignores_case).size_limit(**limit).build();
        matches!(built, Err(regex::Error::CompiledTooBig(_)))
    };
    2 * LIMITS[LIMITS[..3].iter().take_while(is_too_small).count()]
}
