//! Flags as people use them: words, last changes, the stop, copies and `flag try`.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::support::{
    Fixture, ManualCluster, SOON, Team, file, http_get_with, http_post_with, shared, until,
};

fn flag(default: &str) -> Value {
    json!({"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": default})
}

/// One environment of the shared cluster, by command and over HTTP.
struct Place(String);

impl Place {
    fn new(name: &str) -> Self {
        let project = name.split('/').next().unwrap();
        shared().meridian(&["project", "create", project]);
        shared().meridian(&["env", "create", name]).ok();
        Self(name.to_owned())
    }

    fn with_flags(name: &str, flags: Value) -> Self {
        let place = Self::new(name);
        shared().publish(name, "flagd", format!("{:#}", json!({ "flags": flags })), &[]).ok();
        place
    }

    #[track_caller]
    fn run(&self, line: &str) -> String {
        shared().meridian(&line.replace("ENV", &self.0).split(' ').collect::<Vec<_>>()).ok()
    }

    #[track_caller]
    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.run(&format!("{line} --output json"))).unwrap()
    }

    #[track_caller]
    fn http(&self, path: &str, body: Value, status: u16) -> Value {
        let (address, path) = (&shared().admin["solo"], path.replace("ENV", &self.0));
        let header = format!("authorization: Bearer {}", shared().operator_token);
        let (answered, text) = match body {
            Value::Null => http_get_with(address, &path, &[&header]),
            body => http_post_with(address, &path, &[&header], &body.to_string()),
        }
        .unwrap();
        assert_eq!(answered, status, "{text}");
        serde_json::from_str(&text).unwrap()
    }

    fn get(&self, path: &str) -> Value {
        self.http(path, Value::Null, 200)
    }

    fn object(&self, name: &str) -> Value {
        self.get(&format!("/objects/ENV?id={name}"))["object"].take()
    }
}

fn column(rows: &Value, pointer: &str) -> Value {
    rows.as_array().unwrap().iter().map(|row| row.pointer(pointer).cloned().unwrap_or_default()).collect()
}

#[test]
fn list_says_who_gets_what_and_who_changed_it_last() {
    let names = (0..80).map(|number| format!("step-{number:02}")).collect::<Vec<_>>();
    let mut flags = names.iter().map(|name| (name.clone(), flag("on"))).collect::<Value>();
    flags["new_flow"] = flag("off");
    flags["search"] = flag("on");
    flags["search"]["metadata"] = json!({"description": "Faster Results"});
    let live = Place::with_flags("flags-list/live", flags);
    live.run(&format!("flag disable ENV {} --message incident", names.join(" ")));

    let found = |query: &str| live.get(&format!("/objects/ENV?{query}"))["objects"].take();
    assert_eq!(column(&found("search=New+flow"), "/summary"), json!(["nobody"]));
    assert_eq!(column(&found("search=results+faster"), "/summary"), json!(["everybody"]));
    assert_eq!(column(&found("order=changed&offset=79&limit=2"), "/last_change/version"), json!([2, 1]));
    let last = &live.json("flag list ENV --search 79")["objects"][0];
    assert!(last["last_change"]["message"].as_str().unwrap().ends_with("incident"), "{last}");
    assert_eq!(last["pins"][0]["reason"], "incident");
    let history = live.get("/history/ENV?id=step-79");
    assert_eq!(column(&history["entries"], "/change"), json!(["off", "added"]));
    assert_eq!(history["entries"][0]["before"], "everybody");
    assert!(live.run("flag list ENV --recent").lines().last().unwrap().contains("Faster Results"));
    assert_eq!(live.json("flag create ENV young")["version"], 3);
    assert_eq!(column(&found("order=changed&limit=1"), "/name"), json!(["young"]));
}

#[test]
fn segment_is_read_and_restored_by_its_own_name() {
    for format in ["flagd", "statsig", "unleash"] {
        let live = Place::new(&format!("segment-name-{format}/live"));
        live.run(&format!("segment create ENV staff --when team=core --format {format}"));
        live.run("flag create ENV checkout --segment staff");
        live.run("flag delete ENV checkout staff --accept emptied");
        live.run("flag rollback ENV staff checkout --to 2");
        assert!(live.run("flag get ENV staff").contains("staff"), "{format}");
        assert!(live.run("flag refs ENV staff").contains("checkout"), "{format}");
    }
}

