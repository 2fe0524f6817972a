//! Tells whether a change is a mitigation: it only stops flags, or moves users toward their safe values (ADR 0050).
//!
//! The answer depends only on two documents and the stops, so it is the same for each kind of write.

pub(crate) mod users;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use meridian_model::Format;
use meridian_model::pin::Pin;

use crate::formats::safe_value;
use crate::json::text::canonical;
use crate::json::{Kind, Node};
use crate::objects::{
    Connection, Id, Index, Object, SafeValue, changed_ids, differs_in_value, nested, switch,
};
use crate::rule_model::grammar::compact;
use crate::rule_model::{Flag, Rule};
use crate::rules;
use crate::stops::{Stop, is_inverted, is_running_experiment};

/// The text that a [`Compass`] compares, because an abort waits for it. Further rules are not classified.
const MAX_COMPARED_BYTES: usize = 64 << 20;

/// The levels of plain JSON that are classified, because each reads its text again.
const MAX_DEPTH: usize = 16;

/// Where a change moves users. That of several changes is their maximum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Direction {
    /// Each user keeps their value.
    Neutral,
    Mitigation,
    /// A launch, or a change that cannot be classified.
    Other,
}

/// Finds the directions of changes in one environment. All of this blocks.
pub struct Compass<'a> {
    pins: &'a [Pin],
    compared_bytes: Cell<usize>,
}

/// The safe value that needs no guess: the declared one, or false for an on/off flag that is not a kill switch.
pub fn known_safe_value(index: &Index, id: &Id) -> Option<String> {
    index.get(id).filter(|object| !is_group_of_users(object))?;
    let stop = Stop::new(index, id, None).ok()??;
    let is_known = stop.is_declared || stop.value.json == "false" && !is_inverted(index, id);
    is_known.then_some(stop.value.json)
}

/// Whether the rules of a flag provably give each user the same value in both documents.
pub(crate) fn gives_the_same(one: &Index, other: &Index, id: &Id) -> bool {
    Compass::new(&[]).of_rules(one, other, id, None) == Some(Direction::Neutral)
}

/// Whether a change switches a flag off, or lowers one of its shares. A kill switch is taken back by switching it on.
pub fn takes_back(old: &Index, new: &Index, id: &Id) -> bool {
    let (Some(before), Some(after)) = (old.get(id), new.get(id)) else { return false };
    before.enabled != after.enabled && after.enabled == Some(is_inverted(old, id))
        || lowers_share(old, new, id)
}

/// Whether a rule of both documents gives the safe value to more of its users in the `new` one.
pub fn lowers_share(old: &Index, new: &Index, id: &Id) -> bool {
    let Some(flag) = old.get(id).filter(|_| old.differs(new, id)) else { return false };
    gives_more_users(old, new, id, likely_safe_value(old, flag).as_deref())
}

/// As [`lowers_share`], but for the percentage that a ramp moves. That of an on/off flag counts the users who get true,
/// even if true is its safe value.
pub fn lowers_ramp(old: &Index, new: &Index, id: &Id) -> bool {
    match old.get(id).and_then(|flag| likely_safe_value(old, flag)).as_deref() {
        Some("true") => gives_more_users(old, new, id, Some("false")),
        safe => gives_more_users(old, new, id, safe),
    }
}

fn gives_more_users(old: &Index, new: &Index, id: &Id, value: Option<&str>) -> bool {
    let [before, after] =
        [old, new].map(|index| rules::read(index, id).map(|it| launched_shares(&it, value)));
    before.zip(after).is_some_and(|(before, after)| {
        before.iter().any(|(users, was)| after.get(users).is_some_and(|is| is < was))
    })
}

/// The percentage of each rule's users that does not get the safe value, in millionths, by [`Rule::users`].
fn launched_shares(flag: &Flag, safe: Option<&str>) -> BTreeMap<String, u64> {
    let is_launched =
        |variant: Option<&str>| variant.and_then(|it| flag.value(it)).map(canonical).as_deref() != safe;
    let for_others = Rule { share: 0.0, ..Rule::default() };
    let rules = flag.rules.iter().filter(|rule| !rule.is_list && rule.custom.is_none()).chain([&for_others]);
    let shares = rules.map(|rule| {
        let parts =
            rule.parts().into_iter().filter(|part| is_launched(Some(&part.gives))).map(|part| part.share);
        let rest = if is_launched(flag.otherwise.as_deref()) { rule.rest() } else { 0.0 };
        (rule.users(), ((parts.sum::<f64>() + rest) * 1e6).round() as u64)
    });
    // Of two rules with the same conditions, the first one counts.
    shares.rev().collect()
}

