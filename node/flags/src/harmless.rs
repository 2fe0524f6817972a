//! The one proof that a change is harmless: no user gets anything new but the safe value, of the changed flags or of any
//! flag that depends on them (ADR 0062).
//!
//! It lets one person skip an approval and the stages of a rollout, so it trusts no guess, and proves nothing about what it
//! cannot read. All of this blocks.

use std::collections::BTreeSet;

use meridian_model::Format;

use crate::formats::{dialect, safe_value};
use crate::json::Node;
use crate::json::text::{Layout, canonical, rewrite};
use crate::mitigation::users::Choices;
use crate::mitigation::{Compass, Direction, is_group_of_users, known_safe_value};
use crate::objects::stop::set_at;
use crate::objects::{Connection, Id, Index, Object, Reference, SAFE_VALUE, SafeValue, Type, changed_ids};
use crate::rule_model::{Flag, State};
use crate::rules;
use crate::stops::without_record;

/// Bounds the work, because the rules of each dependent flag are read.
const MAX_DEPENDENTS: usize = 100;

/// The members of a flag that no SDK evaluates.
const NOTES: [&str; 2] = ["description", "fieldsUsed"];

/// What a harmless change does. That of several changes is their maximum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Harmless {
    /// Each user keeps their value.
    Same,
    /// Some users may move to the safe value.
    Safer,
    /// It adds a flag that gives nobody a value. That needs no approval, but takes the stages.
    NewFlag,
}

/// `None` unless the change is harmless for each flag as it is, and as if it were on.
pub fn prove(old: &Index, new: &Index) -> Option<Harmless> {
    if old.format() != new.format() || old.place_changed_in(new).is_some() {
        return None;
    }
    let compass = Compass::new(&[]);
    let changed = changed_ids(old, new);
    changed.iter().try_fold(Harmless::Same, |all, it| Some(all.max(prove_one(&compass, old, new, &it.id)?)))
}

/// Like [`prove`], for one object that differs.
pub(crate) fn prove_one(compass: &Compass<'_>, old: &Index, new: &Index, id: &Id) -> Option<Harmless> {
    let after = new.get(id)?;
    let Some(before) = old.get(id) else {
        return gives_nobody_a_value(old, new, after)?.then_some(Harmless::NewFlag);
    };
    if old.format() == Format::Json {
        return of_direction(compass.direction(old, new, id));
    }
    let safe = safe_value(old, before);
    if safe != safe_value(new, after) || other_members(old, before)? != other_members(new, after)? {
        return None;
    }
    let safe = safe.as_deref();
    let flags = [rules::read(old, id)?, rules::read(new, id)?];
    let [was, is] = &flags;
    // flagd gives its default to each user for whom a rule cannot be evaluated.
    let fallback = |flag: &Flag| flag.value(&flag.facts.default).map(canonical);
    let keeps_fallback = fallback(was) == fallback(is) || safe.is_some() && fallback(is).as_deref() == safe;
    // A stop also overrules dependencies and overrides, which the rules do not show.
    let moves_exceptions = (was.state == State::Stopped) != (is.state == State::Stopped)
        && flags.iter().any(|flag| !flag.facts.caveat.is_empty())
        && SafeValue::of(new, id).is_none_or(|value| Some(&*value.json) != safe);
    if !keeps_fallback || moves_exceptions {
        return None;
    }
    let compare = |[was, is]: [Flag; 2]| of_direction(compass.of_flags((old, was), (new, is), safe)?);
    let effect = compare(flags.clone())?.max(compare(flags.map(as_served))?);
    let spares = |index: &Index| match (effect, safe) {
        (Harmless::Safer, Some(safe)) => spares_dependents(index, id, safe),
        // Other references also see which rule has given the value.
        _ => dependents(index, id).all(asks_for_value),
    };
    (spares(old) && spares(new)).then_some(effect)
}

/// Whether a stop of this flag without a named value is harmless. Whoever has approved a declared safe value has approved
/// what it does to other flags.
pub fn can_stop(index: &Index, id: &Id) -> bool {
    index.get(id).is_some_and(|flag| {
        safe_value::declared(index, flag).is_some()
            || safe_value(index, flag).is_some_and(|safe| spares_dependents(index, id, &safe))
    })
}

/// Whether false is the safe value of this flag, and moves the users of other flags only to theirs.
pub fn is_safe_when_off(index: &Index, id: &Id) -> bool {
    known_safe_value(index, id).as_deref() == Some("false") && spares_dependents(index, id, "false")
}