#[test]
fn flag_is_created_tried_and_copied_in_each_format() {
    for format in ["flagd", "statsig", "unleash"] {
        let [staging, live] = ["staging", "live"].map(|name| Place::new(&format!("flags-{format}/{name}")));
        let staff =
            json!({"kind": "attribute", "attribute": "team", "operator": "is_one_of", "values": ["core"]});
        let staff =
            json!({"kind": "segment", "rules": [{"conditions": [staff], "share": 100, "gives": "on"}]});
        let created =
            staging.http("/objects/ENV", json!({"create": {"staff": staff}, "format": format}), 200);
        let segment = created["changed"][0]["id"].as_str().unwrap();
        assert!(staging.run("flag list ENV").contains("staff"), "{format}");
        staging.run(&format!("flag create ENV checkout --segment {segment} --when country=DE,AT"));
        let gets = |place: &Place, country: &str| {
            place.json(&format!("flag try ENV checkout id=u1 team=core country={country}"))["published"]["value"].take()
        };
        assert_eq!([gets(&staging, "AT"), gets(&staging, "US")], [true, false], "{format}");
        let refused = staging.http("/objects/ENV", json!({"create": {"checkout": {}}}), 400);
        assert_eq!([&refused["findings"][0]["id"], &refused["findings"][0]["field"]], ["checkout", "name"]);

        let compare = format!("flag copy {} ENV", staging.0);
        assert_eq!(
            column(&live.json(&compare)["differences"], "/state"),
            json!(["only_source", "only_source"])
        );
        live.run(&format!("{compare} checkout"));
        assert_eq!(live.object("checkout")["enabled"], false, "{format}");
        assert_eq!(gets(&live, "AT"), if format == "flagd" { Value::Null } else { json!(false) }, "{format}");
        assert_eq!(live.json(&compare)["total"], 0, "{format}");
        live.run("flag enable ENV checkout");
        assert_eq!(gets(&live, "AT"), true, "{format}");

        let mut rules = staging.object("checkout")["rules"].take();
        rules["rules"][0]["conditions"][1]["values"] = json!(["US"]);
        let changes = json!({"rules": {"checkout": rules}});
        let context = json!({"id": "u1", "team": "core", "country": "US"});
        let tried = staging.http(
            "/evaluate/ENV",
            json!({"id": "checkout", "context": context, "changes": changes}),
            200,
        );
        assert_eq!([&tried["published"]["value"], &tried["changed"]["value"]], [false, true], "{format}");
        staging.http("/objects/ENV", changes, 200);
        live.run(&format!("{compare} checkout --on"));
        assert_eq!(gets(&live, "US"), true, "{format}");

        let check = live.http("/objects/ENV?dry_run", json!({"rules": {segment: {"kind": "segment", "rules": [
            {"conditions": [{"kind": "attribute", "attribute": "team", "operator": "is_one_of", "values": ["all"]}], "share": 101, "gives": "on"}
        ]}}}), 400);
        assert!(column(&check["findings"], "/field").to_string().contains("rules[0].share"), "{check}");
        let mut rules = live.object(segment)["rules"].take();
        rules["rules"][0]["conditions"][0]["values"] = json!(["all"]);
        let changed =
            &live.http("/objects/ENV?dry_run", json!({"rules": {segment: rules}}), 200)["changed"][0];
        assert_eq!(changed["dependents"], json!([live.object("checkout")["id"]]));
        assert!(
            changed["before"].to_string().contains("core") && changed["after"].to_string().contains("all"),
            "{changed}"
        );
    }
}

#[test]
fn variants_go_into_the_field_of_a_statsig_config() {
    let place = Place::new("flags-field/live");
    place.run(
        "flag create ENV colour --format statsig --variants old=blue,new=green --field c --when country=DE",
    );
    let gets = |country: &str| {
        place.json(&format!("flag try ENV colour id=u1 country={country}"))["published"]["value"].take()
    };
    assert_eq!([gets("DE"), gets("US")], [json!({"c": "green"}), json!({"c": "blue"})]);
}

#[test]
fn copy_advises_a_ramp_only_for_a_boolean() {
    let [staging, live] = ["staging", "live"].map(|name| Place::new(&format!("flags-advice/{name}")));
    staging.run("flag create ENV cart --format flagd --share 100");
    staging.run("flag create ENV banner --value hello");
    staging.run("flag value ENV banner welcome");
    let copied = shared().meridian(&["flag", "copy", &staging.0, &live.0, "cart", "banner"]);
    assert!(copied.stderr.contains("launch cart gradually"), "{copied:#?}");
    assert!(!copied.stderr.contains("launch banner"), "{copied:#?}");
    assert!(copied.stderr.contains("`meridian flag enable flags-advice/live flag/banner`"), "{copied:#?}");
}

