//! Takes settings out of the merged sources, and records their origins, problems and unknown keys.

use std::ops::RangeInclusive;
use std::time::Duration;

use figment::value::{Dict, Value};
use figment::{Figment, Profile, Provider as _};

use super::error::{ConfigError, Problem};
use super::parse::{Parse, Raw, show};
use super::schema::{SettingSchema, Unset};
use super::source::PREFIX;

/// The file, variable or flag that set a value. `None` for a default.
pub type Origin = Option<String>;

/// An effective setting.
#[derive(Clone, Debug, PartialEq)]
pub struct Setting {
    pub key: String,
    pub value: serde_json::Value,
    pub origin: Origin,
}

pub(super) struct Reader {
    figment: Figment,
    root: Dict,
    settings: Vec<Setting>,
    problems: Vec<Problem>,
    pub(super) known: Vec<SettingSchema>,
}

/// A table that is being read. Dropping it reports the remaining keys as unknown.
///
/// An invalid value is reported and then treated as unset, so that further problems are found too.
pub(super) struct Table<'a> {
    reader: &'a mut Reader,
    path: String,
    fields: Dict,
    asked: Vec<&'static str>,
}

/// Reads an empty configuration, which yields the defaults.
pub(super) fn unset<T>(read: impl FnOnce(&mut Table<'_>) -> T) -> T {
    let mut reader = Reader::new(Figment::new()).expect("an empty configuration can be read");
    read(&mut reader.root())
}

impl Reader {
    pub(super) fn new(figment: Figment) -> Result<Self, ConfigError> {
        let mut profiles =
            figment.data().map_err(|error| ConfigError::source("configuration", error.to_string()))?;
        let root = profiles.remove(&Profile::Default).unwrap_or_default();
        Ok(Self { figment, root, settings: Vec::new(), problems: Vec::new(), known: Vec::new() })
    }

    /// The top-level table. Call this only once.
    pub(super) fn root(&mut self) -> Table<'_> {
        let fields = std::mem::take(&mut self.root);
        Table { reader: self, path: String::new(), fields, asked: Vec::new() }
    }

    /// Reports a problem with a setting that has been read.
    pub(super) fn refuse(&mut self, key: &str, problem: impl Into<String>) {
        let setting = self.settings.iter().find(|setting| setting.key == key);
        self.problems.push(Problem {
            key: Some(key.to_owned()),
            value: setting.map(|setting| setting.value.to_string()),
            origin: setting.map(|setting| setting.origin.clone().unwrap_or_else(|| "the default".to_owned())),
            problem: problem.into(),
        });
    }

    /// Whether these settings and tables have no problems. Rules that combine settings check this first, to
    /// avoid follow-up errors.
    pub(super) fn are_valid(&self, keys: &[&str]) -> bool {
        let is_within = |wrong: &str, key: &str| {
            wrong.strip_prefix(key).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
        };
        let wrong = self.problems.iter().filter_map(|problem| problem.key.as_deref());
        !wrong.into_iter().any(|wrong| keys.iter().any(|key| is_within(wrong, key)))
    }

    pub(super) fn is_valid(&self) -> bool {
        self.problems.is_empty()
    }

    pub(super) fn finish(self) -> (Vec<Setting>, Vec<Problem>) {
        (self.settings, self.problems)
    }

    fn parse<T: Parse>(&mut self, path: String, value: &Value) -> Option<T> {
        let origin = self.origin(value);
        let is_text =
            self.figment.get_metadata(value.tag()).is_some_and(|metadata| metadata.source.is_none());
        match T::parse(Raw { value, is_text }) {
            Ok(parsed) => {
                self.settings.push(Setting { key: path, value: parsed.show(), origin });
                Some(parsed)
            }
            Err(problem) => {
                let value = T::MAY_BE_SHOWN.then(|| show(value));
                self.problems.push(Problem { key: Some(path), value, origin, problem });
                None
            }
        }
    }

    fn report(&mut self, path: &str, value: Option<&Value>, problem: impl Into<String>) {
        self.problems.push(Problem {
            key: Some(path.to_owned()),
            value: value.map(show),
            origin: value.and_then(|value| self.origin(value)),
            problem: problem.into(),
        });
    }

    fn origin(&self, value: &Value) -> Origin {
        self.figment.get_metadata(value.tag()).map(|metadata| metadata.name.to_string())
    }
}