fn of_direction(direction: Direction) -> Option<Harmless> {
    match direction {
        Direction::Neutral => Some(Harmless::Same),
        Direction::Mitigation => Some(Harmless::Safer),
        Direction::Other => None,
    }
}

/// A segment with a switch has no users of its own, so only the flags that use it can tell whether false is safe.
fn safe_value(index: &Index, object: &Object) -> Option<String> {
    if is_group_of_users(object) && object.enabled.is_some() {
        Some("false".to_owned())
    } else {
        known_safe_value(index, &object.id)
    }
}

/// All that the comparison of rules does not see, such as targets and the declared safe value. `None` without a switch.
fn other_members(index: &Index, flag: &Object) -> Option<String> {
    let switch = flag.enabled.and(flag.of_type.switch())?.member;
    let ignored =
        [dialect(index.format()).rules?.rule_members, (index.structure().volatile)(flag.of_type), &NOTES];
    let is_other = |key: &str| key != switch && !ignored.iter().any(|keys| keys.contains(&key));
    let text = without_record(&flag.id, index.source(flag));
    let others = rewrite(Node::of(&text), |key, value| is_other(key).then(|| value.text().into()), &[]);
    Some(canonical(&set_at(Node::of(&others), "metadata.description", None, Layout::default())))
}

/// The flag with only the rules that apply in its present state.
fn as_served(mut flag: Flag) -> Flag {
    if flag.state != State::Active {
        flag.rules.retain(|rule| rule.applies_while_off);
        flag.otherwise.clone_from(&flag.facts.while_inactive);
    }
    flag
}

/// Whether a new flag gives all users false, or what they get from a missing flag.
fn gives_nobody_a_value(old: &Index, new: &Index, object: &Object) -> Option<bool> {
    let flag = object.enabled.and_then(|_| rules::read(new, &object.id))?;
    let has_dependents = dependents(new, &object.id).any(|reference| old.get(&reference.from).is_some());
    let declares = Node::of(new.source(object)).member(SAFE_VALUE).is_some();
    let has_exceptions = !flag.facts.caveat.is_empty();
    // Where values have no names, SDKs give an empty object for a missing config. The empty text is the default in the code.
    let nothing: &[&str] =
        if rules::abilities(new.format())?.names_variants { &["false", ""] } else { &["false", "{}"] };
    Some(
        !has_dependents
            && !declares
            && !has_exceptions
            && Choices::of(new, as_served(flag))?.give_only(nothing),
    )
}

/// The references from the flags whose values depend on an object, sorted by those flags.
fn dependents<'a>(index: &'a Index, id: &str) -> impl Iterator<Item = &'a Reference> + use<'a> {
    // A parameter store only has a value for each state of its gate.
    let is_store = |from: &Object| from.enabled.is_none() && from.of_type != Type::Rest;
    index
        .references_to(id)
        .filter(move |it| it.connection.follows() && !index.get(&it.from).is_some_and(is_store))
}

fn asks_for_value(reference: &Reference) -> bool {
    matches!(reference.connection, Connection::Passes | Connection::Fails)
}

/// Whether users who move to this value of a flag keep their values of the flags that depend on it, or get the safe ones.
fn spares_dependents(index: &Index, id: &Id, value: &str) -> bool {
    let mut seen = BTreeSet::from([id]);
    let mut open = vec![(id, value.to_owned())];
    while let Some((id, value)) = open.pop() {
        let references: Vec<_> = dependents(index, id).collect();
        for references in references.chunk_by(|one, other| one.from == other.from) {
            let dependent = &references[0].from;
            let Some(safe) = index.get(dependent).and_then(|it| safe_value(index, it)) else { return false };
            if value != "false"
                || seen.len() > MAX_DEPENDENTS
                || follows_to(index, references, &safe) != Some(true)
            {
                return false;
            } else if seen.insert(dependent) {
                open.push((dependent, safe));
            }
        }
    }
    true
}

/// Whether the flag that makes these references can only move a user to `safe` when the flag that they name turns false.
fn follows_to(index: &Index, references: &[&Reference], safe: &str) -> Option<bool> {
    let Reference { from, to, .. } = references.first()?;
    if rules::abilities(index.format())?.falls_through {
        return Some(safe == "false" && references.iter().all(|it| it.connection == Connection::Passes));
    }
    let choices = Choices::of(index, rules::read(index, from)?)?;
    // Any further reference is in a condition or an override that the model cannot read.
    Some(choices.conditions_on(to) == references.len() && choices.follow_to(to, safe))
}
