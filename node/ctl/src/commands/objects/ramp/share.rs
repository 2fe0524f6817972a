//! Finds the share in the rules of a flag, which nodes give in one form for all formats.
//!
//! A new share only moves the border between the two sides of one rule. Its salt and the order of its sides stay, so no user
//! loses the flag when the share grows.

use serde_json::{Value, json};

pub(super) struct Share {
    flag: Value,
    /// The last rule.
    position: usize,
    /// Whether the rule names the users without the flag first.
    is_reversed: bool,
    /// The JSON that users in the share get.
    pub(super) launched: String,
}

impl Share {
    /// The error continues "because".
    pub(super) fn of(rules: &Value) -> Result<Self, &'static str> {
        if rules["kind"] != "flag" {
            return Err("it is not a flag with rules, which the formats statsig, flagd and unleash have");
        }
        let mut flag = rules.clone();
        if items(&flag["rules"]).is_empty() {
            let named =
                |value: &str| items(&rules["variants"]).iter().find(|variant| variant["value"] == value);
            let (on, off) = named("true").zip(named("false")).ok_or("no rule names the value to launch")?;
            let default = value_of(rules, &rules["otherwise"]).ok_or(NO_DEFAULT)?;
            let share = if default == "true" { 100 } else { 0 };
            flag["rules"] = json!([{ "share": share, "gives": on["name"] }]);
            flag["otherwise"] = off["name"].clone();
        }
        let all = items(&flag["rules"]);
        let position = all.len() - 1;
        let rule = &all[position];
        if all.iter().any(|rule| !rule["group_share"].is_null()) {
            return Err("it is an experiment");
        } else if !rule["custom"].is_null() {
            return Err("its last rule is a custom one");
        } else if position > 0
            && all.iter().position(|it| items(&it["conditions"]).is_empty()) != Some(position)
        {
            return Err("it has several rules, and the last one is not the one for all other users");
        }
        let other = match items(&rule["also"]) {
            [] => &flag["otherwise"],
            [part] if rest(percent_of(part)) == percent_of(rule) => &part["gives"],
            _ => return Err("its rule splits the users into more than two groups"),
        };
        let (first, second) =
            value_of(&flag, &rule["gives"]).zip(value_of(&flag, other)).ok_or(NO_DEFAULT)?;
        if first == second {
            return Err("its rule gives what all other users get");
        }
        let is_reversed = second == "true" || first != "true" && rule["gives"] == flag["otherwise"];
        let launched = if is_reversed { second } else { first }.to_owned();
        Ok(Self { flag, position, is_reversed, launched })
    }

    pub(super) fn percent(&self) -> f64 {
        self.as_stored(percent_of(&self.flag["rules"][self.position]))
    }

    /// Whether each evaluation draws anew.
    pub(super) fn is_random(&self) -> bool {
        self.flag["rules"][self.position]["by"] == "random"
    }

    /// The rules with another share.
    pub(super) fn rules_with(mut self, percent: f64) -> Value {
        let first = self.as_stored(percent);
        let rule = &mut self.flag["rules"][self.position];
        rule["share"] = first.into();
        if let Some(second) = rule.pointer_mut("/also/0/share") {
            *second = rest(first).into();
        }
        self.flag
    }

    /// It is its own inverse.
    fn as_stored(&self, percent: f64) -> f64 {
        if self.is_reversed { rest(percent) } else { percent }
    }
}

const NO_DEFAULT: &str = "it has no default for the other users";

fn items(list: &Value) -> &[Value] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

fn value_of<'a>(flag: &'a Value, variant: &Value) -> Option<&'a str> {
    items(&flag["variants"]).iter().find(|it| it["name"] == *variant)?["value"].as_str()
}

fn percent_of(part: &Value) -> f64 {
    part["share"].as_f64().unwrap_or_default()
}

/// Rounded, because 100 - 99.9 is not 0.1 in binary.
fn rest(percent: f64) -> f64 {
    ((100.0 - percent) * 1e6).round() / 1e6
}
