//! Lazy access to the values of JSON text. A check builds a table of the objects and arrays instead of a tree, so memory
//! stays near the size of the document.

pub mod path;
mod table;
pub(crate) mod text;

use std::borrow::Cow;
use std::fmt;

use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

pub(crate) use table::Parsed;
pub use table::string_bytes;
use table::{Container, children};

/// A key that borrows from the document unless it has escapes.
#[derive(Deserialize)]
pub(crate) struct Key<'a>(#[serde(borrow)] pub(crate) Cow<'a, str>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Null,
    Bool,
    Number,
    String,
    Array,
    Object,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Null => "null",
            Self::Bool => "a boolean",
            Self::Number => "a number",
            Self::String => "a string",
            Self::Array => "an array",
            Self::Object => "an object",
        })
    }
}

/// One value of a document that is known to be JSON. Reading it again cannot fail.
#[derive(Clone, Copy)]
pub(crate) struct Node<'a> {
    text: &'a str,
    /// The rows of an object or an array in the table of its document. Without them, each reading parses the whole text.
    table: &'a [Container],
}

impl<'a> Node<'a> {
    /// The root of a document that passed validation earlier. Any other text has no members.
    pub(crate) fn checked(document: &'a [u8]) -> Self {
        Self::of(std::str::from_utf8(document).unwrap_or_default())
    }

    /// A value in text that is known to be JSON.
    pub(crate) fn of(json: &'a str) -> Self {
        Self { text: json.trim_ascii(), table: &[] }
    }

    /// The value that `text` begins with.
    pub(crate) fn leading(text: &'a str) -> Option<Self> {
        let value = <&RawValue>::deserialize(&mut serde_json::Deserializer::from_str(text)).ok()?;
        Some(Self::of(value.get()))
    }

    /// The object or array that `text` begins with. `value_bytes` gets the key of each entry, if it has one, and the text
    /// from its value on. It returns the length of that value, and so need not parse one that it knows.
    pub(crate) fn leading_container(
        text: &'a str,
        mut value_bytes: impl FnMut(Option<&str>, &'a str) -> Option<usize>,
    ) -> Option<Self> {
        let after =
            |rest: &'a str, mark: char| Some(rest.trim_ascii_start().strip_prefix(mark)?.trim_ascii_start());
        let has_keys = text.starts_with('{');
        let (mut separator, end) = if has_keys { ('{', '}') } else { ('[', ']') };
        let mut rest = after(text, separator).filter(|inside| inside.starts_with(end)).unwrap_or(text);
        while !rest.starts_with(end) {
            rest = after(rest, std::mem::replace(&mut separator, ','))?;
            let mut key = None;
            if has_keys {
                let quoted = Self::leading(rest)?;
                key = Some(quoted.string()?);
                rest = after(&rest[quoted.text.len()..], ':')?;
            }
            rest = rest[value_bytes(key.as_deref(), rest)?..].trim_ascii_start();
        }
        Some(Self::of(&text[..=text.len() - rest.len()]))
    }

    /// Its position in the text that it was read from.
    pub(crate) fn span_in(self, whole: &[u8]) -> std::ops::Range<usize> {
        let start = self.text.as_ptr().addr() - whole.as_ptr().addr();
        start..start + self.text.len()
    }

    /// Whether this is `{}`, `[]` or `""`.
    pub(crate) fn is_empty(self) -> bool {
        let inside = self.text.strip_prefix(['{', '[']);
        inside.map_or(self.text == "\"\"", |inside| inside.trim_ascii_start().len() == 1)
    }

    /// The source text.
    pub(crate) fn text(self) -> &'a str {
        self.text
    }

    pub(crate) fn kind(self) -> Kind {
        match self.text.as_bytes().first() {
            Some(b'{') => Kind::Object,
            Some(b'[') => Kind::Array,
            Some(b'"') => Kind::String,
            Some(b't' | b'f') => Kind::Bool,
            Some(b'n') => Kind::Null,
            _ => Kind::Number,
        }
    }

    /// The members of an object, in document order. Empty for other types.
    pub(crate) fn members(self) -> Vec<(Cow<'a, str>, Self)> {
        if self.table.is_empty() || self.kind() != Kind::Object {
            return self.read::<InOrder<'a>>(Kind::Object).map_or_else(Vec::new, |InOrder(members)| members);
        }
        let mut children = children(self);
        std::iter::from_fn(|| Some((children.next()?.string()?, children.next()?))).collect()
    }

    /// The member of an object with this key.
    pub(crate) fn member(self, key: &str) -> Option<Self> {
        find(&self.members(), key)
    }

    /// The items of an array. Empty for other types.
    pub(crate) fn items(self) -> Vec<Self> {
        if !self.table.is_empty() && self.kind() == Kind::Array {
            return children(self).collect();
        }
        let raw: Vec<&'a RawValue> = self.read(Kind::Array).unwrap_or_default();
        raw.into_iter().map(|item| Self::of(item.get())).collect()
    }

    pub(crate) fn string(self) -> Option<Cow<'a, str>> {
        let inside = self.text.strip_prefix('"')?.strip_suffix('"')?;
        if inside.bytes().all(|byte| !matches!(byte, b'\\' | b'"' | ..b' ')) {
            return Some(inside.into());
        }
        self.read(Kind::String).map(|Key(text)| text)
    }

    pub(crate) fn number(self) -> Option<f64> {
        self.read(Kind::Number)
    }

    /// A number written without fraction and exponent.
    pub(crate) fn integer(self) -> Option<i128> {
        self.text.parse().ok()
    }

    /// How deep its objects and arrays nest: 0 for `7`, and 2 for `[{}]`.
    pub(crate) fn levels(self) -> usize {
        let mut rest = self.text.as_bytes();
        let mut open = 0_usize;
        let mut deepest = 0;
        while let Some(byte) = rest.first() {
            match byte {
                b'{' | b'[' => {
                    open += 1;
                    deepest = deepest.max(open);
                }
                b'}' | b']' => open = open.saturating_sub(1),
                _ => {}
            }
            rest = &rest[if *byte == b'"' { string_bytes(rest) } else { 1 }..];
        }
        deepest
    }

    pub(crate) fn is_false(self) -> bool {
        self.text == "false"
    }

    fn read<T: Deserialize<'a>>(self, kind: Kind) -> Option<T> {
        (self.kind() == kind).then(|| serde_json::from_str(self.text).ok())?
    }
}

/// What [`Node::members`] has read.
pub(crate) type Members<'a> = [(Cow<'a, str>, Node<'a>)];

/// The member with this key.
pub(crate) fn find<'a>(members: &Members<'a>, key: &str) -> Option<Node<'a>> {
    members.iter().find(|(name, _)| name == key).map(|(_, node)| *node)
}

struct InOrder<'a>(Vec<(Cow<'a, str>, Node<'a>)>);

impl<'de: 'a, 'a> Deserialize<'de> for InOrder<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Reader;

        impl<'de> Visitor<'de> for Reader {
            type Value = InOrder<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<InOrder<'de>, A::Error> {
                let mut members = Vec::new();
                while let Some((Key(key), value)) = object.next_entry::<Key<'de>, &'de RawValue>()? {
                    members.push((key, Node::of(value.get())));
                }
                Ok(InOrder(members))
            }
        }

        deserializer.deserialize_map(Reader)
    }
}
