//! The checks of the difference between two documents.
//!
//! [`Rules`] runs them, and decides which findings refuse a write. Layout and the order of keys
//! do not count. Each object and condition is compared once, however many rules share it.

mod breakage;
mod payloads;
mod rules;

use std::collections::{HashMap, HashSet};

use serde_json::Value;

pub(crate) use breakage::new_faults;
use payloads::payloads;
pub use rules::{Checked, Maker, Rules};

use meridian_model::rollout::Limits;

use crate::findings::{Finding, rule};
use crate::json::path::Quoted;
use crate::objects::{Index, Object, TooManyObjects};

/// Enough to recognize the cause, and short enough for all findings to fit into a refusal.
const MAX_EXAMPLES: usize = 3;

#[derive(Debug, Default)]
struct Comparison {
    findings: Vec<Finding>,
    /// The ids of the objects that are gone.
    removed: Vec<String>,
    /// The rules of the findings that concern most objects, as those of a truncated export do.
    of_most: Vec<&'static str>,
}

pub fn size(old_bytes: u64, new_bytes: u64, limits: &Limits) -> Option<Finding> {
    growth_percent(old_bytes, new_bytes, limits).map(|percent| {
        let text = format!("the document grows by {percent} %, from {old_bytes} to {new_bytes} bytes");
        Finding::warning(rule::CHANGE_SIZE, text)
    })
}

fn objects(old: &Index, new: &Index, limits: &Limits) -> Comparison {
    let before = old.objects().iter().filter(|object| is_counted(object));
    let gone: HashSet<&str> =
        old.differing(new).into_iter().map(|id| &**id).filter(|id| new.get(id).is_none()).collect();
    let tally = Tally::new(before, |id| !gone.contains(id), &edits(old, new));
    let all = tally.kept + tally.removed.len() as u64;
    let shares = [(rule::CHANGE_REMOVED, &tally.removed), (rule::CHANGE_BLANK, &tally.blank)];
    Comparison {
        of_most: shares.iter().filter(|(_, ids)| 2 * ids.len() as u64 > all).map(|(rule, _)| *rule).collect(),
        findings: tally.findings(limits).chain(references(old, new)).collect(),
        removed: tally.removed.into_iter().map(str::to_owned).collect(),
    }
}

/// `ids` are the removed objects that SDKs have asked for.
pub fn in_use(ids: &[String]) -> Option<Finding> {
    (!ids.is_empty()).then(|| {
        let text = format!(
            "this removes {}, which SDKs asked for in about the last hour: applications would get the default in their code",
            examples(ids)
        );
        Finding::warning(rule::CHANGE_IN_USE, text)
    })
}

/// `why` is the reason for the first of the `ids`.
pub fn no_evidence(ids: &[String], why: &str) -> Finding {
    Finding::warning(
        rule::CHANGE_NO_EVIDENCE,
        format!("there is no evidence whether SDKs still ask for {}: {why}", examples(ids)),
    )
}

pub fn unchecked(cause: &TooManyObjects) -> Finding {
    Finding::warning(rule::CHANGE_UNCHECKED, format!("the objects are not compared: {cause}"))
}

/// `None` if the growth is within the limits.
fn growth_percent(old_bytes: u64, new_bytes: u64, limits: &Limits) -> Option<u64> {
    let growth = new_bytes.saturating_sub(old_bytes);
    let percent = growth * 100 / old_bytes.max(1);
    (growth >= limits.growth_bytes.max(1) && percent >= limits.growth_percent).then_some(percent)
}

/// What becomes of the objects of a document or of a payload.
#[derive(Default)]
struct Tally<'a> {
    kept: u64,
    removed: Vec<&'a str>,
    changed: Vec<&'a str>,
    blank: Vec<&'a str>,
}

impl<'a> Tally<'a> {
    fn new(
        before: impl Iterator<Item = &'a Object>,
        is_kept: impl Fn(&str) -> bool,
        edits: &Edits<'_>,
    ) -> Self {
        let mut tally = Self::default();
        for id in before.map(|object| &*object.id) {
            if !is_kept(id) {
                tally.removed.push(id);
                continue;
            }
            let edit = edits.get(id).copied().unwrap_or(Edit::Same);
            tally.kept += 1;
            tally.changed.extend((edit >= Edit::Changed).then_some(id));
            tally.blank.extend((edit == Edit::Blanked).then_some(id));
        }
        tally
    }

    fn findings(&self, limits: &Limits) -> impl Iterator<Item = Finding> {
        let Self { kept, removed, changed, blank } = self;
        let all = kept + removed.len() as u64;
        let blanked = "have a field that becomes empty or null";
        let shares = [
            (rule::CHANGE_REMOVED, removed, all, limits.removed_percent, limits.removed_objects, "are gone"),
            (rule::CHANGE_CHANGED, changed, *kept, limits.changed_percent, limits.changed_objects, "change"),
            (rule::CHANGE_BLANK, blank, *kept, 0, limits.blank_objects, blanked),
        ];
        shares.into_iter().filter_map(|(rule, ids, of, percent, most, what)| {
            let count = ids.len() as u64;
            (count > most && count * 100 > of.saturating_mul(percent))
                .then(|| Finding::warning(rule, format!("{count} of {of} objects {what}: {}", examples(ids))))
        })
    }
}

/// By id, for the objects that both documents have with different digests.
type Edits<'a> = HashMap<&'a str, Edit>;

