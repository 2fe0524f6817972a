#![allow(clippy::unwrap_used)]

use serde_json::json;

use super::*;

const DRAFT_4: &str = "http://json-schema.org/draft-04/schema#";
const DRAFT_7: &str = "http://json-schema.org/draft-07/schema#";

fn failures(schema: &Schema, value: &Value) -> Vec<Failure> {
    schema.judge()(value)
}

fn compiled(schema: &Value) -> Schema {
    Schema::compile(&schema.to_string()).unwrap_or_else(|why| panic!("{schema}: {why}"))
}

fn verdict(schema: &Schema, value: &Value) -> Option<Severity> {
    failures(schema, value).iter().map(|it| it.severity).max()
}

fn nested(levels: usize, wrap: impl Fn(Value) -> Value) -> Value {
    (0..levels).fold(json!(1), |inner, _| wrap(inner))
}

#[test]
fn schema_as_people_and_generators_write_it_tells_good_values_from_bad() {
    let cents = json!({"type": "number", "multipleOf": 0.01});
    for (schema, good, bad) in [
        (
            json!({"$schema": DRAFT_4, "id": "a", "minimum": 0, "exclusiveMinimum": true}),
            json!([1]),
            json!([0]),
        ),
        (
            json!({"$schema": DRAFT_7, "items": [{"type": "string"}], "additionalItems": cents}),
            json!([["a", 19.99]]),
            json!([[1], ["a", "b"]]),
        ),
        (
            json!({"$schema": DRAFT_7, "dependencies": {"a": ["b"], "c": {"required": ["d"]}}}),
            json!([{"a": 1, "b": 1}]),
            json!([{"a": 1}, {"c": 1}]),
        ),
        (
            json!({"type": "integer", "format": "uint32", "markdownDescription": "", "example": 1, "x-type": 1}),
            json!([3]),
            json!(["3"]),
        ),
        (
            json!({"$id": "https://example.com/a", "$ref": "https://example.com/a#/$defs/Map%3Ca~1b>", "$defs": {"Map<a/b>": cents}}),
            json!([0.07]),
            json!(["1"]),
        ),
        (
            json!({"properties": {"a": {"$id": "#/properties/a", "const": 1}}}),
            json!([{"a": 1}]),
            json!([{"a": 2}]),
        ),
        (
            json!({"type": ["array", "integer"], "items": {"$ref": "#"}}),
            json!([nested(40, |it| json!([it]))]),
            json!([[[["a"]]]]),
        ),
        (
            json!({"pattern": r"^(?!\.)(?!.*\.\.)(?=.*[@)])[a-z.@]+$"}),
            json!(["a.b@c", 1]),
            json!([".a@c", "a..b@c", "a", "A@c"]),
        ),
        (cents.clone(), json!([19.99, -0.07, 0, 20, 1e300, u64::MAX]), json!([19.999, 1e-9, 0.1 + 0.2])),
        (json!({"multipleOf": 0.05, "allOf": [{"multipleOf": 0.3}]}), json!([0.9, "a"]), json!([0.15, 1])),
        (json!({"not": cents}), json!([19.999]), json!([19.99])),
        (json!({"oneOf": [cents, {"minimum": 10}]}), json!([0.07, 19.999]), json!([19.99])),
        (json!({"oneOf": [{"format": "ipv4"}, {"format": "ipv6"}]}), json!(["::1"]), json!(["a"])),
    ] {
        let compiled = compiled(&schema);
        for (values, expected) in [(good, None), (bad, Some(Severity::Error))] {
            for value in values.as_array().unwrap() {
                assert_eq!(verdict(&compiled, value), expected, "{value} for {schema}");
            }
        }
    }
}

#[test]
fn each_price_is_a_multiple_of_a_cent() {
    let (cents, nickels) = (compiled(&json!({"multipleOf": 0.01})), compiled(&json!({"multipleOf": 0.05})));
    for count in 0..=10_000 {
        let price = serde_json::from_str(&format!("{}.{:02}", count / 100, count % 100)).unwrap();
        assert_eq!(
            [&cents, &nickels].map(|it| verdict(it, &price).is_none()),
            [true, count % 5 == 0],
            "{price}"
        );
    }
    assert_eq!(failures(&cents, &json!(19.999))[0].expected, "19.999 is not a multiple of 0.01");
}

#[test]
fn format_only_warns_and_hides_no_error() {
    for draft in [DRAFT_7, "https://json-schema.org/draft/2020-12/schema"] {
        let time = json!({"anyOf": [{"type": "string", "format": "time"}, {"type": "null"}]});
        let schema = compiled(&json!({"$schema": draft, "items": time}));
        let mut times = vec![json!("09:00:00"); MAX_FAILURES + 1];
        assert_eq!(verdict(&schema, &json!(["09:00:00Z"])), None);
        assert_eq!(verdict(&schema, &json!(times)), Some(Severity::Warning));
        times.push(json!(9));
        assert_eq!(verdict(&schema, &json!(times)), Some(Severity::Error));
    }
}