impl Table<'_> {
    /// A nested table, which is empty if absent.
    pub(super) fn table(&mut self, key: &'static str) -> Table<'_> {
        let path = self.path_of(key);
        let fields = match self.take(key) {
            None => Dict::new(),
            Some(Value::Dict(_, fields)) => fields,
            Some(other) => {
                self.reader.report(&path, Some(&other), "is not a table: set the keys within it");
                Dict::new()
            }
        };
        Table { reader: self.reader, path, fields, asked: Vec::new() }
    }

    /// A nested table whose presence turns a feature on.
    pub(super) fn table_if_set(&mut self, key: &'static str) -> Option<Table<'_>> {
        let is_set = self.fields.contains_key(key);
        let table = self.table(key);
        is_set.then_some(table)
    }

    /// Reads each table of an optional, non-empty list. Returns `None` after reporting a problem.
    pub(super) fn each<T>(
        &mut self,
        key: &'static str,
        remedy_if_empty: &str,
        mut read: impl FnMut(&mut Table<'_>) -> Option<T>,
    ) -> Option<Vec<T>> {
        let path = self.path_of(key);
        let Some(found) = self.take(key) else { return Some(Vec::new()) };
        let Value::Array(_, items) = &found else {
            self.reader.report(&path, Some(&found), "is not a list of tables");
            return None;
        };
        if items.is_empty() {
            self.reader.report(&path, Some(&found), format!("is empty: {remedy_if_empty}"));
            return None;
        }
        let tables = items.iter().enumerate().map(|(index, item)| {
            let path = format!("{path}[{index}]");
            let Value::Dict(_, fields) = item else {
                self.reader.report(&path, Some(item), "is not a table");
                return None;
            };
            read(&mut Table { reader: self.reader, path, fields: fields.clone(), asked: Vec::new() })
        });
        // Collected first, because collecting into an `Option` would stop at the first problem.
        let tables: Vec<Option<T>> = tables.collect();
        tables.into_iter().collect()
    }

    /// Returns `None` after reporting a problem.
    pub(super) fn required<T: Parse>(&mut self, key: &'static str) -> Option<T> {
        let path = self.path_of(key);
        self.reader.known.push(SettingSchema::new::<T>(&path, Unset::Required));
        let Some(value) = self.take(key) else {
            let remedy = if path.contains('[') {
                "is missing".to_owned()
            } else {
                format!("is missing: add it to the file, or set {}", variable(&path))
            };
            self.reader.report(&path, None, remedy);
            return None;
        };
        self.reader.parse(path, &value)
    }

    pub(super) fn or<T: Parse>(&mut self, key: &'static str, default: T) -> T {
        let (path, shown) = (self.path_of(key), default.show());
        self.reader.known.push(SettingSchema::new::<T>(&path, Unset::Default(shown.clone())));
        match self.take(key) {
            Some(value) => self.reader.parse(path, &value).unwrap_or(default),
            None => {
                self.reader.settings.push(Setting { key: path, value: shown, origin: None });
                default
            }
        }
    }

    /// Only until the setting is read.
    pub(super) fn is_set(&self, key: &str) -> bool {
        self.fields.contains_key(key)
    }

    /// An optional setting without a default.
    pub(super) fn find<T: Parse>(&mut self, key: &'static str) -> Option<T> {
        let path = self.path_of(key);
        self.reader.known.push(SettingSchema::new::<T>(&path, Unset::Absent));
        let value = self.take(key)?;
        self.reader.parse(path, &value)
    }

    /// A number within `range`. `unit` follows the range in the error message.
    pub(super) fn number(
        &mut self,
        key: &'static str,
        default: u64,
        range: RangeInclusive<u64>,
        unit: &str,
    ) -> u64 {
        let given = self.or(key, default);
        self.within(key, given, range, unit);
        given
    }

    pub(super) fn count(
        &mut self,
        key: &'static str,
        default: u64,
        range: RangeInclusive<u64>,
        unit: &str,
    ) -> usize {
        self.number(key, default, range, unit).try_into().unwrap_or(usize::MAX)
    }

    pub(super) fn ms(&mut self, key: &'static str, default: u64, range: RangeInclusive<u64>) -> Duration {
        Duration::from_millis(self.number(key, default, range, "milliseconds"))
    }

    /// Refuses a number outside of this range.
    pub(super) fn within(&mut self, key: &str, given: u64, range: RangeInclusive<u64>, unit: &str) {
        let (least, most) = range.into_inner();
        self.bound(key, least, most);
        if !(least..=most).contains(&given) {
            self.refuse(key, format!("must be {least} to {most} {unit}"));
        }
    }

    /// Records a number's range in the schema.
    pub(super) fn bound(&mut self, key: &str, least: u64, most: u64) {
        let path = self.path_of(key);
        if let Some(known) = self.reader.known.iter_mut().find(|known| known.key == path) {
            (known.takes.from, known.takes.to) = (Some(least.into()), Some(most.into()));
        }
    }

    pub(super) fn refuse(&mut self, key: &str, problem: impl Into<String>) {
        self.reader.refuse(&self.path_of(key), problem);
    }

    pub(super) fn are_valid(&self, keys: &[&str]) -> bool {
        let paths: Vec<String> = keys.iter().map(|key| self.path_of(key)).collect();
        self.reader.are_valid(&paths.iter().map(String::as_str).collect::<Vec<_>>())
    }

    fn take(&mut self, key: &'static str) -> Option<Value> {
        self.asked.push(key);
        self.fields.remove(key)
    }

    pub(super) fn path_of(&self, key: &str) -> String {
        if self.path.is_empty() { key.to_owned() } else { format!("{}.{key}", self.path) }
    }
}

impl Drop for Table<'_> {
    fn drop(&mut self) {
        let place = if self.path.is_empty() { "at the top".to_owned() } else { format!("in {}", self.path) };
        for (key, value) in std::mem::take(&mut self.fields) {
            // The value is left out, because it could be a secret.
            let problem = format!("is an unknown key; known {place}: {}", self.asked.join(", "));
            let (key, origin) = (Some(self.path_of(&key)), self.reader.origin(&value));
            self.reader.problems.push(Problem { key, value: None, origin, problem });
        }
    }
}

/// The environment variable of a key.
pub(super) fn variable(path: &str) -> String {
    format!("{PREFIX}{}", path.replace('.', "__").to_ascii_uppercase())
}
