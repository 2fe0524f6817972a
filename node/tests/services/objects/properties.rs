//! What holds for all documents and changes.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::Arc;

use meridian_flags::edits::{Change, edit};
use meridian_flags::formats;
use meridian_flags::objects::{Id, Index, REST, Type};
use meridian_model::Digest;
use meridian_proto::admin::{GetObjectsRequest, ListObjectsRequest, ListReferencesRequest, Reference};
use meridian_serve::objects::answers::Question;
use meridian_serve::objects::{Objects, Query, QuestionError, Source};
use serde_json::{Value, json};

use super::random::{NAMES, Random};
use super::slow_walk::{self, Found, items, members};

fn changed(index: &Index, change: &(Id, Change)) -> Arc<Index> {
    Arc::new(formats::index(index.format(), edit(index, std::slice::from_ref(change)).unwrap()).unwrap())
}

fn parsed(index: &Index) -> Value {
    serde_json::from_slice(index.document()).unwrap()
}

/// An object as `get` shows it, without the name that it has in a list of flags. Null if it does not exist.
fn value(index: &Index, id: &str) -> Value {
    let mut value =
        index.get(id).map_or(Value::Null, |object| serde_json::from_str(&index.text(object)).unwrap());
    if let Some(members) = value.as_object_mut() {
        members.remove("key");
    }
    value
}

fn unused_conditions(project: &Value) -> BTreeSet<String> {
    let specs = members(project).flat_map(|(_, map)| members(map)).map(|(_, spec)| spec);
    let rules = specs.flat_map(|spec| items(&spec["rules"]).chain([spec]));
    let used: Vec<_> = rules.flat_map(|rule| items(&rule["conditions"])).filter_map(Value::as_str).collect();
    members(&project["condition_map"])
        .filter(|(key, _)| !used.contains(key))
        .map(|(key, _)| key.to_owned())
        .collect()
}

#[test]
fn change_keeps_all_bytes_outside_of_its_object() {
    for seed in 0..200 {
        let mut random = Random::new(seed);
        let old = random.index();
        let change = random.change(&old);
        let (new, id) = (changed(&old, &change), &change.0);
        assert_eq!(
            new.document(),
            changed(&old, &change).document(),
            "{seed}: a repeat gives the same bytes"
        );
        assert!(old.differing(&new).iter().all(|other| *other == id), "{seed}");
        match &change.1 {
            Change::Put(json) => {
                assert_eq!(value(&new, id), serde_json::from_slice::<Value>(json).unwrap(), "{seed}")
            }
            Change::Merge(_) => {
                let mut expected: Value = members(&value(&old, id))
                    .filter(|(key, _)| *key != "share")
                    .map(|(key, kept)| (key, kept.clone()))
                    .collect();
                expected["note"] = json!({"a": [1]});
                assert_eq!(value(&new, id), expected, "{seed}");
            }
            Change::Switch(on) => assert_eq!(new.get(id).unwrap().enabled, Some(*on), "{seed}"),
            Change::Disable | Change::Stop | Change::Force(_) | Change::Resume(_) | Change::Reword(_) => {
                unreachable!("the generator makes none")
            }
            Change::Delete => assert_eq!(new.get(id), None, "{seed}"),
            Change::AsIn(then) => assert_eq!(value(&new, id), value(then, id), "{seed}"),
        }
        let (before, after) = (parsed(&old), parsed(&new));
        let unused = unused_conditions(&before);
        assert!(unused_conditions(&after).is_subset(&unused), "{seed}: a condition is left behind");
        assert!(
            unused.iter().all(|key| after["condition_map"][key] == before["condition_map"][key]),
            "{seed}"
        );
        let same_conditions = before["condition_map"] == after["condition_map"];
        match (old.get(id), new.get(id)) {
            (Some(was), Some(is)) => {
                // `condition_map` comes first in these documents.
                assert_eq!(old.document()[was.span.end..], new.document()[is.span.end..], "{seed}");
                assert!(
                    !same_conditions || old.document()[..was.span.start] == new.document()[..is.span.start],
                    "{seed}"
                );
            }
            (None, Some(_)) if unused == unused_conditions(&after) => {
                assert_eq!(changed(&new, &(id.clone(), Change::Delete)).document(), old.document(), "{seed}");
            }
            _ => {}
        }
    }
}

#[test]
fn get_piped_into_set_changes_nothing() {
    for seed in 0..100 {
        let index = Random::new(seed).index();
        let objects = index.objects().iter().chain(index.get(REST));
        let puts: Vec<_> =
            objects.map(|object| (object.id.clone(), Change::Put(index.text(object).into()))).collect();
        assert_eq!(edit(&index, &puts).unwrap(), index.document(), "{seed}");
    }
}

