//! The values of a flag that its schema is for.

use serde_json::Value;

use crate::formats::dialect::Placed;
use crate::objects::SAFE_VALUE;

pub(super) fn of_flag(flag: Value) -> Vec<Placed> {
    let own =
        [("its default value", "otherwise", "defaultValue"), ("its safe value", "safe_value", SAFE_VALUE)];
    let own = own.into_iter().map(|(place, field, key)| (place.to_owned(), field.to_owned(), &flag[key]));
    let rules = flag["rules"].as_array().into_iter().flatten().enumerate();
    let of_rules = rules.map(|(index, rule)| {
        (format!("rule {}", index + 1), format!("rules[{index}]"), &rule["returnValue"])
    });
    // A safe value that is a text names a rule, and a rule that delegates to an experiment has no value of its own.
    let is_gate = flag["defaultValue"].is_boolean();
    let given = own.chain(of_rules).filter(|(.., value)| value.is_object() || value.is_boolean() && is_gate);
    given
        .map(|(place, field, value)| Placed { place: format!(" in {place}"), field, value: value.clone() })
        .collect()
}