/// A guess whether a stop of this flag with this value could give users another flag, also through flags in between.
pub fn may_launch_another(index: &Index, id: &Id, value: &str) -> bool {
    /// Bounds the work, because each reference reads the rules of a flag. Further ones count as a launch.
    const MAX_REFERENCES: usize = 100;
    let mut seen = BTreeSet::from([id]);
    let mut open: Vec<_> = index.references_to(id).collect();
    for _ in 0..MAX_REFERENCES {
        let Some(reference) = open.pop() else { return false };
        let may_open = match reference.connection {
            // A parameter store only has a value for each state of the gate.
            _ if index.get(&reference.from).is_some_and(|from| from.enabled.is_none()) => continue,
            Connection::Fails | Connection::Reads => true,
            Connection::Passes => value != "false" || rules::keeps_out(index, &reference.from, &reference.to),
            _ => continue,
        };
        if may_open {
            return true;
        } else if seen.insert(&reference.from) {
            open.extend(index.references_to(&reference.from));
        }
    }
    true
}

/// Such a gate has no safe value, because rules also use it to keep users out.
pub fn is_group_of_users(object: &Object) -> bool {
    ["segment", "holdout"].contains(&&*object.kind)
}

impl<'a> Compass<'a> {
    pub fn new(pins: &'a [Pin]) -> Self {
        Self { pins, compared_bytes: Cell::new(0) }
    }

    pub fn is_mitigation(&self, old: &Index, new: &Index) -> bool {
        let directions = changed_ids(old, new).into_iter().map(|it| self.direction(old, new, &it.id));
        directions.max() == Some(Direction::Mitigation)
    }

    /// The direction of one object. The old document names the safe value, so that a launch cannot declare itself safe.
    pub fn direction(&self, old: &Index, new: &Index, id: &Id) -> Direction {
        match (old.get(id), new.get(id)) {
            (None, None) => Direction::Neutral,
            (None, Some(_)) | (Some(_), None) => Direction::Other,
            _ if !old.differs(new, id) => Direction::Neutral,
            (Some(before), Some(after)) if old.format() == Format::Json => {
                self.of_entry(old, before, new, after).unwrap_or(Direction::Other)
            }
            _ => match self.of_flag(old, new, id) {
                Some(direction) => direction,
                None if differs_in_value(old, new, id) => Direction::Other,
                None => Direction::Neutral,
            },
        }
    }

    /// Plain JSON has an unknown schema, so only the switches of its flags may differ.
    fn of_entry(&self, old: &Index, before: &Object, new: &Index, after: &Object) -> Option<Direction> {
        let flipped = flipped_booleans(&compact(old.source(before)), &compact(new.source(after)))?;
        let stops = self.pins.iter().filter(|pin| pin.stop.is_some());
        let stopped: BTreeMap<_, _> =
            stops.filter_map(|pin| Some((old.get(&pin.id)?.span.start, &pin.id))).collect();
        let mut directions = Vec::new();
        // It goes by place, because a flag can have several ids or none. The texts differ only in booleans.
        let mut open = vec![(Node::of(old.source(before)), Node::of(new.source(after)), 0)];
        while let Some((was, is, depth)) = open.pop() {
            let is_on = switch::get(before.of_type, is);
            if is_on != switch::get(before.of_type, was) {
                directions.push(match stopped.get(&was.span_in(old.document()).start) {
                    Some(id) => self.of_flag(old, new, id)?,
                    None if is_on == Some(safe_value::of_entry(was)) => Direction::Mitigation,
                    None => Direction::Other,
                });
            }
            if depth < MAX_DEPTH && was.text() != is.text() {
                open.extend(parts(was).zip(parts(is)).map(|(was, is)| (was, is, depth + 1)));
            }
        }
        (directions.len() == flipped).then(|| directions.into_iter().max().unwrap_or(Direction::Neutral))
    }

