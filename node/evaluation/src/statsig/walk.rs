//! One user's way through a project.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use meridian_flags::objects::Type;
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};
use sha2::{Digest as _, Sha256};

use super::condition::{Check, Comparison, Source, Test};
use super::flaw::{Flaw, MAX_DEPTH};
use super::operand::{self, text};
use super::project::{ConditionId, Project, Rule, Spec, SpecId};
use super::user::{Field, ResolvedUser, UnknownCountry};
use crate::budget::{Exceeded, Meter, text_steps};
use crate::explain::Surroundings;

/// The stack of a walk, counted as [`crate::guard::with_stack`] does. A level of gates takes under a quarter of an operator.
pub(super) const STACK_OPERATORS: usize = MAX_DEPTH / 4;

/// The costs of entering a spec, of SHA-256 for a short text, and of a look into a table.
const SPEC_STEPS: usize = 32;
const HASH_STEPS: usize = 64;
const LOOKUP_STEPS: usize = 256;

const DEFAULT_RULE: &str = "default";

pub(super) struct Walk<'a> {
    project: &'a Project,
    user: ResolvedUser<'a>,
    surroundings: &'a Surroundings<'a>,
    /// By [`SpecId`], for the gates that a condition has asked.
    gates: Vec<Option<GateResult<'a>>>,
    /// By [`ConditionId`], for comparisons.
    comparisons: Vec<Option<bool>>,
    /// Kept for an explanation.
    pub(super) trace: Option<Vec<Step>>,
}

/// What a user gets from one spec.
pub(super) struct Evaluated<'a> {
    pub(super) value: Cow<'a, RawValue>,
    /// The value of a gate.
    pub(super) is_passed: bool,
    pub(super) rule_id: &'a str,
    pub(super) id_type: &'a str,
    pub(super) group_name: Option<&'a str>,
    pub(super) is_experiment_group: bool,
    pub(super) is_active: Option<bool>,
    pub(super) is_in_layer: Option<bool>,
    pub(super) explicit_parameters: Option<&'a [String]>,
    /// The gates that visited rules name, without segments and repetitions.
    pub(super) exposures: Vec<Exposure<'a>>,
    /// Those before the experiment took over. `None` if they are the same.
    pub(super) undelegated_exposures: Option<Vec<Exposure<'a>>>,
    pub(super) delegate: Option<SpecId>,
    /// The rule of each parameter, for a layer that merges its rules.
    pub(super) parameter_rule_ids: Option<BTreeMap<String, &'a str>>,
}

#[derive(Clone, Copy)]
pub(super) struct Exposure<'a> {
    pub(super) gate: SpecId,
    pub(super) is_on: bool,
    pub(super) rule_id: &'a str,
}

struct GateResult<'a> {
    is_on: bool,
    /// Its own exposure comes last.
    exposures: Vec<Exposure<'a>>,
}

/// Why a user gets nothing from a spec.
pub(super) enum Failure<'a> {
    Flaw(&'a Flaw),
    UnknownCountry,
    /// The version of an app's system has two readings, and a condition holds for only one.
    AmbiguousVersion,
    Exceeded,
}

/// What a walk has found, in the order in which it was complete.
pub(super) enum Step {
    /// `value` is `null` for a missing value, and whether the gate is on for a condition that asks one.
    Condition {
        id: ConditionId,
        value: Value,
        holds: bool,
    },
    /// `bucket` is `None` if the conditions fail, or if the share does not depend on the user.
    Rule {
        spec: SpecId,
        index: usize,
        verdict: Verdict,
        bucket: Option<u64>,
    },
    Overridden {
        spec: SpecId,
        replacement: SpecId,
    },
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Fails,
    OutsideShare,
    Passes,
}

type Walked<'a, T> = Result<T, Failure<'a>>;

impl From<Exceeded> for Failure<'_> {
    fn from(_: Exceeded) -> Self {
        Self::Exceeded
    }
}

impl<'a> Walk<'a> {
    pub(super) fn new(
        project: &'a Project,
        user: ResolvedUser<'a>,
        surroundings: &'a Surroundings<'a>,
    ) -> Self {
        let gates = project.specs.iter().map(|_| None).collect();
        let comparisons = vec![None; project.conditions.len()];
        Self { project, user, surroundings, gates, comparisons, trace: None }
    }

