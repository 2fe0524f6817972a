//! Runs the checks of a policy on the payload of each bound target, because an application can lose all of its
//! flags in a change that is small for the whole document.
//!
//! Each object is read once, however many targets share it. A target that the change reaches then costs one walk
//! through the ids of its payload.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use meridian_model::Shown;
use meridian_model::rollout::Limits;

use super::{Tally, edits, growth_percent, is_counted};
use crate::findings::{Finding, rule};
use crate::json::text::compact_bytes;
use crate::objects::payload::Selection;
use crate::objects::{Index, Object, REST};

/// Returns at most one finding for each rule. It names the first target, and counts the others.
///
/// `bound` names the targets that have a key. `change/reference` is left to the check of the whole document,
/// which finds each such reference.
pub(super) fn payloads(old: &Index, new: &Index, bound: &BTreeSet<String>, limits: &Limits) -> Vec<Finding> {
    if bound.is_empty() || old.format() != new.format() {
        return Vec::new();
    }
    let targets = reached(old, new, bound);
    if targets.is_empty() {
        return Vec::new();
    }
    let edits = edits(old, new);
    let mut old_sizes = Sizes::new(old);
    let mut new_sizes = Sizes::new(new);
    let mut by_rule = BTreeMap::<_, Vec<_>>::new();
    for target in targets {
        let names = std::slice::from_ref(target);
        let before: Vec<_> = Selection::of_names(old, names).objects().collect();
        let after: Vec<_> = Selection::of_names(new, names).objects().collect();
        let is_kept = |id: &str| after.binary_search_by_key(&id, |object| &object.id).is_ok();
        let tally = Tally::new(before.iter().copied().filter(|object| is_counted(object)), is_kept, &edits);
        let growth = size(old_sizes.of(&before), new_sizes.of(&after), limits);
        for finding in emptied(&before, &after).into_iter().chain(growth).chain(tally.findings(limits)) {
            by_rule.entry(finding.rule).or_default().push((target, finding.message));
        }
    }
    let firsts = by_rule.into_iter().map(|(rule, found)| {
        let (target, message) = &found[0];
        let others = match found.len() - 1 {
            0 => String::new(),
            1 => " (and 1 more target)".to_owned(),
            more => format!(" (and {more} more targets)"),
        };
        Finding::warning(rule, format!("target {}: {message}{others}", Shown(target)))
    });
    firsts.collect()
}

/// The bound targets whose payload may differ. One walk from the changed objects finds all of them.
fn reached<'b>(old: &Index, new: &Index, bound: &'b BTreeSet<String>) -> Vec<&'b String> {
    let differing: Vec<&str> = new.differing(old).into_iter().map(|id| &**id).collect();
    let mut named = HashSet::new();
    for index in [old, new] {
        let users = index.indirectly_to(&differing, |found| found.connection.follows());
        let ids: HashSet<&str> =
            users.into_iter().map(|found| &*found.from).chain(differing.iter().copied()).collect();
        if ids.contains(REST) {
            return bound.iter().collect();
        }
        named.extend(ids.into_iter().flat_map(|id| index.targets(id)));
    }
    bound.iter().filter(|target| named.contains(target.as_str())).collect()
}

fn emptied(before: &[&Object], after: &[&Object]) -> Option<Finding> {
    let is_filled = |objects: &[&Object]| objects.iter().any(|object| is_counted(object));
    let text = "the payload becomes empty, so its clients lose all of their values";
    (is_filled(before) && !is_filled(after)).then(|| Finding::warning(rule::CHANGE_EMPTIED, text.to_owned()))
}

fn size(old_bytes: u64, new_bytes: u64, limits: &Limits) -> Option<Finding> {
    growth_percent(old_bytes, new_bytes, limits).map(|percent| {
        let text = format!("the payload grows by {percent} %, from about {old_bytes} to {new_bytes} bytes");
        Finding::warning(rule::CHANGE_SIZE, text)
    })
}

