//! flagd's rules, of every operator.

use meridian_evaluation::flagd::{Engine, Failure, User};
use meridian_flags::objects::Type;
use meridian_model::Format;
use serde_json::{Value, json};

use super::{Case, Choices, NEIGHBOUR, budget, must_be_kept, review};

pub const LOOPS: [&str; 6] = ["reduce", "map", "filter", "all", "some", "none"];

/// All that the engine knows, apart from the loops.
pub const OPERATORS: [&str; 33] = [
    "var",
    "val",
    "==",
    "===",
    "!=",
    "!==",
    ">",
    ">=",
    "<",
    "<=",
    "!",
    "!!",
    "and",
    "or",
    "if",
    "?:",
    "+",
    "-",
    "*",
    "/",
    "%",
    "max",
    "min",
    "cat",
    "substr",
    "in",
    "merge",
    "missing",
    "missing_some",
    "fractional",
    "sem_ver",
    "starts_with",
    "ends_with",
];

const ATTRIBUTES: [&str; 4] = ["a", "b", "items", "targetingKey"];

/// No rule ends the process, exceeds its budget or fails its neighbour. A review knows each rule that does not compile.
pub fn evaluate(input: &[u8]) {
    let case = if input.starts_with(b"{") { Case::of_text(input) } else { Some(case(&mut Choices(input))) };
    let Some(Case { document, context }) = case else { return };
    let Ok(engine) = Engine::new(&document) else { return };
    let mut budget = budget();
    let results = engine.evaluate(&mut User::new(context, 1_000), &mut budget);
    must_be_kept(&budget);
    // A review runs each loop with a node's whole budget, which takes too long for a fuzzer.
    let is_quick = !LOOPS.iter().any(|name| String::from_utf8_lossy(&document).contains(name));
    let review = is_quick.then(|| review(Format::Flagd, &document));
    for (flag, result) in results {
        let failure = result.err();
        assert!(input.starts_with(b"{") || flag.key != NEIGHBOUR || failure.is_none(), "the neighbour fails");
        if let (Some(Failure::Parse), Some(review)) = (failure, &review) {
            assert!(review.fault(&Type::Flag.id(&flag.key)).is_some(), "no finding for {}", flag.key);
        }
    }
}

pub fn case(choices: &mut Choices<'_>) -> Case {
    let context = choices.context(&ATTRIBUTES, value);
    let evaluators = json!({"e0": rule(choices, 3), "e1": rule(choices, 3)});
    let rules = [rule(choices, 7), rule(choices, 4)].map(|rule| json!({"if": [true, rule]}));
    Case { document: flag_set(&rules, &evaluators, choices.pick(&["text", "cbor"])), context }
}

/// Its flags are `f0`, `f1` and so on, and the [`NEIGHBOUR`].
pub fn flag_set(rules: &[Value], evaluators: &Value, hashing: &str) -> Vec<u8> {
    let variants = ["true", "false", "0", "1", "2", "a", ""].map(|name| (name.to_owned(), json!(name)));
    let variants = Value::from_iter(variants);
    let flag = |rule: &Value| json!({"state": "ENABLED", "variants": variants, "defaultVariant": "a", "targeting": rule});
    let mut flags: Value =
        rules.iter().enumerate().map(|(index, rule)| (format!("f{index}"), flag(rule))).collect();
    flags[NEIGHBOUR] = flag(&json!({"==": [{"var": "$flagd.flagKey"}, NEIGHBOUR]}));
    json!({"flags": flags, "$evaluators": evaluators, "metadata": {"fractionalHash": hashing}})
        .to_string()
        .into()
}

fn rule(choices: &mut Choices<'_>, levels: usize) -> Value {
    let inner = |choices: &mut Choices<'_>| rule(choices, levels - 1);
    match if levels == 0 { choices.below(3) } else { choices.below(16) } {
        0 => scalar(choices),
        1 | 2 => variable(choices),
        3 => choices.list(3, inner),
        4 if choices.one_in(4) => json!({"$ref": choices.pick(&["e0", "e1"])}),
        5 => json!({choices.pick(&OPERATORS): inner(choices)}),
        6 | 7 => {
            let list = if choices.one_in(3) { inner(choices) } else { json!({"var": "items"}) };
            match choices.pick(&[&LOOPS[..], &["reduce"; 3]].concat()) {
                "reduce" => json!({"reduce": [list, inner(choices), inner(choices)]}),
                other => json!({other: [list, inner(choices)]}),
            }
        }
        8 => {
            // Repeats one part, as a rule that multiplies does.
            let part = inner(choices);
            json!({choices.pick(&["cat", "merge", "===", "in"]): [[part], [part]]})
        }
        9 => json!({"fractional": [inner(choices), ["a", choices.below(3)], [inner(choices), 1]]}),
        10 | 11 => json!({choices.pick(&OPERATORS): [inner(choices), inner(choices)]}),
        _ => json!({choices.pick(&OPERATORS): choices.list(3, inner)}),
    }
}

fn variable(choices: &mut Choices<'_>) -> Value {
    let names = ["accumulator", "accumulator", "current", "", "a", "b", "items", "items.0", "b.k1", "$flagd"];
    if choices.one_in(8) {
        json!({"val": [[1], choices.pick(&names)]})
    } else {
        json!({"var": choices.pick(&names)})
    }
}

fn scalar(choices: &mut Choices<'_>) -> Value {
    let scalars = json!([
        1,
        0,
        2,
        -1,
        0.5,
        i64::MIN,
        i64::MAX,
        u64::MAX,
        1e308,
        true,
        false,
        null,
        {},
        [],
        "",
        "a",
        "1",
        "items",
        "1.2.3",
        ">",
        "\"\\\u{1}",
        "größe"
    ]);
    choices.pick(scalars.as_array().expect("it is a list"))
}

fn value(choices: &mut Choices<'_>) -> Value {
    let count = choices.pick(&[3, 1, 40, 126, 1_400, 7_000]);
    match choices.below(7) {
        0 | 1 => vec![scalar(choices); count].into(),
        2 => scalar(choices),
        3 => choices.pick(&["a", "\"", "ö", "1", "a."]).repeat(count).into(),
        4 => (0..count).map(|index| (format!("k{index}"), json!(1))).collect(),
        5 => (0..count.min(125)).fold(scalar(choices), |inner, _| json!([inner])),
        _ => choices.list(4, scalar),
    }
}