    pub(super) fn spec(&mut self, id: SpecId, meter: &mut Meter) -> Walked<'a, Evaluated<'a>> {
        let spec = &self.project.specs[id];
        if let Some(flaw) = &spec.flaw {
            return Err(Failure::Flaw(flaw));
        }
        if let Some(replacement) = self.replacement(spec, meter)? {
            self.record(|| Step::Overridden { spec: id, replacement });
            return self.spec(replacement, meter);
        }
        let mut result = Evaluated::default_of(spec);
        if spec.of_type == Type::Layer && spec.facts.use_new_layer_eval == Some(true) {
            return self.merged_layer(id, result, meter);
        }
        for rule in &spec.rules {
            // A rule that hands the user to an experiment has no share.
            let verdict = self.verdict(id, rule, rule.delegate.is_none(), &mut result.exposures, meter)?;
            if verdict == Verdict::Fails {
                continue;
            }
            if let Some(delegate) = rule.delegate {
                return self.delegated(result, delegate, meter);
            }
            if verdict == Verdict::Passes {
                result.value = Cow::Borrowed(&rule.terms.value);
                result.is_passed = rule.terms.value.get() != "false";
            }
            result.rule_id = &rule.terms.id;
            result.group_name = rule.terms.group_name.as_deref();
            result.is_experiment_group = rule.terms.is_experiment_group;
            result.is_active = Some(spec.facts.is_active.unwrap_or_default());
            break;
        }
        remove_repetitions(&mut result.exposures);
        Ok(result)
    }

    /// The rules of overrides leave no exposures.
    fn replacement(&mut self, spec: &'a Spec, meter: &mut Meter) -> Walked<'a, Option<SpecId>> {
        meter.charge(SPEC_STEPS + spec.overrides.len())?;
        let now_ms = self.surroundings.now_ms.cast_signed();
        for stage in spec.overrides.iter().filter(|stage| stage.start_ms <= now_ms) {
            let rule = &self.project.override_rules[stage.rule];
            if self.holds(rule, &mut Vec::new(), meter)? && rule.takes(self.bucket(spec, rule, meter)?) {
                return Ok(Some(stage.replacement));
            }
        }
        Ok(None)
    }

    fn delegated(
        &mut self,
        mut own: Evaluated<'a>,
        delegate: SpecId,
        meter: &mut Meter,
    ) -> Walked<'a, Evaluated<'a>> {
        let given = self.spec(delegate, meter)?;
        remove_repetitions(&mut own.exposures);
        let mut exposures = [&*own.exposures, &given.exposures].concat();
        remove_repetitions(&mut exposures);
        Ok(Evaluated {
            id_type: own.id_type,
            is_active: given.is_active.or(own.is_active),
            is_in_layer: given.is_in_layer.or(own.is_in_layer),
            explicit_parameters: self.project.specs[delegate].facts.explicit_parameters.as_deref(),
            exposures,
            undelegated_exposures: Some(own.exposures),
            delegate: Some(delegate),
            ..given
        })
    }

    /// Each parameter comes from the first rule that passes and has it. An experiment counts only as the first such rule.
    fn merged_layer(
        &mut self,
        id: SpecId,
        mut result: Evaluated<'a>,
        meter: &mut Meter,
    ) -> Walked<'a, Evaluated<'a>> {
        let spec = &self.project.specs[id];
        let mut passed: Vec<(&'a str, Cow<'a, RawValue>)> = Vec::new();
        let mut undelegated = Vec::new();
        // Server Core gives the exposures of an experiment that does not count to the next rule.
        let mut pending = Vec::new();
        result.explicit_parameters = None;
        for rule in &spec.rules {
            let verdict = self.verdict(id, rule, true, &mut pending, meter)?;
            undelegated.extend(&pending);
            result.exposures.append(&mut pending);
            match (verdict, rule.delegate) {
                (Verdict::Fails | Verdict::OutsideShare, _) => {}
                (Verdict::Passes, None) => passed.push((&rule.terms.id, Cow::Borrowed(&rule.terms.value))),
                (Verdict::Passes, Some(delegate)) if !passed.is_empty() => {
                    pending = self.spec(delegate, meter)?.exposures;
                }
                (Verdict::Passes, Some(delegate)) => {
                    let given = self.spec(delegate, meter)?;
                    passed.push((&rule.terms.id, given.value));
                    result.exposures.extend(given.exposures);
                    result.rule_id = &rule.terms.id;
                    result.group_name = given.group_name;
                    result.is_experiment_group = rule.terms.is_experiment_group;
                    result.explicit_parameters =
                        self.project.specs[delegate].facts.explicit_parameters.as_deref();
                    result.delegate = Some(delegate);
                }
            }
        }
        if result.delegate.is_none() {
            result.rule_id = DEFAULT_RULE;
        }
        passed.push((DEFAULT_RULE, result.value));
        let mut values = BTreeMap::new();
        let mut rule_ids = BTreeMap::new();
        for (rule_id, value) in &passed {
            meter.charge(value.get().len())?;
            let parameters: BTreeMap<String, &RawValue> =
                serde_json::from_str(value.get()).unwrap_or_default();
            for (name, value) in parameters {
                rule_ids.entry(name.clone()).or_insert(*rule_id);
                values.entry(name).or_insert(value);
            }
        }
        remove_repetitions(&mut result.exposures);
        remove_repetitions(&mut undelegated);
        Ok(Evaluated {
            value: Cow::Owned(to_raw_value(&values).expect("the keys are texts")),
            undelegated_exposures: Some(undelegated),
            parameter_rule_ids: Some(rule_ids),
            ..result
        })
    }

    fn verdict(
        &mut self,
        spec: SpecId,
        rule: &'a Rule,
        has_share: bool,
        exposures: &mut Vec<Exposure<'a>>,
        meter: &mut Meter,
    ) -> Walked<'a, Verdict> {
        let mut bucket = None;
        let mut verdict = if self.holds(rule, exposures, meter)? { Verdict::Passes } else { Verdict::Fails };
        if verdict == Verdict::Passes && has_share {
            bucket = self.bucket(&self.project.specs[spec], rule, meter)?;
            if !rule.takes(bucket) {
                verdict = Verdict::OutsideShare;
            }
        }
        self.record(|| Step::Rule { spec, index: rule.index, verdict, bucket });
        Ok(verdict)
    }

