//! Puts the trace of a walk into words, for `flag try`.
//!
//! The outcome is unknown as soon as the user reaches a condition about which Statsig's SDKs disagree.

use std::collections::HashMap;

use meridian_flags::objects::{Index, Object, Type};
use meridian_flags::rule_model::Flag;
use serde_json::{Map, Value};

use super::condition::{Check, Comparison, Source, Test};
use super::device::Device;
use super::disputes;
use super::operator::Operator;
use super::project::{ConditionId, Project, Rule, SpecId};
use super::user::{Field, MEMBERS, ResolvedUser, USER_ID, User, Visit};
use super::walk::{Evaluated, Failure, Step, Verdict, Walk};
use crate::Unreadable;
use crate::budget::Meter;
use crate::explain::judge::{Fact, Judge, Resolution, RuleOutcome, Unknown, short};
use crate::explain::user::{Attributes, User as Given};
use crate::explain::{Kind, Surroundings};

pub(crate) struct Subject {
    project: Project,
    /// `None` for an object without rules.
    spec: Option<SpecId>,
    rule_count: usize,
    /// The attributes that its rules read.
    attributes: Vec<String>,
}

/// Reads the trace of one walk.
struct Narrator<'a> {
    project: &'a Project,
    given: &'a Given,
    surroundings: &'a Surroundings<'a>,
    facts: HashMap<ConditionId, Fact>,
}

impl Subject {
    pub(crate) fn new(
        index: &Index,
        object: &Object,
        flag: &Flag,
        attributes: &mut Attributes,
    ) -> Result<Self, Unreadable> {
        let project = Project::new(index.document())?;
        let spec = project.specs.iter().position(|spec| spec.id() == object.id);
        let mut is_seen = vec![false; project.specs.len()];
        let mut unvisited = Vec::from_iter(spec);
        let mut names = Vec::new();
        while let Some(id) = unvisited.pop() {
            if std::mem::replace(&mut is_seen[id], true) {
                continue;
            }
            unvisited.extend(project.dependencies(id));
            let has_share =
                |rule: &&Rule| rule.terms.pass_percentage != 0.0 && rule.terms.pass_percentage != 100.0;
            let shares = project.specs[id].rules.iter().filter(has_share);
            let mut read: Vec<_> =
                shares.map(|rule| (id_attributes(&rule.terms.id_type), Some(Kind::Id))).collect();
            for comparison in project.conditions_of(id).filter_map(|it| it.comparison()) {
                read.push((attributes_of(&comparison.source), kind(comparison)));
                attributes.sources.extend(looked_up_from(&comparison.source));
            }
            for (spellings, kind) in read {
                attributes.add_spellings(&spellings, kind);
                names.extend(spellings);
            }
        }
        names.extend(attributes.sources.iter().chain([&USER_ID]).map(|name| (*name).to_owned()));
        names.sort_unstable();
        names.dedup();
        Ok(Self { project, spec, rule_count: flag.rules.len(), attributes: names })
    }

    /// The user as an SDK writes it.
    fn user(&self, given: &Given) -> User {
        let mut user = Map::new();
        for name in &self.attributes {
            let Some(value) = given.get(name).cloned() else { continue };
            let (group, key) = match name.split_once('.') {
                _ if MEMBERS.contains(&&**name) => {
                    user.insert(name.clone(), value);
                    continue;
                }
                Some(("customIDs", key)) => ("customIDs", key),
                Some(("environment", key)) => ("statsigEnvironment", key),
                _ => ("custom", &**name),
            };
            user.entry(group).or_insert(Value::Null)[key] = value;
        }
        User(user)
    }

    fn resolution(&self, id: SpecId, evaluated: &Evaluated<'_>, outcomes: &[RuleOutcome]) -> Resolution {
        let spec = &self.project.specs[id];
        let has_rule = outcomes.last().is_some_and(RuleOutcome::decides);
        let mut answer = match evaluated.delegate {
            _ if evaluated.parameter_rule_ids.is_some() => {
                Resolution::because("the layer merges the rules that apply")
            }
            Some(delegate) => {
                let answer = Resolution::by_last(outcomes);
                let decider = short(&self.project.specs[delegate].id());
                Resolution { because: format!("{}, and {decider} decides", answer.because), ..answer }
            }
            None if has_rule => Resolution::by_last(outcomes),
            None if spec.facts.enabled => Resolution::by_no_rule(),
            None => Resolution::switched_off(),
        };
        answer.value = Some(match spec.of_type {
            Type::Gate => evaluated.is_passed.into(),
            _ => serde_json::from_str(evaluated.value.get()).unwrap_or_default(),
        });
        let has_group = spec.of_type != Type::Gate && evaluated.is_passed;
        answer.variant = if has_group { evaluated.group_name.map(str::to_owned) } else { None };
        answer
    }
}

