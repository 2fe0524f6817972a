//! Schema tables and their checker. Rules that a table cannot express are code in the format's module.

use std::fmt;

use super::Findings;
use super::slips::{meant, resembles};
use crate::findings::rule;
use crate::json::path::{Path, Quoted};
use crate::json::{Kind, Members, Node};

/// The schema of a value.
#[derive(Clone, Copy)]
pub(super) enum Shape {
    /// One of these types.
    Of(&'static [Kind]),
    /// One of these types. SDKs read all of them, but any after the first gets a warning.
    Preferably(&'static [Kind]),
    /// A number in this inclusive range.
    Number(f64, f64),
    /// A number in this inclusive range, without fraction and exponent.
    Integer(i128, i128),
    /// One of these strings.
    OneOf(&'static [&'static str]),
    /// A string. An unlisted one is only a warning, because newer SDKs may know it.
    Known(&'static [&'static str]),
    /// An array of such items.
    List(&'static Shape),
    /// An object with any keys and such values.
    Map(&'static Shape),
    /// An object with these members. Any other gets a warning.
    Record(&'static [Field]),
    /// An object with these members, and any others.
    Open(&'static [Field]),
    /// An object whose member of this name says which other members it has.
    Tagged(&'static str, &'static [Form]),
}

/// One value of a tag, and the members that come with it.
#[derive(Clone, Copy)]
pub(super) struct Form(pub(super) &'static str, pub(super) &'static [Field]);

impl fmt::Display for Form {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

pub(super) const ANY: Shape =
    Shape::Of(&[Kind::Null, Kind::Bool, Kind::Number, Kind::String, Kind::Array, Kind::Object]);
pub(super) const BOOL: Shape = Shape::Of(&[Kind::Bool]);
pub(super) const NUMBER: Shape = Shape::Of(&[Kind::Number]);
pub(super) const STRING: Shape = Shape::Of(&[Kind::String]);
pub(super) const OBJECT: Shape = Shape::Of(&[Kind::Object]);
pub(super) const SCALAR: Shape = Shape::Of(&[Kind::Bool, Kind::Number, Kind::String]);
pub(super) const STRINGS: Shape = Shape::List(&STRING);
pub(super) const U32: Shape = Shape::Integer(0, u32::MAX as i128);
pub(super) const U64: Shape = Shape::Integer(0, u64::MAX as i128);
pub(super) const I64: Shape = Shape::Integer(i64::MIN as i128, i64::MAX as i128);

/// A member of a record. An optional one may be null, which is the same as absent.
#[derive(Clone, Copy)]
pub(super) struct Field {
    pub(super) name: &'static str,
    presence: Presence,
    shape: Shape,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Presence {
    Required,
    Optional,
    OnlyInGo,
}

pub(super) const fn required(name: &'static str, shape: Shape) -> Field {
    Field { name, presence: Presence::Required, shape }
}

pub(super) const fn optional(name: &'static str, shape: Shape) -> Field {
    Field { name, presence: Presence::Optional, shape }
}

/// A member that only the SDK for Go gives a type. It stays unknown unless another field has its name.
pub(super) const fn only_in_go(name: &'static str, shape: Shape) -> Field {
    Field { name, presence: Presence::OnlyInGo, shape }
}

/// One format's rule names for schema findings.
pub(super) struct Rules {
    pub(super) missing_key: &'static str,
    pub(super) wrong_type: &'static str,
    pub(super) out_of_range: &'static str,
    pub(super) unknown_value: &'static str,
    pub(super) unknown_key: &'static str,
    /// The programs that read the format, in the plural.
    pub(super) readers: &'static str,
}

impl Rules {
    /// Checks `node` recursively.
    pub(super) fn check(&self, shape: &Shape, node: Node<'_>, path: &Path<'_>, findings: &mut Findings) {
        let kinds = shape.kinds();
        if !kinds.contains(&node.kind()) {
            let text = format_args!("must be {}, is {}", Choice(kinds), node.kind());
            return findings.error(self.wrong_type, path, text);
        }
        match *shape {
            Shape::Preferably([usual, ..]) if node.kind() != *usual => {
                findings.warning(
                    self.wrong_type,
                    path,
                    format_args!("should be {usual}, is {}", node.kind()),
                );
            }
            Shape::Of(_) | Shape::Preferably(_) => {}
            Shape::Number(min, max) => {
                if node.number().is_none_or(|number| !(min..=max).contains(&number)) {
                    findings.error(self.out_of_range, path, format_args!("must be from {min} to {max}"));
                }
            }
            Shape::Integer(min, max) => {
                if node.integer().is_none_or(|number| !(min..=max).contains(&number)) {
                    let text = format_args!("must be a whole number from {min} to {max}");
                    findings.error(self.out_of_range, path, text);
                } else if node.integer().is_some_and(|number| number > i64::MAX.into()) {
                    let text = format_args!(
                        "is above {}, so the SDK for Go refuses the whole document: lower it",
                        i64::MAX
                    );
                    findings.warning(rule::DOCUMENT_NOT_PORTABLE, path, text);
                }
            }
            Shape::OneOf(names) => {
                if let Some(text) = node.string().filter(|text| !names.contains(&&**text)) {
                    let text = format_args!("must be {}, is {}", Choice(names), Quoted(&text));
                    findings.error(self.unknown_value, path, text);
                }
            }
            Shape::Known(names) => {
                if let Some(text) = node.string().filter(|text| !names.contains(&&**text)) {
                    let advice = advice(&text, names.iter().copied());
                    let text = format_args!(
                        "{} is unknown, and an SDK that does not know it gives up on every spec that uses it{advice}",
                        Quoted(&text)
                    );
                    findings.fault(self.unknown_value, path, text);
                }
            }
            Shape::List(shape) => {
                for (index, item) in findings.until_cancelled(node.items()).enumerate() {
                    self.check(shape, item, &path.index(index), findings);
                }
            }
            Shape::Map(shape) => {
                for (key, value) in findings.until_cancelled(node.members()) {
                    self.check(shape, value, &path.key(&key), findings);
                }
            }
            Shape::Record(fields) => {
                let members = node.members();
                self.check_fields(fields, &members, path, findings);
                self.check_others(fields, &members, path, findings);
            }
            Shape::Open(fields) => self.check_fields(fields, &node.members(), path, findings),
            Shape::Tagged(tag, forms) => {
                let found = node.member(tag).and_then(Node::string);
                match forms.iter().find(|form| found.as_deref() == Some(form.0)) {
                    Some(Form(_, fields)) => {
                        let mut members = node.members();
                        members.retain(|(key, _)| key != tag);
                        self.check_fields(fields, &members, path, findings);
                        self.check_others(fields, &members, path, findings);
                    }
                    None => {
                        let text = format_args!("must be {}", Choice(forms));
                        findings.error(self.unknown_value, &path.key(tag), text);
                    }
                }
            }
        }
    }

    fn check_fields(
        &self,
        fields: &[Field],
        members: &Members<'_>,
        path: &Path<'_>,
        findings: &mut Findings,
    ) {
        let outer = findings.field;
        for field in fields {
            findings.field = field.name;
            self.check_as_go(field, members, path, findings);
            let path = path.key(field.name);
            match members.iter().find(|(key, _)| key == field.name) {
                Some(_) if field.presence == Presence::OnlyInGo => {}
                Some((_, value)) if field.presence == Presence::Optional && value.kind() == Kind::Null => {}
                Some((_, value)) => self.check(&field.shape, *value, &path, findings),
                None if field.presence == Presence::Required => {
                    let misspelt = members.iter().find(|(key, _)| resembles(key, field.name));
                    let advice =
                        misspelt.map(|(key, _)| format!(": rename {}", Quoted(key))).unwrap_or_default();
                    findings.error(self.missing_key, &path, format_args!("required, but missing{advice}"));
                }
                None => {}
            }
        }
        findings.field = outer;
    }

    /// Go's JSON decoder ignores the letter case of a key, and fails as a whole for one value of another type.
    fn check_as_go(&self, field: &Field, members: &Members<'_>, path: &Path<'_>, findings: &mut Findings) {
        for (key, value) in members.iter().filter(|(key, _)| key.eq_ignore_ascii_case(field.name)) {
            let is_checked_for_all = key == field.name && field.presence != Presence::OnlyInGo;
            if is_checked_for_all || value.kind() == Kind::Null {
                continue;
            }
            let mut scratch = Findings::new(findings.options, &|_| true);
            self.check(&field.shape, *value, &Path::Root, &mut scratch);
            if let Some(error) = scratch.report().errors().next() {
                let text = format_args!(
                    "the SDK for Go reads this as \"{}\", and can refuse the whole document for it ({}): remove it",
                    field.name, error.message
                );
                findings.warning(rule::DOCUMENT_NOT_PORTABLE, &path.key(key), text);
            }
        }
    }

    fn check_others(
        &self,
        fields: &[Field],
        members: &Members<'_>,
        path: &Path<'_>,
        findings: &mut Findings,
    ) {
        let names =
            || fields.iter().filter(|field| field.presence != Presence::OnlyInGo).map(|field| field.name);
        for (key, _) in findings.until_cancelled(members).filter(|(key, _)| names().all(|name| key != name)) {
            let advice = advice(key, names());
            let text = format_args!("{} is unknown here, so {} ignore it{advice}", Quoted(key), self.readers);
            // Authors add members of their own, which are far from any known name.
            if advice.is_empty() {
                findings.warning(self.unknown_key, &path.key(key), text);
            } else {
                findings.fault(self.unknown_key, &path.key(key), text);
            }
        }
    }
}

/// The end of a message about a name that is not among `names`. Empty if it resembles none.
fn advice(written: &str, names: impl Iterator<Item = &'static str>) -> String {
    meant(written, names).map(|name| format!(": write \"{name}\"")).unwrap_or_default()
}

impl Shape {
    fn kinds(&self) -> &'static [Kind] {
        match self {
            Self::Of(kinds) | Self::Preferably(kinds) => kinds,
            Self::Number(..) | Self::Integer(..) => &[Kind::Number],
            Self::OneOf(_) | Self::Known(_) => &[Kind::String],
            Self::List(_) => &[Kind::Array],
            Self::Map(_) | Self::Record(_) | Self::Open(_) | Self::Tagged(..) => &[Kind::Object],
        }
    }
}

/// Alternatives in words: `a`, `a or b`, `a, b or c`.
struct Choice<'a, T>(&'a [T]);

impl<T: fmt::Display> fmt::Display for Choice<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, alternative) in self.0.iter().enumerate() {
            f.write_str(match index {
                0 => "",
                _ if index + 1 == self.0.len() => " or ",
                _ => ", ",
            })?;
            write!(f, "{alternative}")?;
        }
        Ok(())
    }
}
