//! Tries a user on a Statsig project, as Server Core evaluates what nodes serve.
//!
//! A trial evaluates each gate and each condition at most once. It cannot tell as soon as a rule that the user reaches
//! has one unclear condition, because SDKs then give up the whole evaluation.

use std::collections::{BTreeMap, HashMap};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use meridian_flags::objects::Type;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use crate::budget::{Meter, text_steps};
use crate::trial::judge::{Fact, Judge, Resolution, RuleOutcome, Unknown, short};
use crate::trial::user::User;
use crate::trial::{Applies, Surroundings};

mod compare;
mod project;

pub(crate) use project::Project;
use project::{Condition, Rule, Spec, USER_ID, id_attribute};

/// Server Core gives up after 300. This also bounds the depth of recursion.
const MAX_SPECS: usize = 250;

/// One user's way through a project.
struct Walk<'a> {
    project: &'a Project,
    user: &'a User,
    surroundings: &'a Surroundings<'a>,
    meter: &'a mut Meter,
    conditions: HashMap<&'a str, Fact>,
    /// `None` while the gate is being evaluated.
    gates: BTreeMap<&'a str, Option<bool>>,
    specs: usize,
}

impl Judge for Project {
    fn id_attribute(&self) -> &'static str {
        USER_ID
    }

    fn judge(
        &self,
        user: &User,
        surroundings: &Surroundings<'_>,
        outcomes: &mut Vec<RuleOutcome>,
        meter: &mut Meter,
    ) -> Result<Resolution, Unknown> {
        let (conditions, gates) = Default::default();
        Walk { project: self, user, surroundings, meter, conditions, gates, specs: 0 }
            .spec(&self.subject, outcomes)
    }
}

impl<'a> Walk<'a> {
    fn spec(&mut self, id: &str, outcomes: &mut Vec<RuleOutcome>) -> Result<Resolution, Unknown> {
        self.specs += 1;
        if self.specs > MAX_SPECS {
            return Err(Unknown::too_costly());
        }
        let spec = match self.project.specs.get(id) {
            Some(spec) => spec.as_ref().map_err(Unknown::clone)?,
            None => return Ok(Resolution::default()),
        };
        // Several rules may hand the user to one experiment.
        self.meter.charge(spec.source_bytes / 2)?;
        let otherwise =
            || if spec.is_gate { (spec.default_value == true).into() } else { spec.default_value.clone() };
        for rule in &spec.rules {
            // Nodes serve a disabled spec with only its holdouts.
            if spec.is_forced() || !spec.enabled && !self.project.is_holdout(rule, self.meter)? {
                outcomes.push(RuleOutcome::not_reached(&Resolution::switched_off().because));
                continue;
            }
            let delegate = rule.config_delegate.as_deref().map(|name| Type::Config.id(name));
            let delegate = delegate.filter(|id| self.project.specs.contains_key(id));
            let verdict = self.rule(spec, rule, delegate.is_none());
            let applies = RuleOutcome::add(outcomes, verdict)?;
            if applies == Applies::No {
                continue;
            }
            let answer = Resolution::by_last(outcomes);
            return Ok(if let Some(id) = delegate {
                let given = self.spec(&id, &mut Vec::new())?;
                let because = format!("{}, and {} decides", answer.because, short(&id));
                Resolution { because, rule: answer.rule, ..given }
            } else if applies == Applies::OutsideShare {
                answer.with(otherwise())
            } else if spec.is_gate {
                answer.with(rule.return_value != false)
            } else {
                Resolution { variant: rule.group_name.clone(), ..answer.with(rule.return_value.clone()) }
            });
        }
        Ok(if spec.enabled { Resolution::by_no_rule() } else { Resolution::switched_off() }.with(otherwise()))
    }

    /// A rule that hands the user to an experiment has no share.
    fn rule(&mut self, spec: &Spec, rule: &'a Rule, has_share: bool) -> Result<RuleOutcome, Unknown> {
        let mut facts = Vec::new();
        for key in &rule.conditions {
            if !self.conditions.contains_key(&**key) {
                let condition = self.project.conditions.get(key);
                let missing = || Unknown(format!("the condition {} does not exist", short(key)));
                let fact = self.condition(condition.ok_or_else(missing)?)?;
                self.conditions.insert(key, fact);
            }
            facts.push(self.conditions[&**key].clone());
        }
        let verdict = Fact::all(&facts).verdict();
        if verdict.result == Applies::No || !has_share || rule.pass_percentage == 100.0 {
            return Ok(verdict);
        }
        if rule.pass_percentage == 0.0 {
            return Ok(verdict.empty_share());
        }
        self.meter.charge(text_steps(spec.salt.len()))?;
        let salt = format!("{}.{}", spec.salt, rule.salt.as_ref().unwrap_or(&rule.id));
        let bucket = (self.hash(&salt, rule.id_type.as_deref())? % 10_000) as f64;
        let mut verdict = verdict.at((bucket + 1.0) / 100.0, bucket < rule.pass_percentage * 100.0);
        let id = id_attribute(rule.id_type.as_deref());
        if self.user.get(&id).is_none() {
            verdict.because += &format!(", like all users without {}", short(&id));
            verdict = verdict.without_id(Some(&id));
        }
        Ok(verdict)
    }