#[test]
fn references_equal_slow_walk_in_both_directions() {
    let mut connections = BTreeSet::new();
    for seed in 0..100 {
        let index = Random::new(seed).index();
        let all = slow_walk::references(index.format(), &parsed(&index));
        assert_eq!(index.references().len(), all.len(), "{seed}");
        connections.extend(all.iter().map(|found| found.1));
        let ids: BTreeSet<_> = all.iter().flat_map(|(from, _, to)| [from, to]).collect();
        for (id, indirect) in ids.into_iter().flat_map(|id| [(id, false), (id, true)]) {
            let check = |listed: &[Reference], ends: fn(&Found) -> (&String, &String)| {
                let mut reached = BTreeSet::from([id]);
                while indirect
                    && all.iter().map(ends).any(|(near, far)| reached.contains(near) && reached.insert(far))
                {
                }
                let expected = all
                    .iter()
                    .filter(|found| reached.contains(ends(found).0))
                    .map(|found| (&found.0, found.1, &found.2));
                let mut listed: Vec<_> =
                    listed.iter().map(|found| (&found.from, &*found.connection, &found.to)).collect();
                listed.sort();
                assert_eq!(listed, expected.collect::<Vec<_>>(), "{seed} {id}");
            };
            let answer = ListReferencesRequest { id: id.clone(), indirect, ..Default::default() }
                .answer(&index, &mut Vec::new())
                .unwrap();
            check(&answer.to_it, |(from, _, to)| (to, from));
            check(&answer.from_it, |(from, _, to)| (from, to));
        }
    }
    assert_eq!(connections.len(), 10, "{connections:?}");
}

/// Changed objects, both ends of each reference that came or went, and their types.
fn affected(old: &Index, new: &Index) -> BTreeSet<Id> {
    let mut ids: BTreeSet<Id> = old.differing(new).into_iter().cloned().collect();
    for (one, other) in [(old, new), (new, old)] {
        let own = one.references().iter().filter(|reference| !other.references().contains(reference));
        ids.extend(own.flat_map(|reference| [reference.from.clone(), reference.to.clone()]));
    }
    ids.extend(ids.clone().iter().filter_map(|id| Some(Type::split(id)?.0.id("*"))));
    ids
}

/// Asks about one release after the other. Each comes with the ids that it affects.
async fn ask_each<Q: Question<Answer: Debug + PartialEq> + Clone + Debug>(
    cache: &Objects,
    question: Q,
    releases: &[(Arc<Index>, BTreeSet<Id>)],
) {
    let mut mentioned: Option<Vec<Id>> = None;
    for (index, affected) in releases {
        let (made, mut mentions) = (cache.counted(Q::QUERY, Source::Made), Vec::new());
        let document = (index.format(), Digest::of(index.document()));
        let answer = cache
            .answer::<_, QuestionError>(question.clone(), document, async { Ok(index.clone()) })
            .await
            .ok();
        assert_eq!(answer, question.answer(index, &mut mentions).ok(), "{question:?}");
        if mentioned.is_some_and(|ids| !ids.iter().any(|id| affected.contains(id))) {
            assert_eq!(cache.counted(Q::QUERY, Source::Made), made, "{question:?}");
        }
        mentioned = answer.map(|_| mentions);
    }
}

#[tokio::test]
async fn kept_answer_equals_fresh_one_and_is_remade_only_if_affected() {
    let cache = Objects::register(&mut Default::default());
    for seed in 0..16 {
        let mut random = Random::new(seed);
        let mut releases = vec![(random.index(), BTreeSet::new())];
        for step in 0..8 {
            let old = &releases[step].0;
            let new = changed(old, &random.change(old));
            releases.push((new.clone(), affected(old, &new)));
        }
        let types = random.format.types().iter().chain([&Type::Target]);
        let ids = types.flat_map(|of_type| NAMES.map(|name| of_type.id(name).to_string()));
        for id in ids.chain(NAMES.map(str::to_owned)).chain([REST.to_owned()]) {
            ask_each(&cache, GetObjectsRequest { ids: vec![id.clone()], ..Default::default() }, &releases)
                .await;
            for indirect in [false, true] {
                ask_each(
                    &cache,
                    ListReferencesRequest { id: id.clone(), indirect, ..Default::default() },
                    &releases,
                )
                .await;
            }
        }
        ask_each(&cache, ListObjectsRequest::default(), &releases).await;
    }
    assert!(cache.counted(Query::Get, Source::Kept) > 2 * cache.counted(Query::Get, Source::Made));
}