    /// Tests all conditions, because each gate among them is an exposure. An unknown value matters only if the
    /// others hold.
    fn holds(
        &mut self,
        rule: &'a Rule,
        exposures: &mut Vec<Exposure<'a>>,
        meter: &mut Meter,
    ) -> Walked<'a, bool> {
        meter.charge(1 + rule.conditions.len())?;
        let mut all_hold = true;
        let mut unknown = None;
        for &id in &rule.conditions {
            all_hold &= match &self.project.conditions[id].test {
                Test::Everyone => true,
                Test::Flawed(flaw) => return Err(Failure::Flaw(flaw)),
                Test::Gate { gate, is_wanted, .. } => {
                    let is_on = gate.map_or(Ok(false), |gate| self.gate(gate, exposures, meter))?;
                    self.record(|| Step::Condition { id, value: is_on.into(), holds: is_on == *is_wanted });
                    is_on == *is_wanted
                }
                Test::Value(comparison) => match self.compare(id, comparison, meter) {
                    Err(failure @ (Failure::UnknownCountry | Failure::AmbiguousVersion)) => {
                        unknown = Some(failure);
                        true
                    }
                    other => other?,
                },
            };
        }
        match unknown {
            Some(failure) if all_hold => Err(failure),
            _ => Ok(all_hold),
        }
    }

    fn gate(&mut self, id: SpecId, exposures: &mut Vec<Exposure<'a>>, meter: &mut Meter) -> Walked<'a, bool> {
        if self.gates[id].is_none() {
            let Evaluated { is_passed: is_on, rule_id, mut exposures, .. } = self.spec(id, meter)?;
            if !self.project.specs[id].name.plain.starts_with("segment:") && !rule_id.is_empty() {
                exposures.push(Exposure { gate: id, is_on, rule_id });
            }
            self.gates[id] = Some(GateResult { is_on, exposures });
        }
        let known = self.gates[id].as_ref().expect("it is set above");
        // Each is copied, and later looked up in a set.
        meter.charge(16 * known.exposures.len())?;
        exposures.extend(&known.exposures);
        Ok(known.is_on)
    }

    fn compare(
        &mut self,
        id: ConditionId,
        comparison: &'a Comparison,
        meter: &mut Meter,
    ) -> Walked<'a, bool> {
        if let Some(holds) = self.comparisons[id] {
            return Ok(holds);
        }
        let value = self.value(&comparison.source, meter)?;
        let is_met = self.is_met(comparison, &value, meter)?;
        if let Source::UserAgent(field) = &comparison.source
            && let Some(other) = self.user.other_reading(field)
            && self.is_met(comparison, &other, meter)? != is_met
        {
            return Err(Failure::AmbiguousVersion);
        }
        let holds = is_met != comparison.is_negated;
        self.comparisons[id] = Some(holds);
        self.record(|| Step::Condition { id, value, holds });
        Ok(holds)
    }

    fn is_met(&self, comparison: &Comparison, value: &Value, meter: &mut Meter) -> Walked<'a, bool> {
        Ok(match &comparison.check {
            Check::Operator(operator) => {
                meter.charge(operator.steps(value, &comparison.target, comparison.target_bytes))?;
                operator.holds(value, &comparison.target)
            }
            Check::Listed(list) => {
                meter.charge(HASH_STEPS + LOOKUP_STEPS + operand::size_bytes(value))?;
                let entry = text(value).map(|id| STANDARD.encode(&Sha256::digest(&*id)[..6]));
                entry.and_then(|entry| (self.surroundings.id_list)(list, &entry)).unwrap_or_default()
            }
            Check::Matches { .. } => {
                let pattern = comparison.check.pattern().ok_or(Failure::Flaw(&Flaw::Pattern))?;
                meter.charge(operand::size_bytes(value))?;
                text(value).map_or(Ok(false), |text| pattern.is_match(&text, meter))?
            }
        })
    }

    fn value(&mut self, source: &'a Source, meter: &mut Meter) -> Walked<'a, Value> {
        Ok(match source {
            Source::User(field) => self.user.field(field).unwrap_or_default(),
            Source::Address(field) => match self.user.field(field) {
                None if field.is_country() => {
                    self.user.country().map_err(|UnknownCountry| Failure::UnknownCountry)?
                }
                own => own.unwrap_or_default(),
            },
            Source::UserAgent(field) => {
                meter.charge(LOOKUP_STEPS)?;
                self.user.field(field).unwrap_or_else(|| self.user.of_user_agent(field))
            }
            Source::Environment(field) => self.user.environment(field, &self.project.default_tier).clone(),
            Source::UnitId(id_type) => self.user.unit_id(id_type).clone(),
            Source::Bucket { salt, id_type } => (self.hash(&[salt], id_type, meter)? % 1_000).into(),
            Source::Now => self.surroundings.now_ms.into(),
            Source::TargetApp => self.project.app_id.clone(),
            Source::Group(None) => Value::Null,
            Source::Group(Some(experiment)) => self.spec(*experiment, meter)?.group_name.into(),
        })
    }

    /// From 0 to 9,999. `None` for a rule that takes all users or none.
    fn bucket(&self, spec: &Spec, rule: &Rule, meter: &mut Meter) -> Result<Option<u64>, Exceeded> {
        if rule.terms.pass_percentage == 0.0 || rule.terms.pass_percentage == 100.0 {
            return Ok(None);
        }
        Ok(Some(self.hash(&[&spec.facts.salt, &rule.terms.salt], &rule.terms.id_type, meter)? % 10_000))
    }

    /// SDKs hash a missing id as an empty one.
    fn hash(&self, salts: &[&str], id_type: &Field, meter: &mut Meter) -> Result<u64, Exceeded> {
        let id = self.user.unit_id(id_type);
        let bytes = operand::size_bytes(id) + salts.iter().map(|salt| salt.len()).sum::<usize>();
        meter.charge(HASH_STEPS + 8 * text_steps(bytes))?;
        let salted = salts.iter().fold(Sha256::new(), |hash, salt| hash.chain_update(salt).chain_update("."));
        let digest = salted.chain_update(&*text(id).unwrap_or_default()).finalize();
        Ok(u64::from_be_bytes(*digest.first_chunk().expect("SHA-256 has 32 bytes")))
    }

    fn record(&mut self, step: impl FnOnce() -> Step) {
        /// A step takes about 64 bytes. A longer walk is not explained.
        const MAX_STEPS: usize = 1 << 20;
        match &mut self.trace {
            Some(trace) if trace.len() < MAX_STEPS => trace.push(step()),
            trace => *trace = None,
        }
    }
}

