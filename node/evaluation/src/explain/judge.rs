//! What each format contributes to an explanation, in words that all formats share.

use serde_json::Value;

use super::user::User;
use super::{Applies, Surroundings};
use crate::Unreadable;
use crate::budget::{Exceeded, Meter};

/// Bounds the patterns of one explanation, because each can take milliseconds to compile.
pub(crate) const MAX_PATTERNS: usize = 64;

/// Bounds the time that reading one pattern takes.
pub(crate) const MAX_PATTERN_BYTES: usize = 2 << 10;

pub(crate) trait Judge {
    /// Adds a verdict for each rule that the user reaches.
    fn judge(
        &self,
        user: &User,
        surroundings: &Surroundings<'_>,
        outcomes: &mut Vec<RuleOutcome>,
        meter: &mut Meter,
    ) -> Result<Resolution, Unknown>;
}

/// Why a node cannot tell.
#[derive(Clone, Debug)]
pub(crate) struct Unknown(pub(crate) String);

#[derive(Debug, Default)]
pub(crate) struct Resolution {
    /// `None` for the default in the application's code.
    pub(crate) value: Option<Value>,
    pub(crate) variant: Option<String>,
    pub(crate) rule: Option<usize>,
    pub(crate) because: String,
}

/// Whether a condition holds, and what decides that.
#[derive(Clone, Debug)]
pub(crate) struct Fact {
    pub(crate) holds: bool,
    pub(crate) because: String,
}

#[derive(Clone, Debug)]
pub(crate) struct RuleOutcome {
    pub(crate) result: Applies,
    pub(crate) because: String,
    pub(crate) position: Option<f64>,
    pub(crate) missing_id: Option<String>,
}

impl Unknown {
    pub(crate) fn disagreement(about: impl std::fmt::Display) -> Self {
        Self(format!("SDKs disagree {about}"))
    }

    pub(crate) fn too_costly() -> Self {
        Self("the rules are too costly for a node to try".to_owned())
    }
}

impl From<Exceeded> for Unknown {
    fn from(_: Exceeded) -> Self {
        Self::too_costly()
    }
}

impl From<Unreadable> for Unknown {
    fn from(error: Unreadable) -> Self {
        Self(short(&error.to_string()))
    }
}

/// Cannot tell for any user.
impl Judge for Unknown {
    fn judge(
        &self,
        _: &User,
        _: &Surroundings<'_>,
        _: &mut Vec<RuleOutcome>,
        _: &mut Meter,
    ) -> Result<Resolution, Unknown> {
        Err(self.clone())
    }
}

impl Resolution {
    /// The answer of the last of these rules, without its value.
    pub(crate) fn by_last(outcomes: &[RuleOutcome]) -> Self {
        let number = outcomes.len();
        let because = match outcomes.last() {
            Some(RuleOutcome { missing_id: Some(id), .. }) => {
                format!("the percentage of rule {number} goes by {id}, which is not given")
            }
            Some(RuleOutcome { result: Applies::OutsideShare, .. }) => {
                format!("this user is outside of the percentage of rule {number}")
            }
            _ => format!("rule {number} applies"),
        };
        Self { rule: Some(number), because, ..Self::default() }
    }

    pub(crate) fn by_no_rule() -> Self {
        Self::because("no rule applies")
    }

    pub(crate) fn switched_off() -> Self {
        Self::because("it is switched off")
    }

    pub(crate) fn because(because: impl Into<String>) -> Self {
        Self { because: because.into(), ..Self::default() }
    }

    pub(crate) fn with(self, value: impl Into<Value>) -> Self {
        Self { value: Some(value.into()), ..self }
    }
}

impl Fact {
    /// Names the facts that fail, or else those that hold.
    pub(crate) fn all(facts: &[Self]) -> Self {
        /// More would not be read.
        const MAX_NAMED: usize = 8;
        let holds = facts.iter().all(|fact| fact.holds);
        let mut named = Vec::new();
        for fact in facts.iter().filter(|fact| fact.holds == holds && !fact.because.is_empty()) {
            if named.len() < MAX_NAMED && !named.contains(&&*fact.because) {
                named.push(&fact.because);
            }
        }
        Self { holds, because: named.join("; ") }
    }

    pub(crate) fn membership(is_member: bool, is_wanted: bool, of: impl std::fmt::Display) -> Self {
        let because = format!("the user is {}in {of}", if is_member { "" } else { "not " });
        Self { holds: is_member == is_wanted, because }
    }

    /// The verdict on a rule whose conditions these are, before its share counts.
    pub(crate) fn verdict(self) -> RuleOutcome {
        let result = if self.holds { Applies::Yes } else { Applies::No };
        let because = if self.because.is_empty() { RuleOutcome::FOR_ALL.to_owned() } else { self.because };
        RuleOutcome { result, because, position: None, missing_id: None }
    }
}

impl RuleOutcome {
    const FOR_ALL: &str = "the rule is for all users";

    pub(crate) fn not_reached(because: &str) -> Self {
        Self { result: Applies::NotReached, because: because.to_owned(), position: None, missing_id: None }
    }

    /// Whether the rule's conditions hold.
    pub(crate) fn decides(&self) -> bool {
        matches!(self.result, Applies::Yes | Applies::OutsideShare)
    }

    /// Adds the verdict on a rule, or that a node cannot tell.
    pub(crate) fn add(outcomes: &mut Vec<Self>, verdict: Result<Self, Unknown>) -> Result<Applies, Unknown> {
        let result = verdict.as_ref().map(|verdict| verdict.result).map_err(Unknown::clone);
        outcomes.push(verdict.unwrap_or_else(|Unknown(because)| Self {
            result: Applies::CannotTell,
            because,
            position: None,
            missing_id: None,
        }));
        result
    }

    /// Applies the share to a rule whose conditions hold.
    pub(crate) fn share(mut self, is_inside: bool, because: &str) -> Self {
        self.result = if is_inside { Applies::Yes } else { Applies::OutsideShare };
        self.because = if self.because == Self::FOR_ALL {
            because.to_owned()
        } else {
            format!("{}; {because}", self.because)
        };
        self
    }

    pub(crate) fn at(self, position: f64, is_inside: bool) -> Self {
        let because = format!("this user is at {position} of 100");
        Self { position: Some(position), ..self.share(is_inside, &because) }
    }

    /// Names the attribute whose absence keeps the user out of the share.
    pub(crate) fn without_id(self, id: Option<&str>) -> Self {
        let missing_id = if self.result == Applies::OutsideShare { id.map(short) } else { None };
        Self { missing_id, ..self }
    }

    pub(crate) fn empty_share(self) -> Self {
        self.share(false, "the percentage is 0 %")
    }
}

/// A name or a value for a sentence: bounded, and without control characters, because terminals obey them.
pub(crate) fn short(text: &str) -> String {
    const MAX_CHARS: usize = 100;
    let mut chars = text.chars().map(|c| if c.is_control() { char::REPLACEMENT_CHARACTER } else { c });
    let shown: String = chars.by_ref().take(MAX_CHARS).collect();
    if chars.next().is_some() { shown + "…" } else { shown }
}
