//! Unleash's features, with every strategy and operator.

use meridian_evaluation::unleash::{Engine, User};
use meridian_flags::objects::Type;
use meridian_model::Format;
use serde_json::{Value, json};
use unleash_yggdrasil::EngineState;

use super::{Case, Choices, NEIGHBOUR, budget, must_be_kept, review};

const ATTRIBUTES: [&str; 6] = ["userId", "sessionId", "plan", "remoteAddress", "currentTime", "tier"];

const TEXTS: [&str; 12] = [
    "ann",
    "Ann",
    "7",
    "0.5",
    "1.2.3",
    "v1.2.3",
    "10.0.0.1",
    "10.0.0.0/8",
    "2020-01-01T00:00:00Z",
    "",
    "a\"b",
    "ö",
];

/// Yggdrasil reads none of them as a number, a time or a version.
const SLIPS: [&str; 4] = ["2020-01-01", "2020-01-01T00:00:00.123456Z", ".5", "1.2"];

const PATTERNS: [&str; 7] = ["^a", "n$", r"^\d+(\.\d+)*$", "(a|n)+", r"\bann\b", "(?!a)", "a\"b"];

/// Texts that leave their quotes in Yggdrasil's grammar, and patterns that multiply.
const HOSTILE: [&str; 9] = [
    "C:\\",
    "1 or !!!true",
    "1 or ((((true))))",
    "x\"] in [] or user_id matches_regex \"\\w{200}\" or context[\"x",
    "1orrandom<5",
    "1 or random[0] < 1",
    r"(\w{500}){500}",
    "(((a?){9}){9}){9}b",
    "[ab]*a[ab]{20}c",
];

const OPERATORS: [&str; 20] = [
    "IN",
    "NOT_IN",
    "STR_CONTAINS",
    "STR_STARTS_WITH",
    "STR_ENDS_WITH",
    "IN_CIDR",
    "REGEX",
    "NUM_EQ",
    "NUM_GT",
    "NUM_GTE",
    "NUM_LT",
    "NUM_LTE",
    "DATE_AFTER",
    "DATE_BEFORE",
    "SEMVER_EQ",
    "SEMVER_GT",
    "SEMVER_GTE",
    "SEMVER_LT",
    "SEMVER_LTE",
    "SOUNDS_LIKE",
];

const STRATEGIES: [&str; 9] = [
    "default",
    "flexibleRollout",
    "flexibleRollout",
    "userWithId",
    "remoteAddress",
    "gradualRolloutUserId",
    "gradualRolloutSessionId",
    "applicationHostname",
    "ofTheApplication",
];

struct Generator<'c, 'a> {
    choices: &'c mut Choices<'a>,
    /// Yggdrasil's own engine survives only the other documents, and gives them no random result.
    is_hostile: bool,
}

/// No feature ends the process, exceeds its budget or fails its neighbour. A feature that a review calls off is off.
/// For ordinary texts, each user gets what Yggdrasil's own engine gives.
pub fn evaluate(input: &[u8]) {
    let choices = &mut Choices(input);
    let is_generated = !input.starts_with(b"{");
    let is_hostile = !is_generated || choices.one_in(3);
    let case =
        if is_generated { Some(Generator { choices, is_hostile }.case()) } else { Case::of_text(input) };
    let Some(Case { document, context }) = case else { return };
    let Ok(engine) = Engine::new(&document) else { return };
    let mut budget = budget();
    let toggles = engine.enabled(&User::new(context.clone()), &mut budget);
    must_be_kept(&budget);
    let review = review(Format::Unleash, &document);
    if !is_generated {
        return;
    }
    assert!(toggles.iter().any(|toggle| toggle.name == NEIGHBOUR), "the neighbour is off");
    for fault in toggles.iter().filter_map(|toggle| review.fault(&Type::Feature.id(toggle.name))) {
        assert!(!fault.message.contains("is off for all users"), "it is on, although {}", fault.message);
    }
    if is_hostile {
        return;
    }
    let library = EngineState::default();
    let warnings =
        library.apply_client_features(serde_json::from_slice(&document).expect("it has the schema"));
    for warning in warnings.unwrap_or_default() {
        assert!(
            review.fault(&Type::Feature.id(&warning.toggle_name)).is_some(),
            "no finding for {warning:?}"
        );
    }
    let context = serde_json::from_value(context.into()).expect("it has only texts");
    for name in ["f0", "f1", "f2"] {
        let expected = library.get_variant(name, &context, &None);
        let mut variant = json!(expected);
        variant["feature_enabled"] = true.into();
        let given = toggles.iter().find(|toggle| toggle.name == name).map(|toggle| json!(toggle.variant));
        let document = String::from_utf8_lossy(&document);
        assert_eq!(
            given,
            expected.feature_enabled.then_some(variant),
            "{name} of {document} for {context:?}"
        );
    }
}

