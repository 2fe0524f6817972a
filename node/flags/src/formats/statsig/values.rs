//! The values of a flag that its schema is for.

use serde_json::Value;

use crate::formats::dialect::Placed;
use crate::objects::SAFE_VALUE;

pub(super) fn of_flag(flag: Value) -> Vec<Placed> {
    let own = [("its default value", "defaultValue"), ("its safe value", SAFE_VALUE)];
    let own = own.into_iter().map(|(place, key)| (place.to_owned(), &flag[key]));
    let rules = (1..).zip(flag["rules"].as_array().into_iter().flatten());
    let of_rules = rules.map(|(number, rule)| (format!("rule {number}"), &rule["returnValue"]));
    // A safe value that is a text names a rule, and a rule that delegates to an experiment has no value of its own.
    let is_gate = flag["defaultValue"].is_boolean();
    let given = own.chain(of_rules).filter(|(_, value)| value.is_object() || value.is_boolean() && is_gate);
    given.map(|(place, value)| Placed { place: format!(" in {place}"), value: value.clone() }).collect()
}
