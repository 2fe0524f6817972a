//! No rule and no context exceeds the stack, the memory or the steps of an evaluation, in any build.

#![allow(clippy::unwrap_used)]

use meridian_evaluation::explain::{self, Surroundings};
use meridian_evaluation::flagd::{Engine, Failure, User};
use meridian_evaluation::{Budget, Context, unleash};
use meridian_flags::formats;
use meridian_fuzz::evaluation::flagd::{LOOPS, OPERATORS, flag_set};
use meridian_fuzz::evaluation::{self, NEIGHBOUR};
use meridian_model::Format;
use serde_json::{Value, json};

/// tokio's default, which the threads of a node have.
const NODE_STACK_BYTES: usize = 2 << 20;

/// The arena of 16 MB, and a printed list.
const MAX_BYTES: u64 = 48 << 20;

/// A publish accepts no deeper rule.
const MAX_RULE_LEVELS: usize = 124;

fn bounded<T: Send>(what: &str, work: impl FnOnce() -> T + Send) -> T {
    meridian_fuzz::hide_caught_panics();
    let measured = || {
        let mut result = None;
        let bytes = allocation_counter::measure(|| result = Some(work())).bytes_max;
        assert!(bytes <= MAX_BYTES, "it took {bytes} bytes");
        result.unwrap()
    };
    let thread = std::thread::Builder::new().name(what.to_owned()).stack_size(NODE_STACK_BYTES);
    std::thread::scope(|scope| thread.spawn_scoped(scope, measured).unwrap().join().expect(what))
}

fn for_each_seed(seeds: u64, target: fn(&[u8])) {
    for seed in 0..seeds {
        let mut input = [0; 1_024];
        fastrand::Rng::with_seed(seed).fill(&mut input);
        bounded(&format!("seed {seed}"), || target(&input));
    }
}

#[test]
fn random_flagd_rules_stay_bounded() {
    for_each_seed(1_500, evaluation::flagd::evaluate);
}

#[test]
fn random_unleash_features_stay_bounded_and_agree_with_yggdrasil() {
    for_each_seed(1_000, evaluation::unleash::evaluate);
}

fn nested(levels: usize, innermost: Value, wrap: impl Fn(Value) -> Value) -> Value {
    (0..levels).fold(innermost, |inner, _| wrap(inner))
}

/// The name of the variant of `f0`. The neighbour has not failed.
fn variant(document: &[u8], context: &Value, mut budget: Budget) -> Result<String, Failure> {
    let engine = Engine::new(document).unwrap();
    let mut user = User::new(context.as_object().unwrap().clone(), 0);
    let results = engine.evaluate(&mut user, &mut budget).into_iter();
    let mut names: Vec<_> = results.map(|(_, result)| Ok(result?.variant.unwrap().name.clone())).collect();
    assert_eq!(names.pop().unwrap().as_deref(), Ok("true"), "{NEIGHBOUR}");
    names.swap_remove(0)
}

fn try_user(format: Format, document: &[u8], id: &str, user: &Value) -> String {
    let index = formats::index(format, document.to_vec().into()).unwrap();
    let surroundings = Surroundings { now_ms: 0, id_list: &|_, _| None };
    explain::try_user(&index, id, user.as_object().unwrap(), &surroundings).unwrap().to_string()
}

/// The innermost operator compares and prints the deepest value of a context.
#[test]
fn deepest_rule_of_each_operator_fits_the_stack() {
    let context = json!({"a": nested(125, json!(1), |inner| json!([inner]))});
    let innermost = json!({"===": [{"cat": {"var": "a"}}, {"in": [{"var": "a.0"}, {"var": "a"}]}]});
    let levels = MAX_RULE_LEVELS - 6;
    for operator in OPERATORS.into_iter().chain(LOOPS) {
        let mut rules = vec![nested(levels, innermost.clone(), |inner| json!({operator: inner}))];
        for place in 0..3 {
            rules.push(nested(levels / 2, innermost.clone(), |inner| {
                let first = if LOOPS.contains(&operator) { json!({"merge": 1}) } else { json!(place % 2) };
                let mut arguments = vec![first, json!(1), json!(1)];
                arguments.truncate(if operator == "reduce" { 3 } else { 2.max(place + 1) });
                arguments[place] = inner;
                json!({operator: arguments})
            }));
        }
        for rule in rules {
            let document = flag_set(&[rule], &json!({}), "cbor");
            assert!(formats::check(Format::Flagd, &document).is_accepted(), "{operator}");
            let result = bounded(operator, || variant(&document, &context, Budget::new(1 << 20)));
            assert_ne!(result, Err(Failure::Parse), "{operator}");
            bounded(operator, || try_user(Format::Flagd, &document, "flag/f0", &json!({"a": "1"})));
        }
    }
}

