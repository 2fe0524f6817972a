//! Reads, writes, copies and describes the rules of flags and segments, in one model for all formats (ADR 0037).
//!
//! The document stays the source of truth. [`write`] changes only what differs from what [`read`] gave, so salts, ids
//! and unknown members stay. What the model cannot express is a custom condition or a custom rule, which keeps its JSON.

mod adjust;
mod borders;
mod check;
mod contradictions;
pub(crate) mod copy;
mod difference;
mod instruction;
mod named_users;
mod resolve;
mod split;
mod values;
mod warnings;
mod words;

use bytes::Bytes;
use serde::Serialize;

pub use adjust::Adjustment;
pub use check::{Problem, Refused};
pub use copy::{Audience, Copied, OwnRules, Remark, RemarkKind, alike, copy, counterpart};
pub(crate) use difference::difference;
pub(crate) use instruction::Instruction;
pub use split::TypedPart;
pub use values::Typed;
pub(crate) use warnings::warnings;

use meridian_model::Shown;
use meridian_model::bounds::max_derived_bytes;
use meridian_model::document::Format;
use words::Words;

use crate::formats::{dialect, stopping};
use crate::json::Node;
use crate::json::text::Layout;
use crate::objects::{self, Id, Index, ObjectError, SAFE_VALUE, Type, stop};
use crate::rule_model::grammar::{self, Grammar, Source, Writing};
use crate::rule_model::vocabulary::Vocabulary;
use crate::rule_model::{Abilities, Condition, Flag, Kind, Reach, Rule, State, Test, ValueType, Variant};
use crate::stops::{self, without_record};

/// The shared conditions that [`brief`] reads for one object. Thousands of objects may share a long one.
const MAX_BRIEF_SHARED_BYTES: usize = 8 << 10;

/// What a list shows of a flag or segment.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Brief {
    pub kind: Kind,
    pub name: String,
    pub description: String,
    pub value_type: ValueType,
    pub state: State,
    pub summary: String,
    pub reach: Option<Reach>,
    /// Whether it has a custom rule or condition.
    pub is_custom: bool,
}

/// What users get before and after a change. `None` where the object does not exist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct BeforeAfter {
    pub before: Option<String>,
    pub after: Option<String>,
}

/// What rules of this format can express. `None` if it has no rules.
pub fn abilities(format: Format) -> Option<Abilities> {
    Some(dialect(format).rules?.abilities)
}

/// Like [`objects::resolve`], and finds a segment by its own name too, which is not always a part of its id.
pub fn find(index: &Index, name: &str) -> Result<Id, ObjectError> {
    objects::resolve(name, |id| index.get(id).is_some()).or_else(|error| match error {
        ObjectError::Unknown(_) => {
            grammar(index).ok().and_then(|it| copy::segment_named(index, it, name)).ok_or(error)
        }
        _ => Err(error),
    })
}

/// What people may call a user's attributes. `None` if the format has no rules.
pub fn vocabulary(format: Format) -> Option<&'static Vocabulary> {
    Some(&dialect(format).rules?.vocabulary)
}

/// The rules of an object with their sentences. `None` if it does not exist, or has no rules.
pub fn read(index: &Index, id: &str) -> Option<Flag> {
    let mut flag = stored(index, id)?;
    let grammar = dialect(index.format()).rules?;
    named_users::mark(grammar, &mut flag);
    words::fill(index, grammar, &mut flag);
    Some(flag)
}

/// Like [`read`], for a row of a list.
pub fn brief(index: &Index, id: &str) -> Option<Brief> {
    let grammar = dialect(index.format()).rules?;
    let flag = parse(index, id, index.source(index.get(id)?), MAX_BRIEF_SHARED_BYTES)?;
    let (summary, reach) = Words::short(index, grammar, &flag).summary();
    let is_custom = flag.is_custom();
    let Flag { kind, name, description, value_type, state, .. } = flag;
    Some(Brief { kind, name, description, value_type, state, summary, reach, is_custom })
}

