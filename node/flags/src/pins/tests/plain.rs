//! Paths, copies, mitigations and the order of members in plain JSON.

use fastrand::Rng;
use serde_json::Value;

use super::documents::{choose, document};
use super::environment::Environment;
use super::law::text;
use super::*;
use crate::edits::{Change, edit};
use crate::mitigation::Compass;
use crate::objects::{Id, SAFE_VALUE};
use crate::rules::{self, copy::booleans::with_booleans_of};

const TWINS: &str =
    r#"{"l":[{"name":"a","os":"ios","enabled":true},{"name":"a","os":"web","enabled":true}]}"#;

#[test]
fn stop_that_cannot_be_held_is_refused_with_its_reason() {
    for (document, path, expected) in [
        (TWINS, "l.a", "use one of entry/l.a@ios, entry/l.a@web"),
        (TWINS, "b", "name one of entry/l.a@ios, entry/l.a@web"),
        (TWINS, "l.a.os@web", r#"no switch. In an emergency, write {"entry/l": WHOLE_LIST}"#),
        (r#"{"m":{"a.b":true,"a":{"b":true}}}"#, "m.a.b", "is the path of several values"),
        (r#"{"m":{"a":{"enabled":true}}}"#, "m.a.enabled", "belongs to the flag m.a,"),
        (r#"{"a":{"b":{"c":{"d":{"e":true}}}}}"#, "a.b.c.d.e", "deeper than 4 levels"),
    ] {
        let refusal = Change::Stop.resolve(path, &[&index(document)]).unwrap_err().to_string();
        assert!(refusal.contains(expected), "{refusal}");
    }
}

#[test]
fn publish_may_lack_a_stopped_path_but_not_displace_it() {
    let titled = |title| format!(r#"{{"l":[{{"key":"k","name":"{title}","enabled":true}}]}}"#);
    let inside_flag = r#"{"m":{"p":{"enabled":true,"a":true}}}"#;
    for (first, path, next, passes) in [
        (inside_flag, "m.p.a", "{}", true),
        (inside_flag, "m.p.a", r#"{"m":{"p":{"a":{"share":5}}}}"#, false),
        (inside_flag, "m.p.a", r#"{"m.p.a":true}"#, false),
        (&titled("a"), "l.k", &titled("b"), true),
        (&titled("a"), "l.a", &titled("b"), false),
        (&titled("a"), "l.a", TWINS, false),
        (r#"{"l":[{"id":7,"enabled":true}]}"#, "l.7", "{}", true),
        (TWINS, "l.a@ios", &titled("a"), true),
    ] {
        let next = Arc::new(index(next));
        let mut environment = Environment::new(&next);
        environment.publish(&Arc::new(index(first))).unwrap();
        environment.stop(&format!("entry/{path}").into(), None).unwrap();
        let stopped = environment.served().clone();
        assert_eq!(environment.publish(&next).is_some(), passes, "{path}");
        environment.roll_back(1).unwrap();
        environment.publish(&Arc::new(index(first))).unwrap();
        assert_eq!(environment.served().document(), stopped.document(), "{path}");
    }
}

#[test]
fn stop_stays_with_its_item_while_names_and_labels_move() {
    assert_eq!(move_items(), Ok(()));
}

/// Only a rollback and the return of a path may give a stop another item, and they warn.
fn move_items() -> Result<(), String> {
    // Only the test reads the member `is`.
    let items = [
        r#"{"is":[#],"name":"a","share":<10|50>,"enabled":<true|false>}"#,
        r#"{"is":[#],"name":"a","os":"os#","tier":"<x|y>","enabled":<true|false>}"#,
        r#"{"is":[#],"name":"<a|b>","id":#,"enabled":<true|false>}"#,
    ];
    let mut random = Rng::with_seed(1);
    let mut accepted = 0;
    for item in items.iter().cycle().take(300) {
        let [one, other] = ["1", "2"].map(|number| item.replace('#', number));
        let template = format!("[<{one},{other}|{other},{one}>]");
        let lists = [(); 2].map(|()| choose(&mut template.chars(), &mut random));
        let [first, next] = lists.each_ref().map(|list| Arc::new(index(&format!(r#"{{"l":{list}}}"#))));
        for path in ["a", "1", "a@10", "a@x", "a@os1"] {
            let id = Id::from(format!("entry/l.{path}"));
            let item = |document: &Index| Some(json(document.source(document.get(&id)?))["is"].take());
            let mut environment = Environment::new(&next);
            environment.publish(&first).unwrap();
            if environment.stop(&id, None).is_none() {
                continue;
            }
            let returns = random.u8(..4) == 0;
            if returns {
                environment.publish(&Arc::new(index(r#"{"l":[]}"#))).unwrap();
            }
            let list = Id::from("entry/l");
            let (written, goes_back) = match random.u8(..6) {
                0 | 1 => (environment.publish(&next), false),
                2 | 3 => (environment.change(&list, Change::Put(lists[1].clone().into())), false),
                4 => (environment.roll_back(1), true),
                _ => (environment.change(&list, Change::AsIn(next.clone())), true),
            };
            accepted += usize::from(written.is_some());
            let now = item(environment.served());
            let is_right = if returns || goes_back {
                now.is_none() || now == item(&first) || environment.has_warned
            } else {
                now == item(&first) && !environment.has_warned
            };
            if !is_right {
                return Err(format!("{id} in {lists:?}"));
            }
        }
    }
    assert!(accepted > 100, "{accepted}");
    Ok(())
}

#[test]
fn each_switch_toward_its_safe_value_is_a_mitigation_and_no_other() {
    let mut random = Rng::with_seed(1);
    for _ in 0..300 {
        let old = json(&document(Format::Json, &mut random));
        for Switch { pointer, is_on, safe } in switches(&old, "") {
            let mut new = old.clone();
            *new.pointer_mut(&pointer).unwrap() = (!is_on).into();
            let is_mitigation =
                Compass::new(&[]).is_mitigation(&index(&old.to_string()), &index(&new.to_string()));
            assert_eq!(is_mitigation, is_on != safe, "{pointer} in {old}");
        }
    }
}

#[test]
fn copy_switches_nothing_on_and_invents_no_member() {
    let mut random = Rng::with_seed(1);
    for _ in 0..300 {
        let from = index(&document(Format::Json, &mut random));
        let to = index(&document(Format::Json, &mut random).replace("true", "false"));
        for flag in from.objects().iter().flat_map(|entry| from.nested_in(&entry.id).chain([entry])) {
            let (ids, audience) = (std::slice::from_ref(&flag.id), rules::Audience::OfDestination);
            let copied = rules::copy(&from, &to, ids, &Default::default(), audience).unwrap_or_default();
            for (id, copy) in copied.changes {
                let new = to.edited(edit(&to, &[(id, Change::Put(copy))]).unwrap()).unwrap();
                let story = format!("{} from {} to {} gives {}", flag.id, text(&from), text(&to), text(&new));
                assert!(new.objects().iter().all(|entry| !entry.id.contains('.')), "{story}");
                let new = json(text(&new));
                for switch in switches(&new, "").iter().filter(|it| it.is_on && !it.safe) {
                    let (parent, _) = switch.pointer.rsplit_once('/').unwrap();
                    assert_eq!(new.pointer(parent).unwrap()["enabled"], false, "{story}");
                }
            }
        }
    }
}

#[test]
fn copy_into_an_entry_invents_no_false() {
    let mut random = Rng::with_seed(1);
    let mut accepted = 0;
    for _ in 0..300 {
        let [from, to] =
            [(); 2].map(|()| index(&document(Format::Json, &mut random).replace("false", "true")));
        for entry in
            from.objects().iter().filter(|entry| entry.enabled.is_none() || to.get(&entry.id).is_some())
        {
            let Ok(copy) = with_booleans_of(&to, &entry.id, from.text(entry).into()) else { continue };
            accepted += 1;
            assert!(!str::from_utf8(&copy).unwrap().contains("false"), "{copy:?} into {}", text(&to));
        }
    }
    assert!(accepted > 50, "{accepted}");
}

#[test]
fn copy_takes_a_new_true_only_where_it_knows_the_flag() {
    let to = index(r#"{"db":{"port":1}}"#);
    for (id, source, expected) in [
        ("entry/db", r#"{"tls":true}"#, "does not have the switch or setting tls in entry/db"),
        ("entry/db", r#"{"tls":{"enabled":true}}"#, "does not have the switch or setting tls in entry/db"),
        ("entry/db", r#"{"tls":false}"#, r#"{"tls":false}"#),
        ("entry/db", r#"{"a":{"enabled":true,"meridianSafeValue":false}}"#, r#""enabled":false"#),
        ("entry/new", r#"{"enabled":true,"tls":true}"#, r#"{"enabled":false,"tls":true}"#),
    ] {
        let said = match with_booleans_of(&to, id, source.into()) {
            Ok(copy) => str::from_utf8(&copy).unwrap().to_owned(),
            Err(refused) => refused.to_string(),
        };
        assert!(said.contains(expected), "{said}");
    }
}

struct Switch {
    pointer: String,
    is_on: bool,
    safe: bool,
}

/// Each member that is true or false, whether a path names it or not.
fn switches(value: &Value, above: &str) -> Vec<Switch> {
    let items = value.as_array().into_iter().flatten().enumerate();
    let mut found: Vec<_> = items.flat_map(|(at, item)| switches(item, &format!("{above}/{at}"))).collect();
    for (key, member) in value.as_object().into_iter().flatten().filter(|(key, _)| *key != SAFE_VALUE) {
        let pointer = format!("{above}/{key}");
        found.extend(switches(member, &pointer));
        let safe = key == "enabled" && value[SAFE_VALUE] == true;
        found.extend(member.as_bool().map(|is_on| Switch { pointer, is_on, safe }));
    }
    found
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

#[test]
fn take_back_pins_the_order_of_members() {
    let routes = |text: &str| index(&format!(r#"{{"routes":{text}}}"#));
    let apply = writer(Origin::Apply, "pipeline");
    for (bad, good, next, expected) in [
        (r#"{"a":1,"b":1}"#, r#"{"b":1,"a":1}"#, r#"{"a":2,"c":1,"b":1}"#, Effect::Stops),
        (r#"{"a":1,"b":1}"#, r#"{"b":1,"a":1}"#, r#"{"b":1,"a":1}"#, Effect::Adopted),
        (r#"[{"a":1,"b":1}]"#, r#"[{"b":1,"a":1}]"#, r#"[{"a":1,"b":1}]"#, Effect::Stops),
        (r#"[{"a":1,"b":0}]"#, r#"[{"a":1,"b":1}]"#, r#"[{"b":0,"a":1}]"#, Effect::Stops),
    ] {
        let pins = pins(Cause::TakenBack, Origin::Rollback, &routes(bad), &routes(good));
        assert_eq!(effects(&apply, &pins, &routes(good), &routes(next)), [expected], "{next}");
    }
}

#[test]
fn rollback_pins_each_order_of_the_top_level() {
    let mut random = Rng::with_seed(1);
    for _ in 0..100 {
        let mut entries: Vec<_> = (0..random.usize(2..6)).map(|key| format!(r#""k{key}":1"#)).collect();
        let [good, bad] = [(); 2].map(|()| {
            random.shuffle(&mut entries);
            entries.join(",")
        });
        let map = |entries: &str| Arc::new(index(&format!("{{{entries}}}")));
        let mut environment = Environment { makes_pins: true, ..Environment::new(&map(&good)) };
        environment.publish(&map(&bad)).unwrap();
        environment.roll_back(1).unwrap();
        let passes = |entries: &str| {
            environment.clone().replace(Origin::Apply, map(&format!(r#""new":1,{entries}"#)), 0).is_some()
        };
        assert!(passes(&good), "{good} after {bad}");
        assert_eq!(passes(&bad), good == bad, "{bad} after {good}");
    }
}