#[test]
fn copy_brings_a_new_exclusion_to_a_live_flag_but_no_new_launch() {
    for format in ["flagd", "statsig"] {
        let [staging, live] = ["staging", "live"].map(|name| Place::new(&format!("further-{format}/{name}")));
        let copy = ["flag", "copy", &staging.0, &live.0, "cart"];
        staging.run(&format!("flag create ENV cart --format {format} --share 10"));
        live.run(&format!("flag copy {} ENV cart --on", staging.0));
        staging.run("flag ramp ENV cart 90");
        staging.run("flag rule add ENV cart --when country=NZ --value off");
        shared().meridian(&copy).says(&["10 % → nobody in NZ; else 10 %"]);
        staging.run("flag rule add ENV cart --when country=DE");
        shared().meridian(&copy).says(&["nobody in NZ; else 10 % in DE; else 10 %"]);
    }
}

#[test]
fn condition_on_the_command_line_means_what_it_says() {
    let live = Place::with_flags("flags-when/live", json!({"old": flag("on")}));
    let create =
        |name: &str, when: &str| shared().meridian(&["flag", "create", &live.0, name, "--when", when]);
    for (name, when, inside, outside) in [
        ("a", "country!=DE,AT", json!({"country": "US"}), json!({"country": "AT"})),
        ("b", "email ends_with @shop.com", json!({"email": "a@shop.com"}), json!({"email": "a@b.com"})),
        ("c", "beta=true", json!({"beta": true}), json!({"beta": false})),
        ("d", "tier = 2", json!({"tier": 2}), json!({"tier": 3})),
        ("e", "plan=free trial", json!({"plan": "free trial"}), json!({"plan": "free"})),
        ("f", "beta is_true", json!({"beta": true}), json!({})),
    ] {
        create(name, when).ok();
        let gets = |user| {
            live.http("/evaluate/ENV", json!({"id": name, "context": user}), 200)["published"]["value"].take()
        };
        assert_eq!([inside, outside].map(gets), [true, false], "{when}");
    }
    for when in ["age>=18", "age>18", "a==b", "a^=b", "a~=b", "=b", "a"] {
        create("g", when).fails(2, &["age at_least 18"]);
    }
    assert!(create("g", "email ends @shop.com").stderr.contains("`ends`"));
    assert_eq!(create("g", "country=Germany").stderr.matches("such as DE").count(), 1);
    assert!(create("h", "plan!='free'").stderr.contains("the quotes would be a part of the value"));
    assert!(create("i", "plan!=free&country=DE").stderr.contains("its own --when"));
    assert!(!create("j", "team=R&D,O'Neill").stderr.contains("--when"));
}

#[test]
fn first_version_cannot_exclude_users_by_ids_that_are_numbers() {
    let at = crate::support::Fixture::empty("flags-numbers");
    let publish = |ids: Value, options: &str| {
        let mut offer = flag("on");
        offer["targeting"] = json!({"if": [{"in": [{"var": "targetingKey"}, ids]}, "off", "on"]});
        at.admin.with_file(
            &format!("publish ENV FILE --format flagd --dry-run {options}"),
            &json!({"flags": {"offer": offer}}),
        )
    };
    publish(json!([1001]), "").fails(5, &["write the ids in quotes", "--accept"]);
    publish(json!([1001]), "--accept fault").ok();
    publish(json!(["1001"]), "").ok();
}

#[test]
fn comparison_needs_a_reader_of_both_environments() {
    let [own, other] =
        ["flags-own/live", "flags-other/live"].map(|name| Place::with_flags(name, json!({"a": flag("on")})));
    let token = own.run("operator create flags-reader --role reader --project flags-own");
    let run = |line: &[&str]| shared().meridian(&[line, &["--token", token.trim()]].concat());
    run(&["flag", "try", &own.0, "a"]).ok();
    run(&["flag", "copy", &own.0, &other.0]).fails(6, &[]);
    run(&["flag", "copy", &other.0, &own.0]).fails(6, &[]);
}

