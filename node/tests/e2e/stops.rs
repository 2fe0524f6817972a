//! A stopped flag gives every user its safe value, until an operator ends the stop by name.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use meridian_proto::flagd::SyncFlagsRequest;
use meridian_proto::flagd::flag_sync_service_client::FlagSyncServiceClient;
use meridian_proto::statsig::ConfigSpecRequest;
use serde_json::{Value, json};

use super::support::{
    Fixture, ManualCluster, SOON, Team, file, http_exchange, http_post_with, statsig, until,
};

const STOP: &str = "flag stop ENV cart --now --reason INC-812";

fn flagd(variants: &Value, default: &Value) -> Value {
    let other = json!({"state": "ENABLED", "variants": {"on": true}, "defaultVariant": "on"});
    let targeting = json!({"if": [{"==": [{"var": "country"}, "DE"]}, "off", null]});
    let cart =
        json!({"state": "ENABLED", "variants": variants, "defaultVariant": default, "targeting": targeting});
    json!({"flags": {"cart": cart, "other": other}})
}

fn unleash(kind: &str) -> Value {
    let constraint = json!({"contextName": "country", "operator": "IN", "values": ["DE"]});
    let strategies = json!([{"name": "default", "constraints": [constraint]}]);
    let feature = |name| json!({"name": name, "type": kind, "enabled": true, "project": "web", "strategies": strategies});
    json!({"version": 2, "features": [feature("cart"), feature("other")]})
}

/// Each gate is on for all users by its default.
fn launched(names: &[&str]) -> Value {
    let gate = json!({"type": "feature_gate", "entity": "feature_gate", "salt": "s", "enabled": true, "defaultValue": true,
        "rules": [], "idType": "userID", "targetAppIDs": ["web"]});
    let gates = names.iter().map(|name| (*name, gate.clone())).collect::<Value>();
    json!({"feature_gates": gates, "dynamic_configs": {}, "layer_configs": {}, "condition_map": {}, "experiment_to_layer": {}})
}

fn gets(staged: &Fixture, country: &str) -> Value {
    staged.run(&format!("flag try ENV cart id=u1 country={country} --output json")).json()["published"]["value"]
        .take()
}

fn publish(staged: &Fixture, format: &str, document: &Value) -> String {
    staged.write("document", document);
    staged
        .run(&format!("publish ENV DIR/document --format {format} --now --reason test --accept removed"))
        .ok()
}

#[test]
fn stop_gives_the_safe_value_and_resume_restores_the_flag() {
    for (project, format, document, option, value) in [
        ("stop-gate", "statsig", launched(&["cart", "other"]), "", json!(false)),
        (
            "stop-number",
            "flagd",
            flagd(&json!({"on": 100, "off": 0}), &json!("on")),
            " --value off",
            json!(0),
        ),
        (
            "stop-true",
            "flagd",
            flagd(&json!({"on": true, "off": false}), &json!("off")),
            " --value on",
            json!(true),
        ),
        ("stop-feature", "unleash", unleash("release"), "", json!(false)),
        ("stop-brake", "unleash", unleash("kill-switch"), " --value true", json!(true)),
    ] {
        let staged = Fixture::staged(project, format, &document.to_string());
        let gives = format!("cart gives {value} until `meridian flag resume");
        staged.run(&format!("{STOP}{option}")).says(&[&gives, "  cart: ", "no client"]);
        let repeated = staged.run(STOP).ok();
        assert!(
            repeated.contains("unchanged") && repeated.contains(&gives) && !repeated.contains("stop/"),
            "{repeated}"
        );
        staged.run("pin list ENV").says(&[&format!("stopped, gives {value}")]);
        assert!(publish(&staged, format, &document).contains("INC-812"), "{project}");
        publish(&staged, format, &staged.served());
        assert_eq!([gets(&staged, "DE"), gets(&staged, "FR")], [value.clone(), value], "{project}");
        staged.run("flag resume ENV cart --now --reason over").ok();
        assert_eq!(staged.served(), document, "{project}");
    }
}

