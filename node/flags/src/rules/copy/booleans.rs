//! Keeps the booleans of plain JSON as the destination of a copy has them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};

use bytes::Bytes;
use meridian_model::Shown;

use super::with_safe_value;
use crate::formats::safe_value;
use crate::json::text::{Layout, splice};
use crate::json::{self, Node};
use crate::objects::{Index, SAFE_VALUE, Type, nested, switch};
use crate::rules::Refused;

/// A copied entry of plain JSON with each boolean that it has in `to`, because any of them may be a switch.
/// A flag that `to` lacks gets its safe value. Any other new `true` is refused, because it may be a setting such as `tls`.
pub(crate) fn with_booleans_of(to: &Index, id: &str, json: Bytes) -> Result<Bytes, Refused> {
    let Some((Type::Entry, _)) = Type::split(id) else { return Ok(json) };
    let present = Node::of(to.get(id).map_or("null", |object| to.source(object)));
    with_booleans(present, Node::checked(&json), "enabled", 0).map(Bytes::from).map_err(|name| {
        let text = format!(
            "the destination does not have the switch or setting {} in {}, which is true in the source: first \
             add it there with the value that you want, or copy each true and false as the source has it",
            Shown(&name),
            Shown(id)
        );
        Refused::at("", text)
    })
}

/// The error has the `name` of a new member or item that is true.
fn with_booleans(present: Node<'_>, copy: Node<'_>, name: &str, depth: usize) -> Result<String, String> {
    /// Each level reads its text again.
    const MAX_DEPTH: usize = 16;
    let has_switch = switch::get(Type::Entry, copy).is_some();
    let members: HashMap<_, _> = present.members().into_iter().collect();
    // The booleans inside a new flag that is off are its settings.
    let arrives_off = has_switch && present.text() == "null" && !safe_value::of_entry(copy);
    let mut items = pair_items(&present.items(), &copy.items());
    items.retain(|(present, copy)| present.is_some() || copy.kind() != json::Kind::Bool);
    let items = items.into_iter().map(|(present, copy)| (present, copy, nested::names(copy).next()));
    let is_own = |key: &str| key == SAFE_VALUE || has_switch && nested::is_of_flag(key);
    let inner = copy.members().into_iter().filter(|(key, _)| !is_own(key));
    let inner = inner.map(|(key, copy)| (members.get(&*key).copied(), copy, Some(key)));
    let mut parts = Vec::new();
    if depth < MAX_DEPTH && !arrives_off {
        for (present, copy, key) in items.chain(inner) {
            let present = present.unwrap_or(Node::of("null"));
            parts.push((copy, with_booleans(present, copy, key.as_deref().unwrap_or(name), depth + 1)?));
        }
    }
    let text = with_safe_value(present, splice(copy.text(), parts));
    let copy = Node::of(&text);
    let is_flag = depth == 0 && present.text() == "null" || copy.member(SAFE_VALUE).is_some();
    let is_on = match (switch::get(Type::Entry, copy), switch::get(Type::Entry, present)) {
        (None, _) => return Ok(text),
        (Some(_), Some(is_on)) => is_on,
        (Some(true), None) if !is_flag => return Err(name.to_owned()),
        (Some(_), None) => safe_value::of_entry(copy),
    };
    Ok(switch::set(Type::Entry, copy, is_on, Layout::default()))
}

/// Gives each present item the copied namesake that has most of its values. It returns each copy, in their order.
fn pair_items<'a, 'b>(present: &[Node<'a>], copies: &[Node<'b>]) -> Vec<(Option<Node<'a>>, Node<'b>)> {
    /// Bounds the search, which takes quadratic time, to this many namesakes on each side of an item's position.
    const MAX_SEARCHED: usize = 16;
    let names = |item: Node<'_>| {
        // A number counts only without another name, because two environments count by themselves.
        let (numbers, texts): (Vec<_>, Vec<_>) =
            nested::names(item).map(String::from).partition(|name| name.parse::<i128>().is_ok());
        if texts.is_empty() { vec![numbers.join(" ")] } else { texts }
    };
    let values = |item: Node<'_>| -> HashSet<String> {
        item.members().into_iter().filter_map(|(_, value)| nested::word(value)).map(String::from).collect()
    };
    let copied: Vec<_> = copies.iter().copied().map(values).collect();
    let mut by_name = HashMap::<_, Vec<_>>::new();
    for (place, copy) in copies.iter().enumerate() {
        names(*copy).into_iter().for_each(|name| by_name.entry(name).or_default().push(place));
    }
    let mut claims: Vec<_> = present
        .iter()
        .enumerate()
        .filter_map(|(position, item)| {
            let own = values(*item);
            let places = names(*item).into_iter().filter_map(|name| by_name.get(&name)).flat_map(|places| {
                let first = places.partition_point(|place| *place < position).saturating_sub(MAX_SEARCHED);
                places[first..].iter().copied().take(2 * MAX_SEARCHED)
            });
            let shared = |place: usize| own.intersection(&copied[place]).count();
            places.map(|place| (shared(place), Reverse(place.abs_diff(position)), place, position)).max()
        })
        .collect();
    // Of two claims on one copy, the later and better one counts.
    claims.sort_unstable();
    let pairs: BTreeMap<_, _> = claims.into_iter().map(|(.., place, position)| (place, position)).collect();
    copies.iter().enumerate().map(|(place, copy)| (pairs.get(&place).map(|it| present[*it]), *copy)).collect()
}
