//! Makes a flag give one value to all users, and takes that back (ADR 0039).
//!
//! A forced object carries what the stop has replaced, in a record:
//! `"meridianStop": {"defaultValue": {"is": false, "was": true}}`. Most objects need none, because their switch suffices.

use std::borrow::Cow;

pub use meridian_proto::documents::STOP_RECORD;

use meridian_model::Shown;
use meridian_model::document::Format;
use meridian_model::ids::Digest;

use super::safe_value::chosen;
use super::switch::{self, Position};
use super::text::{Layout, canonical, quoted};
use super::{Id, Index, Object, ObjectError, Type};
use crate::formats;
use crate::formats::dialect;
use crate::formats::dialect::Stopping;
use crate::formats::dialect::Targets;
use crate::formats::json::{Kind, Node};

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

/// All that a stop fixes.
#[derive(Clone, Debug)]
pub struct Stop {
    pub value: SafeValue,
    /// Neither the operator nor the flag has named the value, and the flag has more values than on and off.
    pub is_guess: bool,
    /// It ends an experiment, also for users with a stored group. The stops of 0.3.0 do not.
    ends_groups: bool,
    /// The flag is inside an entry of plain JSON. The stop then changes one boolean that exists, and has no stub.
    pub(crate) is_nested: bool,
    /// It meets the flag as it was published, so a rule with the form of a stop is the author's, and stays below it.
    pub(super) meets_published: bool,
    format: Format,
    targets: Vec<String>,
    /// The flag from which the stop was made.
    source: String,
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

    /// The JSON that an operator has typed.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let is_json = formats::check(Format::Json, text.as_bytes()).is_accepted();
        is_json.then(|| Self::unnamed(Node::checked(text.as_bytes()).text()))
    }

    /// The one value that all users get from this object, whatever its rules say.
    pub fn of(index: &Index, id: &str) -> Option<Self> {
        let object = index.get(id).filter(|object| object.enabled.is_some())?;
        let stopping = dialect(index.format()).stop;
        let node = Node::of(index.source(object));
        let value = (stopping.gives)(node)?;
        (has_record(node) || !(stopping.has_exceptions)(index, object)).then_some(value)
    }

    pub fn digest(&self) -> Digest {
        Digest::of(self.json.as_bytes())
    }
}

impl Stop {
    /// The stop of an object that the document has. `None` if the operator names no value, and the object has no safe one.
    pub fn new(index: &Index, id: &Id, named: Option<&str>) -> Result<Option<Self>, ObjectError> {
        let object = index.get(id).ok_or_else(|| ObjectError::Unknown(id.to_string()))?;
        object.enabled.ok_or_else(|| ObjectError::NoSwitch(id.clone()))?;
        let stopping = dialect(index.format()).stop;
        let lifted = lift(object.of_type, Node::of(index.source(object)), Layout::default());
        let stored = chosen(object.of_type, Node::of(&lifted)).and_then(Result::ok);
        let is_chosen = named.is_some() || stored.is_some();
        let value = match named {
            None => stored.or_else(|| (stopping.safe_value)(object.of_type, Node::of(&lifted))),
            Some(word) => Some((stopping.named_value)(Node::of(&lifted), word).map_err(|choices| {
                let problem = format!("{} is not one of its values: name {choices}", Shown(word));
                ObjectError::Impossible { id: id.clone(), problem }
            })?),
        };
        Ok(value.map(|value| Self {
            is_guess: !is_chosen && Node::of(&value.json).kind() != Kind::Bool,
            ends_groups: true,
            meets_published: true,
            ..Self::with(index, id, value)
        }))
    }

    /// The stop that a document holds.
    pub fn of(index: &Index, id: &str) -> Option<Self> {
        Some(Self::with(index, id, SafeValue::of(index, id)?))
    }

    /// The stop of a nested flag that a document lacks. The digest tells its value, because that is true or false.
    pub(crate) fn without_flag(index: &Index, id: &str, value: Digest) -> Option<Self> {
        let value = ["true", "false"].map(SafeValue::unnamed).into_iter().find(|it| it.digest() == value)?;
        let is_missing = id.starts_with("entry/") && id.contains('.') && index.nested(id).is_none();
        is_missing.then(|| Self { is_nested: true, format: Format::Json, ..Self::with(index, id, value) })
    }

    fn with(index: &Index, id: &str, value: SafeValue) -> Self {
        Self {
            value,
            is_guess: false,
            ends_groups: !is_running_experiment(index, id),
            is_nested: index.nested(id).is_some(),
            meets_published: false,
            format: index.format(),
            targets: index.targets(id).map(str::to_owned).collect(),
            source: index.get(id).map_or("", |object| index.source(object)).to_owned(),
        }
    }

