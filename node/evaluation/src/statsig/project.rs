//! A compiled project, in which names have become indexes.
//!
//! It has what nodes serve to SDKs: a disabled spec keeps only the rules that ask a holdout, and a forced stop
//! keeps no rule and no override.

use std::collections::{BTreeMap, HashMap};

use meridian_flags::objects::Type;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use super::condition::{self, Condition, Test};
use super::flaw::{self, Flaw};
use super::name::Name;
use super::user::Field;
use crate::Unreadable;
use crate::explain::judge::short;

pub(super) type SpecId = usize;
pub(super) type ConditionId = usize;

pub(super) struct Project {
    /// Gates, configs, layers and bandits, each sorted by name.
    pub(super) specs: Vec<Spec>,
    /// The specs without a cycle, each after its dependencies.
    pub(super) order: Vec<SpecId>,
    pub(super) conditions: Vec<Condition>,
    pub(super) override_rules: Vec<Rule>,
    pub(super) stores: Vec<Store>,
    /// The tier of a user who names none.
    pub(super) default_tier: Value,
    pub(super) app_id: Value,
}

pub(super) struct Spec {
    pub(super) of_type: Type,
    pub(super) name: Name,
    pub(super) facts: Facts,
    pub(super) rules: Vec<Rule>,
    pub(super) overrides: Vec<Override>,
    /// Holds for every user.
    pub(super) flaw: Option<Flaw>,
}

/// The members of a spec that need no compiling.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Facts {
    pub(super) entity: String,
    pub(super) enabled: bool,
    pub(super) salt: String,
    pub(super) id_type: String,
    pub(super) default_value: Box<RawValue>,
    pub(super) explicit_parameters: Option<Vec<String>>,
    pub(super) has_shared_params: Option<bool>,
    pub(super) is_active: Option<bool>,
    pub(super) use_new_layer_eval: Option<bool>,
    #[serde(rename = "targetAppIDs")]
    pub(super) targets: Option<Vec<String>>,
    #[serde(rename = "meridianStop")]
    stop_record: Option<IgnoredAny>,
    /// Empty once the spec is compiled.
    rules: Vec<PublishedRule>,
}

pub(super) struct Rule {
    /// Its place in the document, from 0.
    pub(super) index: usize,
    pub(super) id: String,
    pub(super) salt: String,
    pub(super) id_type: Field,
    pub(super) conditions: Vec<ConditionId>,
    pub(super) pass_percentage: f64,
    pub(super) value: Box<RawValue>,
    pub(super) group_name: Option<String>,
    pub(super) is_experiment_group: bool,
    /// The experiment that decides for the rule's users.
    pub(super) delegate: Option<SpecId>,
}

/// Gives some users another spec, as a release pipeline does.
pub(super) struct Override {
    pub(super) replacement: SpecId,
    /// An index into [`Project::override_rules`].
    pub(super) rule: usize,
    pub(super) start_ms: i64,
}

/// A parameter store. Its parameters name other flags, which the client looks up.
pub(super) struct Store {
    pub(super) name: Name,
    pub(super) targets: Option<Vec<String>>,
    pub(super) parameters: Vec<Parameter>,
}

pub(super) struct Parameter {
    pub(super) name: String,
    pub(super) members: Map<String, Value>,
    pub(super) reference: Option<Reference>,
}

pub(super) struct Reference {
    /// The member that has the name.
    pub(super) member: &'static str,
    pub(super) name: Name,
    pub(super) spec: Option<SpecId>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Published {
    feature_gates: BTreeMap<String, Facts>,
    dynamic_configs: BTreeMap<String, Facts>,
    layer_configs: BTreeMap<String, Facts>,
    cmab_configs: Option<BTreeMap<String, PublishedBandit>>,
    condition_map: BTreeMap<String, condition::Published>,
    overrides: Option<HashMap<String, Vec<PublishedOverride>>>,
    override_rules: Option<BTreeMap<String, PublishedRule>>,
    param_stores: Option<BTreeMap<String, PublishedStore>>,
    default_environment: Value,
    app_id: Value,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct PublishedRule {
    id: String,
    salt: Option<String>,
    id_type: Option<String>,
    conditions: Vec<String>,
    pass_percentage: f64,
    return_value: Box<RawValue>,
    group_name: Option<String>,
    is_experiment_group: Option<bool>,
    config_delegate: Option<String>,
}

#[derive(Deserialize)]
struct PublishedBandit {
    #[serde(rename = "targetAppIDs")]
    targets: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct PublishedOverride {
    new_config_name: String,
    rules: Vec<PublishedStage>,
}

#[derive(Deserialize)]
struct PublishedStage {
    rule_name: String,
    start_time: Option<i64>,
}

#[derive(Deserialize)]
struct PublishedStore {
    parameters: BTreeMap<String, Map<String, Value>>,
    #[serde(rename = "targetAppIDs")]
    targets: Option<Vec<String>>,
}

/// Finds specs by name.
pub(super) struct Names<'a>(HashMap<(Type, &'a str), SpecId>);

/// Compiles rules.
struct Linker<'a> {
    names: Names<'a>,
    conditions: Vec<Condition>,
    condition_ids: HashMap<String, ConditionId>,
}

