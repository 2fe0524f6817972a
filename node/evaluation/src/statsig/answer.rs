//! Writes the flags of one user in the form of Statsig's `initialize`.

use std::collections::BTreeMap;

use meridian_flags::objects::Type;
use meridian_model::Targets;
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::device::Device;
use super::name::NameHash;
use super::project::{Parameter, Project, Spec, SpecId};
use super::user::{ResolvedUser, User, Visit};
use super::walk::{Evaluated, Exposure, Failure, Walk};
use crate::Budget;
use crate::budget::{Meter, text_steps};
use crate::explain::Surroundings;

/// The JSON of a flag beside its texts, and that of an exposure.
const FLAG_BYTES: usize = 256;
const EXPOSURE_BYTES: usize = 96;

pub struct Question<'a> {
    pub user: &'a User,
    pub device: &'a Device,
    pub visit: Visit<'a>,
    pub hash: NameHash,
    /// The applications of the client's key. `None` for all flags.
    pub targets: Option<&'a Targets>,
}

#[non_exhaustive]
pub struct Answer {
    /// The members of a JSON object, without its braces.
    pub members: Vec<u8>,
    /// The number of flags and parameters that it lacks because the engine could not evaluate them.
    pub left_out: usize,
}

/// A gate has only the first five members.
#[derive(Serialize)]
struct Flag<'a> {
    name: &'a str,
    rule_id: &'a str,
    id_type: &'a str,
    value: &'a RawValue,
    secondary_exposures: Vec<SecondaryExposure<'a>>,
    #[serde(flatten)]
    config: Option<Config<'a>>,
}

#[derive(Default, Serialize)]
struct Config<'a> {
    group: &'a str,
    is_device_based: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    passed: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    group_name: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    is_in_layer: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    explicit_parameters: Option<&'a [String]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    is_experiment_active: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    is_user_in_experiment: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    allocated_experiment_name: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    undelegated_secondary_exposures: Option<Vec<SecondaryExposure<'a>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    parameter_rule_ids: Option<&'a BTreeMap<String, &'a str>>,
}

#[derive(Serialize)]
struct SecondaryExposure<'a> {
    gate: &'a str,
    #[serde(rename = "gateValue")]
    value: &'static str,
    #[serde(rename = "ruleID")]
    rule_id: &'a str,
}

struct Writer<'a> {
    project: &'a Project,
    question: &'a Question<'a>,
}

pub(super) fn write(
    project: &Project,
    question: &Question<'_>,
    surroundings: &Surroundings<'_>,
    budget: &mut Budget,
) -> Answer {
    let writer = Writer { project, question };
    let mut walk =
        Walk::new(project, ResolvedUser::new(question.user, question.device, question.visit), surroundings);
    let shown: Vec<_> = project.specs.iter().enumerate().filter(|(_, spec)| writer.is_shown(spec)).collect();
    let stores = project.stores.iter().filter(|store| writer.is_own(store.targets.as_deref()));
    let hidden = stores.clone().flat_map(|store| &store.parameters).filter_map(|it| writer.hidden_source(it));
    budget.reserve_for(shown.len() + hidden.count());
    let mut left_out = shown.iter().filter(|(_, spec)| spec.of_type == Type::Bandit).count();
    let mut evaluate = |id| {
        let evaluated = budget.spend(|meter| {
            let evaluated = walk.spec(id, meter)?;
            writer.charge(&evaluated, meter).map(|()| evaluated)
        });
        left_out += usize::from(evaluated.is_err());
        evaluated.ok()
    };
    let mut json = Vec::with_capacity(FLAG_BYTES * shown.len());
    for (of_type, map) in
        [(Type::Gate, "feature_gates"), (Type::Config, "dynamic_configs"), (Type::Layer, "layer_configs")]
    {
        push_key(&mut json, map);
        json.push(b'{');
        for &(id, spec) in shown.iter().filter(|(_, spec)| spec.of_type == of_type) {
            if let Some(evaluated) = evaluate(id) {
                push_member(&mut json, spec.name.hashed(question.hash), &writer.flag(spec, &evaluated));
            }
        }
        json.push(b'}');
    }
    let stores = stores.map(|store| {
        let parameters = store.parameters.iter().filter_map(|parameter| {
            let written = match writer.hidden_source(parameter) {
                Some(id) => static_parameter(parameter, &project.specs[id], &evaluate(id)?)?,
                None => writer.parameter(parameter),
            };
            Some((&parameter.name, written))
        });
        (store.name.hashed(question.hash), parameters.collect::<BTreeMap<_, _>>())
    });
    push_member(&mut json, "param_stores", &stores.collect::<BTreeMap<_, _>>());
    push_member(&mut json, "hash_used", &question.hash);
    Answer { members: json, left_out }
}