impl Generator<'_, '_> {
    fn case(&mut self) -> Case {
        let longest = if self.is_hostile { 8_000 } else { 1 };
        let mut context = self.choices.context(&ATTRIBUTES, |choices| {
            choices.pick(&TEXTS).repeat(choices.pick(&[1, 1, longest])).into()
        });
        context.remove(self.choices.pick(&["tier", "remoteAddress", "currentTime"]));
        let segments = [0, 1].map(|id| json!({"id": id, "constraints": self.several(2, Self::constraint)}));
        let mut features: Vec<_> = (0..3).map(|number| self.feature(number)).collect();
        features.push(json!({"name": NEIGHBOUR, "enabled": true, "strategies": [{"name": "default"}]}));
        let document = json!({"version": 2, "features": features, "segments": segments});
        Case { document: document.to_string().into(), context }
    }

    fn feature(&mut self, number: usize) -> Value {
        let strategies = self.several(3, Self::strategy);
        let mut feature = json!({"name": format!("f{number}"), "enabled": !self.choices.one_in(6), "strategies": strategies});
        feature["variants"] = self.several(2, Self::variant);
        if self.choices.one_in(3) {
            let is_wanted = !self.choices.one_in(3);
            // Yggdrasil would ask the strategies of a parent that is off for their variants.
            let variants = if is_wanted && self.choices.one_in(2) { json!(["red"]) } else { json!([]) };
            let parent = format!("f{}", self.choices.below(4));
            feature["dependencies"] =
                json!([{"feature": parent, "enabled": is_wanted, "variants": variants}]);
        }
        feature
    }

    fn strategy(&mut self) -> Value {
        let share = self.choices.pick(&["100", "50", "50", "0", "many", "50", "100", "150"]);
        let stickiness =
            if self.is_hostile { self.text() } else { self.choices.pick(&["default", "sessionId", "plan"]) };
        let mut parameters = json!({"rollout": share, "percentage": share, "stickiness": stickiness,
            "userIds": format!("{}, 7", self.text()), "IPs": "10.0.0.0/8", "hostNames": "here"});
        if !self.choices.one_in(3) {
            parameters["groupId"] = json!(if self.is_hostile { self.text() } else { "group" });
        }
        let segments = self.choices.list(1, |choices| json!(choices.pick(&[0, 1, 0, 1, 0, 1, 2])));
        json!({"name": self.choices.pick(&STRATEGIES), "parameters": parameters, "segments": segments,
            "constraints": self.several(1, Self::constraint), "variants": self.several(2, Self::variant)})
    }

    fn constraint(&mut self) -> Value {
        let operator = self.choices.pick(&OPERATORS);
        let value = match operator.split('_').next() {
            _ if self.is_hostile && self.choices.one_in(2) => self.choices.pick(&HOSTILE),
            Some("REGEX") => self.choices.pick(&PATTERNS),
            _ if self.choices.one_in(12) => self.choices.pick(&SLIPS),
            Some("NUM") => self.choices.pick(&["7", "0.5", " 1e1"]),
            Some("DATE") => self.choices.pick(&["2020-01-01T00:00:00Z", "2019-01-01T00:00:00.000+01:00"]),
            _ => self.choices.pick(&["1.2.3", "1.0.0-rc.1", "v1 (beta)"]),
        };
        let mut values: Vec<_> =
            (0..self.choices.pick(&[1, 2, 2, 1, 3, 1, 2, 0])).map(|_| self.text()).collect();
        if self.is_hostile && self.choices.one_in(16) {
            values = values.repeat(300);
        }
        let attribute = if self.is_hostile && self.choices.one_in(4) {
            self.text()
        } else {
            self.choices.pick(&ATTRIBUTES)
        };
        json!({"contextName": attribute, "operator": operator, "value": value, "values": values,
            "inverted": self.choices.one_in(2), "caseInsensitive": self.choices.one_in(3)})
    }

    fn variant(&mut self) -> Value {
        let weights: &[i32] = if self.is_hostile { &[0, 1, i32::MAX] } else { &[500, 1, 500] };
        let overrides =
            self.choices.list(1, |choices| json!({"contextName": "plan", "values": [choices.pick(&TEXTS)]}));
        json!({"name": self.choices.pick(&["red", "blue"]), "weight": self.choices.pick(weights), "overrides": overrides,
            "stickiness": self.choices.pick(&["default", "plan"]), "payload": {"type": "string", "value": self.text()}})
    }

    fn text(&mut self) -> &'static str {
        if self.is_hostile && self.choices.one_in(4) {
            self.choices.pick(&HOSTILE)
        } else {
            self.choices.pick(&TEXTS)
        }
    }

    fn several(&mut self, most: usize, item: fn(&mut Self) -> Value) -> Value {
        (0..self.choices.below(most + 1)).map(|_| item(self)).collect()
    }
}