    pub(crate) fn over_published(&self) -> Self {
        Self { meets_published: true, ..self.clone() }
    }

    pub(crate) fn with_targets_of(&self, index: &Index, id: &str) -> Self {
        Self { targets: index.targets(id).map(str::to_owned).collect(), ..self.clone() }
    }

    /// The stop for another served version. A flag that can have only one target keeps the one of that version.
    pub(crate) fn in_version(&self, served: &Index, id: &str) -> Self {
        match dialect(self.format).stop.targets {
            Targets::One(_) if served.get(id).is_some() => self.with_targets_of(served, id),
            Targets::One(_) | Targets::Several(_) | Targets::None => self.clone(),
        }
    }

    /// Whether the document can give its value. It cannot if the flag has values of another type there.
    pub(crate) fn fits(&self, index: &Index, id: &str) -> bool {
        let old = index.get(id).map(|object| index.source(object));
        self.holds_in(index, id) || self.force(index, id, Layout::default()).as_deref() != old
    }

    /// Whether the document has no boolean for this stop of a nested flag.
    pub(crate) fn misses(&self, index: &Index, id: &str) -> bool {
        self.is_nested && index.nested(id).is_none()
    }

    /// Whether all users of all its applications get its value from this document.
    pub fn holds_in(&self, index: &Index, id: &str) -> bool {
        SafeValue::of(index, id).is_some_and(|value| value.json == self.value.json)
            && !self.misses(index, id)
            && self.targets.iter().all(|target| index.targets(id).any(|found| found == target))
            && !(self.ends_groups && is_running_experiment(index, id))
    }

    /// The text of the object with this stop. It stays as it is if it cannot hold the stop.
    pub(super) fn force(&self, index: &Index, id: &str, layout: Layout<'_>) -> Option<String> {
        let object = index.get(id);
        let old = object.map(|object| index.source(object));
        let (of_type, _) = Type::split(id)?;
        if index.format() != self.format || self.misses(index, id) || self.holds_in(index, id) {
            return old.map(str::to_owned);
        }
        let stopping = dialect(self.format).stop;
        let stub = || layout.write(&canonical(&(stopping.stub)(Node::of(&self.source), &self.value)));
        let text = old.map_or_else(|| stub().into(), Cow::from);
        let mut forcing = Forcing::new(of_type, Node::of(&text), layout);
        if self.meets_published && !has_record(Node::of(&text)) {
            forcing.text = text.to_string();
        }
        forcing.is_stub |= object.is_none();
        forcing.needs_record = object.is_some_and(|object| (stopping.has_exceptions)(index, object));
        if (stopping.force)(&mut forcing, &self.value).is_none() {
            return old.map(str::to_owned);
        }
        if let Some(member) = activity_member(of_type, forcing.object()).filter(|_| self.ends_groups) {
            forcing.replace(member, "false");
        }
        let inherits =
            |path| value_at(Node::of(&text), path).is_none() && index.targets(id).eq(&self.targets);
        match stopping.targets {
            Targets::Several(path) => forcing.add_to_list(path, &self.targets),
            Targets::One(path) if !inherits(path) => {
                self.targets.iter().for_each(|target| forcing.replace(path, &quoted(target)));
            }
            Targets::One(_) | Targets::None => {}
        }
        let forced = forcing.finish();
        // A record loses its layout when it is lifted, and a write that changes nothing must make no release.
        let is_same = has_record(Node::of(&forced)) && canonical(&forced) == canonical(&self.source);
        Some(if is_same { self.source.clone() } else { forced })
    }
}

/// An object while its format forces a value into it. A path has one or two keys, as in `metadata.flagSetId`.
pub(crate) struct Forcing<'a> {
    pub(crate) text: String,
    /// Nodes serve only an object with a record without its exceptions.
    pub(crate) needs_record: bool,
    of_type: Type,
    is_stub: bool,
    /// The members of the record.
    replaced: Vec<String>,
    layout: Layout<'a>,
}