impl Project {
    pub(super) fn new(document: &[u8]) -> Result<Self, Unreadable> {
        let published: Published = serde_json::from_slice(document)?;
        let bandits = published.cmab_configs.unwrap_or_default().into_iter();
        let bandits = bandits
            .map(|(name, it)| (name, Facts { enabled: true, targets: it.targets, ..Facts::default() }));
        let mut specs = Vec::new();
        let mut published_rules = Vec::new();
        for (of_type, map) in [
            (Type::Gate, published.feature_gates),
            (Type::Config, published.dynamic_configs),
            (Type::Layer, published.layer_configs),
            (Type::Bandit, bandits.collect()),
        ] {
            for (name, mut facts) in map {
                published_rules.push(std::mem::take(&mut facts.rules));
                let flaw = (of_type == Type::Bandit).then_some(Flaw::Bandit);
                let name = Name::new(&name);
                specs.push(Spec { of_type, name, facts, rules: Vec::new(), overrides: Vec::new(), flaw });
            }
        }

        let mut linker = Linker::new(Names::of(&specs), published.condition_map);
        let published_override_rules = published.override_rules.unwrap_or_default();
        let override_rule_ids: HashMap<String, usize> =
            published_override_rules.keys().cloned().zip(0..).collect();
        let override_rules = linker.rules(published_override_rules.into_values());
        let published_overrides = published.overrides.unwrap_or_default();
        let mut compiled = Vec::new();
        for (spec, rules) in specs.iter().zip(published_rules) {
            let mut rules = linker.rules(rules);
            rules.retain(|rule| spec.facts.enabled || !spec.is_forced() && linker.asks_holdout(rule, &specs));
            let overrides = if spec.is_forced() { None } else { published_overrides.get(&*spec.name.plain) };
            let overrides = overrides.into_iter().flatten();
            let overrides = overrides.flat_map(|it| it.link(spec.of_type, &linker.names, &override_rule_ids));
            compiled.push((rules, overrides.collect()));
        }
        let stores = published.param_stores.unwrap_or_default().into_iter();
        let stores = stores.map(|(name, store)| store.link(&name, &linker.names)).collect();
        let mut conditions = linker.conditions;
        for (spec, (rules, overrides)) in specs.iter_mut().zip(compiled) {
            spec.rules = rules;
            spec.overrides = overrides;
        }

        flaw::check_patterns(&mut conditions);
        let mut project = Self {
            specs,
            order: Vec::new(),
            conditions,
            override_rules,
            stores,
            default_tier: published.default_environment,
            app_id: published.app_id,
        };
        project.order = flaw::check_depths(&mut project);
        Ok(project)
    }

    /// The conditions of a spec's rules and overrides, with repetitions.
    pub(super) fn conditions_of(&self, id: SpecId) -> impl Iterator<Item = &Condition> {
        let spec = &self.specs[id];
        let rules = spec.overrides.iter().map(|it| &self.override_rules[it.rule]).chain(&spec.rules);
        rules.flat_map(|rule| &rule.conditions).map(|id| &self.conditions[*id])
    }

    /// The specs that this one may ask, with repetitions.
    pub(super) fn dependencies(&self, id: SpecId) -> impl Iterator<Item = SpecId> {
        let spec = &self.specs[id];
        let asked = self.conditions_of(id).filter_map(Condition::dependency);
        let delegates = spec.rules.iter().filter_map(|rule| rule.delegate);
        asked.chain(delegates).chain(spec.overrides.iter().map(|it| it.replacement))
    }
}

