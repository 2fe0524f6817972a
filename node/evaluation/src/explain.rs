//! Says what one user gets from one flag, and why.
//!
//! The rules are those of [`meridian_flags::rules`], in their order. An explanation never guesses: where the result depends
//! on the application, on chance or on the choice of an SDK, its outcome is [`Outcome::CannotTell`].

use std::fmt;
use std::time::{Duration, UNIX_EPOCH};

use meridian_flags::objects::Index;
use meridian_flags::rule_model::Flag;
use meridian_flags::rule_model::vocabulary::Vocabulary;
use meridian_flags::rules;
use meridian_model::Shown;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::engine::Engine;
use crate::guard::with_stack;
use crate::review::COMPILING_OPERATORS;
use crate::{Budget, Context, Unreadable, flagd, statsig, unleash};

pub(crate) mod judge;
pub(crate) mod user;

use judge::{Judge, Resolution, RuleOutcome, Unknown, short};
use user::{Attributes, User};

/// Prepares a [`Subject`] for a single user. It blocks for about as long as reading the document takes.
pub fn try_user(
    index: &Index,
    id: &str,
    user: &Context,
    surroundings: &Surroundings<'_>,
) -> Result<Explanation, ExplainError> {
    Subject::new(index, id)?.try_user(user, surroundings)
}

/// What SDKs know besides the document and the user.
pub struct Surroundings<'a> {
    pub now_ms: u64,
    /// Whether the ID list of this name has this entry, written as in its file without the sign. `None` if there is
    /// no such list.
    pub id_list: &'a dyn Fn(&str, &str) -> Option<bool>,
}