#[test]
fn stub_stands_in_for_a_flag_that_a_document_lacks() {
    let staged = Fixture::staged("stop-stub", "statsig", &launched(&["cart", "other"]).to_string());
    staged.run(STOP).ok();
    let mut moved = launched(&["cart", "other"]);
    moved["feature_gates"]["cart"]["targetAppIDs"] = json!(["api"]);
    publish(&staged, "statsig", &moved);
    assert_eq!(staged.served()["feature_gates"]["cart"]["targetAppIDs"], json!(["api", "web"]));

    let without = launched(&["other"]);
    publish(&staged, "statsig", &without);
    assert_eq!(gets(&staged, "DE"), false);
    assert!(publish(&staged, "statsig", &without).contains("unchanged"));
    staged.write("plain", json!({"cart": true}));
    let other_format = "publish ENV DIR/plain --format json --now --reason test --accept format";
    let refusal = staged.run(other_format).fails(4, &["keep its format", "meridian flag resume"]);
    assert!(!refusal.contains("--keep-pins"), "{refusal}");
    let again = staged.run(&format!("{other_format} --keep-pins"));
    assert!(again.code == 4 && !again.stderr.contains("--keep-pins"), "{again:#?}");
    staged.run("flag resume ENV cart --now --reason over").says(&["gate/cart is deleted"]);
    assert_eq!(staged.served(), without);
}

#[test]
fn stop_refuses_with_the_choices() {
    let document =
        flagd(&json!({"small": 1, "off": 0, "large": 9}), &Value::Null).to_string().replace("off", "none");
    let staged = Fixture::staged("stop-choices", "flagd", &document);
    staged.run("flag stop ENV crat --now --reason test").fails(3, &["flag/cart, flag/other"]);
    staged.run(&format!("{STOP} --value tiny")).fails(1, &["large", "none", "small"]);
    staged.run(STOP).fails(1, &["nothing is stopped", "--value VALUE"]);
    staged.run(&format!("{STOP} --value 1")).says(&["all users get 1 (variant small)", "cart gives 1"]);

    let staged = Fixture::staged("stop-inverted", "unleash", &unleash("kill-switch").to_string());
    staged.run(STOP).fails(1, &["stops something by being on", "--value true"]);
}

#[test]
fn no_write_of_its_author_undoes_a_stop() {
    let team = Team::new("stop-stays");
    team.ann.publish(0, 1, "").ok();
    team.ann.run("flag stop ENV cart").ok();
    team.ann.run("rollback ENV --to 1").says(&["pin/kept", "stop-stays-ann", "meridian flag resume"]);
    assert_eq!(team.cart_and_price(), (false, 10), "the rollback takes back the release before the stop");
    let version = team.ann.json("history ENV --limit 1")["releases"][0]["version"].take();
    team.ann.publish(11, 1, &format!("--expect-version {version}")).says(&["pin/kept"]);
    team.ann
        .with_file("flag set ENV FILE", &json!({"entry/cart": {"enabled": true, "max": 3}}))
        .says(&["pin/kept"]);
    assert_eq!(team.served()["cart"], json!({"enabled": false, "max": 3}));
    team.ann.run("flag rollback ENV cart --to 1").ok();
    assert_eq!(team.cart_and_price(), (false, 11));
    team.ann.run("status").says(&["STOPPED: "]);

    team.bob.publish(12, 1, "--over cart").says(&["pin/kept"]);
    team.bob.run("flag resume ENV cart").says(&["pin/ended"]);
    assert_eq!(team.cart_and_price(), (true, 12));
}

#[test]
fn deletion_by_null_lifts_a_stop() {
    let team = Team::new("stop-null");
    team.bob.run(STOP).ok();
    team.ann.with_file("flag set ENV FILE", &json!({"entry/cart": null})).says(&["pin/ended"]);
    assert_eq!((team.served().get("cart"), team.pins()), (None, vec!["entry/cart by_hand".to_owned()]));
}

#[test]
fn retry_is_judged_by_the_document_as_it_was_sent() {
    let team = Team::new("stop-retry");
    team.bob.run(STOP).ok();
    let publish = "--request-id 0b6f1c52-7f0e-4c55-9d52-000000000001 --output json";
    let edit = "flag set ENV FILE --request-id 0b6f1c52-7f0e-4c55-9d52-000000000002 --output json";
    let cart = json!({"entry/cart": {"enabled": true, "max": 3}});
    let versions = || {
        [team.ann.publish(11, 1, publish), team.ann.with_file(edit, &cart)]
            .map(|it| it.json()["version"].take())
    };
    let first = versions();
    team.bob.run("flag resume ENV cart").ok();
    assert_eq!(versions(), first);
    team.ann.publish(12, 1, publish).fails(1, &["request id"]);
}