#[test]
fn explanation_looks_into_id_lists() {
    let live = Place::new("flags-lists/live");
    live.run("flag create ENV beta --format statsig --share 100");
    let mut gate: Value = serde_json::from_str(live.object("beta")["text"].as_str().unwrap()).unwrap();
    gate["rules"][0]["conditions"] = json!([{"type": "unit_id", "operator": "in_segment_list", "targetValue": "testers", "idType": "userID"}]);
    for (verb, ids) in [("add", "ann\nbob\ncarl\n"), ("remove", "bob\n")] {
        let ids = file(ids);
        live.run(&format!("list {verb} ENV testers {}", ids.path().display()));
    }
    live.http("/objects/ENV", json!({"text": {"gate/beta": gate}}), 200);
    let gets = |id| live.json(&format!("flag try ENV beta id={id}"))["published"]["value"].take();
    assert_eq!(["ann", "bob", "dora"].map(gets), [true, false, false]);
}

#[test]
fn edit_keeps_a_newer_stop_and_a_conflict_names_its_author() {
    let live = Place::with_flags("flags-edit/live", json!({"checkout": flag("off")}));
    let mut rules = live.object("checkout")["rules"].take();
    rules["rules"] = json!([{"conditions": [], "share": 25, "gives": "on"}]);
    live.run("flag stop ENV checkout --message INC-812 --now --reason INC-812");

    let on_top = json!({"rules": {"checkout": rules}, "active": {"checkout": true}, "based_on_version": 1});
    let conflict = live.http("/objects/ENV", on_top, 409).to_string();
    assert!(conflict.contains("stopped flag/checkout in version 2: INC-812. "), "{conflict}");
    let unseen = json!({"resume": {"checkout": true}, "based_on_version": 1});
    let conflict = live.http("/objects/ENV", unseen, 409)["findings"][0]["message"].to_string();
    assert!(conflict.contains("in version 2 by ") && conflict.matches("INC-812").count() == 1, "{conflict}");
    live.http("/objects/ENV", json!({"rules": {"checkout": rules}, "based_on_version": 1}), 200);
    assert_eq!(live.object("checkout")["stopped"], true);
    let kept = live.http("/objects/ENV", json!({"text": {"flag/checkout": flag("on")}}), 200);
    assert_eq!(column(&kept["warnings"], "/rule"), json!(["objects/switch-kept", "pin/kept"]));
    assert!(live.run("flag rollback ENV checkout --to 1").contains("pin/kept"));
    assert_eq!(live.object("checkout")["stopped"], true);
}

#[test]
fn file_of_another_environment_is_set_without_its_version() {
    let staging = Place::with_flags("flags-file/staging", json!({"new": flag("on")}));
    let live = Place::with_flags("flags-file/live", json!({"old": flag("on")}));
    staging.run("flag stop ENV new");
    staging.run("flag resume ENV new");
    let file = file(staging.run("flag get ENV new"));
    live.run(&format!("flag set ENV {}", file.path().display()));
    assert_eq!(live.object("new")["summary"], "everybody");
}

#[test]
fn stop_restores_each_byte_and_is_not_mistaken() {
    let with = |member: &str, value: Value| {
        let mut flag = flag("on");
        flag[member] = value;
        flag
    };
    let flags = json!({
        "plain": flag("on"),
        "empty": with("targeting", json!({})),
        "ruled": with("targeting", json!({"if": [{"==": [{"var": "a"}, 1]}, "on", "off"]})),
        "forced": with("targeting", json!({"if": [true, "on"]})),
        "colour": with("variants", json!({"on": "red", "other": "blue"})),
    });
    let live = Place::with_flags("flags-stop/live", flags);
    let before = live.run("get ENV");
    assert_eq!(live.json("flag list ENV --off")["total"], 0);
    live.run("flag disable ENV plain");
    live.run("flag stop ENV plain empty ruled forced");
    live.run("flag stop ENV colour --value on");
    for (name, value) in [("plain", json!(false)), ("forced", json!(false)), ("colour", json!("red"))] {
        assert_eq!(live.json(&format!("flag try ENV {name} a=1"))["published"]["value"], value, "{name}");
    }
    assert_eq!(column(&live.json("flag list ENV")["objects"], "/stopped"), Value::from(vec![true; 5]));
    live.run("flag resume ENV plain empty ruled forced colour");
    live.run("flag enable ENV plain");
    assert_eq!(live.run("get ENV"), before);
    assert_eq!(column(&live.json("pin list ENV")["pins"], "/cause"), json!(["by_hand"]));
}

