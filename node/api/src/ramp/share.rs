//! Finds the share in the rules of a flag, which nodes give in one form for all formats.
//!
//! A new share only moves the border between the two sides of one rule. Its salt and the order of its sides stay, so no user
//! loses the flag when the share grows.

use serde::Deserialize;
use serde_json::{Value, json};

/// The operators that select users by what they are not.
const NEGATIONS: [&str; 8] = [
    "is_none_of",
    "contains_none",
    "starts_with_none",
    "ends_with_none",
    "version_is_not",
    "is_false",
    "is_not_set",
    "not_in_id_list",
];

/// The users of whom a ramp takes its percentage.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Users {
    /// Those of the flag's only rule, or of a last rule without a condition.
    OfRule,
    /// Those whom no rule with a condition covers. The flag gets a last rule for them if it has none.
    EveryoneElse,
}

/// Why a flag has no percentage that a ramp could move. The text continues "because".
#[derive(Debug, thiserror::Error)]
pub enum ShareError {
    #[error("it has no default for the other users")]
    NoDefault,
    #[error("no meridianSafeValue says which of its values is the new one")]
    NoSafeValue,
    #[error("neither of its two values is the safe one, so it is unclear which is the new one")]
    OtherSafeValue,
    #[error("its rule splits the users into more than two groups")]
    SeveralParts,
    #[error("{0}")]
    Other(&'static str),
}

pub struct Share {
    flag: Value,
    /// The last rule.
    position: usize,
    /// Whether the rule names the users without the flag first.
    is_reversed: bool,
    /// The JSON that users in the share get.
    pub(super) launched: String,
}

impl Share {
    pub fn of(rules: &Value, users: Users) -> Result<Self, ShareError> {
        if rules["kind"] != "flag" {
            return Err(ShareError::Other(
                "it is not a flag with rules, which the formats statsig, flagd and unleash have",
            ));
        }
        if items(&rules["rules"]).iter().any(|rule| !rule["group_share"].is_null()) {
            return Err(ShareError::Other("it is an experiment"));
        }
        let mut rules = rules.clone();
        add_safe_variant(&mut rules);
        let lists = take_lists(&mut rules);
        let mut flag = match users {
            _ if items(&rules["rules"]).is_empty() => with_first_rule(&rules)?,
            Users::EveryoneElse => with_rule_for_everyone_else(&rules)?,
            Users::OfRule => rules,
        };
        let all = items(&flag["rules"]);
        let position = all.len() - 1;
        let rule = &all[position];
        if !rule["custom"].is_null() {
            return Err(ShareError::Other("its last rule is a custom one"));
        } else if position > 0 && all.iter().position(|it| !has_condition(it)) != Some(position) {
            return Err(ShareError::Other(
                "it has several rules, and the last one is not the one for all other users",
            ));
        }
        let other = match items(&rule["also"]) {
            [] => &flag["otherwise"],
            [part] if rest(percent_of(part)) == percent_of(rule) => &part["gives"],
            _ => return Err(ShareError::SeveralParts),
        };
        let (first, second) =
            value_of(&flag, &rule["gives"]).zip(value_of(&flag, other)).ok_or(ShareError::NoDefault)?;
        if first == second {
            return Err(ShareError::Other("its rule gives what all other users get"));
        }
        let unlaunched = &unlaunched_variant(&flag).ok_or(ShareError::NoSafeValue)?["value"];
        if unlaunched != first && unlaunched != second {
            return Err(ShareError::OtherSafeValue);
        }
        let is_reversed = unlaunched == first;
        let launched = if is_reversed { second } else { first }.to_owned();
        let position = lists.len() + position;
        flag["rules"] = [&lists, all].concat().into();
        Ok(Self { flag, position, is_reversed, launched })
    }

    /// The conditions of the rule that has the share, such as `country is DE`. `None` if it has none.
    pub fn condition(&self) -> Option<String> {
        let rule = &self.flag["rules"][self.position];
        let clauses: Vec<_> = conditions(rule).filter_map(|it| it["sentence"].as_str()).collect();
        has_condition(rule).then(|| clauses.join(" and "))
    }