/// Adds up the size of payloads, because writing one reads the whole document. The sum leaves out a Statsig
/// object's entries in the maps beside the objects, such as `overrides`.
struct Sizes<'a> {
    index: &'a Index,
    /// The payload of a target without objects.
    shared_bytes: usize,
    objects: HashMap<&'a str, Size>,
    /// The position of each condition in `condition_bytes`, by key.
    conditions: HashMap<Cow<'a, str>, usize>,
    condition_bytes: Vec<usize>,
}

#[derive(Default)]
struct Size {
    bytes: usize,
    /// Positions in [`Sizes::condition_bytes`].
    conditions: BTreeSet<usize>,
}

impl<'a> Sizes<'a> {
    /// The quotes, the colon and the comma of a member.
    const PUNCTUATION_BYTES: usize = 4;

    fn new(index: &'a Index) -> Self {
        let shared = Selection::of_names(index, &[]);
        Self {
            index,
            shared_bytes: shared.payload().len(),
            objects: shared.objects().map(|object| (&*object.id, Size::default())).collect(),
            conditions: HashMap::new(),
            condition_bytes: Vec::new(),
        }
    }

    fn of(&mut self, objects: &[&'a Object]) -> u64 {
        let mut bytes = self.shared_bytes;
        let mut counted = HashSet::new();
        for object in objects {
            if !self.objects.contains_key(&*object.id) {
                let size = self.measure(object);
                self.objects.insert(&object.id, size);
            }
            let size = &self.objects[&*object.id];
            let conditions = size.conditions.iter().filter(|position| counted.insert(**position));
            bytes += size.bytes + conditions.map(|position| self.condition_bytes[*position]).sum::<usize>();
        }
        bytes as u64
    }

    fn measure(&mut self, object: &Object) -> Size {
        let index = self.index;
        let member_bytes = |key: &str, json| key.len() + Self::PUNCTUATION_BYTES + compact_bytes(json);
        let conditions = index.conditions_of(object).into_iter().map(|key| {
            *self.conditions.entry(key).or_insert_with_key(|key| {
                self.condition_bytes.push(index.condition(key).map_or(0, |json| member_bytes(key, json)));
                self.condition_bytes.len() - 1
            })
        });
        Size { conditions: conditions.collect(), bytes: member_bytes(object.name(), index.source(object)) }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::{Value, json};

    use meridian_model::{Format, Targets};

    use super::*;
    use crate::{checks, formats};

    /// The new document always has another layout.
    fn indexes(format: Format, old: &Value, new: &Value) -> [Index; 2] {
        [format!("{old}"), format!("{new:#}")].map(|text| formats::index(format, text.into()).unwrap())
    }

    fn found([old, new]: &[Index; 2], bound: &[&str]) -> Vec<String> {
        let bound = bound.iter().map(|name| name.to_string()).collect();
        let findings = payloads(old, new, &bound, &Limits::default());
        findings.iter().map(|finding| format!("{} {}", finding.rule, finding.message)).collect()
    }

    /// 200 flags: 12 each of `web`, `ios` and `tv`, and the others of the set's own target.
    fn flags(edit: impl Fn(usize, &mut Value)) -> Value {
        let flags = (0..200).map(|n| {
            let mut flag = json!({"state": "ENABLED", "variants": {"on": "x"}});
            if let Some(target) = ["web", "ios", "tv"].get(n / 12) {
                flag["metadata"] = json!({"flagSetId": target});
            }
            edit(n, &mut flag);
            (format!("f{n:03}"), flag)
        });
        json!({"flags": flags.collect::<Value>(), "metadata": {"flagSetId": "backend"}})
    }

    #[test]
    fn payloads_find_what_is_small_for_the_document() {
        for (count, pointer, value, expected) in [
            (0, "/variants/on", json!("y"), &[][..]),
            (3, "/metadata/flagSetId", json!("webapp"), &[]),
            (
                11,
                "/metadata/flagSetId",
                json!("webapp"),
                &["change/removed target web: 11 of 12 objects are gone"],
            ),
            (
                12,
                "/metadata/flagSetId",
                json!("webapp"),
                &["change/emptied target web: ", "change/removed target web: 12 "],
            ),
            (11, "/variants/on", json!("y"), &["change/changed target web: 11 of 12 objects change"]),
        ] {
            let new = flags(|n, flag| {
                if n < count {
                    *flag.pointer_mut(pointer).unwrap() = value.clone();
                }
            });
            let pair = indexes(Format::Flagd, &flags(|_, _| {}), &new);
            assert_eq!(checks::objects(&pair[0], &pair[1], &Limits::default()).findings, []);
            assert!(found(&pair, &["backend", "ios", "webapp"]).is_empty(), "only web loses");
            let found = found(&pair, &["backend", "ios", "web"]);
            assert_eq!(found.len(), expected.len(), "{found:?}");
            assert!(found.iter().zip(expected).all(|(found, start)| found.starts_with(start)), "{found:?}");
        }
    }

    #[test]
    fn payloads_count_further_targets() {
        let new = flags(|n, flag| flag["variants"]["on"] = json!(if n % 12 < 4 { "" } else { "x" }));
        let found = found(&indexes(Format::Flagd, &flags(|_, _| {}), &new), &["ios", "tv", "web"]);
        let [only] = &found[..] else { panic!("{found:?}") };
        assert!(only.starts_with("change/blank target ios: 4 of 12"), "{only}");
        assert!(only.ends_with("(and 2 more targets)"), "{only}");
    }

    #[test]
    fn payloads_notice_a_renamed_set_although_no_flag_changes() {
        let old = flags(|_, _| {});
        let mut new = old.clone();
        new["metadata"]["flagSetId"] = json!("back-end");
        let found = found(&indexes(Format::Flagd, &old, &new), &["backend", "web"]);
        assert!(found[0].starts_with("change/emptied target backend: "), "{found:?}");
        assert!(!found.concat().contains("more target"), "{found:?}");
    }

    #[test]
    fn payloads_grow_with_the_segments_that_they_need() {
        let project = |ids: usize| {
            let gate =
                |target, condition| json!({"targetAppIDs": [target], "rules": [{"conditions": [condition]}]});
            json!({
                "feature_gates": {"a": gate("web", "asks"), "b": gate("ios", "own"), "c": gate("other", "ids"), "d": gate("other", "ids")},
                "condition_map": {
                    "asks": {"type": "pass_gate", "targetValue": "c"},
                    "own": {"type": "public"},
                    "ids": {"type": "unit_id", "targetValue": vec!["user-123"; ids]},
                },
            })
        };
        let pair = indexes(Format::Statsig, &project(10), &project(10_000));
        let found = found(&pair, &["ios", "web"]);
        let [only] = &found[..] else { panic!("{found:?}") };
        assert!(only.starts_with("change/size target web: ") && only.ends_with(" bytes"), "{only}");
        for target in ["web", "ios", "other"] {
            let targets = Targets::new([target]).unwrap();
            let selection = Selection::new(&pair[1], &targets);
            let sum = Sizes::new(&pair[1]).of(&selection.objects().collect::<Vec<_>>());
            assert!(sum.abs_diff(selection.payload().len() as u64) < 20, "{target}: {sum}");
        }
    }

    #[test]
    fn payloads_skip_targets_that_the_change_does_not_reach() {
        let new = flags(|n, flag| flag["state"] = json!(if n == 12 { "DISABLED" } else { "ENABLED" }));
        let [old, new] =
            [flags(|_, _| {}), new].map(|set| formats::index(Format::Flagd, set.to_string().into()).unwrap());
        let bound = ["backend", "ios", "web"].map(str::to_owned).into();
        assert_eq!(reached(&old, &new, &bound), ["ios"]);
    }
}
