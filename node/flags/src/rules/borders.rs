//! Arranges the parts of a split so that users keep their variant unless its share shrinks.
//!
//! A hash puts each user at a fixed place on a line, and the parts cover that line in their order. To widen a part would
//! shift all later ones, so a variant that grows takes the places that others give up, and may then have several parts.

use std::collections::HashMap;

use crate::rule_model::{Flag, Part, Rule};

/// Places are counted in whole numbers, so that shares add up exactly.
const PLACES_PER_PERCENT: f64 = 1e6;

#[derive(Clone, Copy)]
struct Stretch<'a> {
    variant: &'a str,
    places: i64,
}

/// Gives `rule` the order of the stored rule that now divides its users, if the two have a variant in common.
pub(super) fn keep_users(flag: &Flag, rule: &mut Rule) {
    let divides_them = |it: &&Rule| it.is_partial() && it.by == rule.by && it.covers(rule);
    let Some(present) = flag.rules.iter().find(divides_them) else { return };
    let rest = flag.otherwise.as_deref();
    let (Some(old), Some(new)) = (whole_line(present, rest), whole_line(rule, rest)) else { return };
    let (old, new) = (stretches(&old, in_steps), stretches(&new, |border| border));
    let wanted = totals(&new);
    let has_users_to_keep = old.iter().any(|it| Some(it.variant) != rest && wanted.contains_key(it.variant));
    if !has_users_to_keep || wanted.len() < 2 {
        return;
    }
    let mut line = rearranged(&old, &new);
    line.pop_if(|last| Some(last.variant) == rest);
    let part = |it: &Stretch<'_>| Part {
        share: it.places as f64 / PLACES_PER_PERCENT,
        gives: it.variant.to_owned(),
    };
    (rule.share, rule.gives) = (part(&line[0]).share, line[0].variant.to_owned());
    rule.also = line[1..].iter().map(part).collect();
}

/// The parts of a rule, and one for its other users. `None` for shares that the check of rules refuses.
fn whole_line(rule: &Rule, rest: Option<&str>) -> Option<Vec<Part>> {
    let mut parts = rule.parts();
    if rule.rest() != 0.0 {
        parts.push(Part { share: rule.rest(), gives: rest?.to_owned() });
    }
    parts.iter().all(|part| part.share >= 0.0).then_some(parts)
}

/// A file can divide users into thirds, but an edit writes hundredths of a percent.
fn in_steps(border: f64) -> f64 {
    (border * 100.0).round() / 100.0
}

fn stretches(parts: &[Part], round: fn(f64) -> f64) -> Vec<Stretch<'_>> {
    let place = |border: f64| (round(border) * PLACES_PER_PERCENT).round() as i64;
    let mut below = 0.0;
    let all = parts.iter().map(|part| {
        let places = place(below + part.share) - place(below);
        below += part.share;
        Stretch { variant: &part.gives, places }
    });
    all.filter(|it| it.places > 0).collect()
}

fn totals<'a>(line: &[Stretch<'a>]) -> HashMap<&'a str, i64> {
    let mut totals = HashMap::new();
    for stretch in line {
        *totals.entry(stretch.variant).or_default() += stretch.places;
    }
    totals
}

