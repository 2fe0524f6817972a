//! `meridian flag`, also under its hidden name `object`.

use serde_json::{Value, json};
use uuid::Uuid;

use super::support::{Cluster, CommandOutput, ManualCluster, file, shared, until};

struct Environment<'a>(&'a Cluster, String);

impl Environment<'_> {
    /// Runs `COMMAND… PROJECT/ENV ARGUMENTS…`. Both are split at spaces.
    fn run(&self, command: &str, arguments: &str) -> CommandOutput {
        self.0.meridian(
            &command.split(' ').chain([&*self.1]).chain(arguments.split_terminator(' ')).collect::<Vec<_>>(),
        )
    }

    fn json(&self, command: &str, arguments: &str) -> Value {
        self.run(command, &format!("--output json {arguments}")).json()
    }

    fn set(&self, objects: impl ToString, options: &str) -> CommandOutput {
        let objects = file(objects.to_string());
        self.run("object set", &format!("{} {options}", objects.path().display()))
    }

    fn get(&self, id: &str) -> Value {
        serde_json::from_str(&self.run("object get", id).ok()).unwrap()
    }

    fn document(&self) -> Value {
        serde_json::from_str(&self.run("get", "").ok()).unwrap()
    }

    fn off(&self) -> Value {
        column(&self.json("flag list", "--off")["objects"], "id")
    }
}

fn column(rows: &Value, name: &str) -> Value {
    rows.as_array().unwrap().iter().map(|row| row[name].clone()).collect()
}

fn environment(project: &str) -> Environment<'static> {
    Environment(shared(), shared().environment(project))
}

/// The sample of `meridian dev` as version 1, with a segment that three objects refer to.
fn shop(project: &str) -> Environment<'static> {
    let mut specs: Value =
        serde_json::from_str(include_str!("../../src/commands/dev/sample.statsig.json")).unwrap();
    for (key, kind) in [("is_staff", "pass_gate"), ("not_staff", "fail_gate")] {
        specs["condition_map"][key] =
            json!({"type": kind, "targetValue": "segment:staff", "idType": "userID"});
    }
    let gates = &mut specs["feature_gates"];
    gates["segment:staff"] = gates["staff_tools"].clone();
    gates["staff_tools"]["rules"][0]["conditions"] = json!(["is_staff"]);
    gates["new_search"]["rules"][0]["conditions"] = json!(["not_staff"]);
    specs["dynamic_configs"]["upload_limits"]["rules"][0]["conditions"] = json!(["is_staff"]);
    let shop = environment(project);
    shop.0.publish(&shop.1, "statsig", format!("{specs:#}"), &[]).ok();
    shop
}

#[test]
fn segment_in_use_is_deleted_only_with_its_referrers() {
    let shop = shop("objects-refs");
    let referrers = &shop.json("object refs", "segment:staff")["to_it"];
    assert_eq!(
        column(referrers, "from"),
        json!(["config/upload_limits", "gate/new_search", "gate/staff_tools"])
    );
    assert_eq!(column(referrers, "connection"), json!(["passes", "fails", "passes"]));
    let dry_run = shop.json("flag disable", "segment:staff --dry-run");
    assert_eq!(column(&dry_run["warnings"], "rule"), json!(["objects/opens"]));
    assert!(dry_run["diff"].as_str().unwrap().contains("\n+  \"enabled\": false,\n"), "{dry_run}");

    let refused = shop.run("flag delete", "segment:staff --output json").fails(1, &["object-referenced"]);
    let refused: Value = serde_json::from_str(&refused).unwrap();
    assert_eq!(column(&refused["error"]["findings"], "path"), column(referrers, "path"));
    shop.set(json!({"gate/checkout": null, "gate/new_search": {"type": "feature_gate"}}), "")
        .fails(5, &["new_search"]);
    assert_eq!(shop.json("flag delete", "segment:staff new_search staff_tools upload_limits")["version"], 2);
    let conditions =
        shop.document()["condition_map"].as_object().unwrap().keys().cloned().collect::<Vec<_>>();
    assert_eq!(conditions, ["button_colour_first_half", "button_colour_second_half", "everyone"]);
}

#[test]
fn switch_changes_one_line_and_rolls_back_alone() {
    let shop = shop("objects-switch");
    let before = shop.run("get", "").ok();
    let answer = shop.run("flag disable", "checkout --message slow").ok();
    let end = "): gate/checkout is off, all users get false\n  checkout: everybody → nobody (off)\n";
    assert!(answer.ends_with(end), "{answer}");
    let after = shop.run("get", "").ok();
    let lines = before.lines().zip(after.lines()).filter(|(old, new)| old != new);
    assert_eq!(lines.collect::<Vec<_>>(), [("      \"enabled\": true,", "      \"enabled\": false,")]);
    assert_eq!(shop.json("history", "")["releases"][0]["message"], "gate/checkout off: slow");

    shop.run("flag disable", "new_search").ok();
    assert_eq!(shop.json("object rollback", "checkout --to 1")["version"], 4);
    assert_eq!(shop.off(), json!(["gate/new_search"]));
}