impl<'a> Forcing<'a> {
    fn new(of_type: Type, object: Node<'_>, layout: Layout<'a>) -> Self {
        let text = lift(of_type, object, layout);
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

    fn add_to_list(&mut self, path: &str, names: &[String]) {
        let present = value_at(self.object(), path).map_or_else(Vec::new, Node::items);
        let missing =
            names.iter().filter(|name| present.iter().all(|it| it.string().as_deref() != Some(name)));
        let missing = Vec::from_iter(missing.map(|name| quoted(name)));
        if !missing.is_empty() {
            let all = Vec::from_iter(present.iter().map(|item| item.text().to_owned()).chain(missing));
            self.replace(path, &format!("[{}]", all.join(",")));
        }
    }

    fn finish(self) -> String {
        let members = if self.is_stub { format!(r#""{STUB}":true"#) } else { self.replaced.join(",") };
        if members.is_empty() && !self.needs_record || self.object().kind() != Kind::Object {
            return self.text;
        }
        set_at(self.object(), STOP_RECORD, Some(&format!("{{{members}}}")), self.layout)
    }
}

/// The object that gives this value, or else its format's safe one. `None` if it cannot.
pub(super) fn force(
    of_type: Type,
    object: Node<'_>,
    value: Option<SafeValue>,
    layout: Layout<'_>,
) -> Option<String> {
    let stopping = stopping(of_type)?;
    let mut forcing = Forcing::new(of_type, object, layout);
    let value = value.or_else(|| (stopping.safe_value)(of_type, forcing.object()))?;
    (stopping.force)(&mut forcing, &value)?;
    Some(forcing.finish())
}

/// The object without its stop. Its switch stays, and so does a member that an author has changed since.
pub(crate) fn lift(of_type: Type, object: Node<'_>, layout: Layout<'_>) -> String {
    let Some(stopping) = stopping(of_type) else { return object.text().to_owned() };
    let mut text = (stopping.unwrap)(object);
    let Some(record) = object.member(STOP_RECORD) else { return text };
    // An author can write a record of any length, and each member costs a copy of the object.
    const MAX_REPLACED: usize = 8;
    for (path, replaced) in record.members().into_iter().take(MAX_REPLACED) {
        let [now, forced] = [value_at(Node::of(&text), &path), replaced.member("is")];
        if forced.is_some() && now.map(|it| canonical(it.text())) == forced.map(|it| canonical(it.text())) {
            text = set_at(Node::of(&text), &path, replaced.member("was").map(Node::text), layout);
        }
    }
    set_at(Node::of(&text), STOP_RECORD, None, layout)
}

/// The `new` text of an object with the switch and the stop of the `old` one.
pub(crate) fn as_in(of_type: Type, old: Node<'_>, new: Node<'_>, layout: Layout<'_>) -> String {
    let Some(is_on) = switch::get(of_type, old) else { return new.text().to_owned() };
    let value = stopping(of_type).filter(|_| has_marks(of_type, old)).and_then(|stopping| {
        // flagd keeps the stop of a flag that is disabled too.
        (stopping.gives)(old).or_else(|| (stopping.gives)(Node::of(&switch::set(of_type, old, true, layout))))
    });
    let text = match value {
        Some(value) => force(of_type, new, Some(value), layout).or_else(|| force(of_type, new, None, layout)),
        None => Some(lift(of_type, new, layout)),
    };
    let text = switch::set(of_type, text.as_deref().map_or(new, Node::of), is_on && text.is_some(), layout);
    // A disabled gate gives its default, so a new default could switch it on.
    match [old, Node::of(&text)].map(|object| Position::of(of_type, object)) {
        [Some(Position::Stopped), Some(Position::Off)] if !is_on => {
            force(of_type, Node::of(&text), None, layout).unwrap_or(text)
        }
        _ => text,
    }
}

/// Applies a merge patch below a stop that has no pin, unless the patch names the marks of that stop.
pub(super) fn merge(of_type: Type, old: Node<'_>, patch: Node<'_>, layout: Layout<'_>) -> String {
    let names_rules = |member| {
        let (rules, forced) = (patch.member(member)?, old.member(member)?);
        Some(
            rules.kind() != Kind::Object
                || forced.members().iter().any(|(key, _)| rules.member(key).is_some()),
        )
    };
    let names_marks =
        has_record(patch) || stopping(of_type).and_then(|it| names_rules(it.rules_member?)) == Some(true);
    if names_marks || patch.kind() != Kind::Object || is_stub(old) || !has_marks(of_type, old) {
        return layout.merge(Some(old), patch);
    }
    let merged = layout.merge(Some(Node::of(&lift(of_type, old, layout))), patch);
    let text = layout.overwrite(Some(old), Node::of(&as_in(of_type, old, Node::of(&merged), layout)));
    match switch::get(of_type, patch) {
        Some(is_on) => switch::set(of_type, Node::of(&text), is_on, layout),
        None => text,
    }
}

/// Lifts the stop from a text that an operator has made from the `served` one, even if it has other variants now.
pub(crate) fn without_marks_of(of_type: Type, served: Node<'_>, sent: Node<'_>) -> String {
    let layout = Layout::default();
    let Some(stopping) = stopping(of_type) else { return sent.text().to_owned() };
    let rules = |object: Node<'_>| object.member(stopping.rules_member?).map(|rules| canonical(rules.text()));
    let published = lift(of_type, served, layout);
    match stopping.rules_member {
        _ if has_record(sent) => lift(of_type, sent, layout),
        Some(member) if rules(sent) == rules(served) => {
            set_at(sent, member, Node::of(&published).member(member).map(Node::text), layout)
        }
        // The operator reads a flag that has a record without any marks.
        _ if !has_record(served) && (stopping.gives)(sent) == (stopping.gives)(served) => {
            lift(of_type, sent, layout)
        }
        _ => sent.text().to_owned(),
    }
}

/// The text of an object as its author wrote it, if a stop has replaced members of it. The switch stays.
pub fn without_record<'a>(id: &str, text: &'a str) -> Cow<'a, str> {
    match Type::split(id).filter(|_| has_record(Node::of(text))) {
        Some((of_type, _)) => lift(of_type, Node::of(text), Layout::INDENTED).into(),
        None => text.into(),
    }
}

/// The object with its safe value, or else switched off.
pub(super) fn stop_or_switch_off(of_type: Type, object: Node<'_>, layout: Layout<'_>) -> String {
    let declared = chosen(of_type, object).and_then(Result::ok);
    force(of_type, object, declared, layout).unwrap_or_else(|| switch::set(of_type, object, false, layout))
}

/// The JSON of an object with a stop. An object without a switch stays as it is.
pub fn stopped(id: &str, json: bytes::Bytes) -> bytes::Bytes {
    let object = Node::checked(&json);
    match Type::split(id).filter(|(of_type, _)| Position::of(*of_type, object).is_some()) {
        Some((of_type, _)) => stop_or_switch_off(of_type, object, Layout::default()).into(),
        None => json,
    }
}

/// Whether the object stops something by being on, as Unleash's type `kill-switch` does.
pub fn is_inverted(index: &Index, id: &str) -> bool {
    index
        .get(id)
        .is_some_and(|object| (dialect(index.format()).stop.is_inverted)(Node::of(index.source(object))))
}

/// Whether SDKs keep the groups that they have stored for this object.
pub fn is_running_experiment(index: &Index, id: &str) -> bool {
    index
        .get(id)
        .is_some_and(|object| activity_member(object.of_type, Node::of(index.source(object))).is_some())
}

/// The merge patch that switches an experiment off, if this document has ended it without launching a group.
pub fn abandonment(index: &Index, object: &Object) -> Option<&'static str> {
    let experiments = dialect(index.format()).stop.experiments.as_ref()?;
    let is_abandoned =
        object.of_type == experiments.of_type && (experiments.is_abandoned)(Node::of(index.source(object)));
    is_abandoned.then_some(experiments.switch_off)
}

