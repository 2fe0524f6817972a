//! Copies the JSON of a flag or segment onto one that the destination has already.

use std::collections::{HashMap, HashSet};

use meridian_model::Shown;
use meridian_model::bounds::max_derived_bytes;

use super::merge::{Merge, Obstacle};
use super::own::{Key, OwnRules};
use super::pairing::standings;
use super::{Audience, Remark, RemarkKind, adopt, replacement, variants};
use crate::formats::{dialect, safe_value};
use crate::json::Node;
use crate::json::text::{canonical, quoted};
use crate::objects::Index;
use crate::rule_model::grammar::{Grammar, Pair, Writing, as_in, salt, set};
use crate::rule_model::{Flag, Kind, Rule, ValueType, Variant};
use crate::rules::{Refused, named_users, parse, read, words};
use crate::stops::{self, without_record};

/// Of rules and of variants on each side. Finding an order takes cubic time at worst.
const MAX_ITEMS: usize = 200;

#[derive(Clone, Copy)]
pub(super) struct Sides<'a> {
    pub(super) from: &'a Index,
    pub(super) id: &'a str,
    pub(super) to: &'a Index,
    /// The id in the destination.
    pub(super) place: &'a str,
    /// The source's JSON, with the destination's ids of segments.
    pub(super) text: &'a str,
}

pub(super) fn copy(
    sides: Sides<'_>,
    own: &OwnRules,
    audience: Audience,
) -> Result<(String, Vec<Remark>), Refused> {
    let Sides { from, id, to, place, text } = sides;
    let (Some(grammar), Some(source), Some(present)) =
        (dialect(to.format()).rules, read(from, id), read(to, place))
    else {
        return Ok((replacement(to, place, text), Vec::new()));
    };
    let text = match merged(sides, grammar, [&source, &present], own, audience) {
        Ok(merged) => return Ok(merged),
        Err(Obstacle::Unmergeable(_)) if audience == Audience::OfSource => {
            return Ok((replacement(to, place, text), Vec::new()));
        }
        Err(Obstacle::Unmergeable(why)) => format!(
            "the copy would replace all rules and named users of {} in the destination, because {why}",
            Shown(place)
        ),
        Err(Obstacle::Live(what)) => {
            format!("{} is on in the destination, and the copy would {what}", Shown(place))
        }
    };
    Err(Refused::at("", text))
}