#[test]
fn stop_outlasts_a_replaced_rollout_and_an_aborted_resume() {
    let team = Team::staged("stop-staged");
    let job = team.operator("stop-staged-job --role publisher --policy-only");
    team.ann.publish(10, 2, "").ok();
    team.bob.run("flag stop ENV cart").ok();
    team.ann.publish(11, 1, "--replace").says(&["pin/kept"]);
    team.ann.run("rollout abort ENV --reason wrong").ok();
    assert_eq!(team.cart_and_price(), (false, 10));
    job.run("flag resume ENV cart").fails(6, &["stop-staged-bob"]);

    team.ann.run("flag resume ENV cart").ok();
    team.ann.run("rollout abort ENV --reason early").ok();
    team.ann.publish(12, 1, "--now --reason test").says(&["pin/kept"]);
}

/// One version of a rollout.
#[derive(Clone)]
struct Side {
    format: &'static str,
    document: Value,
    /// Of the keys that read the flag `cart`.
    target: Option<&'static str>,
}

impl Side {
    fn of_each_format() -> [Self; 4] {
        let mut set = flagd(&json!({"on": true, "off": false}), &json!("on"));
        set["flags"]["cart"]["metadata"] = json!({"flagSetId": "web"});
        [
            Self { format: "flagd", document: set, target: Some("web") },
            Self { format: "statsig", document: launched(&["cart", "other"]), target: Some("web") },
            Self { format: "unleash", document: unleash("release"), target: Some("web") },
            Self { format: "json", document: json!({"cart": true, "other": true}), target: None },
        ]
    }

    fn moved(&self) -> Self {
        let document = self.document.to_string().replace("web", "api").parse().unwrap();
        Self { document, target: Some("api"), ..*self }
    }

    fn publish(&self, at: &Fixture, options: &str) -> String {
        at.write("side", &self.document);
        let accepted = "--accept format --accept removed --again --reason test";
        at.run(&format!("publish ENV DIR/side --format {} {accepted} {options}", self.format)).ok()
    }