#[test]
fn stop_outlasts_abort_rollback_and_apply() {
    let document = |other: &str| json!({"flags": {"checkout": flag("on"), "other": flag(other)}});
    let at = Fixture::staged("flags-stopped", "flagd", &document("on").to_string());
    let is_stopped = || {
        let checkout = &at.served()["flags"]["checkout"];
        checkout["state"] == "ENABLED" && checkout["targeting"] == json!({"if": [true, "off"]})
    };
    at.write("ENV.flagd.json", document("off"));
    at.run("apply DIR").ok();
    let older = "the rollout of 2 has not reached serve an older one";
    for line in ["flag list ENV", "flag try ENV checkout"] {
        assert!(at.run(line).stderr.contains(older), "{line}");
    }
    assert!(!at.run("flag list ENV --version 1").stderr.contains(older));
    at.run("flag create ENV young --queue").says(&["queued behind version 2"]);
    at.run("flag stop ENV checkout --now --reason INC-1").says(&["flag/checkout is stopped in all regions"]);
    at.run("rollout abort ENV --reason wrong").ok();
    assert!(is_stopped());
    until("the queued flag is there", || at.served()["flags"]["young"].is_object());
    at.finish_rollout();
    at.run("rollback ENV --to 1").says(&["all users still get false", "stopped flag/checkout"]);
    assert!(is_stopped());

    // `DISABLED` leaves the value to the application, so it does not stand in for the stop.
    let mut disabled = document("on");
    disabled["flags"]["checkout"]["state"] = "DISABLED".into();
    at.write("ENV.flagd.json", disabled);
    assert!(at.run("apply DIR").stderr.contains("stopped flag/checkout"));
    assert!(is_stopped());
}

#[test]
fn policy_only_token_undoes_no_kill_switch_of_another_operator() {
    let team = Team::new("narrow-switch");
    let deploy = team.operator("narrow-deploy --role publisher --project narrow-switch --policy-only");
    deploy.run("flag stop ENV cart").ok();
    deploy.run("flag resume ENV cart").ok();
    team.bob.run("flag stop ENV cart --now --reason INC-2").ok();
    deploy.run("flag resume ENV cart").fails(6, &["INC-2"]);
    deploy.run("flag rollback ENV cart --to 1").says(&["INC-2", "pin/kept"]);
    deploy.publish(11, 1, "").says(&["INC-2", "pin/kept"]);
    deploy.publish(11, 1, "--over cart").fails(6, &["policy-only"]);
    assert_eq!(team.cart_and_price(), (false, 11));
    team.ann.run("flag resume ENV cart").ok();

    team.bob.run("flag disable ENV cart --now --reason INC-3").ok();
    deploy.run("flag rollback ENV cart --to 1").fails(6, &["INC-3"]);
    let refusal = deploy.publish(10, 1, "").fails(4, &["--keep-pins", "policy-only"]);
    assert!(!refusal.contains("--over") && !team.cart_and_price().0, "{refusal}");
    team.ann.run("flag enable ENV cart").ok();
}

#[test]
fn console_has_the_rollouts_of_all_projects_that_a_token_sees() {
    let [own, other] =
        ["zebra", "zebu"].map(|project| Fixture::staged(project, "json", r#"{"a":{"enabled":true}}"#));
    for at in [&own, &other] {
        at.run("flag disable ENV a").ok();
    }
    own.run("project create aardvark").ok();
    let token = own.run("operator create watcher --role reader --project aardvark --project zebra").ok();
    let mut stream = TcpStream::connect(&own.cluster.admin["solo"]).unwrap();
    stream.set_read_timeout(Some(SOON)).unwrap();
    write!(stream, "GET /console/events HTTP/1.0\r\nauthorization: Bearer {}\r\n\r\n", token.trim()).unwrap();
    let mut lines = BufReader::new(stream).lines().map(Result::unwrap).take(100);
    let data = lines.find(|line| line == "event: overview").and_then(|_| lines.next()).unwrap();
    let overview: Value = serde_json::from_str(data.strip_prefix("data: ").unwrap()).unwrap();
    assert_eq!(column(&overview["rollouts"], "/project"), json!(["zebra"]));
    assert_eq!(column(&overview["releases"], "/message"), json!(["entry/a off"]));
}

#[test]
fn node_without_a_leader_says_that_its_list_may_be_old() {
    let mut cluster =
        ManualCluster::new(3).with_elections().with_staleness().start_seeded(r#"{"cart":{"enabled":true}}"#);
    cluster.wait_equal();
    let list = ["flag", "list", "shop/live", "--output", "json"];
    until("the list is fresh", || cluster.nodes[0].meridian(&list).stdout.contains(r#""stale":false"#));
    cluster.nodes[1..].iter_mut().for_each(|node| node.kill());
    until("the last node warns", || {
        cluster.nodes[0].meridian(&list).stderr.contains("has heard from no leader")
    });
}
