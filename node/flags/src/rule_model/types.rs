//! The model of rules. Its JSON is what the console edits. Only reading fills the fields that are marked as derived.

use std::collections::{BTreeSet, HashMap, HashSet};

use serde::{Deserialize, Serialize};

use super::weighted::Stock;
use super::{Operator, WeightedVariant};
use crate::json::text::canonical;
use crate::objects::stop::ADDED_VARIANT;

pub(crate) const ON: &str = "on";
pub(crate) const OFF: &str = "off";

/// A flag or a segment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Flag {
    /// The id of the object.
    pub id: String,
    pub kind: Kind,
    pub name: String,
    pub description: String,
    pub value_type: ValueType,
    pub variants: Vec<Variant>,
    /// The applications that read it.
    pub targets: Vec<String>,
    pub rules: Vec<Rule>,
    /// The variant of all other users. `None` stands for the default in the application's code.
    pub otherwise: Option<String>,
    /// The JSON of `meridianSafeValue`. A write leaves the stored one if this is `None`, and removes it if this is empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub safe_value: Option<String>,
    /// Derived.
    pub state: State,
    /// Derived: which users get what, in a few words.
    pub summary: String,
    /// Derived. `None` unless the result is on or off.
    pub reach: Option<Reach>,
    /// Derived.
    pub otherwise_sentence: String,
    /// Derived: what counts besides the rules.
    pub notes: Vec<String>,
    /// Derived: a line of JavaScript that reads the flag. Empty for a segment.
    pub code: String,
    #[serde(skip)]
    pub facts: Facts,
}

/// What a format's reader tells the words, the check and the comparison.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Facts {
    /// The variant of all users while the flag is not active. `None` for the default in the code.
    pub(crate) while_inactive: Option<String>,
    /// The JSON that a stop with a record gives.
    pub(crate) stop_value: Option<String>,
    /// Stands for the rules in a short summary.
    pub(crate) headline: Option<String>,
    /// Ends the summary, because it counts before the rules.
    pub(crate) caveat: String,
    /// Whether the caveat keeps all users out.
    pub(crate) is_blocked: bool,
    /// The stored default, and whether the rules leave no user for it.
    pub(crate) default: String,
    pub(crate) hides_default: bool,
    /// Canonical JSON of the members that change results, and that the model lacks.
    pub(crate) detail: String,
    pub(crate) stock: Stock,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    #[default]
    Flag,
    /// A group of users that rules name. Its members get `on`.
    Segment,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ValueType {
    #[default]
    Boolean,
    Text,
    Number,
    Json,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    #[default]
    Active,
    /// Its switch is off.
    Off,
    /// Its switch is on, and a stop stands before its rules.
    Stopped,
}

/// The users for which a flag is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reach {
    Nobody,
    Some,
    Everybody,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Variant {
    pub name: String,
    /// JSON as text, because a browser would round long numbers.
    pub value: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rule {
    /// Finds the stored rule. Empty for a new one.
    pub id: String,
    /// All must hold.
    pub conditions: Vec<Condition>,
    /// In percent of the users that meet the conditions.
    pub share: f64,
    /// The name of a variant.
    pub gives: String,
    /// The further parts of a split.
    pub also: Vec<Part>,
    /// What its users get together with on. If this is `None`, a stored rule keeps its variants, and a new rule gets those
    /// of the flag's other rules.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub variants: Option<Vec<WeightedVariant>>,
    /// The format's JSON, which stands instead of `share`, `gives` and `also`.
    pub custom: Option<String>,
    /// What selects the share, unless that is the user's id. Only a new rule can choose, because a change would move users.
    pub by: Option<String>,
    /// Derived: whether it gives one variant to a list of ids.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_list: bool,
    /// Derived: the percent of an experiment's users that are in the group of this rule.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group_share: Option<f64>,
    /// Derived.
    pub sentence: String,
    /// Derived: the stored JSON.
    #[serde(skip)]
    pub source: String,
    /// Derived: canonical JSON of the members that change results, and that the model lacks.
    #[serde(skip)]
    pub detail: String,
    /// Derived.
    #[serde(skip)]
    pub applies_while_off: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Part {
    pub share: f64,
    pub gives: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Condition {
    #[serde(flatten)]
    pub test: Test,
    /// Derived.
    #[serde(default)]
    pub sentence: String,
    /// Derived: whether it only keeps out users that the whole flag excludes, or that lack the id of the percentage.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_guard: bool,
    /// Derived: the stored JSON.
    #[serde(skip)]
    pub source: String,
    /// Derived: whether a comparison of numbers also holds for a user without the attribute.
    #[serde(skip)]
    pub holds_if_missing: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Test {
    Attribute {
        #[serde(default)]
        attribute: String,
        operator: Operator,
        #[serde(default)]
        values: Vec<String>,
        /// `None` for the format's usual way.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        case: Option<Case>,
    },
    Segment {
        /// The id of the object.
        #[serde(default)]
        segment: String,
        #[serde(default)]
        negated: bool,
    },
    Custom {
        json: String,
    },
}

/// How texts are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Case {
    Exact,
    Ignored,
}

impl Kind {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Flag => "flag",
            Self::Segment => "segment",
        }
    }
}

impl Reach {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Nobody => "nobody",
            Self::Some => "some",
            Self::Everybody => "everybody",
        }
    }
}