    /// Whether its keys find the flag in this version, in the form that gives all users false.
    fn is_off(&self, at: &Fixture, version: u64) -> bool {
        let target = self.target.map(|target| format!("--target {target}")).unwrap_or_default();
        let read = at.run(&format!("get ENV --version {version} {target}")).json();
        let gate = &read["feature_gates"]["cart"];
        let rule = &read["flags"]["cart"]["targeting"]["if"];
        match self.format {
            "flagd" => rule[0] == true && rule[1] == "off",
            "statsig" => gate["enabled"] == false && gate["defaultValue"] == false,
            "unleash" => read["features"][0]["name"] == "cart" && read["features"][0]["enabled"] == false,
            _ => read["cart"] == false,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Way {
    Now,
    Alert,
    Queue,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum End {
    Done,
    Abort,
    OldFile,
}

fn stop_during_rollout(project: &str, old: &Side, new: &Side, way: Way, end: End) {
    let case = format!("{} to {}, {way:?}, {end:?}", old.format, new.document);
    let at = Fixture::staged(project, old.format, &old.document.to_string());
    let head = || at.cluster.version(&at.environment);
    new.publish(&at, "");
    let stop = || match way {
        Way::Now => at.run(STOP).ok(),
        Way::Queue => at.run("flag stop ENV cart --queue").ok(),
        Way::Alert => {
            let bearer = format!("authorization: Bearer {}", at.cluster.operator_token);
            let path = format!("/rollout/{}?action=stop&id=cart", at.environment);
            http_post_with(&at.cluster.admin["solo"], &path, &[&bearer], "{}").unwrap().1
        }
    };
    let mut said = stop() + &stop();
    assert!(old.is_off(&at, head() - 1) && new.is_off(&at, head()), "{case}: {said}");
    match end {
        End::Done => at.finish_rollout(),
        End::Abort => said += &at.run("rollout abort ENV --reason test").ok(),
        End::OldFile => said += &old.publish(&at, "--now"),
    }
    assert!(!said.contains("stop/"), "{case}: {said}");
    let left = if end == End::Done { new } else { old };
    assert!(left.is_off(&at, head()), "{case}");
    assert_eq!(at.run("pin list ENV").ok().matches("stopped, gives false").count(), 1, "{case}");
    left.publish(&at, "--now");
    assert!(left.is_off(&at, head()), "{case}");
    at.run("flag resume ENV cart --now --again --reason test").ok();
    assert_eq!(at.served(), left.document, "{case}");
}

#[test]
fn stop_reaches_both_versions_of_a_rollout_that_changes_the_format_or_the_target() {
    let seed: u64 = std::env::var("CI_SEED").map_or(0, |seed| seed.parse().unwrap());
    let sides = Side::of_each_format();
    let pairs = sides.iter().flat_map(|old| sides.iter().map(move |new| (old, new)));
    // Nine seeds in a row try each pair in each way and with each end.
    for (turn, (old, new)) in ((seed % 9) as usize..).zip(pairs) {
        let new = if new.target.is_some() { new.moved() } else { new.clone() };
        let way = [Way::Now, Way::Alert, Way::Queue][turn % 3];
        let end = [End::Done, End::Abort, End::OldFile][turn / 3 % 3];
        if new.document != old.document {
            stop_during_rollout(&format!("stop-rollout-{turn}"), old, &new, way, end);
        }
    }
}

#[test]
fn stop_outlasts_a_rollout_that_switches_its_flag_off_or_removes_it() {
    let [.., old] = Side::of_each_format();
    for (project, document, end) in [
        ("stop-off-aborted", json!({"cart": false, "other": true}), End::Abort),
        ("stop-off-done", json!({"cart": false, "other": true}), End::Done),
        ("stop-gone-aborted", json!({"other": true}), End::Abort),
    ] {
        stop_during_rollout(project, &old, &Side { document, ..old }, Way::Queue, end);
    }
}

#[test]
fn kill_switch_and_safe_value_follow_a_flag_into_another_format() {
    let [mut old, .., new] = Side::of_each_format();
    old.document["flags"]["cart"]["meridianSafeValue"] = "on".into();
    let at = Fixture::staged("stop-follows", old.format, &old.document.to_string());
    let colleague = at.operator("stop-follows-ann --role publisher --project stop-follows");
    colleague.run("flag disable ENV other --now --reason test").ok();
    at.admin
        .with_file("publish ENV FILE --format json --accept format", &new.document)
        .fails(4, &["--over flag/other"]);
    new.publish(&at, "--keep-pins");
    at.run(STOP).says(&["flag/cart gives true", "entry/cart gives true"]);
    assert_eq!(at.served(), json!({"cart": true, "other": false}));

    at.run("rollout abort ENV --reason test").ok();
    publish(&at, old.format, &at.served());
    at.run("flag resume ENV cart --now --reason test").ok();
    assert_eq!(at.served()["flags"]["cart"], old.document["flags"]["cart"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn sdks_of_another_format_lack_the_stop_until_their_format_returns() {
    let cluster = ManualCluster::seeded(1, "{}");
    let run = |line: &str| cluster.meridian(&line.split(' ').collect::<Vec<_>>());
    let publish = |side: &Side| {
        let document = file(side.document.to_string());
        let path = document.path().display();
        run(&format!("publish shop/live {path} --format {} --accept format", side.format)).ok();
    };
    let key = run("key create shop/live").ok().trim().to_owned();
    let authorization = format!("authorization: Bearer {key}");
    let grpc = cluster.nodes[0].listen.grpc.to_string();
    let http = cluster.nodes[0].listen.http.to_string();
    let get = |path: &str, headers: &[&str]| {
        http_exchange(&http, &format!("GET {path}"), &[headers, &[&authorization]].concat(), "").unwrap()
    };
    let [set, project, features, plain] = Side::of_each_format();

    publish(&set);
    let mut provider = FlagSyncServiceClient::connect(format!("http://{grpc}")).await.unwrap();
    let request = SyncFlagsRequest { selector: key.clone(), ..Default::default() };
    let mut flagd_stream = provider.sync_flags(request).await.unwrap().into_inner();
    flagd_stream.message().await.unwrap();

    publish(&project);
    let request = ConfigSpecRequest { sdk_key: key.clone(), version: Some(2), ..Default::default() };
    let mut statsig_stream = statsig(&grpc).await.stream_config_spec(request).await.unwrap().into_inner();
    let time_ms = statsig_stream.message().await.unwrap().unwrap().last_updated;
    let specs = format!("/v2/download_config_specs/{key}.json?sinceTime={time_ms}");

    publish(&features);
    let mut unleash_stream = TcpStream::connect(&http).unwrap();
    unleash_stream.set_read_timeout(Some(SOON)).unwrap();
    write!(unleash_stream, "GET /api/client/streaming HTTP/1.1\r\nhost: node\r\n{authorization}\r\n\r\n")
        .unwrap();
    unleash_stream.read_exact(&mut [0]).unwrap();
    let response = get("/api/client/features", &[]);
    let tag = response.lines().find_map(|line| line.strip_prefix("etag: ")).unwrap();

    let stop = "flag stop shop/live cart --now --reason test --wait clients:100% --wait-for 1s";
    for (side, count) in [(plain, "0 of 5 "), (set, "1 of 5 "), (project, "2 of 5 "), (features, "2 of 5 ")] {
        publish(&side);
        run("flag stop shop/live cart --now --reason test").ok();
        get(&specs, &["statsig-server-session-id: one"]);
        get("/api/client/features", &["unleash-connection-id: two", &format!("if-none-match: {tag}")]);
        until("only the SDKs of this format have the stop", || {
            let late = run(stop);
            assert_eq!(late.code, 11, "{late:?}");
            late.stderr.contains(count)
        });
        run("flag resume shop/live cart").ok();
    }
}

#[test]
fn publish_names_the_target_that_a_stopped_flag_does_not_reach() {
    for old in Side::of_each_format().iter().filter(|side| side.target.is_some()) {
        let at = Fixture::staged(&format!("stop-held-{}", old.format), old.format, &old.document.to_string());
        at.run(STOP).ok();
        let new = old.moved();
        let line = format!("publish ENV FILE --format {} --now --accept removed --reason test", new.format);
        let said = at.admin.with_file(&line, &new.document).ok();
        let is_reached = new.is_off(&at, at.cluster.version(&at.environment));
        assert_eq!(said.contains("its move to the target api waits"), !is_reached, "{said}");
    }
}

#[test]
fn stop_blocks_no_pipeline_and_git_ends_no_stop() {
    let file = "stop-git/live.json";
    let staged = Fixture::staged("stop-git", "json", &Team::document(10, 1).to_string());
    staged.run("rollout use ENV now").ok();
    staged.run(STOP).ok();
    staged.write(file, Team::document(11, 1));
    let plan = staged.run("plan DIR");
    assert!(plan.code == 2 && plan.stdout.contains("INC-812"), "{plan:#?}");
    staged.run("apply DIR").ok();
    let version = staged.cluster.version(&staged.environment);
    staged.run("apply DIR").ok();
    assert_eq!(staged.cluster.version(&staged.environment), version);
    let drift = staged.run("drift DIR").stdout;
    assert!(drift.contains("only stopped flags differ") && drift.contains("stopped entry/cart"), "{drift}");

    staged.write(file, staged.served());
    staged.run("apply DIR").ok();
    staged.run("drift DIR").ok();
    staged.write(file, Team::document(10, 1));
    staged.run("apply DIR").ok();
    assert_eq!(staged.served()["cart"]["enabled"], false, "an older job has run again");
}

#[test]
fn corrections_hold_for_all_pins() {
    let team = Team::staged("stop-corrections");
    team.ann.run("flag disable ENV cart").ok();
    team.bob.run("rollout abort ENV --reason early").ok();
    let mut off = Team::document(10, 1);
    off["cart"]["enabled"] = false.into();
    team.ann.with_file("publish ENV FILE --format json --now --reason test --again", &off).ok();

    off["shop"]["price"] = 0.into();
    off["build"] = "a2".into();
    team.ann.with_file("publish ENV FILE --format json", &off).ok();
    team.bob.run("rollout abort ENV --reason free").ok();
    off["build"] = "a3".into();
    team.ann.with_file("publish ENV FILE --format json", &off).fails(5, &["entry/shop"]);

    let team = Team::new("stop-keep-own");
    team.ann.publish(11, 1, "").ok();
    team.ann.run("flag disable ENV cart --now --reason INC-812").ok();
    team.ann.run("rollback ENV --to 1 --keep-pins").ok();
    assert_eq!(team.cart_and_price(), (false, 10));
}

#[test]
fn agent_takes_both_keys_of_a_rotation_and_no_other() {
    const CONFIG: &str = "/v1/projects/shop/environments/live/config";
    let mut cluster = ManualCluster::seeded(1, "1");
    let run = |line: &[&str]| cluster.meridian(line).ok().trim().to_owned();
    let [old, other] = [(); 2].map(|()| run(&["key", "create", "shop/live"]));
    let rotate = |key: &str| {
        run(&["key", "rotate", &meridian_model::KeyHash::of(key).id().to_string(), "--overlap", "1h"])
    };
    let own = rotate(&old);
    let mut agent = cluster.agent(0, &cluster.endpoints(), &own);
    agent.start_ready();
    let new = rotate(&own);
    let status = |key: &String| {
        let header = format!("authorization: Bearer {key}");
        super::support::http_get_with(&agent.listen.http.to_string(), CONFIG, &[&header]).unwrap().0
    };
    for (key, expected) in [(&new, 200), (&old, 200), (&other, 403)] {
        // A busy node may answer too late for the agent, which then gives 503.
        let mut given = 503;
        until("the agent knows", || {
            given = status(key);
            given != 503
        });
        assert_eq!(given, expected);
    }
    cluster.nodes[0].kill();
    assert_eq!([&old, &other].map(status), [200, 503]);
}
