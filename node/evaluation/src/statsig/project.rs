//! The part of a Statsig project that one gate, config or layer can reach.

use std::collections::HashMap;

use meridian_flags::objects::{Id, Index, Object, Type};
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::compare;
use crate::Unreadable;
use crate::budget::{Exceeded, Meter, text_steps};
use crate::pattern::{Pattern, Source};
use crate::trial::Kind;
use crate::trial::judge::{MAX_PATTERN_BYTES, MAX_PATTERNS, Unknown, short};
use crate::trial::user::Attributes;

pub(super) const USER_ID: &str = "userID";

/// The members of a user. Server Core also finds them in any letter case, and with an underscore.
const MEMBERS: [&str; 7] = [USER_ID, "appVersion", "country", "email", "ip", "locale", "userAgent"];

/// Keeps the patterns of a trial within the memory that an engine has for its own.
const MAX_COMPILED_PATTERN_BYTES: usize = 2 << 20;

pub(crate) struct Project {
    pub(super) subject: Id,
    pub(super) specs: HashMap<Id, Result<Spec, Unknown>>,
    pub(super) conditions: HashMap<String, Condition>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Spec {
    #[serde(skip)]
    pub(super) is_gate: bool,
    /// The size of its JSON.
    #[serde(skip)]
    pub(super) source_bytes: usize,
    pub(super) enabled: bool,
    pub(super) salt: String,
    pub(super) default_value: Value,
    pub(super) rules: Vec<Rule>,
    entity: Option<String>,
    #[serde(rename = "meridianStop")]
    stop_record: Option<serde::de::IgnoredAny>,
}

impl Spec {
    /// Nodes serve such a spec without its holdouts and overrides.
    pub(super) fn is_forced(&self) -> bool {
        !self.enabled && self.stop_record.is_some()
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Rule {
    pub(super) id: String,
    pub(super) salt: Option<String>,
    pub(super) id_type: Option<String>,
    pub(super) conditions: Vec<String>,
    pub(super) pass_percentage: f64,
    pub(super) return_value: Value,
    pub(super) group_name: Option<String>,
    pub(super) config_delegate: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Condition {
    #[serde(rename = "type")]
    pub(super) of_type: String,
    operator: Option<String>,
    field: Option<String>,
    pub(super) id_type: Option<String>,
    pub(super) target_value: Value,
    pub(super) additional_values: Value,
    /// What it reads from the user.
    #[serde(skip)]
    pub(super) attribute: Option<String>,
    /// `None` if the pattern is too costly, or has syntax that not all SDKs know.
    #[serde(skip)]
    pub(super) pattern: Option<Pattern>,
    /// The size of its JSON.
    #[serde(skip)]
    pub(super) source_bytes: usize,
}

#[derive(Deserialize)]
struct Published<'a> {
    #[serde(borrow)]
    condition_map: Option<HashMap<String, &'a RawValue>>,
    #[serde(borrow)]
    overrides: Option<HashMap<String, &'a RawValue>>,
}

impl Project {
    pub(crate) fn new(
        index: &Index,
        subject: &Object,
        attributes: &mut Attributes,
    ) -> Result<Self, Unreadable> {
        let published: Published<'_> = serde_json::from_slice(index.document())?;
        let mut unread = published.condition_map.unwrap_or_default();
        let overrides = published.overrides.unwrap_or_default();
        let mut project =
            Self { subject: subject.id.clone(), specs: HashMap::new(), conditions: HashMap::new() };
        let mut wanted = vec![subject.id.clone()];
        let mut patterns = 0;
        while let Some(id) = wanted.pop() {
            let Some(object) = index.get(&id).filter(|_| !project.specs.contains_key(&id)) else { continue };
            if object.of_type == Type::Rest {
                project
                    .specs
                    .insert(id, Err(Unknown("a rule names an object whose name is too long".to_owned())));
                continue;
            }
            let is_gate = object.of_type == Type::Gate;
            let source = index.source(object);
            let spec = Spec { is_gate, source_bytes: source.len(), ..serde_json::from_str(source)? };
            for rule in &spec.rules {
                wanted.extend(rule.config_delegate.as_deref().map(|name| Type::Config.id(name)));
                if rule.pass_percentage != 0.0 && rule.pass_percentage != 100.0 {
                    attributes.add(&id_attribute(rule.id_type.as_deref()), Some(Kind::Id));
                }
                for (key, text) in rule.conditions.iter().filter_map(|key| unread.remove_entry(key)) {
                    let mut condition: Condition = serde_json::from_str(text.get())?;
                    condition.source_bytes = text.get().len();
                    if condition.of_type.ends_with("_gate") {
                        wanted.extend(condition.target_value.as_str().map(|name| Type::Gate.id(name)));
                    }
                    condition.prepare(attributes, &mut patterns);
                    project.conditions.insert(key, condition);
                }
            }
            let name = object.name();
            let unclear = if overrides.contains_key(name) && !spec.is_forced() {
                Some("an override")
            } else {
                index.get(&Type::Bandit.id(name)).filter(|_| !is_gate).map(|_| "a bandit")
            };
            let unclear =
                unclear.map(|it| Unknown(format!("{} has {it}, which a node does not try", short(&id))));
            project.specs.insert(id, unclear.map_or(Ok(spec), Err));
        }
        Ok(project)
    }

    /// Whether the rule asks for a holdout. It must agree with what nodes serve of a disabled spec.
    pub(super) fn is_holdout(&self, rule: &Rule, meter: &mut Meter) -> Result<bool, Exceeded> {
        let conditions = rule.conditions.iter().filter_map(|key| self.conditions.get(key));
        meter.charge(conditions.clone().map(|condition| text_steps(condition.source_bytes)).sum())?;
        let gates =
            conditions.filter(|it| it.of_type == "pass_gate").filter_map(|it| it.target_value.as_str());
        Ok(gates.filter_map(|name| self.specs.get(&Type::Gate.id(name))).any(|gate| match gate {
            Ok(gate) => gate.entity.as_deref() == Some("holdout"),
            // Trying the rule then tells why the gate is unclear.
            Err(_) => true,
        }))
    }
}

impl Condition {
    pub(super) fn operator(&self) -> &str {
        self.operator.as_deref().unwrap_or_default()
    }

    /// The attribute from which SDKs look up a missing one.
    pub(super) fn source(&self) -> Option<&'static str> {
        match &*self.of_type {
            "ip_based" => Some("ip"),
            "ua_based" => Some("userAgent"),
            _ => None,
        }
    }

    /// Whether it names a member of the user in a way that the legacy SDK for Node does not find.
    pub(super) fn has_rare_spelling(&self) -> bool {
        let field = self.field.as_deref().filter(|_| self.of_type != "unit_id").unwrap_or_default();
        member(field).is_some_and(|member| member != field && member != field.to_lowercase())
    }

    fn prepare(&mut self, attributes: &mut Attributes, patterns: &mut usize) {
        let field = self.field.as_deref().unwrap_or_default();
        let id = id_attribute(self.id_type.as_deref());
        self.attribute = match &*self.of_type {
            "user_field" | "ip_based" | "ua_based" => Some(member(field).unwrap_or(field).to_owned()),
            "environment_field" => Some(format!("environment.{field}")),
            "unit_id" => Some(id),
            "user_bucket" => return attributes.add(&id, Some(Kind::Id)),
            _ => None,
        };
        if let Some(name) = &self.attribute {
            let kind = match member(name) {
                _ if self.of_type == "unit_id" || name == USER_ID => Some(Kind::Id),
                // These are texts in every SDK.
                Some(_) if !self.operator().starts_with("version_") => Some(Kind::Text),
                _ => compare::kind(self),
            };
            attributes.add(name, kind);
            attributes.sources.extend(self.source());
        }
        if self.operator() == "str_matches" && *patterns < MAX_PATTERNS {
            *patterns += 1;
            let pattern =
                self.target_value.as_str().filter(|it| it.len() <= MAX_PATTERN_BYTES && is_portable(it));
            let source = pattern.map(|text| Source { text: text.to_owned(), ignores_case: false });
            let fits =
                |source: &Source| source.compiled_bytes().is_ok_and(|it| it <= MAX_COMPILED_PATTERN_BYTES);
            self.pattern = source.filter(fits).and_then(|source| source.compile().ok());
        }
    }
}

pub(super) fn id_attribute(id_type: Option<&str>) -> String {
    match id_type {
        Some(id_type) if !id_type.eq_ignore_ascii_case(USER_ID) => format!("customIDs.{id_type}"),
        _ => USER_ID.to_owned(),
    }
}

fn member(field: &str) -> Option<&'static str> {
    let field = field.to_lowercase();
    let is_split = ["user_id", "app_version", "user_agent"].contains(&&*field);
    let field = if is_split { field.replace('_', "") } else { field };
    MEMBERS.into_iter().find(|member| member.eq_ignore_ascii_case(&field))
}

/// JavaScript and Python read these parts of Rust's syntax differently, or not at all.
fn is_portable(pattern: &str) -> bool {
    let parts = ["(?", "[[", "&&", r"\p", r"\P", r"\A", r"\z", r"\x{", r"\u{", r"\<", r"\>"];
    let pattern = pattern.replace("(?:", "(");
    !parts.iter().any(|part| pattern.contains(part))
}