/// A flag or a segment, with all that its rules use.
pub struct Subject {
    flag: Flag,
    vocabulary: &'static Vocabulary,
    attributes: Attributes,
    judge: Box<dyn Judge>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Explanation {
    pub id: String,
    pub outcome: Outcome,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<Value>,
    /// The name of a variant, or of an experiment's group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub variant: Option<String>,
    /// The number of the rule that decides.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule: Option<usize>,
    /// The outcome in a few words.
    pub gets: String,
    pub because: String,
    pub rules: Vec<TriedRule>,
    /// What the rules and their segments read from any user.
    pub attributes: Vec<Attribute>,
    /// The user's attributes that no rule reads, such as misspelled ones.
    pub unread: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Outcome {
    Value,
    /// The application gets the default in its own code.
    CodeDefault,
    CannotTell,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TriedRule {
    /// From 1.
    pub number: usize,
    pub sentence: String,
    pub result: Applies,
    pub because: String,
    /// The smallest share, in percent, that has this user.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<f64>,
    /// The attribute that selects the share, if the user is outside of the share and lacks it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missing_id: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Applies {
    Yes,
    No,
    /// The conditions hold, but the user is not in the rule's share.
    OutsideShare,
    NotReached,
    CannotTell,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Attribute {
    pub name: String,
    pub kind: Kind,
}

/// What the rules take an attribute for. A given text is read as such a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Kind {
    Id,
    Text,
    Number,
    Boolean,
    Version,
    Time,
    /// Written with commas.
    List,
}

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ExplainError {
    #[error("{} does not exist", Shown(.0))]
    NotFound(String),
    #[error("{} has no rules that a node can try: name a flag or a segment", Shown(.0))]
    NotEvaluated(String),
    #[error(transparent)]
    Document(#[from] Unreadable),
    #[error("{0}")]
    User(String),
}

impl Surroundings<'_> {
    /// In the form of RFC 3339.
    pub(crate) fn now(&self) -> String {
        /// The end of the year 9999, beyond which the library fails.
        const LAST_MS: u64 = 253_402_300_799_000;
        let now = UNIX_EPOCH + Duration::from_millis(self.now_ms.min(LAST_MS));
        humantime::format_rfc3339_seconds(now).to_string()
    }
}

impl Subject {
    pub fn new(index: &Index, id: &str) -> Result<Self, ExplainError> {
        let object = index.get(id).ok_or_else(|| ExplainError::NotFound(id.to_owned()))?;
        let has_no_rules = || ExplainError::NotEvaluated(id.to_owned());
        let flag = rules::read(index, id).ok_or_else(has_no_rules)?;
        let mut attributes = Attributes::default();
        let judge = with_stack(COMPILING_OPERATORS, || -> Result<Box<dyn Judge>, ExplainError> {
            Ok(match Engine::of(index.format()).ok_or_else(has_no_rules)? {
                Engine::Statsig => {
                    Box::new(statsig::explain::Subject::new(index, object, &flag, &mut attributes)?)
                }
                Engine::Flagd => Box::new(flagd::explain::Chain::new(index, object, &flag, &mut attributes)?),
                Engine::Unleash => match unleash::explain::Family::new(index, object, &mut attributes) {
                    Ok(family) => Box::new(family),
                    Err(unknown) => Box::new(unknown),
                },
            })
        })?;
        let vocabulary = rules::vocabulary(index.format()).ok_or_else(has_no_rules)?;
        attributes.tell_ids_apart(vocabulary);
        Ok(Self { flag, vocabulary, attributes, judge })
    }

    /// The attributes have the names of [`Explanation::attributes`], or others that the format's [`Vocabulary`] knows. An
    /// empty attribute counts as not given.
    pub fn try_user(
        &self,
        user: &Context,
        surroundings: &Surroundings<'_>,
    ) -> Result<Explanation, ExplainError> {
        let user = User::new(user, self.vocabulary, &self.attributes)?;
        let mut outcomes = Vec::new();
        let answer = Budget::full().spend(|meter| {
            with_stack(COMPILING_OPERATORS, || self.judge.judge(&user, surroundings, &mut outcomes, meter))
        });
        let rest = RuleOutcome::not_reached(match &answer {
            Ok(Resolution { rule: None, because, .. }) => because,
            Ok(_) => "an earlier rule decides",
            Err(_) => "what comes before it is unclear",
        });
        let outcomes = outcomes.into_iter().chain(std::iter::repeat(rest));
        let rules = (1..).zip(&self.flag.rules).zip(outcomes).map(|((number, rule), verdict)| TriedRule {
            number,
            sentence: rule.sentence.clone(),
            result: verdict.result,
            because: verdict.because,
            position: verdict.position,
            missing_id: verdict.missing_id,
        });
        let (outcome, answer) = conclude(answer);
        Ok(Explanation {
            id: self.flag.id.to_string(),
            outcome,
            gets: gets(outcome, &answer),
            value: answer.value,
            variant: answer.variant,
            rule: answer.rule,
            because: answer.because,
            rules: rules.collect(),
            attributes: self.attributes.list(),
            unread: user.unread,
        })
    }
}

fn conclude(answer: Result<Resolution, Unknown>) -> (Outcome, Resolution) {
    match answer {
        Ok(answer) if answer.value.is_some() => (Outcome::Value, answer),
        Ok(answer) => (Outcome::CodeDefault, answer),
        Err(Unknown(because)) => (Outcome::CannotTell, Resolution { because, ..Resolution::default() }),
    }
}

fn gets(outcome: Outcome, answer: &Resolution) -> String {
    let value = match &answer.value {
        None if outcome == Outcome::CannotTell => return "cannot tell".to_owned(),
        None => return "the default in the code".to_owned(),
        Some(Value::Bool(true)) => "on".to_owned(),
        Some(Value::Bool(false)) => "off".to_owned(),
        Some(value) => short(&value.to_string()),
    };
    match &answer.variant {
        Some(variant) if variant != value.trim_matches('"') => format!("{value} ({})", short(variant)),
        _ => value,
    }
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.outcome {
            Outcome::CannotTell => writeln!(f, "Cannot tell, because {}.", self.because)?,
            Outcome::Value | Outcome::CodeDefault => {
                writeln!(f, "This user gets {}, because {}.", self.gets, self.because)?;
            }
        }
        for TriedRule { number, sentence, result, because, missing_id, .. } in &self.rules {
            let result = match result {
                Applies::Yes => "yes",
                Applies::No => "no",
                Applies::OutsideShare if missing_id.is_some() => "needs an id",
                Applies::OutsideShare => "outside of the percentage",
                Applies::NotReached => "not reached",
                Applies::CannotTell => "cannot tell",
            };
            writeln!(f, "{number:>3}  {sentence}\n     {result}: {because}")?;
        }
        if !self.unread.is_empty() {
            let unread = self.unread.iter().map(|name| short(name)).collect::<Vec<_>>().join(", ");
            let read = self.attributes.iter().map(|it| short(&it.name)).collect::<Vec<_>>().join(", ");
            let read = if read.is_empty() { "no attribute" } else { &read };
            writeln!(f, "No rule reads {unread}. The rules read {read}.")?;
        }
        Ok(())
    }
}
