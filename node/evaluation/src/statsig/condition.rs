//! A compiled condition: where its value comes from, and how it is tested.

use std::sync::OnceLock;

use serde::Deserialize;
use serde_json::Value;

use super::flaw::Flaw;
use super::operand::{self, Target};
use super::operator::{self, Operator};
use super::project::{Names, SpecId};
use super::user::Field;
use crate::explain::judge::short;
use crate::pattern::{Pattern, Source as PatternSource};

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Published {
    #[serde(rename = "type")]
    pub(super) of_type: String,
    operator: Option<String>,
    field: Option<String>,
    id_type: Option<String>,
    pub(super) target_value: Value,
    additional_values: Value,
}

pub(super) struct Condition {
    /// Its key in `condition_map`.
    pub(super) key: String,
    pub(super) test: Test,
}

pub(super) enum Test {
    Everyone,
    /// A gate that does not exist is off.
    Gate {
        name: String,
        gate: Option<SpecId>,
        is_wanted: bool,
    },
    Value(Box<Comparison>),
    Flawed(Flaw),
}

pub(super) struct Comparison {
    pub(super) source: Source,
    pub(super) check: Check,
    pub(super) is_negated: bool,
    /// As the document names it.
    pub(super) operator: String,
    pub(super) target: Target,
    pub(super) target_bytes: usize,
}

pub(super) enum Source {
    User(Field),
    /// The user's own field if there is one, and otherwise what the address says.
    Address(Field),
    /// The user's own field if there is one, and otherwise what the user agent says.
    UserAgent(Field),
    Environment(Field),
    UnitId(Field),
    Bucket {
        salt: String,
        id_type: Field,
    },
    Now,
    TargetApp,
    /// The name of the user's group. An experiment that does not exist has none.
    Group(Option<SpecId>),
}

pub(super) enum Check {
    Operator(Operator),
    Listed(String),
    /// Compiled at its first use, because a review and an explanation need few of a project's patterns.
    Matches {
        source: PatternSource,
        compiled: OnceLock<Option<Pattern>>,
    },
}

impl Condition {
    pub(super) fn new(key: String, published: Published, names: &Names<'_>) -> Self {
        Self { key, test: Test::new(published, names).unwrap_or_else(Test::Flawed) }
    }

    pub(super) fn comparison(&self) -> Option<&Comparison> {
        if let Test::Value(comparison) = &self.test { Some(comparison) } else { None }
    }

    /// The gate or the experiment that it asks.
    pub(super) fn dependency(&self) -> Option<SpecId> {
        match (&self.test, self.comparison().map(|it| &it.source)) {
            (Test::Gate { gate: spec, .. }, _) | (_, Some(Source::Group(spec))) => *spec,
            _ => None,
        }
    }

    pub(super) fn list(&self) -> Option<&str> {
        if let Check::Listed(name) = &self.comparison()?.check { Some(name) } else { None }
    }

    pub(super) fn pattern_source(&self) -> Option<&PatternSource> {
        if let Check::Matches { source, .. } = &self.comparison()?.check { Some(source) } else { None }
    }

    pub(super) fn reads_user_agent(&self) -> bool {
        self.comparison().is_some_and(|it| matches!(it.source, Source::UserAgent(_)))
    }

    pub(super) fn reads_country(&self) -> bool {
        self.comparison().is_some_and(|it| matches!(&it.source, Source::Address(field) if field.is_country()))
    }

    pub(super) fn compile_pattern(&self) {
        self.comparison().and_then(|it| it.check.pattern());
    }

    /// Call it after [`Self::compile_pattern`].
    pub(super) fn memory_bytes(&self) -> usize {
        /// The item's value, its two copies, and their place in the map.
        const ITEM_BYTES: usize = 160;
        self.comparison().map_or(0, |it| {
            ITEM_BYTES * it.target.items.len() + it.check.pattern().map_or(0, Pattern::memory_bytes)
        })
    }
}

impl Check {
    pub(super) fn pattern(&self) -> Option<&Pattern> {
        let Self::Matches { source, compiled } = self else { return None };
        compiled.get_or_init(|| source.compile().ok()).as_ref()
    }
}

impl Test {
    fn new(published: Published, names: &Names<'_>) -> Result<Self, Flaw> {
        let Published { of_type, operator, field, id_type, target_value, additional_values } = published;
        let field = Field::new(field.unwrap_or_default());
        let id_type = Field::of_id_type(id_type);
        let source = match &*of_type {
            "public" => return Ok(Self::Everyone),
            "pass_gate" | "fail_gate" => {
                let name = target_value.as_str().unwrap_or_default().to_owned();
                return Ok(Self::Gate { gate: names.gate(&name), name, is_wanted: of_type == "pass_gate" });
            }
            "user_field" => Source::User(field),
            "ip_based" => Source::Address(field),
            "ua_based" => Source::UserAgent(field),
            "environment_field" => Source::Environment(field),
            "unit_id" => Source::UnitId(id_type),
            "user_bucket" => {
                let salt = additional_values["salt"].as_str().unwrap_or_default().to_owned();
                Source::Bucket { salt, id_type }
            }
            "current_time" => Source::Now,
            "target_app" => Source::TargetApp,
            "experiment_group" => Source::Group(names.config(&field.name)),
            other => return Err(Flaw::Type(short(other))),
        };
        let operator = operator.unwrap_or_default();
        let opposite = operator::opposite_of(&operator);
        let target_text = || target_value.as_str().map(str::to_owned);
        let check = match opposite.unwrap_or(&operator) {
            "in_segment_list" => Check::Listed(target_text().unwrap_or_default()),
            "str_matches" => Check::Matches {
                source: PatternSource { text: target_text().ok_or(Flaw::Pattern)?, ignores_case: false },
                compiled: OnceLock::new(),
            },
            other => Check::Operator(Operator::named(other).ok_or_else(|| Flaw::Operator(short(other)))?),
        };
        Ok(Self::Value(Box::new(Comparison {
            source,
            check,
            is_negated: opposite.is_some(),
            operator,
            target_bytes: operand::size_bytes(&target_value),
            target: Target::new(target_value),
        })))
    }
}