#[test]
fn set_conflicts_only_with_changes_of_its_objects() {
    let shop = shop("objects-set");
    let (mut limits, mut checkout) = (shop.get("upload_limits"), shop.get("checkout"));
    assert!(shop.set(&limits, "").ok().starts_with("unchanged"));
    shop.set(json!({"config/upload_limits": {"defaultValue": {"max_file_mb": 30}}}), "--merge").ok();
    limits["config/upload_limits"]["defaultValue"]["max_file_mb"] = json!(50);
    shop.set(&limits, "--output json").fails(4, &["object-conflict"]);

    let german = json!([{"type": "user_field", "field": "country", "operator": "any", "targetValue": ["DE"], "idType": "userID"}]);
    checkout["gate/checkout"]["rules"][0]["conditions"] = german;
    shop.set(&checkout, "").ok();
    assert_eq!(shop.get("checkout")["gate/checkout"], checkout["gate/checkout"]);
    let document = shop.document();
    assert_eq!(document["condition_map"].get("everyone"), None);
    assert_eq!(
        document["dynamic_configs"]["upload_limits"]["defaultValue"],
        json!({"max_file_mb": 30, "formats": ["png", "jpeg"]})
    );

    shop.set(json!({"config/checkout": limits["config/upload_limits"]}), "").ok();
    shop.run("flag disable", "checkout").fails(1, &["gate/checkout, config/checkout"]);
    shop.run("flag disable", "new_search chekout").fails(3, &["no object chekout"]);
    assert_eq!(shop.off(), json!([]));
}

#[test]
fn repeated_request_gets_first_answer_and_undoes_nothing() {
    let shop = shop("objects-repeat");
    let [done, idle] = [(); 2].map(|()| format!("checkout --request-id {}", Uuid::new_v4()));
    let first = shop.json("flag disable", &done);
    assert_eq!(shop.json("flag disable", &idle)["unchanged"], true);
    shop.run("flag enable", "checkout").ok();
    let again = shop.json("flag disable", &done);
    assert_eq!((&again["release"], &again["changed"]), (&first["release"], &first["changed"]));
    shop.run("flag disable", &format!("{idle} --output json")).fails(1, &["abandoned"]);
    shop.run("flag disable", &format!("new_search {done} --output json")).fails(1, &["request-id-reused"]);
    assert_eq!((shop.0.version(&shop.1), shop.off()), (3, json!([])));
}

#[test]
fn plain_json_has_entries_whose_names_stay_text() {
    let rules = environment("objects-json");
    rules.set(json!({"entry/cart": {"enabled": true}, "entry/limits": {"mb": 5}}), "--format json").ok();
    assert_eq!(column(&rules.json("flag list", "")["objects"], "id"), json!(["entry/cart", "entry/limits"]));
    rules.run("flag disable", "limits --output json").fails(1, &["no-switch"]);
    rules.run("flag disable", "cart").ok();
    assert_eq!(rules.document(), json!({"cart": {"enabled": false}, "limits": {"mb": 5}}));

    let id = "entry/<b>\u{1b}[2J\u{9b}\u{202e}";
    let mut printed = rules.set(json!({id: {"enabled": true, "note": id}}), "").ok();
    let dry_run = format!("{id} --dry-run");
    for (command, arguments) in [
        ("flag list", ""),
        ("object get", id),
        ("object refs", id),
        ("flag delete", &dry_run),
        ("history", ""),
        ("diff", "2 3"),
    ] {
        printed += &rules.run(command, arguments).ok();
    }
    assert!(!printed.contains(['\u{1b}', '\u{9b}', '\u{202e}']), "{printed:?}");
    assert!(rules.set(rules.run("object get", id).ok(), "").ok().starts_with("unchanged"));
}

