//! Finds the splits of a flagd document whose users depend on the default of `fractionalHash`.
//!
//! Up to 0.7.0 that default was `text`. The command reads the documents itself, because it runs before the nodes are
//! upgraded. It takes each seed that it does not know for one that moves.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::format::DocumentFormat;

pub(super) const FORMAT: DocumentFormat = DocumentFormat::Flagd;
pub(super) const FIELD: &str = "fractionalHash";

/// The length of the common seed, at which both hashes get the same bytes.
const SEED_BYTES: usize = 120;

/// Who may get another variant, from the fewest users to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Moves {
    Nobody,
    IdsOutsideAscii,
    Anybody,
}

/// Disabled and stopped flags count too, because their users move when they are switched on again.
pub(super) fn of_flags(document: &Value) -> Vec<(&str, Moves)> {
    let flags: Vec<(&str, &Value)> = match &document["flags"] {
        Value::Array(list) => list.iter().map(|it| (it["key"].as_str().unwrap_or_default(), it)).collect(),
        map => map.as_object().into_iter().flatten().map(|(name, flag)| (&**name, flag)).collect(),
    };
    let judge = |(name, flag): (_, &Value)| {
        let has_chosen = [flag, document].iter().any(|it| it["metadata"].get(FIELD).is_some());
        let rule = if has_chosen { &Value::Null } else { &flag["targeting"] };
        (name, of_rule(name, rule, &document["$evaluators"]))
    };
    flags.into_iter().map(judge).collect()
}

fn of_rule(flag: &str, rule: &Value, evaluators: &Value) -> Moves {
    let mut moves = Moves::Nobody;
    let mut open = vec![rule];
    let mut seen_evaluators = BTreeSet::new();
    while let Some(rule) = open.pop() {
        if let Some(name) = rule["$ref"].as_str() {
            open.extend(seen_evaluators.insert(name).then(|| &evaluators[name]));
        } else if let Some([first, rest @ ..]) = rule["fractional"].as_array().map(Vec::as_slice) {
            let is_common = is_common_seed(first, flag);
            // Only a text has a hash of both kinds, so another seed can move users even in a split with one bucket.
            let is_text = first.is_array() || first.is_string() || first.get("cat").is_some();
            let buckets = first.is_array().then_some(first).into_iter().chain(rest);
            if !is_text || buckets.filter(|bucket| !bucket.is_array() || bucket[1] != 0).count() > 1 {
                moves = moves.max(if is_common { Moves::IdsOutsideAscii } else { Moves::Anybody });
            }
            open.extend((!is_common).then_some(first).into_iter().chain(rest));
        } else if let Value::Array(items) = rule {
            open.extend(items);
        } else if let Value::Object(fields) = rule {
            open.extend(fields.values());
        }
    }
    moves
}

/// Whether it is the seed that commands write, and nothing but the user's id can be outside ASCII.
fn is_common_seed(seed: &Value, flag: &str) -> bool {
    let text = &seed["cat"][1]["substr"][0];
    let prefix = json!({"fractional": [{"cat": ["d"]}, ["xx", 1], ["", 1]]});
    let Some([id, name, Value::String(padding)]) = text["cat"].as_array().map(Vec::as_slice) else {
        return false;
    };
    let name = if *name == json!({"var": "$flagd.flagKey"}) { Some(flag) } else { name.as_str() };
    *seed == json!({"cat": [prefix, {"substr": [text, 0, SEED_BYTES]}]})
        && id["var"].is_string()
        && name.is_some_and(str::is_ascii)
        && padding.is_ascii()
        && padding.len() >= SEED_BYTES
}

#[cfg(test)]
mod tests {
    use super::Moves::{Anybody, IdsOutsideAscii, Nobody};
    use super::*;

    fn common_seed(padding: usize) -> Value {
        let text = json!({"cat": [{"var": "targetingKey"}, {"var": "$flagd.flagKey"}, ".".repeat(padding)]});
        json!({"cat": [{"fractional": [{"cat": ["d"]}, ["xx", 1], ["", 1]]}, {"substr": [text, 0, 120]}]})
    }

    #[test]
    fn split_moves_unless_its_seed_is_common_or_it_has_one_bucket() {
        let plain = json!({"fractional": [["a", 50], ["b", 50]]});
        let seeded = |seed: Value| json!({"fractional": [seed, ["a", 1], ["b"]]});
        let evaluators = json!({"outer": {"!": {"$ref": "inner"}}, "inner": plain, "loop": {"$ref": "loop"}});
        for (name, targeting, expected) in [
            ("f", json!(null), Nobody),
            ("f", json!({"in": ["fractional", {"var": "fractional"}]}), Nobody),
            ("f", plain.clone(), Anybody),
            ("f", json!({"if": [true, "off", plain]}), Anybody),
            ("f", json!({"$ref": "outer"}), Anybody),
            ("f", json!({"$ref": "loop"}), Nobody),
            ("f", json!({"fractional": [["a", 100], ["b", 0]]}), Nobody),
            ("f", json!({"fractional": [["a", 100], ["b", {"var": "weight"}]]}), Anybody),
            ("f", json!({"fractional": [{"var": "number"}, ["a", 100]]}), Anybody),
            ("f", json!({"fractional": [[plain, 100]]}), Anybody),
            ("f", seeded(json!({"cat": ["salt", {"var": "email"}]})), Anybody),
            ("f", seeded(common_seed(120)), IdsOutsideAscii),
            ("f", seeded(common_seed(3)), Anybody),
            ("größe", seeded(common_seed(120)), Anybody),
            ("f", json!({"if": [{"var": "x"}, seeded(common_seed(120)), plain]}), Anybody),
        ] {
            let document = json!({"flags": {name: {"targeting": targeting}}, "$evaluators": evaluators});
            assert_eq!(of_flags(&document), [(name, expected)], "{targeting}");
        }
    }

    #[test]
    fn flag_or_set_that_has_chosen_its_hash_stays() {
        let targeting = json!({"fractional": [["a"], ["b"]]});
        let mut document = json!({"flags": [
            {"key": "open", "state": "DISABLED", "targeting": targeting},
            {"key": "chosen", "targeting": targeting, "metadata": {"fractionalHash": "cbor"}},
        ]});
        assert_eq!(of_flags(&document), [("open", Anybody), ("chosen", Nobody)]);
        document["metadata"] = json!({"fractionalHash": "text"});
        assert_eq!(of_flags(&document), [("open", Nobody), ("chosen", Nobody)]);
    }
}
