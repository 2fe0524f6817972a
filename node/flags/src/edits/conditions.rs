//! Keeps Statsig's `condition_map` in step with changed objects. People write conditions in their places, and
//! the document names them by key.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};

use meridian_model::ids::Digest;

use crate::json::text::{Layout, canonical, quoted, splice};
use crate::json::{Kind, Node};
use crate::objects::{Index, Object, Type};

/// Hex digits in a new key. A key that is taken grows until it is free.
const KEY_DIGITS: usize = 12;

/// A longer key is not given to further places, because it would multiply with their number.
const MAX_REUSED_KEY_BYTES: usize = 64;

pub(super) struct Conditions<'a> {
    index: &'a Index,
    layout: Layout<'a>,
    /// The digest of each condition's canonical form, by key. Filled when the first condition needs a key.
    values: HashMap<String, Digest>,
    /// The lowest key of each value.
    keys: HashMap<Digest, String>,
    /// The values of conditions in other documents, by the digest of their text, so that each is read once.
    restored: HashMap<Digest, Digest>,
    added: BTreeMap<String, String>,
    /// How many places each key gains.
    gains: HashMap<String, isize>,
}

impl<'a> Conditions<'a> {
    pub(super) fn new(index: &'a Index, layout: Layout<'a>) -> Self {
        let (values, keys, restored, added, gains) = Default::default();
        Self { index, layout, values, keys, restored, added, gains }
    }

    /// Replaces each condition in `json` by the key of an equal one, or by a new key. The keys of `old` come
    /// first, so that an object that comes back unchanged keeps its text.
    pub(super) fn name(&mut self, of_type: Type, json: &str, old: Option<&Object>) -> String {
        let places = self.index.condition_places(of_type, json);
        if places.iter().any(|place| place.kind() == Kind::Object) {
            self.read_values();
        }
        let own = old.map_or_else(Vec::new, |old| self.index.conditions_of(old));
        let reusable = own.iter().filter(|key| key.len() <= MAX_REUSED_KEY_BYTES);
        let by_value: HashMap<_, _> =
            reusable.filter_map(|key| Some((*self.values.get(&**key)?, key))).collect();
        let written = places.into_iter().enumerate().filter(|(_, place)| place.kind() == Kind::Object);
        let keys = written.map(|(position, place)| {
            let value = value_of(place.text());
            let same_place = own.get(position).filter(|key| self.values.get(&***key) == Some(&value));
            match same_place.or(by_value.get(&value).copied()) {
                Some(key) => (place, quoted(key)),
                None => (place, quoted(&self.key_for(value, || place.text()))),
            }
        });
        splice(json, keys)
    }

    /// The text of an object of another document. Its conditions keep their keys unless those have another
    /// meaning here.
    pub(super) fn restore(&mut self, then: &Index, object: &Object) -> String {
        self.read_values();
        let source = then.source(object);
        let keys = then.condition_places(object.of_type, source).into_iter().filter_map(|place| {
            let key = place.string()?;
            let condition = then.conditions.get(&*key)?;
            let text = || then.slice(&condition.span);
            let value = *self.restored.entry(condition.digest).or_insert_with(|| value_of(text()));
            if !self.values.contains_key(&*key) {
                self.add(&key, value, text().to_owned());
            }
            (self.values[&*key] != value).then(|| (place, quoted(&self.key_for(value, text))))
        });
        splice(source, keys)
    }

    /// Counts the keys in an object's old text with -1, and in its new text with 1.
    pub(super) fn count(&mut self, of_type: Type, json: Option<&str>, gain: isize) {
        let places = self.index.condition_places(of_type, json.unwrap_or_default());
        for key in places.into_iter().filter_map(Node::string) {
            *self.gains.entry(key.into_owned()).or_default() += gain;
        }
    }

    /// The new conditions, and `None` for those that have lost their last use.
    pub(super) fn changes(self) -> Vec<(Cow<'a, str>, Option<String>)> {
        let unused = self.gains.into_iter().filter(|(key, gain)| {
            self.index.conditions.get(&**key).is_some_and(|old| old.uses.checked_add_signed(*gain) == Some(0))
        });
        let added = self.added.into_iter().map(|(key, text)| (key.into(), Some(text)));
        added.chain(unused.map(|(key, _)| (key.into(), None))).collect()
    }

    fn key_for<'t>(&mut self, value: Digest, text: impl FnOnce() -> &'t str) -> String {
        if let Some(key) = self.keys.get(&value) {
            return key.clone();
        }
        let mut key = value.to_hex()[..KEY_DIGITS].to_owned();
        while self.values.contains_key(&key) {
            key.push('_');
        }
        self.add(&key, value, self.layout.write(text()));
        key
    }

    fn add(&mut self, key: &str, value: Digest, text: String) {
        self.remember(key, value);
        self.added.insert(key.to_owned(), text);
    }

    fn remember(&mut self, key: &str, value: Digest) {
        self.values.insert(key.to_owned(), value);
        if key.len() <= MAX_REUSED_KEY_BYTES {
            self.keys.entry(value).or_insert_with(|| key.to_owned());
        }
    }

    fn read_values(&mut self) {
        if !self.values.is_empty() {
            return;
        }
        // In a fixed order, because a repeated request must make the same document.
        for (key, condition) in BTreeMap::from_iter(&self.index.conditions) {
            let value = value_of(self.index.slice(&condition.span));
            self.remember(key, value);
        }
    }
}

fn value_of(condition: &str) -> Digest {
    Digest::of(canonical(condition).as_bytes())
}
