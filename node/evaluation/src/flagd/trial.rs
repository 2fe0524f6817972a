//! Tries a user on a flag or an evaluator. The answer is that of the whole targeting, and its parts explain it.

use meridian_model::objects::{Index, Object, Type};
use meridian_model::rules::{self, State, Test};
use serde_json::{Value, json};

use super::operators::Hashing;
use super::part::{Part, Scope};
use super::{Failure, Flag, PublishedFlag, PublishedSet, Reason};
use crate::trial::judge::{Answer, Fact, Judge, Unknown, Verdict, short};
use crate::trial::user::{Attributes, User};
use crate::trial::{Applies, Surroundings};
use crate::{BuildError, Context, Weight};

pub(super) const TARGETING_KEY: &str = "targetingKey";

pub(crate) struct Chain {
    /// Once for each way in which its providers may hash. Empty for an evaluator.
    flags: Vec<Flag>,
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
        model: &rules::Flag,
        attributes: &mut Attributes,
    ) -> Result<Self, BuildError> {
        let set: PublishedSet<'_> = serde_json::from_slice(index.document())?;
        let evaluators = set.evaluators.unwrap_or_default();
        let metadata = set.metadata.unwrap_or_default();
        let is_flag = object.of_type == Type::Flag;
        let published = || serde_json::from_str::<PublishedFlag>(index.source(object));
        let own = if is_flag { published()?.metadata.unwrap_or_default() } else { Context::new() };
        let chosen = [&own, &metadata].into_iter().find(|it| it.contains_key(Hashing::MEMBER));
        let hashings = chosen.map_or(vec![Hashing::Text, Hashing::Cbor], |it| vec![Hashing::of(it)]);
        let mut weight = Weight::default();
        let mut flags = Vec::new();
        for &hashing in hashings.iter().filter(|_| is_flag) {
            let flag =
                Flag::new(object.name().to_owned(), published()?, &metadata, &evaluators, &mut weight)?;
            flags.push(Flag { hashing, ..flag });
        }
        let key = is_flag.then(|| object.name());
        let mut scope = Scope { key, evaluators: &evaluators, hashings, attributes, weight };
        let links = model.rules.iter().map(|rule| Link::new(rule, &mut scope)).collect();
        let is_member = (!is_flag).then(|| scope.condition(json!({"$ref": object.name()})));
        Ok(Self { flags, state: model.state, links, is_member })
    }

    /// Stops at the first rule whose conditions hold.
    fn walk(&self, user: &mut Tried<'_>, verdicts: &mut Vec<Verdict>) -> Result<Answer, Unknown> {
        for link in self.links.as_ref().map_err(Unknown::clone)? {
            if Verdict::add(verdicts, link.verdict(user))? != Applies::No {
                return Ok(Answer::by_last(verdicts));
            }
        }
        Ok(Answer::by_no_rule())
    }
}

/// A user, as typed and as the engine takes it.
pub(super) struct Tried<'a> {
    pub(super) typed: &'a User,
    pub(super) engine: super::User,
}

impl Judge for Chain {
    fn id_attribute(&self) -> &'static str {
        TARGETING_KEY
    }

    fn judge(
        &self,
        user: &User,
        surroundings: &Surroundings<'_>,
        verdicts: &mut Vec<Verdict>,
    ) -> Result<Answer, Unknown> {
        let engine = super::User::new(nested(&user.values), surroundings.now_ms / 1_000);
        let user = &mut Tried { typed: user, engine };
        let answer = match self.state {
            State::Active => self.walk(user, verdicts)?,
            State::Stopped => Answer::because("it is stopped"),
            _ => Answer::switched_off(),
        };
        if let Some(part) = &self.is_member {
            return Ok(answer.with(part.as_ref().map_err(Unknown::clone)?.run(user)?));
        }
        let mut results = self.flags.iter().map(|flag| {
            let resolution = flag.evaluate(&mut user.engine)?;
            Ok((resolution.variant.map(|variant| (&variant.name, variant.value.get())), resolution.reason))
        });
        let first: Result<_, Failure> = results.next().expect("providers hash in at least one way");
        if results.any(|other| other != first) {
            return Err(Unknown::disagreement("about the shares of this flag"));
        }
        match first {
            Ok((Some((name, value)), _)) => {
                let value = serde_json::from_str::<Value>(value).map_err(|_| Unknown::too_costly())?;
                Ok(Answer { variant: Some(name.clone()), ..answer.with(value) })
            }
            Ok((None, Reason::Disabled)) => Ok(Answer::switched_off()),
            Ok((None, _)) => Ok(answer),
            Err(failure @ Failure::UnknownVariant) => Ok(Answer { because: failure.to_string(), ..answer }),
            Err(failure @ (Failure::Parse | Failure::Rule)) => Err(Unknown(failure.to_string())),
        }
    }
}

impl Link {
    fn new(rule: &rules::Rule, scope: &mut Scope<'_>) -> Result<Self, Unknown> {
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
    fn verdict(&self, user: &mut Tried<'_>) -> Result<Verdict, Unknown> {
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
                &format!("this user is in the share that gets {}", short(&name)),
            ),
        };
        Ok(verdict.without_id(part.missing_id(user.typed)))
    }
}

/// Turns the attribute `a.b` into the member `b` of `a`, where `var` looks for it.
fn nested(flat: &Context) -> Context {
    /// Bounds the recursion over the result.
    const MAX_LEVELS: usize = 32;
    let mut root = Value::Object(Context::new());
    for (name, value) in flat {
        let place = name.splitn(MAX_LEVELS, '.').fold(&mut root, |place, member| {
            if !place.is_object() {
                *place = Value::Null;
            }
            &mut place[member]
        });
        *place = value.clone();
    }
    root.as_object_mut().map(std::mem::take).unwrap_or_default()
}