    /// Whether a rule before the one that has the share gives the launched value to some users.
    pub fn has_earlier_users(&self) -> bool {
        let launches = |rule: &Value| {
            percent_of(rule) > 0.0 && value_of(&self.flag, &rule["gives"]) == Some(&self.launched)
        };
        items(&self.flag["rules"])[..self.position].iter().any(launches)
    }

    pub fn percent(&self) -> f64 {
        self.as_stored(percent_of(&self.flag["rules"][self.position]))
    }

    /// Whether each evaluation draws anew.
    pub(super) fn is_random(&self) -> bool {
        self.flag["rules"][self.position]["by"] == "random"
    }

    /// Otherwise the flag needs a new rule for its share.
    pub(super) fn has_stored_rule(&self) -> bool {
        !self.flag["rules"][self.position]["id"].is_null()
    }

    /// The rules with another share.
    pub(super) fn rules_with(&self, percent: f64) -> Value {
        let first = self.as_stored(percent);
        let mut flag = self.flag.clone();
        let rule = &mut flag["rules"][self.position];
        rule["share"] = first.into();
        if let Some(second) = rule.pointer_mut("/also/0/share") {
            *second = rest(first).into();
        }
        flag
    }

    /// The edit that sets the share, for a flag that has its rule already.
    pub(super) fn adjustment(&self, percent: f64) -> Value {
        json!({"set_share": {"number": self.position + 1, "share": self.as_stored(percent)}})
    }

    /// It is its own inverse.
    fn as_stored(&self, percent: f64) -> f64 {
        if self.is_reversed { rest(percent) } else { percent }
    }
}

/// A Statsig config lists only the values that it serves, and its safe value need not be among them.
fn add_safe_variant(flag: &mut Value) {
    if flag["safe_value"].as_str().is_some_and(|json| json.starts_with('{'))
        && flag["value_type"] == "json"
        && unlaunched_variant(flag).is_none()
    {
        let safe = json!({ "name": "safe", "value": flag["safe_value"] });
        flag["variants"] = [items(&flag["variants"]), &[safe]].concat().into();
    }
}

/// Takes out the leading rules of `flag allow` and `flag deny`, whose users a ramp leaves alone. A flag whose only
/// rule lets a list in keeps that rule, because a ramp that is repeated must not reach all other users.
fn take_lists(flag: &mut Value) -> Vec<Value> {
    let denied = unlaunched_variant(flag).and_then(|variant| variant["value"].as_str());
    let lets_in =
        |rule: &Value| rule["gives"] != flag["otherwise"] && value_of(flag, &rule["gives"]) != denied;
    if matches!(items(&flag["rules"]), [only] if lets_in(only)) {
        return Vec::new();
    }
    let Some(rules) = flag["rules"].as_array_mut() else { return Vec::new() };
    let count = rules.iter().take_while(|rule| rule["is_list"] == true).count();
    rules.drain(..count).collect()
}

/// Turns the default of a flag without rules into a rule at 0 % or 100 %.
fn with_first_rule(rules: &Value) -> Result<Value, ShareError> {
    let Sides { launched, unlaunched } = Sides::of(rules)?;
    let default = value_of(rules, &rules["otherwise"]).ok_or(ShareError::NoDefault)?;
    let share = if launched["value"] == default { 100 } else { 0 };
    let mut flag = rules.clone();
    flag["rules"] = json!([{ "share": share, "gives": launched["name"] }]);
    flag["otherwise"] = unlaunched["name"].clone();
    Ok(flag)
}

/// Adds a last rule without users, unless the flag ends with a rule for everyone else.
fn with_rule_for_everyone_else(rules: &Value) -> Result<Value, ShareError> {
    let mut all = items(&rules["rules"]).to_vec();
    // These are the features of Unleash, whose SDKs enable a feature if any strategy passes.
    let can_exclude = !rules["id"].as_str().is_some_and(|id| id.starts_with("feature/"));
    all.iter()
        .filter(|rule| has_condition(rule))
        .try_for_each(|rule| must_be_plain(rule, can_exclude))
        .map_err(ShareError::Other)?;
    if all.last().is_some_and(has_condition) {
        let Sides { launched, unlaunched } = Sides::of(rules)?;
        // The default stays, because the earlier rules may rely on it. So the new rule gives the other value.
        let default = value_of(rules, &rules["otherwise"]).ok_or(ShareError::NoDefault)?;
        let gives = if launched["value"] == default { unlaunched } else { launched };
        all.push(json!({ "share": 0, "gives": gives["name"] }));
    }
    let mut flag = rules.clone();
    flag["rules"] = all.into();
    Ok(flag)
}

/// Refuses a rule whose author may have meant to leave out users that a later rule would reach.
fn must_be_plain(rule: &Value, can_exclude: bool) -> Result<(), &'static str> {
    let is_negated =
        |it: &Value| it["negated"] == true || NEGATIONS.iter().any(|name| it["operator"] == *name);
    let percent = percent_of(rule);
    if !rule["custom"].is_null() || conditions(rule).any(|it| it["kind"] == "custom") {
        Err("it has a custom rule or condition, which may be meant to leave users out")
    } else if conditions(rule).any(is_negated) {
        Err("it has a negated condition, and everyone else would include the users that this leaves out")
    } else if percent == 0.0 && !can_exclude {
        Err(
            "it has a strategy at 0 %, which keeps no user out, since Unleash enables a feature if any strategy passes",
        )
    } else if ![0.0, 100.0].contains(&percent) || percent == 0.0 && !items(&rule["also"]).is_empty() {
        Err(
            "an earlier rule has a partial percentage, so it is unclear what the rest of its users should get",
        )
    } else {
        Ok(())
    }
}

