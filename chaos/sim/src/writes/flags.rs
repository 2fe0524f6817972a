//! Random documents of each format for the model test of stops, and what users get from them.

use anyhow::Result;
use meridian_chaos::random::Random;
use meridian_evaluation::explain::{Surroundings, try_user};
use meridian_flags::formats;
use meridian_flags::objects::Type;
use meridian_model::Format;
use serde_json::{Map, Value, json};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Flag {
    pub(super) name: &'static str,
    pub(super) safe_value: bool,
}

pub(super) const FLAGS: [Flag; 3] = [
    Flag { name: "cart", safe_value: false },
    Flag { name: "upsell", safe_value: false },
    Flag { name: "brake", safe_value: true },
];

const COUNTRIES: [&str; 2] = ["DE", "FR"];

pub(super) fn id(format: Format, name: &str) -> String {
    let of_type = match format {
        Format::Statsig => Type::Gate,
        Format::Flagd => Type::Flag,
        Format::Unleash => Type::Feature,
        _ => Type::Entry,
    };
    of_type.id(name).to_string()
}

/// It may lack each of the [`FLAGS`].
pub(super) fn document(format: Format, random: &mut Random) -> String {
    let mut names = Vec::new();
    for flag in FLAGS {
        if !random.one_in(6) {
            names.push(flag.name);
        }
    }
    names.extend(["search", "banner"]);
    let flags: Map<_, _> =
        names.into_iter().map(|name| (name.to_owned(), object(format, name, random))).collect();
    document_of(format, flags)
}

pub(super) fn document_of(format: Format, flags: Map<String, Value>) -> String {
    let condition = json!({"type": "user_field", "field": "country", "operator": "any", "targetValue": ["DE"], "idType": "userID"});
    let document = match format {
        Format::Statsig => json!({
            "feature_gates": flags, "dynamic_configs": {}, "layer_configs": {}, "experiment_to_layer": {},
            "condition_map": {"de": condition},
        }),
        Format::Flagd => json!({"flags": flags}),
        Format::Unleash => json!({"version": 2, "features": flags.into_values().collect::<Vec<_>>()}),
        _ => flags.into(),
    };
    document.to_string()
}

pub(super) fn object(format: Format, name: &str, random: &mut Random) -> Value {
    let is_on = !random.one_in(5);
    let in_germany = random.one_in(2);
    let elsewhere = random.one_in(2);
    let stamp = format!("build {}", random.below(4));
    match format {
        Format::Statsig => {
            let rule = json!({"name": "r", "id": "r", "salt": "r", "passPercentage": 100, "returnValue": in_germany, "conditions": ["de"], "idType": "userID"});
            json!({"type": "feature_gate", "entity": "feature_gate", "salt": stamp, "enabled": is_on, "defaultValue": elsewhere, "rules": [rule], "idType": "userID"})
        }
        Format::Flagd => {
            // A later document may give the names of the variants other values.
            let on = !random.one_in(6);
            let variant = |is_on| if is_on { "on" } else { "off" };
            json!({
                "state": if is_on { "ENABLED" } else { "DISABLED" }, "variants": {"on": on, "off": !on},
                "defaultVariant": variant(elsewhere), "metadata": {"stamp": stamp},
                "targeting": {"if": [{"==": [{"var": "country"}, "DE"]}, variant(in_germany)]},
            })
        }
        Format::Unleash => {
            let constraint =
                json!({"contextName": "country", "operator": "IN", "values": ["DE"], "inverted": elsewhere});
            let strategy = json!({"name": "default", "constraints": [constraint]});
            json!({"name": name, "enabled": is_on, "description": stamp, "strategies": [strategy]})
        }
        _ if elsewhere => is_on.into(),
        _ => json!({"enabled": is_on, "stamp": stamp}),
    }
}

/// What a user in each country gets. `None` where the application would use its own default.
pub(super) fn evaluate(format: Format, document: &[u8], name: &str) -> Result<Vec<Option<bool>>> {
    if format == Format::Json {
        let entry = &serde_json::from_slice::<Value>(document)?[name];
        return Ok(vec![entry.as_bool().or(entry["enabled"].as_bool())]);
    }
    let index = formats::index(format, document.to_vec().into())?;
    let surroundings = Surroundings { now_ms: 0, id_list: &|_, _| None };
    let value = |country: &str| {
        let user = Map::from_iter([("id".to_owned(), json!("u1")), ("country".to_owned(), json!(country))]);
        try_user(&index, &id(format, name), &user, &surroundings).ok()?.value?.as_bool()
    };
    Ok(COUNTRIES.map(value).to_vec())
}

/// The JSON of a flag, or `null`.
pub(super) fn find(format: Format, document: &[u8], name: &str) -> Value {
    let mut document: Value = serde_json::from_slice(document).unwrap_or_default();
    match format {
        Format::Statsig => document["feature_gates"][name].take(),
        Format::Flagd => document["flags"][name].take(),
        Format::Unleash => {
            let mut features = document["features"].as_array().into_iter().flatten();
            features.find(|feature| feature["name"] == name).cloned().unwrap_or_default()
        }
        _ => document[name].take(),
    }
}

/// `None` where a disabled flag needs more than its switch to give false.
pub(super) fn disabled(format: Format, mut flag: Value) -> Option<Value> {
    match &mut flag {
        Value::Object(members)
            if format == Format::Flagd || members.get("defaultValue") == Some(&true.into()) =>
        {
            return None;
        }
        Value::Object(members) => members["enabled"] = false.into(),
        Value::Bool(is_on) => *is_on = false,
        _ => {}
    }
    Some(flag)
}