impl Flag {
    /// The JSON of a variant.
    pub fn value(&self, variant: &str) -> Option<&str> {
        if variant == ADDED_VARIANT
            && let Some(value) = &self.facts.stop_value
        {
            return Some(value);
        }
        self.variants.iter().find(|it| it.name == variant).map(|it| &*it.value)
    }

    /// The JSON that users get whom no rule with a condition selects.
    pub(crate) fn usual_value(&self) -> Option<&str> {
        let for_everyone = self.rules.iter().find(|rule| rule.is_for_everyone() && rule.share == 100.0);
        self.value(for_everyone.map(|rule| &rule.gives).or(self.otherwise.as_ref())?)
    }

    /// Whether it has a custom rule or condition.
    pub fn is_custom(&self) -> bool {
        let is_custom = |condition: &Condition| matches!(condition.test, Test::Custom { .. });
        self.rules.iter().any(|rule| rule.custom.is_some() || rule.conditions.iter().any(is_custom))
    }

    /// Whether a rule, the default or a stop gives this variant. A custom rule may give any.
    pub(crate) fn uses(&self, variant: &str) -> bool {
        let gives =
            |rule: &Rule| rule.custom.is_some() || rule.parts().iter().any(|part| part.gives == variant);
        [self.otherwise.as_deref(), self.facts.while_inactive.as_deref()].contains(&Some(variant))
            || self.rules.iter().any(gives)
    }

    /// One that is on or off, and off for the users that no rule selects.
    pub(crate) fn boolean(kind: Kind, name: &str) -> Self {
        let variant = |name: &str, value: bool| Variant { name: name.to_owned(), value: value.to_string() };
        Self {
            kind,
            name: name.to_owned(),
            variants: vec![variant(ON, true), variant(OFF, false)],
            otherwise: Some(OFF.to_owned()),
            facts: Facts { while_inactive: Some(OFF.to_owned()), ..Facts::default() },
            ..Self::default()
        }
    }

    pub(crate) fn is_unchanged(&self, old: &Self) -> bool {
        let is_same = |(new, old): (&Rule, &Rule)| {
            let keeps_unit = new.by.is_none() || new.by == old.by;
            new.id == old.id && new.has_conditions_of(old) && new.has_result_of(old) && keeps_unit
        };
        (&self.description, &self.targets, &self.otherwise)
            == (&old.description, &old.targets, &old.otherwise)
            && (self.value_type, &self.variants) == (old.value_type, &old.variants)
            && self.rules.len() == old.rules.len()
            && self.rules.iter().zip(&old.rules).all(is_same)
    }
}

impl Default for Rule {
    fn default() -> Self {
        Self {
            id: String::new(),
            conditions: Vec::new(),
            share: 100.0,
            gives: ON.to_owned(),
            also: Vec::new(),
            variants: None,
            custom: None,
            by: None,
            is_list: false,
            group_share: None,
            sentence: String::new(),
            source: String::new(),
            detail: String::new(),
            applies_while_off: false,
        }
    }
}

impl Rule {
    /// Its own part, and those of `also`.
    pub(crate) fn parts(&self) -> Vec<Part> {
        let first = Part { share: self.share, gives: self.gives.clone() };
        [first].into_iter().chain(self.also.iter().cloned()).collect()
    }

