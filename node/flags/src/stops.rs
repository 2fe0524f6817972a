//! Makes a flag give one value to all users, and takes that back (ADR 0039).

mod resume;
mod safe_values;

use std::borrow::Cow;

use meridian_model::Shown;
use meridian_model::document::Format;
use meridian_model::ids::Digest;

use crate::formats::safe_value::chosen;
use crate::formats::{dialect, stopping};
use crate::json::text::{Layout, canonical, quoted};
use crate::json::{Kind, Node};
use crate::objects::stop::{Forcing, Targets, has_record, is_stub, set_at, value_at};
use crate::objects::switch::{self, Position};
use crate::objects::{Id, Index, Object, ObjectError, ObjectValue, STOP_RECORD, SafeValue, Type};

pub use resume::{Resumption, published_in};
pub use safe_values::removed_safe_values;

/// All that a stop fixes.
#[derive(Clone, Debug)]
pub struct Stop {
    pub value: SafeValue,
    /// The flag declares the value as its safe one.
    pub is_declared: bool,
    /// It ends an experiment, also for users with a stored group. The stops of 0.3.0 do not.
    ends_groups: bool,
    /// The flag is inside an entry of plain JSON. The stop then changes one boolean that exists, and has no stub.
    pub(crate) is_nested: bool,
    format: Format,
    targets: Vec<String>,
    /// The flag from which the stop was made.
    source: String,
}

impl Stop {
    /// The stop of an object that the document has. Without a named or declared value it takes the format's default, which
    /// only [`crate::stop_values`] can judge. `None` if there is no such default.
    pub fn new(index: &Index, id: &Id, named: Option<&str>) -> Result<Option<Self>, ObjectError> {
        let object = index.get(id).ok_or_else(|| ObjectError::Unknown(id.to_string()))?;
        object.enabled.ok_or_else(|| ObjectError::NoSwitch(id.clone()))?;
        let stopping = index.structure().stop;
        let lifted = lift(object.of_type, Node::of(index.source(object)), Layout::default());
        let stored = chosen(object.of_type, Node::of(&lifted)).and_then(Result::ok);
        let is_declared = named.is_none() && stored.is_some();
        let value = match named {
            None => stored.or_else(|| (stopping.safe_value)(object.of_type, Node::of(&lifted))),
            Some(word) => Some((stopping.named_value)(Node::of(&lifted), word).map_err(|choices| {
                let problem = format!("{} is not one of its values: name {choices}", Shown(word));
                ObjectError::Impossible { id: id.clone(), problem }
            })?),
        };
        Ok(value.map(|value| Self { is_declared, ..Self::afresh(index, id, value) }))
    }

    /// The stop with a value that an operator has typed. A word that names a variant in any of the `documents` means that
    /// variant. Otherwise it may be any value of the flag's type. Each document has the flag.
    pub fn named(documents: &[&Index], id: &Id, word: &str) -> Result<Self, ObjectError> {
        let mut refusal = ObjectError::Unknown(id.to_string());
        for document in documents {
            match Self::new(document, id, Some(word)) {
                Ok(Some(stop)) => return Ok(stop),
                Ok(None) => {}
                Err(error) => refusal = error,
            }
        }
        let other = documents.iter().find_map(|document| {
            let flag = Node::of(document.source(document.get(id)?));
            let value = (document.structure().stop.other_value)(flag, word)?;
            Some(Self::afresh(document, id, value))
        });
        other.ok_or(refusal)
    }