impl Spec {
    fn is_forced(&self) -> bool {
        !self.facts.enabled && self.facts.stop_record.is_some()
    }

    /// Clients get no segment and no holdout.
    pub(super) fn is_flag(&self) -> bool {
        !matches!(&*self.facts.entity, "segment" | "holdout")
    }

    pub(super) fn id(&self) -> meridian_flags::objects::Id {
        self.of_type.id(&self.name.plain)
    }
}

impl<'a> Names<'a> {
    fn of(specs: &'a [Spec]) -> Self {
        // A bandit takes the place of a config with its name.
        let key = |spec: &'a Spec| match spec.of_type {
            Type::Bandit => (Type::Config, &*spec.name.plain),
            other => (other, &*spec.name.plain),
        };
        Self(specs.iter().map(key).zip(0..).collect())
    }

    fn find(&self, of_type: Type, name: &str) -> Option<SpecId> {
        self.0.get(&(of_type, name)).copied()
    }

    pub(super) fn gate(&self, name: &str) -> Option<SpecId> {
        self.find(Type::Gate, name)
    }

    pub(super) fn config(&self, name: &str) -> Option<SpecId> {
        self.find(Type::Config, name)
    }
}

impl<'a> Linker<'a> {
    fn new(names: Names<'a>, published: BTreeMap<String, condition::Published>) -> Self {
        let condition_ids = published.keys().cloned().zip(0..).collect();
        let conditions = published.into_iter().map(|(key, it)| Condition::new(key, it, &names)).collect();
        Self { names, conditions, condition_ids }
    }

    fn rules(&mut self, published: impl IntoIterator<Item = PublishedRule>) -> Vec<Rule> {
        let rule = |(index, rule): (usize, PublishedRule)| Rule {
            index,
            salt: rule.salt.unwrap_or_else(|| rule.id.clone()),
            id: rule.id,
            id_type: Field::of_id_type(rule.id_type),
            conditions: rule.conditions.into_iter().map(|key| self.condition(key)).collect(),
            pass_percentage: rule.pass_percentage,
            value: rule.return_value,
            group_name: rule.group_name,
            is_experiment_group: rule.is_experiment_group.unwrap_or_default(),
            delegate: rule.config_delegate.and_then(|name| self.names.config(&name)),
        };
        published.into_iter().enumerate().map(rule).collect()
    }

    fn condition(&mut self, key: String) -> ConditionId {
        *self.condition_ids.entry(key).or_insert_with_key(|key| {
            let test = Test::Flawed(Flaw::MissingCondition(short(key)));
            self.conditions.push(Condition { key: key.clone(), test });
            self.conditions.len() - 1
        })
    }

    fn asks_holdout(&self, rule: &Rule, specs: &[Spec]) -> bool {
        rule.conditions.iter().any(|id| match self.conditions[*id].test {
            Test::Gate { gate: Some(gate), is_wanted: true, .. } => specs[gate].facts.entity == "holdout",
            _ => false,
        })
    }
}

impl PublishedOverride {
    /// SDKs skip a stage whose rule or replacement does not exist.
    fn link(&self, of_type: Type, names: &Names<'_>, rule_ids: &HashMap<String, usize>) -> Vec<Override> {
        let replacement = names.find(of_type, &self.new_config_name);
        let link = |stage: &PublishedStage| {
            let rule = *rule_ids.get(&stage.rule_name)?;
            Some(Override { replacement: replacement?, rule, start_ms: stage.start_time.unwrap_or_default() })
        };
        self.rules.iter().filter_map(link).collect()
    }
}

impl PublishedStore {
    fn link(self, name: &str, names: &Names<'_>) -> Store {
        const REFERENCES: [(&str, Type); 4] = [
            ("gate_name", Type::Gate),
            ("config_name", Type::Config),
            ("experiment_name", Type::Config),
            ("layer_name", Type::Layer),
        ];
        let parameter = |(name, members): (String, Map<String, Value>)| {
            let reference = REFERENCES.into_iter().find_map(|(member, of_type)| {
                let name = members.get(member)?.as_str()?;
                Some(Reference { member, name: Name::new(name), spec: names.find(of_type, name) })
            });
            Parameter { name, members, reference }
        };
        let parameters = self.parameters.into_iter().map(parameter).collect();
        Store { name: Name::new(name), targets: self.targets, parameters }
    }
}