/// What all users get from a flag, in words. `None` if users may differ.
pub fn only_value(index: &Index, id: &str) -> Option<String> {
    let Some(flag) = read(index, id) else {
        if index.format() != Format::Json {
            return None;
        }
        let is_on = index.get(id)?.enabled?;
        return Some(if is_on { "on" } else { "off" }.to_owned());
    };
    let mut rules =
        flag.rules.iter().filter(|rule| flag.state == State::Active || rule.applies_while_off).peekable();
    let is_for_all = rules
        .peek()
        .is_some_and(|first| first.custom.is_none() && first.conditions.is_empty() && first.share == 100.0);
    let is_idle = |rule: &Rule| {
        rule.custom.is_none()
            && rule
                .parts()
                .iter()
                .all(|part| part.share == 0.0 || Some(&part.gives) == flag.otherwise.as_ref())
    };
    let is_one = match flag.reach {
        Some(Reach::Everybody) => {
            let mut given = rules.filter(|rule| rule.share > 0.0).map(Rule::variants);
            given.next().is_none_or(|first| first.len() < 2 && given.all(|other| other == first))
        }
        Some(reach) => reach == Reach::Nobody,
        None => {
            flag.facts.caveat.is_empty()
                && flag.facts.headline.is_none()
                && (is_for_all || rules.all(is_idle))
        }
    };
    is_one.then(|| flag.summary.clone())
}

/// Longer than the summaries, so that a change of a late rule or of a long list shows. `None` without rules.
pub fn before_and_after(old: &Index, new: &Index, id: &str) -> Option<BeforeAfter> {
    let [before, after] = [old, new].map(|index| {
        let flag = stored(index, id)?;
        Some(Words::long(index, dialect(index.format()).rules?, &flag).summary().0)
    });
    (before.is_some() || after.is_some()).then_some(BeforeAfter { before, after })
}

/// Whom the rules of a flag reach once it is on. `None` for a flag that is on.
pub(crate) fn dormant_reach(index: &Index, id: &str) -> Option<Reach> {
    let flag = stored(index, id).filter(|flag| flag.state != State::Active)?;
    Words::short(index, dialect(index.format()).rules?, &Flag { state: State::Active, ..flag }).summary().1
}

/// A new flag or segment for [`write`]. It is active, and has no rules.
pub fn blank(index: &Index, name: &str, kind: Kind, value_type: ValueType) -> Result<Flag, Refused> {
    let grammar = grammar(index)?;
    let value_type = if kind == Kind::Segment { ValueType::Boolean } else { value_type };
    check::name(index, grammar, name, kind, value_type)?;
    let id = (grammar.id)(index, name, kind, value_type).to_string();
    let flag = Flag { id, name: name.to_owned(), kind, value_type, ..Flag::default() };
    let text = (grammar.blank)(&flag, "");
    let mut flag = parse(index, &flag.id, &text, 0).ok_or_else(|| no_rules(&flag.id))?;
    flag.rules.clear();
    words::fill(index, grammar, &mut flag);
    Ok(flag)
}

/// Completes a new flag, whose safe value may be the name of a variant in every format.
///
/// The first of several named variants is safe unless the author says otherwise. The first value of a setting is not, because
/// it may be that of staging, or be long out of date when an incident comes.
pub(crate) fn as_new(index: &Index, mut flag: Flag) -> Result<Flag, Refused> {
    let grammar = grammar(index)?;
    let is_named = |it: &Variant| !it.name.starts_with(values::UNNAMED) && it.name != "default";
    let safe = match &flag.safe_value {
        Some(json) => serde_json::from_str(json).ok().filter(|name: &String| flag.value(name).is_some()),
        None if flag.value_type != ValueType::Boolean && flag.variants.iter().any(is_named) => {
            flag.otherwise.clone().or_else(|| Some(flag.variants.first()?.name.clone()))
        }
        None => None,
    };
    let is_lost = |it: &Variant| !flag.uses(&it.name) && Some(&it.name) != safe.as_ref();
    if flag.value_type != ValueType::Boolean
        && !grammar.abilities.names_variants
        && flag.variants.iter().any(is_lost)
    {
        let text = "this format stores only the values that users get: give each a rule, as with --share or --when, or leave it out";
        return Err(Refused::at("variants", text.to_owned()));
    }
    if let Some(variant) = safe {
        flag.safe_value = values::as_safe_value(grammar, &flag, &variant);
    }
    Ok(flag)
}

/// The JSON for [`Change::Put`](crate::edits::Change::Put), which adds the object if `index` lacks it. The switch
/// and the stop stay as `index` has them. New salts and ids derive from `seed`.
pub fn write(index: &Index, flag: &Flag, seed: &str) -> Result<Bytes, Refused> {
    let written = write_rules(index, flag, seed)?;
    let Some(json) = &flag.safe_value else { return Ok(written) };
    let json = Some(json.trim()).filter(|json| !json.is_empty());
    if let Some(why) = json.and_then(|json| check::not_json(json.as_bytes())) {
        return Err(Refused::at("safe_value", why));
    }
    let object = Node::checked(&written);
    if object.member(SAFE_VALUE).map(|stored| grammar::compact(stored.text())) == json.map(grammar::compact) {
        return Ok(written);
    }
    Ok(grammar::set(object.text(), [(SAFE_VALUE, json.map(str::to_owned))]).into())
}