/// The two variants between which a ramp moves users.
struct Sides<'a> {
    launched: &'a Value,
    unlaunched: &'a Value,
}

impl<'a> Sides<'a> {
    fn of(flag: &'a Value) -> Result<Self, ShareError> {
        let unlaunched = unlaunched_variant(flag).ok_or(ShareError::NoSafeValue)?;
        let others = || items(&flag["variants"]).iter().filter(|it| it["value"] != unlaunched["value"]);
        let is_served = |variant: &&Value| {
            flag["otherwise"] == variant["name"]
                || items(&flag["rules"]).iter().any(|rule| rule["gives"] == variant["name"])
        };
        let mut candidates: Vec<_> = others().filter(is_served).collect();
        if candidates.is_empty() {
            candidates = others().collect();
        }
        match candidates.first() {
            Some(&launched) if candidates.iter().all(|it| it["value"] == launched["value"]) => {
                Ok(Self { launched, unlaunched })
            }
            _ => Err(ShareError::Other(
                "its rules do not name exactly one value to launch beside the safe one",
            )),
        }
    }
}

/// The variant of the users that a ramp has not reached: false, or the safe value of a flag of another type.
fn unlaunched_variant(flag: &Value) -> Option<&Value> {
    let parse = |json: &Value| serde_json::from_str::<Value>(json.as_str()?).ok();
    let variants = items(&flag["variants"]);
    let with_value = |value: &Value| variants.iter().find(|it| parse(&it["value"]).as_ref() == Some(value));
    if flag["value_type"] == "boolean" {
        return with_value(&Value::Bool(false));
    }
    // As for a stop, the name of a variant comes before its value.
    let safe = parse(&flag["safe_value"])?;
    variants.iter().find(|it| it["name"] == safe).or_else(|| with_value(&safe))
}

fn has_condition(rule: &Value) -> bool {
    conditions(rule).next().is_some()
}

/// Without the guards, which the leader gives to each rule that needs them.
fn conditions(rule: &Value) -> impl Iterator<Item = &Value> {
    items(&rule["conditions"]).iter().filter(|condition| condition["is_guard"] != true)
}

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