#[test]
fn switch_during_rollout_reaches_all_regions_and_survives_abort() {
    let cluster = Cluster::start(&["--regions", "first,other"]);
    let policy = ["rollout", "policy", "set", "default", "--stages", "first", "--bake", "1h"];
    cluster.meridian(&policy).ok();
    let live = Environment(&cluster, cluster.environment("shop"));
    let document = |a, b| json!({"a": {"enabled": a}, "b": {"enabled": b}}).to_string();
    let serve = |first: String, other: String| {
        for (region, expected) in [("first", first), ("other", other)] {
            until(&format!("{region} serves {expected}"), || {
                cluster.meridian_at(&cluster.grpc[region], &["get", &live.1]).stdout == expected
            });
        }
    };
    cluster.publish(&live.1, "json", document(true, true), &[]).ok();
    assert!(
        live.run("flag disable", "b")
            .ok()
            .contains("first now, all regions in 60 min (to skip the stages: --now")
    );
    serve(document(true, false), document(true, true));
    assert!(live.run("flag list", "").ok().contains("off in first, on elsewhere"));
    live.set(live.get("b"), "--now --reason whole").fails(4, &["entry/b"]);

    let kill = format!("a --now --reason INC-1 --request-id {}", Uuid::new_v4());
    for answer in [(); 2].map(|()| live.json("flag disable", &kill)) {
        assert_eq!((&answer["version"], &answer["newest_version"]), (&json!(3), &json!(4)));
    }
    serve(document(false, false), document(false, true));
    live.run("rollout abort", "--reason wrong").ok();
    serve(document(false, true), document(false, true));

    // This gives the document that the abort took away. Then only the other document needs the switch.
    live.run("flag disable", "b").ok();
    assert_eq!(live.json("flag disable", "b --now --reason INC-2")["newest_version"], 8);
    serve(document(false, false), document(false, false));

    cluster.meridian(&[&policy[..], &["--switches", "now"]].concat()).ok();
    assert!(
        live.run("flag enable", "a")
            .ok()
            .contains("on in all regions (version 9); the rollout of 6 continues with it as 10")
    );
    live.run("rollout advance", "--reason fine").ok();
    assert_eq!(
        live.json("flag enable", "b")["version"],
        12,
        "in the last stage all regions serve the newest"
    );
    serve(document(true, true), document(true, true));

    live.run("rollout advance", "--reason fine").ok();
    live.set(json!({"entry/a": {"rules": [1]}}), "--merge").ok();
    live.set(json!({"entry/a": {"rules": [1, 2]}}), "--merge --now --reason list").fails(4, &["entry/a"]);
    live.set(json!({"entry/a": {"limit": 2}}), "--merge --now --reason field").ok();
}

/// In each round, writers of their own objects and rivals for one object start at once. The leader dies after a
/// random number of them has ended, and then each request is repeated.
#[test]
fn writers_lose_nothing_and_one_rival_wins_while_leaders_die() {
    const WRITERS: usize = 4;
    const RIVALS: usize = 3;
    let mut cluster = ManualCluster::new(3).with_elections().start_seeded(r#"{"shared":0}"#);
    let (mut expected, mut version) = (json!({}), 1);
    for _ in 0..3 {
        let names = (0..WRITERS).map(|writer| format!("w{writer}")).chain(vec!["shared".to_owned(); RIVALS]);
        let requests = names.map(|name| {
            let id = Uuid::new_v4().to_string();
            (file(json!({"version": version, format!("entry/{name}"): id}).to_string()), name, id)
        });
        let mut requests: Vec<_> = requests.collect();
        fastrand::shuffle(&mut requests);
        let lines = requests
            .iter()
            .map(|(objects, _, id)| {
                ["object", "set", "shop/live", objects.path().to_str().unwrap(), "--request-id", id]
            })
            .collect::<Vec<_>>();
        let leader = cluster.leader();
        let mut running = lines.iter().map(|line| cluster.spawn(line)).collect::<Vec<_>>().into_iter();
        let mut ended =
            running.by_ref().take(fastrand::usize(1..4)).map(|writer| writer.finish()).collect::<Vec<_>>();
        cluster.nodes[leader].kill();
        ended.extend(running.map(|writer| writer.finish()));
        let mut done = 0;
        for ((line, (_, name, id)), (first_code, first)) in lines.iter().zip(&requests).zip(ended) {
            let repeat = cluster.meridian(line);
            assert!([repeat.code, 8].contains(&first_code), "{first} {repeat:?}");
            assert!(repeat.code == 0 || repeat.code == 4 && name == "shared", "{repeat:?}");
            if repeat.code == 0 {
                expected[name] = json!(id);
                done += 1;
            }
        }
        assert_eq!(done, WRITERS + 1);
        version += done;
        cluster.nodes[leader].start_ready();
    }
    cluster.wait_equal();
    assert_eq!(
        cluster.meridian(&["history", "shop/live", "--output", "json"]).json()["releases"][0]["version"],
        version
    );
    assert_eq!(
        serde_json::from_str::<Value>(&cluster.meridian(&["get", "shop/live"]).ok()).unwrap(),
        expected
    );
}

#[test]
fn bench_objects_keeps_all_answers_but_one() {
    let figures = shared()
        .meridian(&["bench", "objects", "--objects", "200", "--rounds", "1", "--output", "json"])
        .json();
    assert_eq!(figures["object_hits_after_switch_percent"], 99.5);
    assert_eq!(figures["list_hits_after_switch_percent"], 0.0);
}