fn edits<'a>(old: &'a Index, new: &'a Index) -> Edits<'a> {
    // Many objects can share one large condition.
    let mut conditions = HashMap::new();
    let edits = old.differing(new).into_iter().filter_map(|id| {
        let (before, after) = (old.get(id).filter(|object| is_counted(object))?, new.get(id)?);
        let of_conditions = new.conditions_of(after).into_iter().filter_map(|key| {
            let (before, after) = (old.condition(&key)?, new.condition(&key)?);
            Some(*conditions.entry(key).or_insert_with(|| Edit::between(before, after)))
        });
        let edit = of_conditions.fold(Edit::between(old.source(before), new.source(after)), Edit::max);
        Some((&*before.id, edit))
    });
    edits.collect()
}

fn references(old: &Index, new: &Index) -> Option<Finding> {
    let mut dangling = new.newly_dangling(old);
    let first = dangling.next()?;
    let mut text =
        format!("{} refers to {}, which the document does not have", Quoted(&first.from), Quoted(&first.to));
    if let more @ 1.. = dangling.count() {
        text += &format!(" ({} such references)", more + 1);
    }
    Some(Finding::warning(rule::CHANGE_REFERENCE, text).at(&first.path))
}

fn is_counted(object: &Object) -> bool {
    object.of_type.is_evaluated()
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Edit {
    Same,
    Changed,
    Blanked,
}

impl Edit {
    fn between(old: &str, new: &str) -> Self {
        if old == new {
            return Self::Same;
        }
        match [old, new].map(serde_json::from_str::<Value>) {
            [Ok(old), Ok(new)] if old == new => Self::Same,
            [Ok(old), Ok(new)] if is_blanked(&old, &new) => Self::Blanked,
            _ => Self::Changed,
        }
    }
}

fn is_blanked(old: &Value, new: &Value) -> bool {
    match (old, new) {
        _ if is_blank(new) => !is_blank(old),
        (Value::Object(old), Value::Object(new)) => {
            old.iter().any(|(key, old)| new.get(key).is_some_and(|new| is_blanked(old, new)))
        }
        // With another length, items at the same position need not belong together.
        (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
            old.iter().zip(new).any(|(old, new)| is_blanked(old, new))
        }
        _ => false,
    }
}

fn is_blank(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.is_empty(),
        Value::Bool(_) | Value::Number(_) => false,
    }
}

fn examples(ids: &[impl AsRef<str>]) -> String {
    let shown = ids
        .iter()
        .take(MAX_EXAMPLES)
        .map(|id| Quoted(id.as_ref()).to_string())
        .collect::<Vec<_>>()
        .join(", ");
    match ids.len().saturating_sub(MAX_EXAMPLES) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use meridian_model::Format;

    use super::*;
    use crate::formats;

    /// The new document always has another layout.
    fn rules(format: Format, old: &Value, new: &Value) -> Vec<&'static str> {
        let [old, new] =
            [format!("{old}"), format!("{new:#}")].map(|text| formats::index(format, text.into()).unwrap());
        objects(&old, &new, &Limits::default()).findings.iter().map(|finding| finding.rule).collect()
    }

    #[test]
    fn checks_size_needs_both_limits() {
        for (old, new, is_found) in
            [(200_000, 300_000, true), (200_000, 299_999, false), (2, 60_000, false), (300_000, 2, false)]
        {
            assert_eq!(size(old, new, &Limits::default()).is_some(), is_found, "{old} to {new}");
        }
    }

    #[test]
    fn checks_of_objects_begin_past_their_limits() {
        let entries = |count, edited, value: &Value| -> Value {
            let value = |n| if n < edited { value.clone() } else { json!("x") };
            (0..count).map(|n| (format!("k{n}"), json!({"a": [{"b": value(n)}], "c": null}))).collect()
        };
        for (before, after, edited, value, expected) in [
            (10, 7, 0, json!(0), None),
            (40, 36, 0, json!(0), None),
            (39, 35, 0, json!(0), Some("change/removed")),
            (10, 10, 10, json!(0), None),
            (22, 22, 11, json!(false), None),
            (21, 99, 11, json!(0), Some("change/changed")),
            (99, 99, 3, json!(null), None),
            (99, 99, 4, json!(null), Some("change/blank")),
            (99, 99, 4, json!(""), Some("change/blank")),
            (99, 99, 4, json!([]), Some("change/blank")),
        ] {
            let found = rules(Format::Json, &entries(before, 0, &value), &entries(after, edited, &value));
            assert_eq!(found, Vec::from_iter(expected), "{before} {after} {edited} {value}");
        }
    }

    #[test]
    fn checks_of_statsig_follow_conditions() {
        let project = |count, field| {
            let gates: Value =
                (0..count).map(|n| (format!("g{n}"), json!({"rules": [{"conditions": ["c"]}]}))).collect();
            json!({"feature_gates": gates, "condition_map": {"c": {"type": "fail_gate", "targetValue": "g11", "field": field}}})
        };
        let found = |old, new| rules(Format::Statsig, &old, &new);
        assert_eq!(found(project(12, "a"), project(12, "")), ["change/changed", "change/blank"]);
        assert_eq!(found(project(12, "a"), project(11, "a")), ["change/reference"]);
        assert!(found(project(11, "a"), project(11, "a")).is_empty(), "an old mistake blocks nothing");
    }
}