/// Whether a rule of the flag gives off to the members of this segment, although other users can get on.
pub(crate) fn keeps_out(index: &Index, id: &str, segment_id: &str) -> bool {
    let Some(flag) = stored(index, id).filter(|flag| flag.state == State::Active) else { return false };
    let is_on = |variant: &str| flag.value(variant) == Some("true");
    let is_otherwise_on = flag.otherwise.as_deref().is_some_and(is_on);
    let lets_in =
        |rule: &Rule| rule.share > 0.0 && is_on(&rule.gives) || rule.share < 100.0 && is_otherwise_on;
    let is_member = |it: &Condition| matches!(&it.test, Test::Segment { segment, negated: false } if segment == segment_id);
    let mut rules = flag.rules.iter();
    rules.any(|rule| rule.conditions.iter().any(is_member) && !lets_in(rule))
        && (is_otherwise_on || rules.any(lets_in))
}

fn write_rules(index: &Index, flag: &Flag, seed: &str) -> Result<Bytes, Refused> {
    let grammar = grammar(index)?;
    let existing = index.get(&flag.id).map(|object| index.source(object));
    let text = match existing {
        Some(text) => text.to_owned(),
        None => {
            let id = blank(index, &flag.name, flag.kind, flag.value_type)?.id;
            if id != flag.id && !grammar::is_numbered(&flag.id) {
                return Err(Refused::at("id", format!("this name and type have the id {}", Shown(&id))));
            }
            (grammar.blank)(flag, &grammar::salt(seed, &flag.id, "object"))
        }
    };
    let own = without_record(&flag.id, &text);
    let old = parse(index, &flag.id, &own, max_derived_bytes(text.len()));
    let old = old.ok_or_else(|| no_rules(&flag.id))?;
    let mut new = check::tidy(flag);
    resolve::flag(index, grammar, &old, &mut new)?;
    named_users::guard_new_rules(grammar, &old, &mut new);
    let new = (grammar.restate)(&old, new);
    if existing.is_some() && new.is_unchanged(&old) {
        return Ok(text.into());
    }
    let writing = Writing::new(&own, &old, &new, seed);
    check::flag(index, grammar, &writing)?;
    let written = (grammar.write)(&writing);
    Ok(match Type::split(&flag.id) {
        Some((of_type, _)) if own != text => {
            stops::as_in(of_type, Node::of(&text), Node::of(&written), Layout::default()).into()
        }
        _ => written.into(),
    })
}

fn grammar(index: &Index) -> Result<&'static Grammar, Refused> {
    let format = index.format();
    let refusal = || Refused::at("", format!("the format {format} has no rules: change the JSON instead"));
    dialect(format).rules.ok_or_else(refusal)
}

fn no_rules(id: &str) -> Refused {
    Refused::at("id", format!("{} has no rules: change its JSON instead", Shown(id)))
}

/// The rules of an object, without sentences.
fn stored(index: &Index, id: &str) -> Option<Flag> {
    let text = index.source(index.get(id)?);
    parse(index, id, text, max_derived_bytes(text.len()))
}

fn parse(index: &Index, id: &str, text: &str, shared_bytes: usize) -> Option<Flag> {
    let (of_type, name) = Type::split(id).filter(|(of_type, _)| index.format().types().contains(of_type))?;
    let own = without_record(id, text);
    let source = Source::new(index, of_type, name, &own, shared_bytes)?;
    let mut flag = (dialect(index.format()).rules?.read)(&source)?;
    flag.id = id.to_owned();
    flag.targets = index.targets(id).map(str::to_owned).collect();
    flag.safe_value = source.member(SAFE_VALUE).map(|stored| grammar::compact(stored.text()));
    grammar::number_rules(&mut flag.rules);
    if own != text
        && let Some(stopping) = stopping(of_type)
        && let Some(value) = (stopping.gives)(Node::of(text))
    {
        flag.state = State::Stopped;
        flag.rules.iter_mut().for_each(|rule| rule.applies_while_off = false);
        flag.facts.while_inactive = Some(stop::ADDED_VARIANT.to_owned());
        flag.facts.stop_value = Some(value.json);
        flag.facts.caveat.clear();
        flag.facts.is_blocked = false;
    }
    Some(flag)
}
