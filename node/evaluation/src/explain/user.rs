//! The attributes that rules read, and a user whose typed texts have become the values that they expect.

use std::collections::{BTreeMap, BTreeSet};

use meridian_flags::rule_model::vocabulary::{ID, Vocabulary};
use serde_json::Value;

use super::judge::short;
use super::{Attribute, ExplainError, Kind};
use crate::Context;

/// Each value of a rule is compared with an attribute, so their sizes multiply.
const MAX_ATTRIBUTE_BYTES: usize = 1_000;

/// Far more than a person types.
const MAX_ATTRIBUTES: usize = 200;

#[derive(Default)]
pub(crate) struct Attributes {
    /// `None` while the rules only ask whether the attribute is there.
    kinds: BTreeMap<String, Option<Kind>>,
    /// The usual name for each further spelling that an engine finds.
    usual_names: BTreeMap<String, String>,
    /// Those from which SDKs look up others. A form does not ask for them, because a node looks up nothing.
    pub(crate) sources: BTreeSet<&'static str>,
}

pub(crate) struct User {
    pub(crate) values: Context,
    pub(super) unread: Vec<String>,
}

impl Attributes {
    /// An attribute that rules take for different things stays a text.
    pub(crate) fn add(&mut self, name: &str, kind: Option<Kind>) {
        let known = self.kinds.entry(name.to_owned()).or_default();
        *known = match (*known, kind) {
            (Some(Kind::Id), _) | (_, Some(Kind::Id)) => Some(Kind::Id),
            (Some(known), Some(kind)) if known != kind => Some(Kind::Text),
            (known, kind) => known.or(kind),
        };
    }

    /// A form needs the field for the user's id too if a rule reads an attribute that is called `id`.
    pub(super) fn tell_ids_apart(&mut self, vocabulary: &Vocabulary) {
        if self.kinds.contains_key(ID) {
            self.add(vocabulary.user_id, Some(Kind::Id));
        }
    }

    /// A form asks only for the first spelling.
    pub(crate) fn add_spellings(&mut self, spellings: &[String], kind: Option<Kind>) {
        let Some((usual, others)) = spellings.split_first() else { return };
        self.add(usual, kind);
        self.usual_names.extend(others.iter().map(|other| (other.clone(), usual.clone())));
    }

    /// Ids come first.
    pub(super) fn list(&self) -> Vec<Attribute> {
        let attribute = |(name, kind): (&String, &Option<Kind>)| Attribute {
            name: name.clone(),
            kind: kind.unwrap_or(Kind::Text),
        };
        let mut list: Vec<_> = self.kinds.iter().map(attribute).collect();
        list.sort_by_key(|attribute| attribute.kind != Kind::Id);
        list
    }
}

impl User {
    pub(super) fn new(
        given: &Context,
        vocabulary: &Vocabulary,
        read: &Attributes,
    ) -> Result<Self, ExplainError> {
        if given.len() > MAX_ATTRIBUTES {
            return Err(ExplainError::User(format!("give at most {MAX_ATTRIBUTES} attributes")));
        }
        let mut user = Self { values: Context::new(), unread: Vec::new() };
        let is_given = |name: &str| given.get(name).is_some_and(|value| !value.is_null() && *value != "");
        for (name, value) in given.iter().filter(|(name, _)| is_given(name)) {
            let value_bytes = value.as_str().map_or_else(|| value.to_string().len(), str::len);
            if name.len() + value_bytes > MAX_ATTRIBUTE_BYTES {
                let name = short(name);
                return Err(ExplainError::User(format!("shorten {name} to {MAX_ATTRIBUTE_BYTES} bytes")));
            }
            let name = match vocabulary.attribute(name) {
                // Beside the format's own name for the id, `id` is an ordinary attribute.
                _ if name == ID && is_given(vocabulary.user_id) => name,
                Ok(resolved) => resolved,
                Err(_) if read.kinds.contains_key(name) => name,
                Err(why) => return Err(ExplainError::User(why)),
            };
            let is_part_read = || {
                let parts = format!("{name}.");
                value.is_object() && read.kinds.keys().any(|read| read.starts_with(&parts))
            };
            let kind = read.kinds.get(name).or_else(|| read.kinds.get(read.usual_names.get(name)?)).copied();
            let is_id = name == vocabulary.user_id;
            if kind.is_none() && !is_id && !read.sources.contains(name) && !is_part_read() {
                user.unread.push(name.to_owned());
            }
            // All SDKs take the id as a text.
            let value = if is_id && !value.is_string() {
                value.to_string().into()
            } else {
                typed(value, kind.unwrap_or(Some(Kind::Text)))
            };
            user.values.insert(name.to_owned(), value);
        }
        Ok(user)
    }

    /// `a.b` is also the member `b` of the attribute `a`.
    pub(crate) fn get(&self, name: &str) -> Option<&Value> {
        let nested = || {
            let (first, rest) = name.split_once('.')?;
            rest.split('.').try_fold(self.values.get(first)?, |value, member| value.get(member))
        };
        self.values.get(name).or_else(nested).filter(|value| !value.is_null())
    }

    pub(crate) fn describe(&self, name: &str) -> String {
        match self.get(name) {
            Some(value) => format!("{} is {}", short(name), short(&value.to_string())),
            None => format!("{} is not given", short(name)),
        }
    }
}

fn typed(value: &Value, kind: Option<Kind>) -> Value {
    let read = match (value, kind) {
        (Value::String(text), Some(Kind::Number | Kind::Time)) => text.trim().parse().ok().map(Value::Number),
        (Value::String(text), Some(Kind::Boolean) | None) => {
            text.trim().to_ascii_lowercase().parse().ok().map(Value::Bool)
        }
        (Value::String(text), Some(Kind::List)) => Some(text.split(',').map(str::trim).collect()),
        _ => None,
    };
    read.unwrap_or_else(|| value.clone())
}
