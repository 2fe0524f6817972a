//! A targeting rule as a tree. Lazy access would read a rule once for each of its levels, and a
//! `serde_json::Value` takes 600 bytes for each operation.

use std::borrow::Cow;
use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};

use crate::json::path::Path;
use crate::json::{Key, Node};

pub(crate) enum Expression<'a> {
    Null,
    Bool(bool),
    Integer(i64),
    /// Any other number.
    Float,
    Text(Cow<'a, str>),
    List(Box<[Self]>),
    Object(Box<[(Cow<'a, str>, Self)]>),
}

impl<'a> Expression<'a> {
    pub(crate) fn of(node: Node<'a>) -> Self {
        serde_json::from_str(node.text()).expect("the whole document was read before, its parts are JSON")
    }

    /// The operator and its operand. An object with several members is a value, not an operation.
    pub(crate) fn operation(&self) -> Option<(&str, &Self)> {
        match self {
            Self::Object(members) if members.len() == 1 => Some((&members[0].0, &members[0].1)),
            _ => None,
        }
    }

    /// Visits the name in each `$ref`.
    pub(crate) fn references(&self, path: &Path<'_>, visit: &mut dyn FnMut(&str, &Path<'_>)) {
        match self {
            _ if let Some(("$ref", Self::Text(name))) = self.operation() => visit(name, &path.key("$ref")),
            Self::List(items) => {
                items.iter().enumerate().for_each(|(index, item)| item.references(&path.index(index), visit));
            }
            Self::Object(members) => {
                members.iter().for_each(|(key, value)| value.references(&path.key(key), visit))
            }
            Self::Null | Self::Bool(_) | Self::Integer(_) | Self::Float | Self::Text(_) => {}
        }
    }

    /// The arguments that an operand stands for. A single one needs no list.
    pub(crate) fn arguments(&self) -> &[Self] {
        match self {
            Self::List(items) => items,
            single => std::slice::from_ref(single),
        }
    }
}

impl<'de> Deserialize<'de> for Expression<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Builder)
    }
}

struct Builder;

impl<'de> Visitor<'de> for Builder {
    type Value = Expression<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Self::Value, A::Error> {
        let mut members = Vec::with_capacity(1);
        while let Some((Key(key), value)) = object.next_entry()? {
            members.push((key, value));
        }
        Ok(Expression::Object(members.into()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| array.next_element().transpose())
            .collect::<Result<_, _>>()
            .map(Expression::List)
    }

    fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Self::Value, E> {
        Ok(Expression::Text(text.into()))
    }

    fn visit_str<E>(self, text: &str) -> Result<Self::Value, E> {
        Ok(Expression::Text(text.to_owned().into()))
    }

    fn visit_f64<E>(self, _: f64) -> Result<Self::Value, E> {
        Ok(Expression::Float)
    }

    fn visit_u64<E>(self, number: u64) -> Result<Self::Value, E> {
        Ok(number.try_into().map_or(Expression::Float, Expression::Integer))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Self::Value, E> {
        Ok(Expression::Integer(number))
    }

    fn visit_bool<E>(self, value: bool) -> Result<Self::Value, E> {
        Ok(Expression::Bool(value))
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(Expression::Null)
    }
}
