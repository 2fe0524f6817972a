//! Asks Yggdrasil about single constraints, each as a feature of its own.

use semver::Version;
use serde_json::{Value, json};

use super::Engine;
use super::explain::USER_ID;
use crate::budget::Meter;
use crate::explain::Kind;
use crate::explain::judge::{Fact, MAX_PATTERN_BYTES, MAX_PATTERNS, Unknown, short};
use crate::explain::user::{Attributes, User};

const CURRENT_TIME: &str = "currentTime";

/// Each is compiled three times. Unleash allows 30 strategies of 30 constraints.
const MAX_CONSTRAINTS: usize = 2_000;

pub(super) struct Probes<'a> {
    pub(super) attributes: &'a mut Attributes,
    features: Vec<Value>,
    patterns: usize,
}

pub(super) struct Probe {
    attribute: String,
    operator: String,
    /// The name of the feature with the constraint.
    as_published: String,
    /// The same with the opposite of the constraint as the SDK for Node reads it. Both give false if Yggdrasil cannot
    /// read the constraint.
    opposite: String,
    /// Whether its value has the form that its operator needs. Yggdrasil goes by the form, and not by the operator.
    is_well_formed: bool,
    /// Whether it is a pattern with a backslash.
    has_escapes: bool,
}

impl<'a> Probes<'a> {
    pub(super) fn new(attributes: &'a mut Attributes) -> Self {
        Self { attributes, features: Vec::new(), patterns: 0 }
    }

    pub(super) fn add(&mut self, constraint: &Value) -> Probe {
        let attribute = text(&constraint["contextName"]);
        let operator = text(&constraint["operator"]);
        let value = text(&constraint["value"]);
        let (kind, is_well_formed) = match operator.split('_').next() {
            Some("NUM") => (Kind::Number, value.parse::<f64>().is_ok()),
            Some("SEMVER") => (Kind::Version, Version::parse(value).is_ok()),
            // The SDK for Node compares every date with the current time.
            Some("DATE") => (Kind::Time, attribute == CURRENT_TIME && is_time(value)),
            // The SDK for Node drops an empty text, which is a part of every text.
            Some("STR") => (Kind::Text, items(&constraint["values"]).iter().all(|value| value != "")),
            _ => (Kind::Text, true),
        };
        self.attributes.add(attribute, Some(if attribute == USER_ID { Kind::Id } else { kind }));
        if operator == "REGEX" {
            self.patterns += if value.len() > MAX_PATTERN_BYTES { MAX_PATTERNS + 1 } else { 1 };
        }
        let values = items(&constraint["values"]).iter().map(text).filter(|value| !value.is_empty());
        let mut opposite = constraint.as_object().cloned().unwrap_or_default();
        opposite.insert("inverted".to_owned(), (constraint["inverted"] != true).into());
        opposite.insert("values".to_owned(), values.map(str::trim).collect());
        Probe {
            attribute: attribute.to_owned(),
            operator: operator.to_owned(),
            as_published: self.feature(constraint),
            opposite: self.feature(&opposite.into()),
            is_well_formed,
            has_escapes: operator == "REGEX" && value.contains('\\'),
        }
    }

    pub(super) fn finish(self) -> Result<Engine, Unknown> {
        if self.patterns > MAX_PATTERNS || self.features.len() > 2 * MAX_CONSTRAINTS {
            return Err(Unknown::too_costly());
        }
        Ok(Engine::new(json!({"features": self.features}).to_string().as_bytes())?)
    }

    fn feature(&mut self, constraint: &Value) -> String {
        let name = self.features.len().to_string();
        let strategy = json!({"name": "default", "constraints": [constraint]});
        self.features.push(json!({"name": name, "enabled": true, "strategies": [strategy]}));
        name
    }
}

impl Probe {
    pub(super) fn run(
        &self,
        probes: &Engine,
        user: &User,
        context: &super::User,
        meter: &mut Meter,
    ) -> Result<Fact, Unknown> {
        let value = user.get(&self.attribute);
        let because = match (&*self.attribute, value) {
            (CURRENT_TIME, None) => {
                format!("it is now {}", context.0.current_time.as_deref().unwrap_or_default())
            }
            (name @ ("appName" | "environment"), None) => {
                return Err(Unknown(format!("each application sets {name} in its SDK: give {name}")));
            }
            _ => user.describe(&self.attribute),
        };
        // JavaScript reads more texts as numbers, versions and times than Yggdrasil does.
        let is_plain = match value {
            Some(time) if self.operator.starts_with("DATE_") => is_time(text(time)),
            Some(Value::String(text)) if self.operator.starts_with("NUM_") => {
                text.parse::<f64>().map_or(!text.contains(char::is_numeric), f64::is_finite)
            }
            Some(Value::String(text)) if self.operator.starts_with("SEMVER_") => text.trim() == text,
            // `\w` knows only ASCII in the SDK for Node.
            Some(Value::String(text)) if self.has_escapes => text.is_ascii(),
            Some(Value::Array(_) | Value::Object(_)) => false,
            _ => true,
        };
        let mut ask =
            |name| probes.evaluate(name, context, meter).map(|it| it.is_some_and(|toggle| toggle.enabled));
        let holds = ask(&self.as_published)?;
        if !self.is_well_formed || !is_plain || holds == ask(&self.opposite)? {
            let operator = short(&self.operator);
            return Err(Unknown(format!(
                "not all SDKs read a constraint with {operator} alike when {because}"
            )));
        }
        Ok(Fact { holds, because })
    }
}

/// Whether the text has a date, a time with seconds, and a zone, as in `2030-01-31T12:00:00Z`.
fn is_time(text: &str) -> bool {
    text.get(10..11) == Some("T") && text.get(19..).is_some_and(|zone| zone.contains(['Z', '+', '-']))
}

pub(super) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