impl Judge for Subject {
    fn judge(
        &self,
        given: &Given,
        surroundings: &Surroundings<'_>,
        outcomes: &mut Vec<RuleOutcome>,
        meter: &mut Meter,
    ) -> Result<Resolution, Unknown> {
        let Some(id) = self.spec else { return Ok(Resolution::default()) };
        let user = self.user(given);
        let device = Device::default();
        let mut walk =
            Walk::new(&self.project, ResolvedUser::new(&user, &device, Visit::default()), surroundings);
        walk.trace = Some(Vec::new());
        let evaluated = walk.spec(id, meter);
        let trace = walk.trace.ok_or_else(Unknown::too_costly)?;

        let mut narrator = Narrator { project: &self.project, given, surroundings, facts: HashMap::new() };
        let narrated = narrator.narrate(id, trace, outcomes);
        let result = narrated.and_then(|replacement| Ok((replacement, evaluated?)));
        let (replacement, evaluated) = match result {
            Ok(found) => found,
            // The rule that has handed the user to an experiment keeps its outcome.
            Err(unknown) if outcomes.last().is_some_and(RuleOutcome::decides) => return Err(unknown),
            Err(unknown) => return RuleOutcome::add(outcomes, Err(unknown)).map(|_| Resolution::default()),
        };
        let mut answer = self.resolution(id, &evaluated, outcomes);
        if let Some(replacement) = replacement {
            answer.because =
                format!("an override gives this user {}", short(&self.project.specs[replacement].id()));
        } else if answer.rule.is_none() && !self.project.specs[id].facts.enabled {
            outcomes.resize(self.rule_count, switched_off());
        }
        Ok(answer)
    }
}

impl From<Failure<'_>> for Unknown {
    fn from(failure: Failure<'_>) -> Self {
        match failure {
            Failure::Flaw(flaw) => Self(flaw.to_string()),
            Failure::UnknownCountry => Self("SDKs look up country from ip: give country".to_owned()),
            Failure::AmbiguousVersion => {
                Self("the version of the system is unclear: give os_version".to_owned())
            }
            Failure::Exceeded => Self::too_costly(),
        }
    }
}

impl Narrator<'_> {
    /// Adds an outcome for each rule of the subject that the user has reached. Returns the subject's replacement.
    fn narrate(
        &mut self,
        subject: SpecId,
        trace: Vec<Step>,
        outcomes: &mut Vec<RuleOutcome>,
    ) -> Result<Option<SpecId>, Unknown> {
        let mut replaced_by = None;
        for step in trace {
            match step {
                Step::Condition { id, value, holds } => {
                    let because = self.reason(id, &value, holds)?;
                    self.facts.insert(id, Fact { holds, because });
                }
                Step::Rule { spec, index, verdict, bucket } => {
                    let rules = &self.project.specs[spec].rules;
                    let rule = &rules[rules.partition_point(|rule| rule.index < index)];
                    if bucket.is_some() {
                        self.check_id(&self.spelling(&id_attributes(&rule.terms.id_type)))?;
                    }
                    if spec == subject {
                        outcomes.resize(index, switched_off());
                        outcomes.push(self.outcome(rule, verdict, bucket));
                    }
                }
                Step::Overridden { spec, replacement } if spec == subject => replaced_by = Some(replacement),
                Step::Overridden { .. } => {}
            }
        }
        Ok(replaced_by)
    }

    fn outcome(&self, rule: &Rule, verdict: Verdict, bucket: Option<u64>) -> RuleOutcome {
        let facts: Vec<_> = rule.conditions.iter().filter_map(|id| self.facts.get(id).cloned()).collect();
        let outcome = Fact::all(&facts).verdict();
        let Some(bucket) = bucket else {
            return if verdict == Verdict::OutsideShare { outcome.empty_share() } else { outcome };
        };
        let mut outcome = outcome.at((bucket + 1) as f64 / 100.0, verdict == Verdict::Passes);
        let id = self.spelling(&id_attributes(&rule.terms.id_type));
        if self.given.get(&id).is_none() {
            outcome.because += &format!(", like all users without {}", short(&id));
            outcome = outcome.without_id(Some(&id));
        }
        outcome
    }

    fn reason(&self, id: ConditionId, value: &Value, holds: bool) -> Result<String, Unknown> {
        match &self.project.conditions[id].test {
            Test::Gate { name, .. } => Ok(match name.strip_prefix("segment:") {
                Some(name) => {
                    Fact::membership(*value == true, true, format_args!("segment {}", short(name))).because
                }
                None => {
                    format!("{} is {} for the user", short(name), if *value == true { "on" } else { "off" })
                }
            }),
            Test::Value(comparison) => self.compared(comparison, value, holds),
            Test::Everyone | Test::Flawed(_) => Ok(String::new()),
        }
    }

    fn compared(&self, comparison: &Comparison, value: &Value, holds: bool) -> Result<String, Unknown> {
        let fact = self.found(&comparison.source, value)?;
        if let Check::Matches { source, .. } = &comparison.check
            && !disputes::is_portable(&source.text)
        {
            return Err(Unknown("a pattern has syntax that not all SDKs know".to_owned()));
        }
        if disputes::is_disputed(comparison, value) {
            let is_date = kind(comparison) == Some(Kind::Time) && value.is_string();
            let way_out = if is_date { ": give milliseconds since 1970" } else { "" };
            let operator = &comparison.operator;
            return Err(Unknown::disagreement(format_args!("about \"{operator}\" when {fact}{way_out}")));
        }
        // The legacy SDK for Python fails every such condition.
        if holds && value.is_null() && matches!(comparison.source, Source::Address(_)) {
            return Err(Unknown::disagreement(format_args!("when {fact}")));
        }
        let Check::Listed(list) = &comparison.check else { return Ok(fact) };
        if (self.surroundings.id_list)(list, "").is_none() {
            return Err(Unknown(format!("the ID list {} does not exist here", short(list))));
        }
        let is_listed = holds != comparison.is_negated;
        Ok(Fact::membership(is_listed, true, format_args!("the ID list {}", short(list))).because)
    }

    /// Says which value the walk has found.
    fn found(&self, source: &Source, value: &Value) -> Result<String, Unknown> {
        let name = self.spelling(&attributes_of(source));
        let is_given = self.given.get(&name).is_some();
        match source {
            Source::Now => Ok(format!("it is now {}", self.surroundings.now())),
            Source::Bucket { .. } => {
                self.check_id(&name).map(|()| format!("this user is in bucket {value} of 0 to 999"))
            }
            Source::TargetApp => Err(Unknown("a condition depends on the application's key".to_owned())),
            Source::Group(_) => Ok(format!("the user's group is {}", short(&value.to_string()))),
            // The SDKs have parsers of their own.
            Source::UserAgent(_) if !is_given && !value.is_null() => {
                Err(Unknown(format!("SDKs look up {0} from userAgent: give {0}", short(&name))))
            }
            Source::User(field) | Source::Address(field) | Source::UserAgent(field)
                if is_given && has_rare_spelling(field) =>
            {
                Err(Unknown::disagreement(format_args!("about how a condition spells {name}")))
            }
            Source::Environment(_) if !is_given && !value.is_null() => {
                Ok(format!("{} is {} by default", short(&name), short(&value.to_string())))
            }
            _ => Ok(self.given.describe(&name)),
        }
    }

    /// The spelling that the operator has used, or else the usual one.
    fn spelling(&self, spellings: &[String]) -> String {
        let used = spellings.iter().find(|name| self.given.get(name).is_some());
        used.or(spellings.first()).cloned().unwrap_or_default()
    }

    /// SDKs make different texts of an id that is not a text.
    fn check_id(&self, name: &str) -> Result<(), Unknown> {
        if self.given.get(name).is_none_or(Value::is_string) {
            return Ok(());
        }
        Err(Unknown::disagreement(format_args!("when {}", self.given.describe(name))))
    }
}

