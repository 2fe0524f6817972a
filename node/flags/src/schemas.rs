//! Checks the values of a flag, or a whole JSON document, against a JSON Schema (ADR 0063).

mod bounds;
mod infer;
mod values;

use std::collections::HashSet;

use boon::{
    CompileError, Compiler, Draft, ErrorKind, SchemaIndex, Schemas, SchemeUrlLoader, ValidationError,
};
use meridian_model::Shown;
use serde_json::Value;

pub use self::infer::{infer, is_worth_a_schema};
pub use self::values::DOCUMENT;
use self::values::values;
use crate::findings::{Finding, rule};
use crate::formats::Placed;
use crate::objects::Index;

/// More would not fit into a refusal.
const MAX_FINDINGS: usize = 5;
const MAX_MESSAGE_CHARS: usize = 300;

/// The failures of one value that are compared with those before the write.
const MAX_FAILURES: usize = 1_000;

const URL: &str = "schema:/schema.json";

pub struct Schema {
    compiled: Schemas,
    root: SchemaIndex,
}

#[derive(PartialEq, Eq, Hash)]
struct Failure {
    /// A JSON pointer into the value.
    place: String,
    expected: String,
    /// What is there, unless that is an object or an array, which a write may change elsewhere.
    found: Option<String>,
}

impl Schema {
    /// The error says what is wrong with the schema.
    pub fn compile(text: &str) -> Result<Self, String> {
        let schema = bounds::parse(text)?;
        let mut compiler = Compiler::new();
        // The default loader reads files.
        compiler.use_loader(Box::new(SchemeUrlLoader::new()));
        compiler.set_default_draft(Draft::V2020_12);
        // Otherwise `format` would check nothing.
        compiler.enable_format_assertions();
        let mut compiled = Schemas::new();
        compiler.add_resource(URL, schema).map_err(|error| describe(&error))?;
        let root = compiler.compile(URL, &mut compiled).map_err(|error| describe(&error))?;
        Ok(Self { compiled, root })
    }

    /// Passes what `old` has too, so that a failure from before a rollback blocks no other change.
    pub fn check(&self, id: &str, old: Option<&Index>, new: &Index) -> Vec<Finding> {
        let mut failing = values(new, id);
        failing.retain(|it| !self.failures(&it.value).is_empty());
        let before = old.filter(|_old| !failing.is_empty()).map(|old| values(old, id)).unwrap_or_default();
        let texts: HashSet<_> = before.iter().map(|it| it.value.to_string()).collect();
        let changed = failing.iter().filter(|it| !texts.contains(&it.value.to_string()));
        let mut found: Vec<_> = changed
            .flat_map(|it| self.failures(&it.value).into_iter().map(move |failure| (it, failure)))
            .collect();
        // Any write changes the whole document, so there each failure counts by itself.
        if id == DOCUMENT {
            let known: HashSet<_> = before.iter().flat_map(|it| self.failures(&it.value)).collect();
            found.retain(|(_, failure)| !known.contains(failure));
        }
        let finding =
            |(Placed { place: value, field, .. }, Failure { place, expected, .. }): (&Placed, Failure)| {
                let at = if place.is_empty() { place } else { format!(" at {place}") };
                let text = format!("{} does not match its schema{value}{at}: {expected}", subject(id));
                let finding = Finding::error(rule::SCHEMA_MISMATCH, shortened(&text));
                if field.is_empty() { finding } else { finding.at(format!("{id}#{field}")) }
            };
        found.into_iter().take(MAX_FINDINGS).map(finding).collect()
    }

    fn failures(&self, value: &Value) -> Vec<Failure> {
        let Err(error) = self.compiled.validate(value, self.root) else { return Vec::new() };
        let failure = |error: &ValidationError<'_, '_>| {
            let place = error.instance_location.to_string();
            let found =
                value.pointer(&place).filter(|it| !it.is_object() && !it.is_array()).map(Value::to_string);
            Failure { place, expected: shortened(&expected(error)), found }
        };
        leaves(&error).into_iter().take(MAX_FAILURES).map(failure).collect()
    }
}

/// What a schema with this id is for.
pub fn subject(id: &str) -> String {
    if id == DOCUMENT { "the document".to_owned() } else { Shown(id).to_string() }
}

fn describe(error: &CompileError) -> String {
    let CompileError::ValidationError { src, .. } = error else { return shortened(&error.to_string()) };
    let first = leaves(src).into_iter().next().unwrap_or(src);
    shortened(&format!("at {}: {}", first.instance_location, expected(first)))
}

/// Alternatives stay together, because none of them alone says what was expected.
fn leaves<'a, 's, 'v>(error: &'a ValidationError<'s, 'v>) -> Vec<&'a ValidationError<'s, 'v>> {
    match error.kind {
        ErrorKind::Group | ErrorKind::Schema { .. } | ErrorKind::Reference { .. } | ErrorKind::AllOf
            if !error.causes.is_empty() =>
        {
            error.causes.iter().flat_map(leaves).collect()
        }
        _ => vec![error],
    }
}

fn expected(error: &ValidationError<'_, '_>) -> String {
    match error.kind {
        ErrorKind::AnyOf | ErrorKind::OneOf(None) if !error.causes.is_empty() => {
            let alternatives = error
                .causes
                .iter()
                .filter_map(|cause| leaves(cause).first().map(|it| shortened(&expected(it))));
            alternatives.collect::<Vec<_>>().join(", or ")
        }
        ErrorKind::FalseSchema => "no value is allowed here".to_owned(),
        ErrorKind::Not => "the schema excludes this value".to_owned(),
        _ => error.kind.to_string(),
    }
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(MAX_MESSAGE_CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
