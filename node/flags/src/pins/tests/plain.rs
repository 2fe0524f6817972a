//! Paths and the order of members in plain JSON.

use super::environment::Environment;
use super::*;
use crate::objects::Change;

const TWINS: &str =
    r#"{"l":[{"name":"a","os":"ios","enabled":true},{"name":"a","os":"web","enabled":true}]}"#;

#[test]
fn stop_that_cannot_be_held_is_refused_with_its_reason() {
    for (document, path, expected) in [
        (TWINS, "l.a", "use one of entry/l.a@ios, entry/l.a@web"),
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
fn take_back_pins_the_order_of_members() {
    let routes = |text: &str| index(&format!(r#"{{"routes":{text}}}"#));
    let apply = writer(Origin::Apply, "pipeline", PinMode::Default);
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
