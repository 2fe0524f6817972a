//! Rewrites a flag set that flagd reads into one that its in-process providers read too.
//!
//! - A list of flags becomes a map by `key`.
//! - Flags lose unknown members such as `description`, for which the Python provider rejects the whole set.
//! - Evaluators replace their references. Providers do that by text replacement, which depends on the order
//!   of evaluators, fails on non-ASCII text in Python, and expands `$&` in Node.

use meridian_flags::json::string_bytes;
use serde::Deserialize;
use serde::de::{Error as _, IgnoredAny};
use serde_json::value::RawValue;

use crate::render::object::Object;

const FLAG_MEMBERS: [&str; 5] = ["state", "variants", "defaultVariant", "targeting", "metadata"];

/// Typed providers reject the whole set if one of these is not a string.
const STRING_MEMBERS: [&str; 2] = ["source", "selector"];

/// Bounds the work as a multiple of the result's bound, because references can multiply or form a cycle. Whitespace and
/// the references themselves count too.
const MAX_WORK_FACTOR: usize = 4;

/// The result is within `max_bytes`. A set that would outgrow it keeps its evaluators, because
/// releases that were validated by other rules rely on that.
pub(super) fn normalize<'a>(published: &Object<'a>, max_bytes: usize) -> serde_json::Result<Object<'a>> {
    let flags = flag_map(published)?.to_string();
    let evaluators = published.object("$evaluators")?;
    let mut set = published.clone();
    if let Some(inlined) = inline(&flags, &evaluators, MAX_WORK_FACTOR * max_bytes) {
        let mut set = set.clone();
        set.retain(|member| member != "$evaluators");
        set.set_json("flags", inlined);
        if set.to_string().len() <= max_bytes {
            return Ok(set);
        }
    }
    set.set_json("flags", flags);
    Ok(set)
}

pub(super) fn flag_map(set: &Object<'_>) -> serde_json::Result<Object<'static>> {
    let mut flags = Object::default();
    let mut insert = |key: &str, mut flag: Object<'_>| {
        let strings = STRING_MEMBERS.map(|member| flag.get::<String>(member).map(|_| member));
        flag.retain(|member| FLAG_MEMBERS.contains(&member) || strings.contains(&Some(member)));
        if let Some(stop) = flag.json("targeting").and_then(without_stopped_rules) {
            flag.set_json("targeting", stop);
        }
        flags.set_json(key, flag.to_string());
    };
    if set.json("flags").is_some_and(|flags| flags.starts_with('[')) {
        for flag in set.objects("flags")? {
            insert(&flag.get::<String>("key").ok_or_else(|| serde_json::Error::missing_field("key"))?, flag);
        }
    } else {
        for (key, flag) in set.object("flags")?.members() {
            insert(key, Object::parse(flag)?);
        }
    }
    Ok(flags)
}

/// The targeting of a stopped flag without its former rules, because a provider that cannot compile those gives an error.
fn without_stopped_rules(targeting: &str) -> Option<String> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Stop<'a> {
        #[serde(borrow, rename = "if")]
        arguments: (&'a RawValue, &'a RawValue, IgnoredAny),
    }
    let (test, variant, _) = serde_json::from_str::<Stop<'_>>(targeting).ok()?.arguments;
    ["true", r#""stop""#].contains(&test.get()).then(|| format!(r#"{{"if":[{test},{variant}]}}"#))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Reference {
    #[serde(rename = "$ref")]
    name: String,
}

/// Replaces the references that name an evaluator. Returns `None` after `budget` bytes of evaluators.
fn inline(json: &str, evaluators: &Object<'_>, mut budget: usize) -> Option<String> {
    let mut out = String::new();
    let mut unread = vec![json];
    while let Some(text) = unread.pop() {
        let (before, text) = text.split_at(text.find(['{', '"']).unwrap_or(text.len()));
        out.extend(before.split_ascii_whitespace());
        if text.starts_with('"') {
            let (string, rest) = text.split_at(string_bytes(text.as_bytes()));
            out.push_str(string);
            unread.push(rest);
        } else if let Some((Reference { name }, reference_bytes)) = first_reference(text)
            && let Some(evaluator) = evaluators.json(&name)
        {
            budget = budget.checked_sub(evaluator.len())?;
            unread.extend([&text[reference_bytes..], evaluator]);
        } else if let Some(members) = text.strip_prefix('{') {
            out.push('{');
            unread.push(members);
        }
    }
    Some(out)
}

/// The reference with which the text begins, and its length.
fn first_reference(text: &str) -> Option<(Reference, usize)> {
    // This spares most objects their parsing. Only an escape can hide the dollar sign.
    text.strip_prefix('{')?.trim_ascii_start().strip_prefix('"')?.strip_prefix(['$', '\\'])?;
    let mut values = serde_json::Deserializer::from_str(text).into_iter();
    Some((values.next()?.ok()?, values.byte_offset()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_model::bounds::MAX_DOCUMENT_BYTES;
    use serde_json::{Value, json};

    use super::*;

    fn normalized(set: &Value) -> Value {
        let text = format!("{set:#}");
        serde_json::from_str(
            &normalize(&Object::parse(&text).unwrap(), MAX_DOCUMENT_BYTES).unwrap().to_string(),
        )
        .unwrap()
    }

    #[test]
    fn flag_list_becomes_map_without_unknown_members() {
        let set = json!({"flags": [{"key": "größe", "state": "ENABLED", "description": "x", "owner": null}]});
        assert_eq!(normalized(&set), json!({"flags": {"größe": {"state": "ENABLED"}}}));
    }

    #[test]
    fn source_and_selector_stay_only_as_strings() {
        let set =
            json!({"flags": {"a": {"source": 5, "selector": "s"}, "b": {"source": "s", "selector": {}}}});
        assert_eq!(normalized(&set), json!({"flags": {"a": {"selector": "s"}, "b": {"source": "s"}}}));
    }

    #[test]
    fn evaluators_replace_references_in_any_order() {
        let city = json!({"in": [{"var": "city"}, ["Köln am Rhein", "$&\\"]]});
        let others = json!([{"$ref": "missing"}, {"$ref": "a", "and": 1}, r#"{"$ref":"a"}"#]);
        let set = json!({
            "$evaluators": {"a": city, "b": {"!": {"$ref": "a"}}},
            "flags": {"f": {"targeting": {"if": [{"$ref": "b"}, {"$ref": "a"}, others]}}},
        });
        assert_eq!(
            normalized(&set),
            json!({"flags": {"f": {"targeting": {"if": [{"!": city}, city, others]}}}})
        );
    }

    #[test]
    fn evaluators_past_bound_stay_references() {
        let (large, reference) = ("x".repeat(MAX_DOCUMENT_BYTES / 2), json!({"$ref": "a"}));
        for evaluator in [json!({"cat": [large]}), json!({"cat": [large, reference]})] {
            let flag = json!({"targeting": {"or": [reference, reference]}});
            let set = json!({"$evaluators": {"a": evaluator}, "flags": {"f": flag}});
            assert!(normalized(&set) == set);
        }
    }
}
