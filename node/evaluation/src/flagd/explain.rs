//! Tries a user on a flag or an evaluator. The answer is that of the whole targeting, and its parts explain it.

use meridian_flags::objects::{Index, Object, Type};
use meridian_flags::rule_model::{self, State, Test};
use serde_json::{Value, json};

use super::operators::Hashing;
use super::outline::Flaw;
use super::part::{Part, Scope};
use super::set::{self, Set};
use super::{Failure, Flag, Reason};
use crate::budget::Meter;
use crate::explain::judge::{Fact, Judge, Resolution, RuleOutcome, Unknown, short};
use crate::explain::user::{Attributes, User};
use crate::explain::{Applies, Surroundings};
use crate::{MAX_ENGINE_BYTES, Unreadable};

pub(super) const TARGETING_KEY: &str = "targetingKey";

pub(crate) struct Chain {
    /// `None` for an evaluator.
    flag: Option<Flag>,
    hashing: Hashing,
    state: State,
    links: Result<Vec<Link>, Unknown>,
    /// For an evaluator.
    is_member: Option<Result<Part, Unknown>>,
}

/// A rule of the model.
struct Link {
    conditions: Vec<(Part, Test)>,
    /// `None` in an evaluator.
    result: Option<Part>,
    /// The variants of its shares. `None` if it has none.
    shares: Option<Vec<String>>,
}

impl Chain {
    pub(crate) fn new(
        index: &Index,
        object: &Object,
        model: &rule_model::Flag,
        attributes: &mut Attributes,
    ) -> Result<Self, Unreadable> {
        let set = Set::read(index.document())?;
        let source = index.source(object);
        let key = (object.of_type == Type::Flag).then(|| object.name());
        let mut remaining_bytes = MAX_ENGINE_BYTES;
        let flag = key.map(|key| {
            let admitted = set.admit([set::outline(source)].iter()).swap_remove(0);
            remaining_bytes -= admitted.as_ref().unwrap_or(&0);
            admitted
                .and_then(|_| Flag::new(key, source, &set))
                .unwrap_or_else(|flaw| Flag::failing(key, &flaw))
        });
        let hashing = flag.as_ref().map_or_else(|| Hashing::of(&set.metadata), |flag| flag.hashing);
        let evaluators = &set.evaluators;
        let mut scope = Scope { key, evaluators, attributes, remaining_bytes };
        let links = model.rules.iter().map(|rule| Link::new(rule, &mut scope)).collect();
        let is_member = key.is_none().then(|| scope.condition(json!({"$ref": object.name()})));
        Ok(Self { flag, hashing, state: model.state, links, is_member })
    }

    /// Stops at the first rule whose conditions hold.
    fn walk(&self, user: &mut Tried<'_>, outcomes: &mut Vec<RuleOutcome>) -> Result<Resolution, Unknown> {
        for link in self.links.as_ref().map_err(Unknown::clone)? {
            if RuleOutcome::add(outcomes, link.verdict(user))? != Applies::No {
                return Ok(Resolution::by_last(outcomes));
            }
        }
        Ok(Resolution::by_no_rule())
    }
}

/// A user, as typed and as the engine takes it.
pub(super) struct Tried<'a> {
    pub(super) typed: &'a User,
    pub(super) engine: super::User,
    pub(super) hashing: Hashing,
    pub(super) meter: &'a mut Meter,
}

impl Judge for Chain {
    fn judge(
        &self,
        user: &User,
        surroundings: &Surroundings<'_>,
        outcomes: &mut Vec<RuleOutcome>,
        meter: &mut Meter,
    ) -> Result<Resolution, Unknown> {
        let engine = super::User::of_paths(&user.values, surroundings.now_ms / 1_000);
        let user = &mut Tried { typed: user, engine, hashing: self.hashing, meter };
        let answer = match self.state {
            State::Active => self.walk(user, outcomes)?,
            State::Stopped => Resolution::because("it is forced to one value"),
            _ => Resolution::switched_off(),
        };
        if let Some(part) = &self.is_member {
            return Ok(answer.with(part.as_ref().map_err(Unknown::clone)?.run(user)?));
        }
        let flag = self.flag.as_ref().expect("an object that is no evaluator is a flag");
        let resolution = flag.resolve(&mut user.engine, user.meter);
        match resolution.map(|it| (it.variant, it.reason)) {
            Ok((Some(variant), _)) => {
                let value =
                    serde_json::from_str::<Value>(variant.value.get()).map_err(|_| Unknown::too_costly())?;
                Ok(Resolution { variant: Some(variant.name.clone()), ..answer.with(value) })
            }
            Ok((None, Reason::Disabled)) => Ok(Resolution::switched_off()),
            Ok((None, _)) => Ok(answer),
            Err(failure @ Failure::UnknownVariant) => {
                Ok(Resolution { because: failure.to_string(), ..answer })
            }
            Err(failure @ (Failure::Parse | Failure::Rule | Failure::TooCostly)) => {
                Err(Unknown(failure.to_string()))
            }
        }
    }
}

impl Link {
    fn new(rule: &rule_model::Rule, scope: &mut Scope<'_>) -> Result<Self, Unknown> {
        let read = |source: &str| serde_json::from_str(source).map_err(|_| Unknown::too_costly());
        let mut conditions = Vec::new();
        for condition in &rule.conditions {
            conditions.push((scope.condition(read(&condition.source)?)?, condition.test.clone()));
        }
        let result = scope.key.map(|_| scope.part(&read(&rule.source)?)).transpose()?;
        let has_shares = rule.custom.is_none() && (rule.share < 100.0 || !rule.also.is_empty());
        let shares = [&rule.gives].into_iter().chain(rule.also.iter().map(|part| &part.gives));
        Ok(Self { conditions, result, shares: has_shares.then(|| shares.cloned().collect()) })
    }

    /// Stops at the first condition that fails, as `and` does.
    fn verdict(&self, user: &mut Tried<'_>) -> Result<RuleOutcome, Unknown> {
        let mut facts = Vec::new();
        for (part, test) in &self.conditions {
            let holds = part.run(user)? == true;
            let fact = match test {
                Test::Segment { segment, negated } => {
                    let name = Type::split(segment).map_or("", |(_, name)| name);
                    Fact::membership(holds != *negated, !negated, format_args!("segment {}", short(name)))
                }
                _ => Fact { holds, because: part.describe(user.typed) },
            };
            if !holds {
                return Ok(fact.verdict());
            }
            facts.push(fact);
        }
        let verdict = Fact::all(&facts).verdict();
        let Some(part) = &self.result else { return Ok(verdict) };
        let result = part.run(user)?;
        let name = result.as_str().map_or_else(|| result.to_string(), str::to_owned);
        let verdict = match &self.shares {
            None => verdict,
            Some(_) if result.is_null() => verdict.share(false, &part.describe(user.typed)),
            Some(shares) => verdict.share(
                shares.contains(&name),
                &format!("this user is in the percentage that gets {}", short(&name)),
            ),
        };
        Ok(verdict.without_id(part.missing_id(user.typed)))
    }
}

impl From<Flaw> for Unknown {
    fn from(flaw: Flaw) -> Self {
        if flaw == Flaw::TooLarge { Self::too_costly() } else { Self(flaw.to_string()) }
    }
}
