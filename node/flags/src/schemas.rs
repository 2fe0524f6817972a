//! Checks the values of a flag, or a whole JSON document, against a JSON Schema (ADR 0063).

mod cost;
mod infer;
mod keywords;
mod multiples;
mod patterns;
mod portable;
#[cfg(test)]
mod tests;
mod translate;
mod values;

use std::cell::OnceCell;
use std::cmp::Reverse;
use std::collections::HashSet;

use boon::{
    CompileError, Compiler, Draft, ErrorKind, SchemaIndex, Schemas, SchemeUrlLoader, ValidationError,
};
use meridian_model::Shown;
use meridian_model::bounds::MAX_SCHEMA_BYTES;
use serde_json::Value;

pub use self::infer::{infer, is_worth_a_schema};
pub use self::portable::are_portable;
use self::translate::Translation;
pub use self::values::DOCUMENT;
use self::values::values;
use crate::findings::{Finding, Severity, rule};
use crate::formats::Placed;
use crate::objects::Index;

/// More would not fit into a refusal.
const MAX_FINDINGS: usize = 5;
const MAX_MESSAGE_CHARS: usize = 300;

/// The failures of one value that are compared with those before the write.
const MAX_FAILURES: usize = 1_000;

const URL: &str = "schema:/schema.json";

pub struct Schema {
    translation: Translation,
    whole: Compiled,
    /// Only a failing value needs it. `None` if the schema has no formats.
    without_formats: OnceCell<Option<Compiled>>,
}

struct Compiled {
    schemas: Schemas,
    root: SchemaIndex,
}

#[derive(PartialEq, Eq, Hash)]
struct Failure {
    /// A JSON pointer into the value.
    place: String,
    expected: String,
    /// What is there, unless that is an object or an array, which a write may change elsewhere.
    found: Option<String>,
    severity: Severity,
}

impl Schema {
    /// The error says what is wrong with the schema.
    pub fn compile(text: &str) -> Result<Self, String> {
        if text.len() > MAX_SCHEMA_BYTES {
            return Err(format!("it has {} bytes, and the limit is {MAX_SCHEMA_BYTES}", text.len()));
        }
        let root = serde_json::from_str(text).map_err(|error| format!("it is not JSON: {error}"))?;
        let translation = Translation::of(root)?;
        let whole = Compiled::new(translation.root.clone())?;
        Ok(Self { translation, whole, without_formats: OnceCell::new() })
    }

    /// Errors come first. Passes what `old` has too, so that a failure from before a rollback blocks no other change.
    pub fn check(&self, id: &str, old: Option<&Index>, new: &Index) -> Vec<Finding> {
        let judge = self.judge();
        let mut failing = values(new, id);
        failing.retain(|it| !judge(&it.value).is_empty());
        let before = match old {
            Some(old) if !failing.is_empty() => values(old, id),
            Some(_) | None => Vec::new(),
        };
        let texts: HashSet<_> = before.iter().map(|it| it.value.to_string()).collect();
        let changed = failing.iter().filter(|it| !texts.contains(&it.value.to_string()));
        let mut found: Vec<_> =
            changed.flat_map(|it| judge(&it.value).into_iter().map(move |failure| (it, failure))).collect();
        // Any write changes the whole document, so there each failure counts by itself.
        if id == DOCUMENT {
            let known: HashSet<_> = before.iter().flat_map(|it| judge(&it.value)).collect();
            found.retain(|(_, failure)| !known.contains(failure));
        }
        found.sort_by_key(|(_, failure)| Reverse(failure.severity));
        let finding = |(Placed { place: value, field, .. }, failure): (&Placed, Failure)| {
            let Failure { place, expected, severity, .. } = failure;
            let at = if place.is_empty() { place } else { format!(" at {place}") };
            let (rule, what) = match severity {
                Severity::Error => (rule::SCHEMA_MISMATCH, "its schema"),
                Severity::Warning => (rule::SCHEMA_FORMAT, "a format of its schema"),
            };
            let text = format!("{} does not match {what}{value}{at}: {expected}", subject(id));
            let finding = Finding::at_root(severity, rule, shortened(&text));
            if field.is_empty() { finding } else { finding.at(format!("{id}#{field}")) }
        };
        found.into_iter().take(MAX_FINDINGS).map(finding).collect()
    }

    /// A value that would match without the formats has only warnings, because generators and RFCs disagree about those.
    fn judge(&self) -> impl Fn(&Value) -> Vec<Failure> {
        let meter = cost::meter(&self.translation);
        move |value| {
            if let Err(cost::Excess { place, why }) = meter(value) {
                // Nothing is checked then, so an earlier excess must excuse no other value.
                let found = Some(value.to_string());
                return vec![Failure { place, expected: why, found, severity: Severity::Error }];
            }
            self.translation.divisors.install();
            let Some(whole) = self.whole.error(value) else { return Vec::new() };
            let whole = leaves(&whole);
            let compile = || Compiled::new(self.translation.without_formats()?).ok();
            let Some(without_formats) = self.without_formats.get_or_init(compile) else {
                return failures(value, whole, Severity::Error);
            };
            let rest = without_formats.error(value);
            let mut errors = rest.as_ref().map(leaves).unwrap_or_default();
            // Formats may be all that tells the alternatives of a `oneOf` apart.
            let places: HashSet<_> = whole.iter().map(|it| it.instance_location.to_string()).collect();
            errors.retain(|it| {
                !matches!(it.kind, ErrorKind::OneOf(Some(_)))
                    || places.contains(&it.instance_location.to_string())
            });
            if errors.is_empty() {
                failures(value, whole, Severity::Warning)
            } else {
                failures(value, errors, Severity::Error)
            }
        }
    }
}

impl Compiled {
    fn new(schema: Value) -> Result<Self, String> {
        let mut compiler = Compiler::new();
        // The default loader reads files.
        compiler.use_loader(Box::new(SchemeUrlLoader::new()));
        compiler.set_default_draft(Draft::V2020_12);
        compiler.enable_format_assertions();
        multiples::FORMATS.into_iter().for_each(|format| compiler.register_format(format));
        let mut schemas = Schemas::new();
        compiler.add_resource(URL, schema).map_err(|error| describe(&error))?;
        let root = compiler.compile(URL, &mut schemas).map_err(|error| describe(&error))?;
        Ok(Self { schemas, root })
    }

    fn error<'s, 'v>(&'s self, value: &'v Value) -> Option<ValidationError<'s, 'v>> {
        self.schemas.validate(value, self.root).err()
    }
}

/// What a schema with this id is for.
pub fn subject(id: &str) -> String {
    if id == DOCUMENT { "the document".to_owned() } else { Shown(id).to_string() }
}

fn failures(value: &Value, errors: Vec<&ValidationError<'_, '_>>, severity: Severity) -> Vec<Failure> {
    let failure = |error: &ValidationError<'_, '_>| {
        let place = error.instance_location.to_string();
        let found =
            value.pointer(&place).filter(|it| !it.is_object() && !it.is_array()).map(Value::to_string);
        Failure { place, expected: shortened(&expected(error)), found, severity }
    };
    errors.into_iter().take(MAX_FAILURES).map(failure).collect()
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
        ErrorKind::Format { want, ref err, .. } if multiples::FORMATS.iter().any(|it| it.name == want) => {
            err.to_string()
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