/// `old` with the totals of `new`. Where it can, a variant grows at its own border, so that the parts stay few.
fn rearranged<'a>(old: &[Stretch<'a>], new: &[Stretch<'a>]) -> Vec<Stretch<'a>> {
    let mut lacking = totals(new);
    let keep = |it: &Stretch<'a>| take(&mut lacking, it.variant, it.places);
    let kept: Vec<_> = old.iter().map(keep).collect();
    let mut line: Vec<Stretch<'a>> = Vec::new();
    let mut takers = new.iter().map(|it| it.variant).peekable();
    for (stretch, kept) in old.iter().zip(kept) {
        let mut free = stretch.places - kept;
        if let Some(previous) = line.last_mut() {
            let taken = take(&mut lacking, previous.variant, free);
            previous.places += taken;
            free -= taken;
        }
        // The other users come last, so that a rule need not name them.
        let is_last = std::ptr::eq(stretch, &old[old.len() - 1]);
        let own = Stretch { places: kept, ..*stretch };
        if !is_last {
            append(&mut line, own);
        }
        while free > 0
            && let Some(&variant) = takers.peek()
        {
            let places = take(&mut lacking, variant, free);
            append(&mut line, Stretch { variant, places });
            free -= places;
            if free > 0 {
                takers.next();
            }
        }
        if is_last {
            append(&mut line, own);
        }
    }
    line
}

/// How many of `places` this variant still needs.
fn take(lacking: &mut HashMap<&str, i64>, variant: &str, places: i64) -> i64 {
    let Some(lack) = lacking.get_mut(variant) else { return 0 };
    let taken = places.min(*lack);
    *lack -= taken;
    taken
}

fn append<'a>(line: &mut Vec<Stretch<'a>>, stretch: Stretch<'a>) {
    match line.last_mut() {
        Some(last) if last.variant == stretch.variant => last.places += stretch.places,
        _ if stretch.places > 0 => line.push(stretch),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(text: &str) -> Rule {
        let part = |part: &str| Part {
            gives: part[..1].to_owned(),
            share: part[1..].parse().expect("a percentage"),
        };
        let mut also: Vec<_> = text.split(' ').map(part).collect();
        let Part { share, gives } = also.remove(0);
        Rule { share, gives, also, ..Rule::default() }
    }

    fn after(stored: Rule, mut typed: Rule) -> Rule {
        keep_users(
            &Flag { rules: vec![stored], otherwise: Some("z".to_owned()), ..Flag::default() },
            &mut typed,
        );
        typed
    }

    #[test]
    fn parts_stay_few() {
        for (stored, typed, expected) in [
            ("a20", "a50", "a50"),
            ("a20", "a10", "a10"),
            ("a0", "a10", "a10"),
            ("a20", "b10", "b10"),
            ("z80 a20", "a50", "z50 a50"),
            ("z80 a20", "a10", "z90 a10"),
            ("z80 a20", "a0", "a0"),
            ("z80 a20", "a100", "a100"),
            ("a50 b50", "b40 a60", "a60 b40"),
            ("a30", "b30 a30", "a30 b30"),
            ("a30 b30", "a40 b40", "a30 b40 a10"),
            ("a30 b40 a10", "a30 b30", "a30 b30"),
            ("a30 b30", "a10 b30", "a10 z20 b30"),
            ("a33.333333 b33.333333", "a33.33 b40", "a33.33 b40"),
            ("a30 b30", "a70 b70", "a70 b70"),
        ] {
            assert_eq!(
                after(rule(stored), rule(typed)).parts(),
                rule(expected).parts(),
                "{stored} to {typed}"
            );
        }
    }

    #[test]
    fn variant_loses_only_as_many_users_as_its_share_does() {
        let places = |rule: &Rule| -> Vec<String> {
            let parts = whole_line(rule, Some("z")).expect("valid shares");
            parts.into_iter().flat_map(|part| vec![part.gives; part.share as usize]).collect()
        };
        let count = |places: &[String], variant| places.iter().filter(|it| *it == variant).count();
        let mut stored = rule("a10 b10 c10");
        for step in 1..500 {
            let typed = rule(&format!("a{} b{} c{}", 1 + step * 7 % 31, 1 + step * 11 % 29, step * 5 % 37));
            let (before, wanted) = (places(&stored), places(&typed));
            stored = after(stored, typed);
            let now = places(&stored);
            for variant in ["a", "b", "c", "z"] {
                let stayed =
                    before.iter().zip(&now).filter(|(old, new)| old == new && *old == variant).count();
                assert_eq!(count(&now, variant), count(&wanted, variant));
                assert_eq!(stayed, count(&before, variant).min(count(&now, variant)));
            }
        }
    }
}