    /// One part for each variant, because a split that has grown can have several.
    pub(crate) fn totals(&self) -> Vec<Part> {
        let mut totals: Vec<Part> = Vec::new();
        let mut positions = HashMap::new();
        for part in self.parts() {
            let position = *positions.entry(part.gives.clone()).or_insert(totals.len());
            match totals.get_mut(position) {
                Some(total) => total.share = ((total.share + part.share) * 1e6).round() / 1e6,
                None => totals.push(part),
            }
        }
        totals
    }

    /// The share of the users that no part has. It is negative if the parts exceed 100 %.
    pub(crate) fn rest(&self) -> f64 {
        let taken = self.share + self.also.iter().map(|part| part.share).sum::<f64>();
        // Rounded, because 100 - 99.9 is not 0.1 in binary. Adding zero turns -0 into 0.
        ((100.0 - taken) * 1e6).round() / 1e6 + 0.0
    }

    /// Whether it has no conditions but guards.
    pub(crate) fn is_for_everyone(&self) -> bool {
        self.conditions.iter().all(|condition| condition.is_guard)
    }

    /// A text that rules with the same conditions share, whatever their guards. Queued changes store its digest.
    pub(crate) fn users(&self) -> String {
        let tests =
            self.conditions.iter().filter(|it| !it.is_guard).map(|it| serde_json::json!(it.test).to_string());
        tests.map(|test| canonical(&test)).collect::<BTreeSet<_>>().into_iter().collect()
    }

    pub(crate) fn variants(&self) -> &[WeightedVariant] {
        self.variants.as_deref().unwrap_or_default()
    }

    /// Whether it leaves some of its users without its value.
    pub(crate) fn is_partial(&self) -> bool {
        self.custom.is_none() && self.share < 100.0
    }

    /// Whether each user who meets the conditions of `narrow` also meets its own.
    pub(crate) fn covers(&self, narrow: &Self) -> bool {
        let is_met = |wide: &Condition| narrow.conditions.iter().any(|it| it.test.implies(&wide.test));
        self.conditions.iter().all(|condition| condition.is_guard || is_met(condition))
    }

    pub(crate) fn has_conditions_of(&self, other: &Self) -> bool {
        self.conditions.iter().map(|it| &it.test).eq(other.conditions.iter().map(|it| &it.test))
    }

    pub(crate) fn has_result_of(&self, other: &Self) -> bool {
        self.custom == other.custom
            && (self.custom.is_some() || self.parts() == other.parts())
            && self.variants() == other.variants()
    }
}

impl Test {
    pub fn attribute(attribute: &str, operator: Operator, values: Vec<String>) -> Self {
        Self::Attribute { attribute: attribute.to_owned(), operator, values, case: None }
    }

    /// Whether each user who passes this test also passes `wide`.
    pub(crate) fn implies(&self, wide: &Self) -> bool {
        let is_subset = |some: &[String], all: &[String]| {
            let all: HashSet<_> = all.iter().collect();
            some.iter().all(|value| all.contains(value))
        };
        match (self, wide) {
            (
                Self::Attribute { attribute, operator, values, case },
                Self::Attribute { attribute: name, operator: comparison, values: others, case: other_case },
            ) if (attribute, operator, case) == (name, comparison, other_case) => match operator {
                Operator::IsOneOf => is_subset(values, others),
                Operator::IsNoneOf => is_subset(others, values),
                _ => values == others,
            },
            _ => self == wide,
        }
    }

    /// Whether no user passes both tests, as for two countries.
    pub(crate) fn excludes(&self, other: &Self) -> bool {
        let words = self.words().zip(other.words());
        self.attribute_name() == other.attribute_name()
            && words.is_some_and(|(own, others)| own.is_disjoint(&others))
    }

    /// The values of "is one of", in lower case. `None` unless each is a word, because SDKs take "1" and "1.0" for the same.
    fn words(&self) -> Option<HashSet<String>> {
        let Self::Attribute { operator: Operator::IsOneOf, values, .. } = self else { return None };
        let is_word = |value: &str| {
            value.is_ascii() && value.starts_with(char::is_alphabetic) && value.parse::<f64>().is_err()
        };
        values.iter().map(|value| is_word(value).then(|| value.to_ascii_lowercase())).collect()
    }

    pub(crate) fn attribute_name(&self) -> Option<&str> {
        if let Self::Attribute { attribute, .. } = self { Some(attribute) } else { None }
    }
}

impl From<Test> for Condition {
    fn from(test: Test) -> Self {
        Self {
            test,
            sentence: String::new(),
            is_guard: false,
            source: String::new(),
            holds_if_missing: false,
        }
    }
}
