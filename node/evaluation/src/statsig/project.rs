//! A compiled project, in which names have become indexes.
//!
//! It has what nodes serve to SDKs: a disabled spec keeps only the rules that ask a holdout, and a forced stop
//! keeps no rule and no override.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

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
use crate::memo::Memo;

pub(super) type SpecId = usize;
pub(super) type ConditionId = usize;

#[derive(Default)]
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
    /// For the next version of the document.
    unlinked: Memo<Arc<UnlinkedSpec>>,
}

pub(super) struct Spec {
    pub(super) of_type: Type,
    pub(super) name: Arc<Name>,
    pub(super) facts: Arc<Facts>,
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

/// What follows from a spec's own text.
struct UnlinkedSpec {
    name: Arc<Name>,
    facts: Arc<Facts>,
    rules: Vec<Arc<Terms>>,
}

pub(super) struct Rule {
    /// Its place in the document, from 0.
    pub(super) index: usize,
    pub(super) terms: Arc<Terms>,
    pub(super) conditions: Vec<ConditionId>,
    /// The experiment that decides for the rule's users.
    pub(super) delegate: Option<SpecId>,
}

/// What follows from a rule's own text.
pub(super) struct Terms {
    pub(super) id: String,
    pub(super) salt: String,
    pub(super) id_type: Field,
    pub(super) pass_percentage: f64,
    pub(super) value: Box<RawValue>,
    pub(super) group_name: Option<String>,
    pub(super) is_experiment_group: bool,
    condition_keys: Vec<String>,
    delegate_name: Option<String>,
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
struct Published<'a> {
    #[serde(borrow)]
    feature_gates: BTreeMap<String, &'a RawValue>,
    #[serde(borrow)]
    dynamic_configs: BTreeMap<String, &'a RawValue>,
    #[serde(borrow)]
    layer_configs: BTreeMap<String, &'a RawValue>,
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
        Self::default().edited(document)
    }

    /// Equals a new project of another document, and reads only the specs that differ. It links all of them again.
    pub(super) fn edited(&self, document: &[u8]) -> Result<Self, Unreadable> {
        let published: Published<'_> = serde_json::from_slice(document)?;
        let mut unlinked = Memo::default();
        let mut listed = Vec::new();
        for (of_type, map) in [
            (Type::Gate, published.feature_gates),
            (Type::Config, published.dynamic_configs),
            (Type::Layer, published.layer_configs),
        ] {
            for (name, source) in map {
                let read = || serde_json::from_str(source.get()).map(|facts| UnlinkedSpec::new(&name, facts));
                listed.push((of_type, unlinked.try_get(&self.unlinked, (&name, source.get()), read)?));
            }
        }
        for (name, bandit) in published.cmab_configs.unwrap_or_default() {
            let facts = Facts { enabled: true, targets: bandit.targets, ..Facts::default() };
            listed.push((Type::Bandit, UnlinkedSpec::new(&name, facts)));
        }
        let specs = listed.iter().map(|(of_type, spec)| Spec {
            of_type: *of_type,
            name: spec.name.clone(),
            facts: spec.facts.clone(),
            rules: Vec::new(),
            overrides: Vec::new(),
            flaw: (*of_type == Type::Bandit).then_some(Flaw::Bandit),
        });
        let mut specs: Vec<_> = specs.collect();

        let mut linker = Linker::new(Names::of(&specs), published.condition_map);
        let published_override_rules = published.override_rules.unwrap_or_default();
        let override_rule_ids: HashMap<String, usize> =
            published_override_rules.keys().cloned().zip(0..).collect();
        let override_rules = linker.rules(published_override_rules.into_values().map(Terms::new));
        let published_overrides = published.overrides.unwrap_or_default();
        let mut compiled = Vec::new();
        for (spec, (_, own)) in specs.iter().zip(&listed) {
            let mut rules = linker.rules(own.rules.iter().cloned());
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
            unlinked,
        };
        project.order = flaw::check_depths(&mut project);
        Ok(project)
    }

    /// An estimate. A short item of a list takes about 16 times its text.
    pub(super) fn memory_bytes(&self, document_bytes: usize) -> usize {
        4 * document_bytes + self.conditions.iter().map(Condition::memory_bytes).sum::<usize>()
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

impl UnlinkedSpec {
    fn new(name: &str, mut facts: Facts) -> Arc<Self> {
        let rules = std::mem::take(&mut facts.rules).into_iter().map(Terms::new).collect();
        Arc::new(Self { name: Arc::new(Name::new(name)), facts: Arc::new(facts), rules })
    }
}

impl Terms {
    fn new(rule: PublishedRule) -> Arc<Self> {
        Arc::new(Self {
            salt: rule.salt.unwrap_or_else(|| rule.id.clone()),
            id: rule.id,
            id_type: Field::of_id_type(rule.id_type),
            pass_percentage: rule.pass_percentage,
            value: rule.return_value,
            group_name: rule.group_name,
            is_experiment_group: rule.is_experiment_group.unwrap_or_default(),
            condition_keys: rule.conditions,
            delegate_name: rule.config_delegate,
        })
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

    fn rules(&mut self, unlinked: impl Iterator<Item = Arc<Terms>>) -> Vec<Rule> {
        let rule = |(index, terms): (usize, Arc<Terms>)| Rule {
            index,
            conditions: terms.condition_keys.iter().map(|key| self.condition(key)).collect(),
            delegate: terms.delegate_name.as_deref().and_then(|name| self.names.config(name)),
            terms,
        };
        unlinked.enumerate().map(rule).collect()
    }

    fn condition(&mut self, key: &str) -> ConditionId {
        if let Some(id) = self.condition_ids.get(key) {
            return *id;
        }
        let id = self.conditions.len();
        self.conditions
            .push(Condition { key: key.to_owned(), test: Test::Flawed(Flaw::MissingCondition(short(key))) });
        self.condition_ids.insert(key.to_owned(), id);
        id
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