/// The member that keeps an experiment running, if it does.
fn activity_member(of_type: Type, object: Node<'_>) -> Option<&'static str> {
    let experiments = stopping(of_type)?.experiments.as_ref().filter(|it| it.of_type == of_type)?;
    object
        .member(experiments.activity_member)
        .filter(|it| it.text() == "true")
        .and(Some(experiments.activity_member))
}

pub(crate) fn has_record(object: Node<'_>) -> bool {
    // Spares most objects the parsing.
    object.text().contains(STOP_RECORD) && object.member(STOP_RECORD).is_some()
}

pub(super) fn has_marks(of_type: Type, object: Node<'_>) -> bool {
    lift(of_type, object, Layout::default()) != object.text()
}

pub(super) fn is_stub(object: Node<'_>) -> bool {
    has_record(object) && object.member(STOP_RECORD).is_some_and(|record| record.member(STUB).is_some())
}

/// `None` for a type that has no switch.
pub(crate) fn stopping(of_type: Type) -> Option<&'static Stopping> {
    of_type.switch()?;
    let format = Format::ALL.into_iter().find(|format| format.types().contains(&of_type))?;
    Some(dialect(format).stop)
}

fn value_at<'a>(object: Node<'a>, path: &str) -> Option<Node<'a>> {
    path.splitn(2, '.').try_fold(object, |node, key| node.member(key))
}

/// Removes a map that loses its last member.
fn set_at(object: Node<'_>, path: &str, json: Option<&str>, layout: Layout<'_>) -> String {
    let set = |map: Node<'_>, key: &str, json: Option<&str>, layout: Layout<'_>| {
        layout.set(map, None, &[(key.into(), json.map(|json| layout.inner().write(json)))])
    };
    let Some((outer, key)) = path.split_once('.') else { return set(object, path, json, layout) };
    let map = object.member(outer).filter(|map| map.kind() == Kind::Object).unwrap_or(Node::of("{}"));
    let map = Some(set(map, key, json, layout.inner())).filter(|map| !Node::of(map).is_empty());
    layout.set(object, None, &[(outer.into(), map)])
}