#[test]
fn chain_of_58_tenants_evaluates() {
    let link =
        |rest, tenant| json!({"if": [{"==": [{"var": "tenant"}, format!("t{tenant}")]}, "true", rest]});
    let document = flag_set(&[(0..58).fold(json!("false"), link)], &json!({}), "text");
    for (tenant, expected) in [("t0", "true"), ("other", "false")] {
        let user = json!({"tenant": tenant});
        assert_eq!(bounded(tenant, || variant(&document, &user, Budget::full())).unwrap(), expected);
        let tried = bounded(tenant, || try_user(Format::Flagd, &document, "flag/f0", &user));
        assert!(tried.starts_with(&format!("This user gets \"{expected}\"")), "{tried}");
    }
}

#[test]
fn rules_that_multiply_fail_within_the_full_budget() {
    let accumulator = json!({"var": "accumulator"});
    let over_items = |body: Value| json!({"reduce": [{"var": "items"}, body, "\u{1}"]});
    let wrapped = nested(25, accumulator.clone(), |inner| json!([inner]));
    // Stops doubling in time, and leaves a value whose text has hundreds of megabytes.
    let huge = json!({"reduce": [vec![0; 17], [accumulator, accumulator], "\u{1}".repeat(200)]});
    let whole = json!({"var": ""});
    let mut context: Context = (0..1_000).map(|index| (format!("k{index}"), json!(1))).collect();
    context.insert("items".to_owned(), vec![1; 3_000].into());
    for (what, rule) in [
        ("wraps", over_items(wrapped)),
        ("doubles a list", over_items(json!([accumulator, accumulator]))),
        ("doubles a text", over_items(json!({"cat": [accumulator, accumulator]}))),
        ("doubles by merge", over_items(json!({"merge": [accumulator, accumulator]}))),
        ("escapes again", nested(40, json!("\""), |inner| json!({"substr": [[inner], 0]}))),
        ("prints", json!({"cat": [[huge]]})),
        ("compares objects", json!({"and": vec![json!({"===": [whole, whole]}); 1_000]})),
        ("misses", json!({"missing": {"merge": vec![json!({"var": "items"}); 100]}})),
        ("nests loops", nested(6, json!(true), |body| json!({"all": [vec![0; 100], body]}))),
    ] {
        let document = flag_set(&[rule], &json!({}), "cbor");
        let result = bounded(what, || variant(&document, &json!(context), Budget::full()));
        assert_eq!(result, Err(Failure::TooCostly), "{what}");
    }
}

#[test]
fn unleash_constraints_that_multiply_fail_alone() {
    let feature = |name: &str, constraints: Value| json!({"name": name, "enabled": true, "strategies": [{"name": "default", "constraints": constraints}]});
    let none_of = |operator: &str, value: &str, count: usize| json!({"contextName": "plan", "operator": operator, "value": value, "values": vec![value; count], "inverted": true});
    let features = [
        feature("contains", json!([none_of("STR_CONTAINS", "ab", 20_000)])),
        feature("pattern", json!([none_of("REGEX", "(((a?){20}){20}){20}b", 1)])),
        feature("wide", vec![none_of("IN", "b", 1); 5_000].into()),
    ];
    let document = json!({"version": 2, "features": features}).to_string();
    for (plan, expected) in [("a".to_owned(), "contains pattern wide"), ("a".repeat(16_000), "wide")] {
        let enabled = bounded(expected, || {
            let engine = unleash::Engine::new(document.as_bytes()).unwrap();
            let user = unleash::User::new(Context::from_iter([("plan".to_owned(), plan.into())]));
            engine
                .enabled(&user, &mut Budget::full())
                .iter()
                .map(|toggle| toggle.name)
                .collect::<Vec<_>>()
                .join(" ")
        });
        assert_eq!(enabled, expected);
    }
}

#[test]
fn statsig_explanations_that_multiply_cannot_tell() {
    let project = |operator: &str, target: Value| {
        let rule = json!({"id": "r", "conditions": ["c"], "passPercentage": 50, "returnValue": true});
        let gate = json!({"enabled": true, "salt": "s", "defaultValue": false, "rules": [rule]});
        let condition =
            json!({"type": "user_field", "field": "a", "operator": operator, "targetValue": target});
        json!({"feature_gates": {"g": gate}, "condition_map": {"c": condition}}).to_string()
    };
    let user = json!({"id": "7", "a": "a".repeat(990)});
    for (what, document) in [
        ("contains", project("str_contains_any", (0..100_000).map(|number| format!("b{number}")).collect())),
        ("pattern", project("str_matches", "((a?){100}){100}b".into())),
    ] {
        let tried = bounded(what, || try_user(Format::Statsig, document.as_bytes(), "gate/g", &user));
        assert!(tried.contains("too costly"), "{what}: {tried}");
    }
}