#[test]
fn schema_that_checks_less_than_it_seems_or_has_no_bound_is_refused() {
    let many = |count, schema: Value| json!({"prefixItems": vec![schema; count]});
    for (schema, expected) in [
        (json!({"items": {"requierd": ["a"]}}), "at #/items: requierd would check nothing: write `required`"),
        (json!({"tpye": "string"}), "`type`"),
        (json!({"min_length": 1}), "`minLength`"),
        (json!({"additionalProperty": false}), "`additionalProperties`"),
        (json!({"ref": "#"}), "`$ref`"),
        (json!({"$ref": "#/other", "other": {"maxLenght": 1}}), "`maxLength`"),
        (json!({"$ref": "other.json#/a"}), "not a place in this schema"),
        (json!({"$ref": DRAFT_7}), "not a place in this schema"),
        (json!({"$ref": "#/$defs/a"}), "which it does not have"),
        (json!({"$dynamicRef": "#a"}), "not supported"),
        (json!({"items": {"$id": "b", "items": {"$ref": "#"}}}), "only at its top level"),
        (json!({"$schema": "http://json-schema.org/draft-03/schema#"}), "one of the drafts"),
        (json!({"multipleOf": -0.5}), "at /multipleOf"),
        (json!({"pattern": "(a{100}){100}"}), "too large"),
        (json!({"pattern": "a(?!b)"}), "look-around"),
        (json!({"pattern": "^(?!a)?b"}), "look-around"),
        (json!({"pattern": "^(?!a)b|c"}), "whole pattern"),
        (many(17, json!({"pattern": "a{1000}"})), "together"),
        (many(5_000, json!({})), "over 5000 subschemas"),
        (json!({"properties": {"a".repeat(3_000): {}}}), "path of a subschema"),
    ] {
        let why = Schema::compile(&schema.to_string()).err().unwrap_or_default();
        assert!(why.contains(expected), "{expected}: {why}");
    }
}

#[test]
fn value_whose_check_has_no_bound_is_refused() {
    let again = json!({"$ref": "#"});
    let twice = |keyword: &str, nested: &Value| json!({"allOf": [{keyword: nested}, {keyword: nested}]});
    let (arrays, objects) = (nested(40, |it| json!([it])), nested(40, |it| json!({"a": it})));
    for (schema, value, expected) in [
        (twice("items", &again), &arrays, "too many"),
        (twice("contains", &again), &arrays, "too many"),
        (twice("prefixItems", &json!([again])), &arrays, "too many"),
        (twice("unevaluatedItems", &again), &arrays, "too many"),
        (twice("properties", &json!({"a": again})), &objects, "too many"),
        (twice("patternProperties", &json!({"": again})), &objects, "too many"),
        (twice("additionalProperties", &again), &objects, "too many"),
        (twice("unevaluatedProperties", &again), &objects, "too many"),
        (json!({"propertyNames": {"allOf": vec![true; 1_000]}}), &objects, "too many"),
        (json!({"not": again}), &objects, "refers to itself"),
        (json!({"items": again}), &nested(100, |it| json!([it])), "levels deep"),
    ] {
        let failure = failures(&compiled(&schema), value).remove(0);
        assert!(failure.severity == Severity::Error && failure.expected.contains(expected), "{schema}");
    }
}

#[test]
fn deepest_value_fits_on_the_stack() {
    let schema = compiled(&json!({"type": "object", "additionalProperties": {"$ref": "#"}}));
    assert!(failures(&schema, &nested(64, |it| json!({"a": it})))[0].expected.starts_with("want object"));
}

#[test]
fn only_what_state_9_accepted_is_portable() {
    let old = json!({"title": "", "x-a": 1, "$defs": {"a": {"format": "uuid", "pattern": "a"}}, "items": {"$ref": "#/$defs/a"}});
    assert!(are_portable([&*old.to_string()], 0));
    assert!(!are_portable([&*old.to_string()], 600_000));
    for new in [
        json!({"$schema": DRAFT_7}),
        json!({"format": "path"}),
        json!({"discriminator": {}}),
        json!({"items": {"$ref": "#"}}),
        json!({"pattern": "^(?!a)"}),
        json!({"anyOf": vec![true; 256]}),
        json!({"prefixItems": vec![json!({"pattern": "a"}); 17]}),
        json!({"description": "a".repeat(32 << 10)}),
    ] {
        assert!(!are_portable([&*new.to_string()], 0), "{new}");
    }
}