    fn afresh(index: &Index, id: &str, value: SafeValue) -> Self {
        Self { ends_groups: true, ..Self::with(index, id, value) }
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
            is_declared: false,
            ends_groups: !is_running_experiment(index, id),
            is_nested: index.nested(id).is_some(),
            format: index.format(),
            targets: index.targets(id).map(str::to_owned).collect(),
            source: index.get(id).map_or("", |object| index.source(object)).to_owned(),
        }
    }

    pub(crate) fn with_targets_of(&self, index: &Index, id: &str) -> Self {
        Self { targets: index.targets(id).map(str::to_owned).collect(), ..self.clone() }
    }

    /// The stop for another served version. A flag that can have only one target keeps the one of that version.
    pub(crate) fn in_version(&self, served: &Index, id: &str) -> Self {
        match dialect(self.format).structure.stop.targets {
            Targets::One(_) if served.get(id).is_some() => self.with_targets_of(served, id),
            Targets::One(_) | Targets::Several(_) | Targets::None => self.clone(),
        }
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
    pub(crate) fn force(&self, index: &Index, id: &str, layout: Layout<'_>) -> Option<String> {
        let object = index.get(id);
        let old = object.map(|object| index.source(object));
        let (of_type, _) = Type::split(id)?;
        if index.format() != self.format || self.misses(index, id) || self.holds_in(index, id) {
            return old.map(str::to_owned);
        }
        let stopping = dialect(self.format).structure.stop;
        let stub = || layout.write(&canonical(&(stopping.stub)(Node::of(&self.source), &self.value)));
        let text = old.map_or_else(|| stub().into(), Cow::from);
        let node = Node::of(&text);
        // A rule with the form of a stop is the author's, and stays below this one. A flag has only one record.
        let unforced = if has_record(node) { lift(of_type, node, layout) } else { text.to_string() };
        let mut forcing = Forcing::new(of_type, node, unforced, layout);
        forcing.is_stub |= object.is_none();
        forcing.needs_record = stopping.needs_record;
        if (stopping.force)(&mut forcing, &self.value).is_none() {
            return old.map(str::to_owned);
        }
        if self.ends_groups
            && let Some(member) = activity_member(of_type, forcing.object())
        {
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

/// The object that gives this value, or else its format's safe one. `None` if it cannot.
pub(crate) fn force(
    of_type: Type,
    object: Node<'_>,
    value: Option<SafeValue>,
    layout: Layout<'_>,
) -> Option<String> {
    let stopping = stopping(of_type)?;
    let mut forcing = Forcing::new(of_type, object, lift(of_type, object, layout), layout);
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

/// `None` if the object has no switch.
pub(crate) fn position(of_type: Type, object: Node<'_>) -> Option<Position> {
    Position::of(stopping(of_type)?, of_type, object)
}

/// The text of an object whose rules apply.
pub(crate) fn enabled(of_type: Type, object: Node<'_>, layout: Layout<'_>) -> String {
    // A stop may lie over a flag that was published with the form of another stop.
    let published = lift(of_type, object, layout);
    switch::set(of_type, Node::of(&lift(of_type, Node::of(&published), layout)), true, layout)
}

/// The text of an object that is off. A boolean then gives false, even where the switch alone would leave it to a default.
pub(crate) fn disabled(of_type: Type, object: Node<'_>, layout: Layout<'_>) -> String {
    let off = switch::set(of_type, object, false, layout);
    let usual = stopping(of_type).and_then(|stopping| (stopping.safe_value)(of_type, object));
    let needs_false = position(of_type, Node::of(&off)) == Some(Position::Off);
    let value = usual.filter(|value| needs_false && value.json == "false");
    value.and_then(|value| force(of_type, object, Some(value), layout)).unwrap_or(off)
}

/// The same object with its switch on.
pub(crate) fn switched_on(value: &ObjectValue, id: &str) -> ObjectValue {
    let of_type = Type::split(id).map(|(of_type, _)| of_type).filter(|of_type| of_type.switch().is_some());
    let (Some(object), Some(of_type)) = (value.root(), of_type) else { return ObjectValue(None) };
    ObjectValue(Some(canonical(&enabled(of_type, object, Layout::default()))))
}

pub fn differs_only_in_switch(one: &Index, other: &Index, id: &str) -> bool {
    let [before, after] = [one, other].map(|index| switched_on(&ObjectValue::of(index, id), id));
    before.0.is_some() && before == after
}

/// The `new` text of an object with the switch and the stop of the `old` one.
pub(crate) fn as_in(of_type: Type, old: Node<'_>, new: Node<'_>, layout: Layout<'_>) -> String {
    let Some(is_on) = switch::get(of_type, old) else { return new.text().to_owned() };
    let value = match stopping(of_type) {
        // flagd keeps the stop of a flag that is disabled too.
        Some(stopping) if has_marks(of_type, old) => (stopping.gives)(old)
            .or_else(|| (stopping.gives)(Node::of(&switch::set(of_type, old, true, layout)))),
        _ => None,
    };
    let text = match value {
        Some(value) => force(of_type, new, Some(value), layout).or_else(|| force(of_type, new, None, layout)),
        None => Some(lift(of_type, new, layout)),
    };
    let text = switch::set(of_type, text.as_deref().map_or(new, Node::of), is_on && text.is_some(), layout);
    // A disabled gate gives its default, so a new default could switch it on.
    match [old, Node::of(&text)].map(|object| position(of_type, object)) {
        [Some(Position::Stopped), Some(Position::Off)] if !is_on => {
            force(of_type, Node::of(&text), None, layout).unwrap_or(text)
        }
        _ => text,
    }
}

/// Applies a merge patch below a stop that has no pin, unless the patch names the marks of that stop.
pub(crate) fn merge(of_type: Type, old: Node<'_>, patch: Node<'_>, layout: Layout<'_>) -> String {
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

/// The text of an object as its author wrote it, if a stop has replaced members of it. The switch stays.
pub(crate) fn without_record<'a>(id: &str, text: &'a str) -> Cow<'a, str> {
    match Type::split(id) {
        Some((of_type, _)) if has_record(Node::of(text)) => {
            lift(of_type, Node::of(text), Layout::INDENTED).into()
        }
        _ => text.into(),
    }
}

/// The object with its safe value, or else switched off.
pub(crate) fn stop_or_switch_off(of_type: Type, object: Node<'_>, layout: Layout<'_>) -> String {
    let declared = chosen(of_type, object).and_then(Result::ok);
    force(of_type, object, declared, layout).unwrap_or_else(|| switch::set(of_type, object, false, layout))
}

/// The JSON of a new object that has no effect on users until it is enabled. An object without a switch stays as it is.
pub fn stopped(id: &str, json: bytes::Bytes) -> bytes::Bytes {
    let (object, layout) = (Node::checked(&json), Layout::default());
    let Some((of_type, _)) = Type::split(id).filter(|(of_type, _)| position(*of_type, object).is_some())
    else {
        return json;
    };
    // Where the format allows it, applications keep the defaults in their code, which may be true.
    let Some(stopping) = stopping(of_type).filter(|stopping| stopping.rules_member.is_none()) else {
        return switch::set(of_type, object, false, layout).into();
    };
    if (stopping.safe_value)(of_type, object).is_some_and(|value| Node::of(&value.json).kind() == Kind::Bool)
    {
        return stop_or_switch_off(of_type, object, layout).into();
    }
    // Any other value would be that of the source.
    let empty = force(of_type, object, Some(SafeValue::unnamed("{}")), layout);
    empty.unwrap_or_else(|| switch::set(of_type, object, false, layout)).into()
}

/// Whether the object stops something by being on, as Unleash's type `kill-switch` does.
pub fn is_inverted(index: &Index, id: &str) -> bool {
    index.get(id).is_some_and(|object| (index.structure().stop.is_inverted)(Node::of(index.source(object))))
}

/// Whether SDKs keep the groups that they have stored for this object.
pub fn is_running_experiment(index: &Index, id: &str) -> bool {
    index
        .get(id)
        .is_some_and(|object| activity_member(object.of_type, Node::of(index.source(object))).is_some())
}

/// The merge patch that switches an experiment off, if this document has ended it without launching a group.
pub fn abandonment(index: &Index, object: &Object) -> Option<&'static str> {
    let experiments = index.structure().stop.experiments.as_ref()?;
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

pub fn has_stop_record(index: &Index, id: &str) -> bool {
    index.get(id).is_some_and(|object| has_record(Node::of(index.source(object))))
}

pub(crate) fn has_marks(of_type: Type, object: Node<'_>) -> bool {
    lift(of_type, object, Layout::default()) != object.text()
}
