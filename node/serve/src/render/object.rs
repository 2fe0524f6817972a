//! A JSON object that a renderer edits. Its values stay text, so that no number is rounded.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

/// Displays as JSON, sorted by key. Members that are `null` are left out, because SDKs apply their defaults
/// only to missing ones.
#[derive(Clone, Debug, Default)]
pub(crate) struct Object<'a>(BTreeMap<String, Cow<'a, str>>);

impl<'a> Object<'a> {
    pub(crate) fn parse(json: &'a str) -> serde_json::Result<Self> {
        let members: BTreeMap<String, &RawValue> = serde_json::from_str(json)?;
        let members = members.into_iter().map(|(key, value)| (key, Cow::Borrowed(value.get())));
        Ok(Self(members.filter(|(_, json)| json != "null").collect()))
    }

    pub(crate) fn json(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(|json| &**json)
    }

    /// `None` if the member is missing or has another type.
    pub(crate) fn get<'s, T: Deserialize<'s>>(&'s self, key: &str) -> Option<T> {
        serde_json::from_str(self.json(key)?).ok()
    }

    /// Whether the member is this string.
    pub(crate) fn has(&self, key: &str, text: &str) -> bool {
        self.get::<String>(key).is_some_and(|member| member == text)
    }

    /// A nested object, which is empty if the member is missing.
    pub(crate) fn object(&self, key: &str) -> serde_json::Result<Object<'_>> {
        Object::parse(self.json(key).unwrap_or("{}"))
    }

    /// A list of objects, which is empty if the member is missing.
    pub(crate) fn objects(&self, key: &str) -> serde_json::Result<Vec<Object<'_>>> {
        let items: Vec<&RawValue> = serde_json::from_str(self.json(key).unwrap_or("[]"))?;
        items.into_iter().map(|item| Object::parse(item.get())).collect()
    }

    /// Each key with the JSON of its value.
    pub(crate) fn members(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(key, json)| (&**key, &**json))
    }

    pub(crate) fn set(&mut self, key: &str, value: impl Into<Value>) {
        self.set_json(key, value.into().to_string());
    }

    pub(crate) fn set_json(&mut self, key: &str, json: String) {
        self.0.insert(key.to_owned(), json.into());
    }

    pub(crate) fn retain(&mut self, keeps: impl Fn(&str) -> bool) {
        self.0.retain(|key, _| keeps(key));
    }
}

impl fmt::Display for Object<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        for (index, (key, json)) in self.members().enumerate() {
            let key = serde_json::to_string(key).map_err(|_| fmt::Error)?;
            [if index == 0 { "" } else { "," }, &key, ":", json]
                .into_iter()
                .try_for_each(|it| f.write_str(it))?;
        }
        f.write_str("}")
    }
}