/// A parameter with the value that its source gives. `None` if the source has no such value of the parameter's type.
fn static_parameter(parameter: &Parameter, source: &Spec, evaluated: &Evaluated<'_>) -> Option<Value> {
    let members = &parameter.members;
    let value = if source.of_type == Type::Gate {
        members.get(if evaluated.is_passed { "pass_value" } else { "fail_value" })?.clone()
    } else {
        let values: BTreeMap<String, &RawValue> = serde_json::from_str(evaluated.value.get()).ok()?;
        serde_json::from_str(values.get(members.get("param_name")?.as_str()?)?.get()).ok()?
    };
    // Clients do not check the type of a static value.
    let of_type = match value {
        Value::Null => return None,
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    (members.get("param_type")? == of_type)
        .then(|| json!({"name": parameter.name, "ref_type": "static", "param_type": of_type, "value": value}))
}

fn push_key(json: &mut Vec<u8>, key: &str) {
    if json.last().is_some_and(|last| *last != b'{') {
        json.push(b',');
    }
    serde_json::to_writer(&mut *json, key).expect("a text is written to memory");
    json.push(b':');
}

fn push_member(json: &mut Vec<u8>, key: &str, value: &impl Serialize) {
    push_key(json, key);
    serde_json::to_writer(json, value).expect("answers have only texts as keys");
}

impl<'a> Writer<'a> {
    fn is_own(&self, targets: Option<&[String]>) -> bool {
        self.question.targets.is_none_or(|own| targets.unwrap_or_default().iter().any(|it| own.contains(it)))
    }

    fn is_shown(&self, spec: &Spec) -> bool {
        spec.is_flag() && self.is_own(spec.facts.targets.as_deref())
    }

    /// The spec that a parameter reads, if the client cannot look it up in the answer.
    fn hidden_source(&self, parameter: &Parameter) -> Option<SpecId> {
        parameter.reference.as_ref()?.spec.filter(|id| !self.is_shown(&self.project.specs[*id]))
    }

    /// An answer never names a flag of another target. It may name a holdout or a gate that belongs to no target.
    fn may_name(&self, id: SpecId) -> bool {
        let targets = self.project.specs[id].facts.targets.as_deref();
        targets.is_none_or(<[String]>::is_empty) || self.is_own(targets)
    }

    /// A byte of the answer costs a step, because many layers can repeat one experiment's value.
    fn charge(&self, evaluated: &Evaluated<'_>, meter: &mut Meter) -> Result<(), Failure<'a>> {
        let exposures = evaluated.exposures.iter().chain(evaluated.undelegated_exposures.iter().flatten());
        let name_bytes = |it: &Exposure<'_>| self.project.specs[it.gate].name.plain.len() + it.rule_id.len();
        let exposure_bytes: usize = exposures.map(|it| EXPOSURE_BYTES + name_bytes(it)).sum();
        let parameters = evaluated.explicit_parameters.unwrap_or_default().iter();
        let text_bytes = parameters.map(|name| name.len() + 3).sum::<usize>()
            + 2 * evaluated.rule_id.len()
            + evaluated.group_name.map_or(0, str::len);
        Ok(meter
            .charge(text_steps(FLAG_BYTES) + exposure_bytes + text_bytes + evaluated.value.get().len())?)
    }

    fn flag<'f>(&'f self, spec: &'f Spec, evaluated: &'f Evaluated<'f>) -> Flag<'f> {
        let is_gate = spec.of_type == Type::Gate;
        Flag {
            name: spec.name.hashed(self.question.hash),
            rule_id: evaluated.rule_id,
            id_type: evaluated.id_type,
            value: match (is_gate, evaluated.is_passed) {
                (true, true) => RawValue::TRUE,
                (true, false) => RawValue::FALSE,
                (false, _) => &evaluated.value,
            },
            secondary_exposures: self.exposures(&evaluated.exposures),
            config: (!is_gate).then(|| self.config(spec, evaluated)),
        }
    }

    fn config<'f>(&'f self, spec: &Spec, evaluated: &'f Evaluated<'f>) -> Config<'f> {
        let is_layer = spec.of_type == Type::Layer;
        let is_experiment =
            if is_layer { evaluated.delegate.is_some() } else { spec.facts.entity == "experiment" };
        let common = Config {
            group: evaluated.rule_id,
            is_device_based: matches!(evaluated.id_type, "stableID" | "stableid"),
            is_experiment_active: is_experiment.then(|| evaluated.is_active.unwrap_or_default()),
            is_user_in_experiment: is_experiment.then_some(evaluated.is_experiment_group),
            ..Config::default()
        };
        if is_layer {
            let delegate = evaluated.delegate.filter(|id| self.may_name(*id));
            let undelegated = evaluated.undelegated_exposures.as_ref().unwrap_or(&evaluated.exposures);
            Config {
                group_name: evaluated.group_name,
                explicit_parameters: Some(evaluated.explicit_parameters.unwrap_or_default()),
                allocated_experiment_name: delegate.map(|id| self.name(id)),
                undelegated_secondary_exposures: Some(self.exposures(undelegated)),
                parameter_rule_ids: evaluated.parameter_rule_ids.as_ref(),
                ..common
            }
        } else if spec.facts.entity == "dynamic_config" {
            Config { passed: Some(evaluated.is_passed), ..common }
        } else {
            Config {
                group_name: evaluated.group_name,
                is_in_layer: evaluated.is_in_layer.filter(|is_in_layer| *is_in_layer),
                explicit_parameters: evaluated.explicit_parameters,
                ..common
            }
        }
    }

    fn exposures<'f>(&'f self, exposures: &[Exposure<'f>]) -> Vec<SecondaryExposure<'f>> {
        let named = exposures.iter().filter(|it| self.may_name(it.gate));
        let written = named.map(|it| SecondaryExposure {
            gate: self.name(it.gate),
            value: if it.is_on { "true" } else { "false" },
            rule_id: it.rule_id,
        });
        written.collect()
    }

    fn name(&self, id: SpecId) -> &'a str {
        self.project.specs[id].name.hashed(self.question.hash)
    }

    fn parameter(&self, parameter: &Parameter) -> Value {
        let mut members = parameter.members.clone();
        members.insert("name".to_owned(), parameter.name.clone().into());
        if let Some(reference) = &parameter.reference {
            members.insert(reference.member.to_owned(), reference.name.hashed(self.question.hash).into());
        }
        members.into()
    }
}