    fn condition(&mut self, condition: &'a Condition) -> Result<Fact, Unknown> {
        let user = self.user;
        let compare = |value: Option<&Value>, because: String, meter: &mut Meter| {
            let holds = compare::holds(condition, value, &because, meter)?;
            Ok(Fact { holds, because })
        };
        match &*condition.of_type {
            "public" => return Ok(Fact { holds: true, because: String::new() }),
            "pass_gate" | "fail_gate" => {
                let name = condition.target_value.as_str().unwrap_or_default();
                let is_on = self.gate(name)?;
                let is_wanted = condition.of_type == "pass_gate";
                return Ok(match name.strip_prefix("segment:") {
                    Some(name) => Fact::membership(is_on, is_wanted, format_args!("segment {}", short(name))),
                    None => Fact {
                        holds: is_on == is_wanted,
                        because: format!(
                            "{} is {} for the user",
                            short(name),
                            if is_on { "on" } else { "off" }
                        ),
                    },
                });
            }
            "current_time" => {
                let now_ms = self.surroundings.now_ms;
                return compare(
                    Some(&now_ms.into()),
                    format!("it is now {}", self.surroundings.now()),
                    self.meter,
                );
            }
            "user_bucket" => {
                let salt = condition.additional_values["salt"].as_str().unwrap_or_default();
                let bucket = self.hash(salt, condition.id_type.as_deref())? % 1_000;
                return compare(
                    Some(&bucket.into()),
                    format!("this user is in bucket {bucket} of 0 to 999"),
                    self.meter,
                );
            }
            "target_app" => return Err(Unknown("a condition depends on the application's key".to_owned())),
            _ => {}
        }
        let unknown = || Unknown(format!("not all SDKs know the condition {}", short(&condition.of_type)));
        let name = condition.attribute.as_deref().ok_or_else(unknown)?;
        let value = user.get(name);
        let because = user.describe(name);
        if let Some(source) =
            condition.source().filter(|source| value.is_none() && user.get(source).is_some())
        {
            return Err(Unknown(format!("SDKs look up {0} from {source}: give {0}", short(name))));
        }
        if value.is_some() && condition.has_rare_spelling() {
            return Err(Unknown::disagreement(format_args!("about how a condition spells {name}")));
        }
        if let operator @ ("in_segment_list" | "not_in_segment_list") = condition.operator() {
            let list = condition.target_value.as_str().unwrap_or_default();
            let entry = STANDARD.encode(&Sha256::digest(self.id(name)?)[..6]);
            let missing = || Unknown(format!("the ID list {} does not exist here", short(list)));
            let is_listed = (self.surroundings.id_list)(list, &entry).ok_or_else(missing)? && value.is_some();
            let list = format_args!("the ID list {}", short(list));
            return Ok(Fact::membership(is_listed, operator == "in_segment_list", list));
        }
        let fact = compare(value, because, self.meter)?;
        // The legacy SDK for Python fails every such condition.
        if fact.holds && value.is_none() && condition.of_type == "ip_based" {
            return Err(Unknown::disagreement(format_args!("when {}", fact.because)));
        }
        Ok(fact)
    }

    /// A gate that does not exist is off.
    fn gate(&mut self, name: &'a str) -> Result<bool, Unknown> {
        if let Some(known) = self.gates.get(name) {
            return known.ok_or_else(|| Unknown(format!("the gate {} depends on itself", short(name))));
        }
        self.gates.insert(name, None);
        let is_on = self.spec(&Type::Gate.id(name), &mut Vec::new())?.value == Some(true.into());
        self.gates.insert(name, Some(is_on));
        Ok(is_on)
    }

    fn hash(&self, salt: &str, id_type: Option<&str>) -> Result<u64, Unknown> {
        let digest = Sha256::digest(format!("{salt}.{}", self.id(&id_attribute(id_type))?));
        Ok(u64::from_be_bytes(*digest.first_chunk().expect("SHA-256 has 32 bytes")))
    }

    /// SDKs hash a missing id as an empty one.
    fn id(&self, name: &str) -> Result<&'a str, Unknown> {
        let id = self.user.get(name).map_or(Some(""), Value::as_str);
        id.ok_or_else(|| Unknown::disagreement(format_args!("when {}", self.user.describe(name))))
    }
}