impl Rule {
    fn takes(&self, bucket: Option<u64>) -> bool {
        let percentage = self.terms.pass_percentage;
        bucket.map_or(percentage == 100.0, |bucket| (bucket as f64) < percentage * 100.0)
    }
}

impl<'a> Evaluated<'a> {
    /// What a user gets if no rule applies.
    fn default_of(spec: &'a Spec) -> Self {
        let facts = &spec.facts;
        Self {
            value: Cow::Borrowed(&facts.default_value),
            is_passed: facts.default_value.get() == "true",
            rule_id: if facts.enabled { DEFAULT_RULE } else { "disabled" },
            id_type: &facts.id_type,
            group_name: None,
            is_experiment_group: false,
            is_active: facts.is_active,
            is_in_layer: facts.has_shared_params,
            explicit_parameters: facts.explicit_parameters.as_deref(),
            exposures: Vec::new(),
            undelegated_exposures: None,
            delegate: None,
            parameter_rule_ids: None,
        }
    }
}

/// Keeps the first exposure of each gate.
fn remove_repetitions(exposures: &mut Vec<Exposure<'_>>) {
    if exposures.len() > 1 {
        let mut seen = HashSet::with_capacity(exposures.len());
        exposures.retain(|exposure| seen.insert(exposure.gate));
    }
}