fn merged(
    sides: Sides<'_>,
    grammar: &Grammar,
    [source, present]: [&Flag; 2],
    own_rules: &OwnRules,
    audience: Audience,
) -> Result<(String, Vec<Remark>), Obstacle> {
    let Sides { from, id, to, place, text } = sides;
    if [source, present].iter().any(|flag| flag.rules.len().max(flag.variants.len()) > MAX_ITEMS) {
        return Err(Obstacle::Unmergeable("there are too many rules or variants to merge"));
    } else if (source.kind, source.value_type) != (present.kind, present.value_type) {
        return Err(Obstacle::Unmergeable("the source has another type"));
    }
    let reread = |text: &str| {
        let mut flag = parse(to, place, text, max_derived_bytes(text.len()))?;
        named_users::mark(grammar, &mut flag);
        (flag.rules.len() == source.rules.len()).then_some(flag)
    };
    let reread = |text: &str| reread(text).ok_or(Obstacle::Unmergeable("its rules cannot be read there"));
    let keyed = |flag| Key::of_rules(grammar, flag, &|id| id.into());
    // With the destination's salts, because those of an experiment's buckets are in its conditions.
    let exported = reread(&replacement(to, place, text))?;
    let copied: Vec<_> = source.rules.iter().zip(keyed(&exported)).collect();
    let stored: Vec<_> = present.rules.iter().zip(keyed(present)).collect();
    let own = stored.iter().filter(|(rule, key)| rule.is_list || own_rules.has(id, *key));
    let own = own.map(|(rule, _)| rule.id.clone()).collect();
    let standings = standings(&copied, &stored, &own);

    let declared = |index: &Index, id| safe_value::declared(index, index.get(id)?);
    let is_off_safe = present.value_type == ValueType::Boolean && !stops::is_inverted(to, place);
    let safe = declared(to, place).or(is_off_safe.then(|| "false".to_owned()));
    let is_segment = present.kind == Kind::Segment;
    // The source's denied users do not come along, so no remark may name them.
    let mut worded = source.clone();
    worded.rules.iter_mut().for_each(|rule| rule.conditions.retain(|condition| !condition.is_guard));
    words::fill(from, grammar, &mut worded);
    let mut merge = Merge {
        grammar,
        // A segment has no percentages, and whoever copies it means its members.
        audience: if is_segment { Audience::OfSource } else { audience },
        source: &worded,
        present,
        own,
        safe: safe.clone(),
        merged: present.clone(),
        remarks: Vec::new(),
    };
    let salts = exported.rules.iter().zip(&standings).map(|(rule, standing)| merge.salt_for(rule, *standing));
    let text = adopt(to, place, text, Some(&salts.collect::<Vec<_>>()));
    let mut arrived = reread(&text)?;
    // Ids tell the two sides apart from here on.
    for (position, rule) in arrived.rules.iter_mut().enumerate() {
        rule.id = format!("#copy {position}");
    }
    let mut renamed = arrived.clone();
    let names = variants::join(&mut merge.merged, &mut renamed);
    let (mut merged, mut remarks) =
        merge.run(&renamed, &standings, own_rules.has(id, Key::of_default(present)))?;

    if grammar.abilities.names_variants {
        let customs = merged.rules.iter().filter(|rule| rule.custom.is_some());
        let (kept, brought): (Vec<_>, Vec<_>) =
            customs.cloned().partition(|rule| present.rules.contains(rule));
        let is_kept = |it: &Variant| {
            let is_needed = Some(canonical(&it.value)) == safe || !kept.is_empty();
            variants::has(present, it) && (is_needed || own_rules.has(id, Key::of_variant(it)))
        };
        variants::settle(&mut merged, present, &arrived.variants, &names, is_kept);
        if !brought.is_empty() && !arrived.variants.iter().all(|it| variants::has(&merged, it)) {
            return Err(Obstacle::Unmergeable("a custom rule names variants that have other values there"));
        }
    }
    if is_segment && grammar.abilities.max_segment_rules.is_some_and(|most| merged.rules.len() > most) {
        return Err(Obstacle::Unmergeable("a segment has only one rule in this format"));
    }
    if let Some(safe) = declared(to, place).filter(|safe| Some(safe) != declared(from, id).as_ref()) {
        remarks.insert(0, RemarkKind::Kept.says(format!("keeps its safe value {}", Shown(&safe))));
    }
    Ok((write(sides, grammar, &text, [present, &arrived, &merged]), remarks))
}

/// The JSON of `merged`. Each rule keeps the JSON that it has on its side, and all other members are those of the `copy`.
fn write(sides: Sides<'_>, grammar: &Grammar, copy: &str, [present, arrived, merged]: [&Flag; 3]) -> String {
    let stored = sides.to.get(sides.place).map(|object| sides.to.text(object)).unwrap_or_default();
    let stored = without_record(sides.place, &stored);
    let text = set(copy, as_in(Node::of(&stored), grammar.rule_members));
    // A copied rule may have the id of a rule that stays, or of the one from which it has its salt.
    let mut taken: HashSet<_> = merged.rules.iter().map(|rule| rule.id.clone()).collect();
    let is_used = |rule: &&Rule| !rule.source.is_empty() && merged.rules.iter().any(|it| it.id == rule.id);
    let with_free_id = |rule: &Rule| {
        let mut rule = rule.clone();
        let id = Node::of(&rule.source).member("id").and_then(Node::string).map(String::from);
        if id.is_some_and(|id| !taken.insert(id)) {
            rule.source = set(&rule.source, [("id", Some(quoted(&salt(&text, sides.place, &rule.id))))]);
        }
        (rule.id.clone(), rule)
    };
    let copied: HashMap<_, _> = arrived.rules.iter().filter(is_used).map(with_free_id).collect();
    let mut writing = Writing::new(&text, present, merged, sides.place);
    for Pair { new, old, .. } in &mut writing.rules {
        *old = old.or(copied.get(&new.id));
    }
    (grammar.write)(&writing)
}