fn switched_off() -> RuleOutcome {
    RuleOutcome::not_reached(&Resolution::switched_off().because)
}

/// The names under which an operator can give what a condition reads. The usual one comes first.
fn attributes_of(source: &Source) -> Vec<String> {
    match source {
        Source::User(field) | Source::Address(field) | Source::UserAgent(field) => {
            field.member.into_iter().chain(field.spellings()).map(str::to_owned).collect()
        }
        Source::Environment(field) => vec![format!("environment.{}", field.name)],
        Source::UnitId(id_type) | Source::Bucket { id_type, .. } => id_attributes(id_type),
        Source::Now | Source::TargetApp | Source::Group(_) => Vec::new(),
    }
}

fn id_attributes(id_type: &Field) -> Vec<String> {
    if id_type.is_user_id() {
        return vec![USER_ID.to_owned()];
    }
    id_type.spellings().map(|name| format!("customIDs.{name}")).into()
}

/// The attribute from which SDKs look up a missing one.
fn looked_up_from(source: &Source) -> Option<&'static str> {
    match source {
        Source::Address(_) => Some("ip"),
        Source::UserAgent(_) => Some("userAgent"),
        _ => None,
    }
}

/// Whether it names a member of the user in a way that the legacy SDK for Node does not find.
fn has_rare_spelling(field: &Field) -> bool {
    field.member.is_some_and(|member| member != field.name && member != field.lower_case)
}

fn kind(comparison: &Comparison) -> Option<Kind> {
    let member = match &comparison.source {
        Source::UnitId(_) | Source::Bucket { .. } => return Some(Kind::Id),
        Source::User(field) | Source::Address(field) | Source::UserAgent(field) => field.member,
        _ => None,
    };
    let operator = if let Check::Operator(operator) = comparison.check { Some(operator) } else { None };
    Some(match (operator, &comparison.target.json) {
        _ if member == Some(USER_ID) => Kind::Id,
        (Some(Operator::Version(_)), _) => Kind::Version,
        // These are texts in every SDK.
        _ if member.is_some() => Kind::Text,
        (Some(Operator::Equals), Value::Null) => return None,
        (Some(Operator::Equals), Value::Bool(_)) => Kind::Boolean,
        (Some(Operator::Equals), Value::Number(_)) | (Some(Operator::Number(_)), _) => Kind::Number,
        (Some(Operator::Time(_)), _) => Kind::Time,
        (Some(Operator::HasAny { .. } | Operator::HasAll { .. }), _) => Kind::List,
        _ => Kind::Text,
    })
}
