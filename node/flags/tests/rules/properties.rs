//! Random rules come back from each format as they were written.

use meridian_flags::rule_model::{Condition, Flag, Kind, Rule, Takes, Test};
use meridian_flags::{formats, rules};
use meridian_model::Format;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::json;

use crate::copies::copy;
use crate::fixture::*;

fn condition(format: Format) -> impl Strategy<Value = Condition> {
    let abilities = rules::abilities(format).unwrap();
    // The check knows the values of a country and of the user's id, which comes first.
    let attributes: Vec<_> =
        abilities.attributes[1..].iter().copied().filter(|name| *name != "country").collect();
    let compared =
        (select(attributes), select(abilities.operators), vec("[a-cß\"\\\\<][a-c ,]{0,2}", 1..3), -3..20);
    let compared = compared.prop_map(|(name, (operator, _), texts, number)| {
        let values = match operator.takes() {
            Takes::Texts => texts,
            Takes::Text => vec![texts.concat().replace('\\', "\\\\")],
            Takes::Number => vec![format!("{number}.5")],
            Takes::Version => vec![format!("1.{}.0", number + 3)],
            Takes::Time => vec!["2026-01-31T09:30:00Z".to_owned()],
            Takes::Nothing => Vec::new(),
        };
        Test::attribute(name, operator, values)
    });
    let (_, staff) = staff(&formats::empty_index(format));
    let member = any::<bool>().prop_map(move |negated| Test::Segment {
        segment: staff.clone(),
        negated: negated && abilities.negates_segments,
    });
    prop_oneof![4 => compared, 1 => member].prop_map(Condition::from)
}

fn rule_list(format: Format) -> impl Strategy<Value = Vec<Rule>> {
    let abilities = rules::abilities(format).unwrap();
    let steps = (1.0 / abilities.share_step).round() as u32;
    let share = prop_oneof![Just(100 * steps), Just(0), 0..=100 * steps];
    let rule = (vec(condition(format), 0..3), share, any::<bool>()).prop_map(
        move |(mut conditions, share, is_on)| {
            // Two conditions on one attribute may contradict each other.
            conditions.dedup_by(|a, b| {
                matches!((&a.test, &b.test), (Test::Attribute { attribute: a, .. }, Test::Attribute { attribute: b, .. }) if a == b)
            });
            // Unleash lists a strategy's segments first.
            conditions.sort_by_key(|condition| !matches!(condition.test, Test::Segment { .. }));
            let gives = if is_on || !abilities.sets_otherwise { "on" } else { "off" }.to_owned();
            Rule { conditions, share: f64::from(share) / f64::from(steps), gives, ..Rule::default() }
        },
    );
    vec(rule, 0..4)
}

fn meaning(rules: &[Rule]) -> Vec<(Vec<&Test>, f64, &str)> {
    let tests = |rule| Vec::as_slice(rule).iter().map(|it: &Condition| &it.test).collect::<Vec<_>>();
    rules.iter().map(|rule| (tests(&rule.conditions), rule.share, &*rule.gives)).collect()
}

fn case() -> impl Strategy<Value = (Format, Vec<Rule>, Vec<Rule>, bool)> {
    select(&FORMATS[..])
        .prop_flat_map(|format| (Just(format), rule_list(format), rule_list(format), any::<bool>()))
}

proptest! {
    #[test]
    fn changed_rules_are_read_as_written_and_copied_alike((format, first, second, is_on) in case()) {
        let (blank, id) = create(&staff(&formats::empty_index(format)).0, "f", Kind::Flag, json!([]));
        let old = edit(&blank, &id, |flag| flag.rules.clone_from(&first));
        let stored = rules::read(&old, &id).unwrap();
        prop_assert_eq!(meaning(&stored.rules), meaning(&first));
        let rewritten = write(&old, &stored);
        prop_assert_eq!(rewritten.document(), old.document());

        // The stored rules move, and the last of them takes new conditions and shares.
        let mut wanted = stored.clone();
        wanted.rules.reverse();
        let reused = wanted.rules.pop().map(|rule| rule.id).unwrap_or_default();
        wanted.rules.extend(second.into_iter().map(|rule| Rule { id: reused.clone(), ..rule }));
        // A gate gets a last rule instead of this default, and Unleash has no default.
        if is_on && format == Format::Flagd {
            wanted.otherwise = Some("on".into());
        }
        let new = write(&old, &wanted);
        let read = rules::read(&new, &id).unwrap();
        prop_assert_eq!((meaning(&read.rules), &read.otherwise), (meaning(&wanted.rules), &wanted.otherwise));

        let (copied, _) = copy(&new, &old, &id);
        let arrived = rules::read(&copied, &id).unwrap();
        prop_assert_eq!(meaning(&arrived.rules), meaning(&wanted.rules));
        prop_assert!(rules::alike(&new, &copied, &id));
    }

    #[test]
    fn flagd_share_that_returns_restores_its_split(
        hashed in select(vec![json!({"var": "team"}), json!({"cat": ["salt", {"var": "targetingKey"}]})]),
        has_condition in any::<bool>(),
        shares in vec(prop_oneof![Just(0), Just(100), 0..=100], 1..4),
    ) {
        let split = json!({"fractional": [hashed, ["on", 30], ["off", 70]]});
        let targeting = if has_condition { json!({"if": [{"var": "beta"}, split]}) } else { split };
        let mut index = flagd(json!({"targeting": targeting}));
        for share in shares.into_iter().chain([30]).map(f64::from) {
            index = edit(&index, "flag/f", |flag| flag.rules[0].share = share);
            let rule = rules::read(&index, "flag/f").unwrap().rules.remove(0);
            prop_assert_eq!((rule.share, &*rule.gives, rule.custom), (share, "on", None));
        }
        prop_assert_eq!(&object(&index, "flag/f")["targeting"], &targeting);
    }

    #[test]
    fn segment_is_read_as_written((format, mut wanted, _, _) in case()) {
        let (old, _) = staff(&formats::empty_index(format));
        wanted.truncate(rules::abilities(format).unwrap().max_segment_rules.unwrap_or(usize::MAX));
        for rule in &mut wanted {
            rule.conditions.retain(|it| format != Format::Unleash || !matches!(it.test, Test::Segment { .. }));
            *rule = Rule { conditions: rule.conditions.clone(), ..Rule::default() };
        }
        wanted.retain(|rule| !rule.conditions.is_empty());
        prop_assume!(!wanted.is_empty());
        let blank = rules::blank(&old, "s", Kind::Segment, Default::default()).unwrap();
        let segment = Flag { rules: wanted, ..blank };
        let read = rules::read(&write(&old, &segment), &segment.id).unwrap();
        prop_assert_eq!(meaning(&read.rules), meaning(&segment.rules));
    }
}
