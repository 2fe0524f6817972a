//! What a format supplies for stops, and the tools with which it forces a value into a flag (ADR 0039).
//!
//! A forced object carries what the stop has replaced, in a record:
//! `"meridianStop": {"defaultValue": {"is": false, "was": true}}`. Most objects need none, because their switch suffices.

use meridian_model::ids::Digest;

use super::switch::{self, Position};
use super::{Index, Object, STOP_RECORD, Type};
use crate::json::text::{Layout, canonical, quoted};
use crate::json::{Kind, Members, Node};

/// Marks the record of an object that exists only for its stop.
const STUB: &str = "stub";

/// The name of a stop's value among the variants of a flag that lacks it.
pub(crate) const ADDED_VARIANT: &str = "stopped";

/// What a stopped flag gives to all users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SafeValue {
    /// Canonical.
    pub json: String,
    /// `None` in a format whose values have no names.
    pub variant: Option<String>,
}

/// How an object with a switch gives one value to all users.
pub(crate) struct Stopping {
    /// Takes the members of an object, and the value of its switch.
    pub(crate) position: fn(&Members<'_>, bool) -> Position,
    /// The value that an object gives whatever its rules say.
    pub(crate) gives: fn(Node<'_>) -> Option<SafeValue>,
    /// `None` if the operator has to name one.
    pub(crate) safe_value: fn(Type, Node<'_>) -> Option<SafeValue>,
    /// The value for an operator's word. The error continues "name" with the choices.
    pub(crate) named_value: fn(Node<'_>, &str) -> Result<SafeValue, String>,
    /// The value for a word that is none of those choices, if it has the object's type.
    pub(crate) other_value: fn(Node<'_>, &str) -> Option<SafeValue>,
    /// A stop would look like an author's switch, so it always leaves a record. Plain JSON has no space for one.
    pub(crate) needs_record: bool,
    /// `None` if the object cannot give this value.
    pub(crate) force: fn(&mut Forcing<'_>, &SafeValue) -> Option<()>,
    /// Takes back what `force` does without a record.
    pub(crate) unwrap: fn(Node<'_>) -> String,
    /// The member that holds a stop, if the switch alone would leave the value to each application.
    pub(crate) rules_member: Option<&'static str>,
    /// The object without rules and references. A stub of a stub is the same.
    pub(crate) stub: fn(Node<'_>, &SafeValue) -> String,
    pub(crate) targets: Targets,
    /// Whether other parts of the document give some users another value than `gives` says.
    pub(crate) has_exceptions: fn(&Index, &Object) -> bool,
    /// Whether the object stops something by being on.
    pub(crate) is_inverted: fn(Node<'_>) -> bool,
    pub(crate) experiments: Option<Experiments>,
}

/// Objects whose SDKs store the group of each user, and give it until the experiment ends.
pub(crate) struct Experiments {
    pub(crate) of_type: Type,
    /// It is true while the experiment runs.
    pub(crate) activity_member: &'static str,
    /// Whether the vendor has ended it without launching a group.
    pub(crate) is_abandoned: fn(Node<'_>) -> bool,
    /// The merge patch that ends it for all users.
    pub(crate) switch_off: &'static str,
}

/// The path at which an object names the applications that it is for.
pub(crate) enum Targets {
    None,
    One(&'static str),
    Several(&'static str),
}

impl SafeValue {
    pub(crate) fn unnamed(json: &str) -> Self {
        Self { json: canonical(json), variant: None }
    }

    /// The value of a flag that is on or off, as an operator names it.
    pub(crate) fn of_switch(word: &str) -> Result<Self, String> {
        match word {
            "true" | "on" => Ok(Self::unnamed("true")),
            "false" | "off" => Ok(Self::unnamed("false")),
            _ => Err("true or false".to_owned()),
        }
    }

    /// The one value that all users get from this object, whatever its rules say.
    pub fn of(index: &Index, id: &str) -> Option<Self> {
        let object = index.get(id).filter(|object| object.enabled.is_some())?;
        let stopping = index.structure().stop;
        let node = Node::of(index.source(object));
        let value = (stopping.gives)(node)?;
        (has_record(node) || !(stopping.has_exceptions)(index, object)).then_some(value)
    }

    pub fn digest(&self) -> Digest {
        Digest::of(self.json.as_bytes())
    }
}

/// An object while its format forces a value into it. A path has one or two keys, as in `metadata.flagSetId`.
pub(crate) struct Forcing<'a> {
    pub(crate) text: String,
    /// Nodes serve only an object with a record without its exceptions.
    pub(crate) needs_record: bool,
    of_type: Type,
    pub(crate) is_stub: bool,
    /// The members of the record.
    replaced: Vec<String>,
    layout: Layout<'a>,
}

impl<'a> Forcing<'a> {
    /// `text` is the object without its earlier stop.
    pub(crate) fn new(of_type: Type, object: Node<'_>, text: String, layout: Layout<'a>) -> Self {
        Self { text, needs_record: false, of_type, is_stub: is_stub(object), replaced: Vec::new(), layout }
    }

    pub(crate) fn object(&self) -> Node<'_> {
        Node::of(&self.text)
    }

    /// The record does not keep the switch, because the pin does.
    pub(crate) fn switch(&mut self, is_on: bool) {
        self.text = switch::set(self.of_type, self.object(), is_on, self.layout);
    }

    pub(crate) fn replace(&mut self, path: &str, json: &str) {
        let was = value_at(self.object(), path).map(Node::text);
        if was.map(canonical) == Some(canonical(json)) {
            return;
        }
        let was = was.map(|was| format!(r#","was":{was}"#)).unwrap_or_default();
        self.replaced.push(format!(r#"{}:{{"is":{json}{was}}}"#, quoted(path)));
        self.text = set_at(self.object(), path, Some(json), self.layout);
    }

    pub(crate) fn add_to_list(&mut self, path: &str, names: &[String]) {
        let present = value_at(self.object(), path).map_or_else(Vec::new, Node::items);
        let missing =
            names.iter().filter(|name| present.iter().all(|it| it.string().as_deref() != Some(name)));
        let missing: Vec<_> = missing.map(|name| quoted(name)).collect();
        if !missing.is_empty() {
            let all: Vec<_> = present.iter().map(|item| item.text().to_owned()).chain(missing).collect();
            self.replace(path, &format!("[{}]", all.join(",")));
        }
    }

    pub(crate) fn finish(self) -> String {
        let members = if self.is_stub { format!(r#""{STUB}":true"#) } else { self.replaced.join(",") };
        if members.is_empty() && !self.needs_record || self.object().kind() != Kind::Object {
            return self.text;
        }
        set_at(self.object(), STOP_RECORD, Some(&format!("{{{members}}}")), self.layout)
    }
}

pub(crate) fn has_record(object: Node<'_>) -> bool {
    // Spares most objects the parsing.
    object.text().contains(STOP_RECORD) && object.member(STOP_RECORD).is_some()
}

pub(crate) fn is_stub(object: Node<'_>) -> bool {
    has_record(object) && object.member(STOP_RECORD).is_some_and(|record| record.member(STUB).is_some())
}

pub(crate) fn value_at<'a>(object: Node<'a>, path: &str) -> Option<Node<'a>> {
    path.splitn(2, '.').try_fold(object, |node, key| node.member(key))
}

/// Removes a map that loses its last member.
pub(crate) fn set_at(object: Node<'_>, path: &str, json: Option<&str>, layout: Layout<'_>) -> String {
    let set = |map: Node<'_>, key: &str, json: Option<&str>, layout: Layout<'_>| {
        layout.set(map, None, &[(key.into(), json.map(|json| layout.inner().write(json)))])
    };
    let Some((outer, key)) = path.split_once('.') else { return set(object, path, json, layout) };
    let map = object.member(outer).filter(|map| map.kind() == Kind::Object).unwrap_or(Node::of("{}"));
    let map = Some(set(map, key, json, layout.inner())).filter(|map| !Node::of(map).is_empty());
    layout.set(object, None, &[(outer.into(), map)])
}