    /// `None` if it cannot tell.
    fn of_flag(&self, old: &Index, new: &Index, id: &Id) -> Option<Direction> {
        let before = old.get(id)?;
        let after = new.get(id)?;
        let [gave, gives] = [old, new].map(|index| SafeValue::of(index, id));
        let is_same_value = gave.as_ref().map(|it| &it.json) == gives.as_ref().map(|it| &it.json);
        let ends_groups = is_running_experiment(old, id) && !is_running_experiment(new, id);
        match [&gave, &gives].map(|value| value.as_ref().is_some_and(|value| self.is_stop(id, value))) {
            [_, true] if !is_same_value || ends_groups => return Some(Direction::Mitigation),
            [true, false] => return Some(Direction::Other),
            _ if old.targets(id).ne(new.targets(id)) => return Some(Direction::Other),
            _ => {}
        }
        let safe = likely_safe_value(old, before);
        let of_rules = || self.of_rules(old, new, id, safe.as_deref());
        let is_safe = match (before.enabled, after.enabled, gives) {
            // These rules reach no user now, but a resume serves them.
            (Some(false), Some(false), _) if is_same_value => {
                return of_rules().filter(|it| *it == Direction::Mitigation).or(Some(Direction::Neutral));
            }
            (Some(true), Some(true), _) | (None, None, _) => return of_rules(),
            (_, _, Some(gives)) => Some(gives.json) == safe,
            // Users get the flag's default with exceptions, or else the application's default.
            (Some(true), Some(false), None) => {
                let default = (new.structure().stop.gives)(Node::of(new.source(after)));
                safe.is_some_and(|safe| default.map_or(safe != "true", |default| default.json == safe))
            }
            // No user had the safe value of this on/off flag.
            _ => safe.as_deref() == Some("true") && gave.is_some_and(|gave| gave.json == "false"),
        };
        is_safe.then_some(Direction::Mitigation)
    }

    fn of_rules(&self, old: &Index, new: &Index, id: &Id, safe: Option<&str>) -> Option<Direction> {
        self.spend(0)?;
        self.of_flags((old, rules::read(old, id)?), (new, rules::read(new, id)?), safe)
    }

    /// Compares the rules of a flag in two documents, whatever its switch says. `None` unless each user provably keeps their
    /// value or gets `safe`.
    pub(crate) fn of_flags(
        &self,
        old: (&Index, Flag),
        new: (&Index, Flag),
        safe: Option<&str>,
    ) -> Option<Direction> {
        let read = |(index, flag)| {
            self.spend(0)?;
            let choices = users::Choices::of(index, flag)?;
            self.spend(choices.work_bytes()).and(Some(choices))
        };
        let before = read(old)?;
        let after = read(new)?;
        let is_mutual = || after.only_move_to(safe, &before);
        before
            .only_move_to(safe, &after)
            .then(|| if is_mutual() { Direction::Neutral } else { Direction::Mitigation })
    }

    fn is_stop(&self, id: &Id, value: &SafeValue) -> bool {
        let mut stops = self.pins.iter().filter(|pin| pin.id == *id).filter_map(|pin| pin.stop.as_ref());
        stops.any(|stop| stop.value == value.digest())
    }

    fn spend(&self, bytes: usize) -> Option<()> {
        self.compared_bytes.set(self.compared_bytes.get().saturating_add(bytes));
        (self.compared_bytes.get() <= MAX_COMPARED_BYTES).then_some(())
    }
}

/// A kill switch is safe while it is on. Other flags have the guess of a stop, because a mirror's source declares nothing.
fn likely_safe_value(index: &Index, flag: &Object) -> Option<String> {
    match known_safe_value(index, &flag.id) {
        None if is_inverted(index, &flag.id) => Some("true".to_owned()),
        None if !is_group_of_users(flag) => Some(Stop::new(index, &flag.id, None).ok()??.value.json),
        known => known,
    }
}

/// The members and items of plain JSON that may be flags, or hold some.
fn parts(value: Node<'_>) -> impl Iterator<Item = Node<'_>> {
    let members =
        value.members().into_iter().filter(|(key, it)| it.kind() != Kind::Bool || !nested::is_of_flag(key));
    members
        .map(|(_, member)| member)
        .chain(value.items().into_iter().filter(|item| item.kind() != Kind::Bool))
}

/// `None` if the texts differ in more than the words `true` and `false`.
fn flipped_booleans(old: &str, new: &str) -> Option<usize> {
    let [before, after] = [old, new].map(|text| text.split(|it: char| !it.is_ascii_alphabetic()));
    let is_alike = old.replace("true", "false") == new.replace("true", "false");
    is_alike.then(|| before.zip(after).filter(|(before, after)| before != after).count())
}
