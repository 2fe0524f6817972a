//! `meridian mirror`. The vendor is another environment of the cluster, or a stand-in. `node/tests/manual` types the
//! manual's pages, and has the relay.

mod flagd_daemon;
mod sources;

use std::fs;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::support::{Cluster, CommandOutput, Fixture, Process, gates, http_get, until};
use crate::support::stand_in::StandIn;

const KEY: &str = "secret-of-the-stand-in-0123456789";

/// The environments `PROJECT/live`, which is mirrored, and `PROJECT/vendor`.
struct Mirrored {
    cluster: &'static Cluster,
    project: &'static str,
    /// The options that name the source.
    source: String,
    directory: TempDir,
}

impl Mirrored {
    fn new(project: &'static str) -> Self {
        let cluster = Fixture::cluster();
        cluster.meridian(&["project", "create", project]).ok();
        Self { cluster, project, source: String::new(), directory: TempDir::new().unwrap() }
    }

    /// Mirrors `VENDOR`, which has this document.
    fn of_cluster(project: &'static str, format: &str, document: &str) -> Self {
        let mut mirrored = Self::new(project);
        mirrored.run("env create VENDOR").ok();
        mirrored.write("key", &mirrored.run("key create VENDOR").ok());
        mirrored.publish(format, document, "");
        let url = match format {
            "flagd" => format!("grpc://{}", mirrored.cluster.solo()),
            _ => format!("http://{}", mirrored.cluster.http["solo"]),
        };
        mirrored.source = format!("--from {format} --url {url} --key-file DIR/key");
        mirrored.run("mirror add ENV SOURCE").ok();
        mirrored
    }

    fn of_stand_in(project: &'static str, format: &str) -> (Self, StandIn) {
        let mut mirrored = Self::new(project);
        let vendor = StandIn::default();
        // As a Windows editor saves it.
        mirrored.write("key", &format!("\u{feff}{KEY}\r\n"));
        mirrored.source =
            format!("--from {format} --url {} --key-file DIR/key", vendor.listen(Duration::ZERO));
        mirrored.run("mirror add ENV SOURCE").ok();
        (mirrored, vendor)
    }

    fn words(&self, line: &str) -> Vec<String> {
        let line =
            line.replace("SOURCE", &self.source).replace("DIR", self.directory.path().to_str().unwrap());
        let line = line.replace("ENV", &format!("{}/live", self.project));
        line.replace("VENDOR", &format!("{}/vendor", self.project))
            .split_whitespace()
            .map(str::to_owned)
            .collect()
    }

    fn run(&self, line: &str) -> CommandOutput {
        self.cluster.meridian(&self.words(line).iter().map(String::as_str).collect::<Vec<_>>())
    }

    fn start(&self, line: &str) -> Process {
        let variables =
            [("MERIDIAN_ENDPOINTS", self.cluster.solo()), ("MERIDIAN_TOKEN", &self.cluster.operator_token)];
        Process::start_with(&variables, self.words(line).iter().map(String::as_str))
    }

    fn once(&self) -> CommandOutput {
        self.run("mirror run ENV SOURCE --once")
    }

    /// Asserts this exit code, and `part` on stderr and in the status.
    #[track_caller]
    fn is_held(&self, code: i32, part: &str) {
        let said = self.once();
        assert!(said.code == code && said.stderr.contains(part), "{said:#?}");
        let status = self.run("mirror status ENV").says(&[part]);
        assert!(![said.stdout, said.stderr, status].concat().contains(KEY));
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.directory.path().join(name), text).unwrap();
    }

    fn publish(&self, format: &str, document: &str, options: &str) {
        self.write("document", document);
        self.run(&format!("publish VENDOR DIR/document --format {format} {options}")).ok();
    }

    fn served(&self) -> Value {
        serde_json::from_str(&self.run("get ENV").ok()).unwrap()
    }

    fn is_on(&self, gate: &str) -> bool {
        self.served()["feature_gates"][gate]["enabled"].as_bool().unwrap()
    }

    fn salt(&self, gate: &str) -> Value {
        self.served()["feature_gates"][gate]["salt"].clone()
    }

    fn version(&self) -> u64 {
        self.cluster.version(&format!("{}/live", self.project))
    }

    fn pins(&self) -> Vec<String> {
        let listed = self.run("pin list ENV --output json").json();
        listed["pins"].as_array().unwrap().iter().map(|pin| pin["id"].as_str().unwrap().to_owned()).collect()
    }
}

#[test]
fn look_warns_of_a_feature_that_nodes_cannot_evaluate() {
    let constraint = json!({"contextName": "age", "operator": "NUM_GT", "value": ".5"});
    let feature = json!({"name": "a", "enabled": true, "strategies": [{"name": "default", "constraints": [constraint]}]});
    let mirrored =
        Mirrored::of_cluster("faulty", "unleash", &json!({"version": 2, "features": []}).to_string());
    mirrored.publish("unleash", &json!({"version": 2, "features": [feature]}).to_string(), "");
    let said = mirrored.once();
    assert!(said.code == 0 && said.stderr.contains("a is off for all users of browsers"), "{said:#?}");
}

/// A Statsig project with the gates `a` to `h`, of which the named ones are off.
fn project(time: u64, off: &[&str]) -> Value {
    let names = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let mut project: Value = serde_json::from_str(&gates(&names.map(|name| (name, true)))).unwrap();
    for name in off {
        project["feature_gates"][name]["enabled"] = false.into();
    }
    project["time"] = time.into();
    project["has_updates"] = true.into();
    project
}

fn salted(mut project: Value, gate: &str, salt: impl Into<Value>) -> Value {
    project["feature_gates"][gate]["salt"] = salt.into();
    project
}

fn flag_set(number: u64) -> String {
    json!({"flags": {"n": {"state": "ENABLED", "variants": {"v": number}, "defaultVariant": "v"}}})
        .to_string()
}

#[test]
fn mirror_copies_changes_and_only_changes() {
    let it = Mirrored::of_cluster("copied", "statsig", &project(1, &[]).to_string());
    it.run("mirror status ENV").says(&["silent", "meridian mirror run"]);
    it.once().says(&["published copied/live version 1"]);
    it.once().says(&["unchanged at version 1"]);
    it.run("flag disable VENDOR a").ok();
    it.run("rollback VENDOR").ok();
    it.once().says(&["unchanged at version 1"]);
    let status = it.run("mirror status ENV --output json").json();
    assert_eq!(
        (&status["mirrors"][0]["state"], &status["mirrors"][0]["source"]),
        (&json!("current"), &json!("statsig"))
    );

    it.write("other", "secret-of-the-staging-project");
    it.run("mirror run ENV --from statsig --url http://127.0.0.1:1 --key-file DIR/other")
        .fails(1, &["another key"]);
    fs::create_dir_all(it.directory.path().join("git/copied")).unwrap();
    it.write("git/copied/live.statsig.json", &project(1, &["a"]).to_string());
    let applied = it.run("apply DIR/git");
    assert!(applied.code != 0 && format!("{applied:?}").contains("follows a mirror"), "{applied:#?}");

    let mut running = it.start("mirror run ENV SOURCE --interval 50ms");
    assert!(running.line().unwrap().contains("unchanged"));
    it.run("mirror remove ENV").ok();
    let (code, said) = running.finish();
    assert!(code == 3 && said.contains("has no mirror"), "{said}");
    it.run("mirror pause ENV --reason late").fails(3, &["has no mirror"]);
    it.run("apply DIR/git").ok();
    assert!(!it.is_on("a"));
}

#[test]
fn mirror_copies_id_lists_and_keeps_ids_that_were_added_by_hand() {
    let it = Mirrored::of_cluster("mirror-listed", "statsig", &project(1, &[]).to_string());
    let ids = |line: &str, ids: &str| {
        it.write("ids", ids);
        it.run(&line.replace("IDS", "DIR/ids")).ok();
    };
    let has = |id: &str| it.run(&format!("list check ENV staff {id} --output json")).stdout.contains("true");
    it.once().ok();
    ids("list add VENDOR staff IDS", "u1\nu2\nu3\n");
    let mut named = project(1, &[]);
    named["condition_map"]["everyone"] =
        json!({"type": "unit_id", "idType": "userID", "operator": "in_segment_list", "targetValue": "staff"});
    it.publish("statsig", &named.to_string(), "");
    it.once().says(&["published mirror-listed/live version 2", "changed lists: staff"]);
    let audit = it.run("audit tail --project mirror-listed").ok();
    assert!(audit.rfind("change-id-list") < audit.rfind("publish"), "{audit}");

    ids("list add ENV staff IDS", "u9\n");
    ids("list remove VENDOR staff IDS", "u1\n");
    it.once().ok();
    assert_eq!(["u1", "u2", "u9"].map(has), [false, true, true]);
    ids("list add VENDOR staff IDS", "u9\n");
    it.once().ok();
    assert_eq!(it.pins(), [""; 0]);

    ids("list set VENDOR staff IDS --accept removed --over staff", "u2\n");
    it.is_held(5, "mirror resume mirror-listed/live --accept removed");
    it.run("mirror resume ENV --accept removed").ok();
    it.once().ok();
    assert_eq!(["u2", "u3"].map(has), [true, false]);

    it.run("list delete VENDOR staff --accept removed").ok();
    it.once().ok();
    assert!(has("u2"), "a rule names the list");
    it.publish("statsig", &project(1, &[]).to_string(), "");
    it.once().says(&["changed lists: staff"]);
    assert!(!it.run("list show ENV").ok().contains("staff"));
}

#[test]
fn off_wins_on_either_side_unless_the_mirror_is_paused() {
    let (it, vendor) = Mirrored::of_stand_in("mirror-killed", "statsig");
    it.run("mirror add ENV SOURCE --import-key").ok();
    it.run("mirror add ENV SOURCE --import-key").ok();
    vendor.serve(project(1, &[]));
    it.once().ok();
    let poll = || http_get(&it.cluster.http["solo"], &format!("/v2/download_config_specs/{KEY}.json"));
    until("the source's key reads here", || poll().is_some_and(|(_, body)| body.contains("feature_gates")));
    vendor.serve(project(2, &["b"]));
    it.once().ok();
    assert_eq!(it.pins(), [""; 0]);

    vendor.respond("503 Service Unavailable\r\ncontent-length: 0\r\n\r\n");
    it.is_held(7, "answers 503");
    it.run("rollback ENV").fails(1, &["keeps gate/b off", "mirror pause mirror-killed/live"]);
    it.run("flag enable ENV b").fails(1, &["keeps gate/b off"]);
    it.run("flag disable ENV b").ok();
    it.run("flag enable ENV b").fails(1, &["keeps gate/b off", "pin remove"]);
    it.write("all", &project(1, &[]).to_string());
    it.run("publish ENV DIR/all --format statsig").fails(1, &["keeps gate/b off"]);
    it.run("flag disable ENV a").ok();
    it.run("flag enable ENV a").ok();
    it.run("flag disable ENV a").ok();

    vendor.serve(salted(project(3, &["b"]), "a", "new"));
    it.once().ok();
    assert_eq!((it.is_on("a"), it.salt("a")), (false, json!("new")));
    it.run("pin remove ENV a --reason over").ok();
    it.once().ok();
    assert!(it.is_on("a"));

    // The source has no say in a flag that it lacks.
    it.write("own", &json!({"gate/own": project(1, &["a"])["feature_gates"]["a"]}).to_string());
    it.run("flag set ENV DIR/own").ok();
    it.run("flag enable ENV own").ok();
    it.once().says(&["unchanged"]);

    it.run("mirror pause ENV --reason wrong").ok();
    it.run("flag enable ENV b").ok();
    vendor.serve(project(4, &["b", "c"]));
    it.is_held(4, "paused the mirror: wrong");
    it.run("status").says(&["MIRROR: mirror-killed/live"]);
    assert_eq!(["b", "c"].map(|gate| it.is_on(gate)), [true, true]);
    it.run("mirror resume ENV").ok();
    it.once().ok();
    assert_eq!(["b", "c"].map(|gate| it.is_on(gate)), [false, false]);
}

#[test]
fn rollback_stays_while_other_changes_and_kill_switches_flow() {
    let (it, vendor) = Mirrored::of_stand_in("undone", "statsig");
    let send = |project: Value| {
        vendor.serve(project);
        it.once().ok();
    };
    send(project(1, &[]));
    send(salted(project(2, &["c"]), "a", "bad"));
    it.run("rollback ENV").says(&["the mirror's source has it off"]);
    assert_eq!((it.salt("a"), it.is_on("c")), (json!("a"), false));
    it.once().says(&["unchanged at version 3"]);
    send(salted(salted(project(3, &["a"]), "a", "bad"), "b", "good"));
    assert_eq!((it.salt("a"), it.is_on("a"), it.salt("b")), (json!("a"), false, json!("good")));
    send(salted(project(4, &[]), "a", "mended"));
    assert_eq!((it.salt("a"), it.is_on("a"), it.pins().len()), (json!("mended"), true, 0));
}

#[test]
fn experiment_that_ends_without_a_launch_skips_the_stages() {
    let (it, vendor) = Mirrored::of_stand_in("abandoned", "statsig");
    let send = |time, last_rules: [&str; 3]| {
        let mut document = project(time, &[]);
        for (name, last_rule) in ["x", "y", "z"].into_iter().zip(last_rules) {
            let mut experiment = document["feature_gates"]["a"].clone();
            let rule = json!({"name": last_rule, "id": last_rule, "salt": "", "passPercentage": 100, "returnValue": {}, "conditions": [], "idType": "userID"});
            let members = json!({"type": "dynamic_config", "entity": "experiment", "defaultValue": {}, "isActive": last_rule == "group", "rules": [rule]});
            experiment.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
            document["dynamic_configs"][name] = experiment;
        }
        vendor.serve(document);
        it.once();
    };
    send(1, ["group"; 3]);
    it.run("rollout use ENV slow").ok();
    send(2, ["abandoned", "prestart", "launchedGroup"]);
    let settled: Value = serde_json::from_str(&it.run("get ENV --version 2").ok()).unwrap();
    let runs = ["x", "y", "z"].map(|name| settled["dynamic_configs"][name]["isActive"].as_bool().unwrap());
    assert_eq!(runs, [false, false, true]);
}

#[test]
fn change_that_is_too_large_to_pin_pauses_the_mirror() {
    let (it, vendor) = Mirrored::of_stand_in("unpinned", "flagd");
    for number in [1, 2] {
        let flag = json!({"state": "ENABLED", "variants": {"v": number}, "defaultVariant": "v"});
        vendor.serve(
            json!({"flags": (0..501).map(|name| (format!("f{name}"), flag.clone())).collect::<Value>()}),
        );
        it.once().ok();
    }
    // The second command repeats the first, as a client does that has lost the answer.
    for _ in 0..2 {
        it.run("rollback ENV --request-id 0b7d2f0e-6c1a-4f43-9a55-3f1f1c2d8e10").says(&["the mirror pauses"]);
    }
    it.is_held(4, "without a pin");
}

#[test]
fn broken_empty_or_older_source_publishes_nothing() {
    let (it, vendor) = Mirrored::of_stand_in("broken", "statsig");
    vendor.serve(gates(&[]));
    it.is_held(5, "the source has no flags");
    vendor.serve(project(5, &[]));
    it.once().ok();
    vendor.serve(project(7, &[]));
    it.once().says(&["unchanged"]);
    let whole = project(9, &["a"]).to_string();
    let mut few: Value = serde_json::from_str(&gates(&[("a", true)])).unwrap();
    few["time"] = 8.into();
    for (body, code, part) in [
        (format!("<html>Sign in, {KEY}</html>"), 7, "a web page"),
        (whole[..whole.len() / 2].to_owned(), 7, "half a document"),
        (String::new(), 7, "gives nothing"),
        (r#"{"has_updates":false}"#.to_owned(), 7, "has no document"),
        (json!({"feature_gates": KEY}).to_string(), 5, "the document is refused"),
        (project(6, &["a"]).to_string(), 5, "an older document"),
        (gates(&[]), 5, "the source has no flags"),
        (few.to_string(), 5, "7 of 8 objects are gone"),
    ] {
        vendor.serve(body);
        it.is_held(code, part);
    }
    let elsewhere = StandIn::default();
    let redirect =
        format!("302 Found\r\nlocation: {}\r\ncontent-length: 0\r\n\r\n", elsewhere.listen(Duration::ZERO));
    for (response, code, part) in [
        ("401 Unauthorized\r\ncontent-length: 0\r\n\r\n", 6, "refuses the key"),
        ("200 OK\r\ncontent-length: 900\r\n\r\n{}", 7, "broke off"),
        (&redirect, 7, "redirects to another host"),
        ("", 7, "does not answer"),
    ] {
        vendor.respond(response);
        it.is_held(code, part);
    }
    assert_eq!((it.version(), elsewhere.requests.lock().unwrap().len()), (1, 0));

    few["time"] = 2.into();
    vendor.serve(few);
    it.run("mirror resume ENV --accept removed").ok();
    it.once().says(&["published"]);
    vendor.serve(gates(&[]));
    it.is_held(5, "the source has no flags");
}

#[test]
fn kill_switch_passes_a_rollout_and_a_malformed_gate() {
    let (it, vendor) = Mirrored::of_stand_in("staged", "statsig");
    it.run("mirror add ENV SOURCE --rollout slow").ok();
    vendor.serve(project(1, &[]));
    it.once().ok();
    vendor.serve(salted(project(2, &["a"]), "h", "first"));
    it.once().says(&["version 3", "switched off: gate/a"]);
    vendor.serve(salted(project(3, &["a", "b"]), "h", "second"));
    it.is_held(4, "waits for the rollout of version 3");
    vendor.serve(salted(project(4, &["a", "b", "c"]), "h", 7));
    it.is_held(5, "feature_gates.h.salt");
    vendor.serve(salted(project(3, &["a", "b"]), "h", "second"));
    it.is_held(5, "an older document");
    assert_eq!(it.pins(), [""; 0]);

    // The abort brings back the document of the regions that the rollout has not reached.
    it.run("rollout abort ENV --reason bad").ok();
    assert_eq!((["a", "b", "c"].map(|gate| it.is_on(gate)), it.salt("h")), ([false; 3], json!("h")));
    vendor.serve(salted(project(5, &["a", "b", "c"]), "h", "first"));
    it.once().says(&["unchanged"]);
    it.run("pin remove ENV h --reason fine").ok();
    it.once().says(&["published"]);
}

#[test]
fn resume_waits_for_the_correction_that_the_mirror_holds() {
    let (it, vendor) = Mirrored::of_stand_in("corrected", "statsig");
    it.run("mirror add ENV SOURCE --rollout slow").ok();
    vendor.serve(project(1, &[]));
    it.once().ok();
    vendor.serve(salted(project(2, &[]), "a", "bad"));
    it.once().ok();
    it.run("flag stop ENV a b --now --reason harm").ok();
    vendor.serve(salted(project(3, &[]), "a", "good"));
    it.is_held(4, "waits for the rollout");

    let said = it.run("flag resume ENV a --now --reason mended");
    assert!(said.code == 1 && said.stderr.contains("`meridian rollout abort corrected/live"), "{said:#?}");
    it.run("flag resume ENV b --now --reason harmless").says(&["stop/same-rules"]);
    assert_eq!(["a", "b"].map(|gate| it.is_on(gate)), [false, true]);

    it.run("rollout abort ENV --reason bad").ok();
    it.once().says(&["published"]);
    it.run("flag resume ENV a --now --reason mended").ok();
    assert_eq!((it.is_on("a"), it.salt("a")), (true, json!("good")));
}

#[test]
fn resume_waits_for_the_next_poll_of_a_running_mirror() {
    let (it, vendor) = Mirrored::of_stand_in("hasty", "statsig");
    vendor.serve(salted(project(1, &[]), "a", "bad"));
    it.once().ok();
    it.run("flag stop ENV a").ok();
    let mut running = it.start("mirror run ENV SOURCE --interval 3s");
    assert!(running.line().unwrap().contains("unchanged"));
    vendor.serve(salted(project(2, &[]), "a", "good"));
    let said = it.run("flag resume ENV a").ok();
    assert!(!said.contains("stop/same-rules"), "{said}");
    assert_eq!((it.is_on("a"), it.salt("a")), (true, json!("good")));
}

#[test]
fn mirror_stays_current_after_a_resume_during_its_rollout() {
    let (it, vendor) = Mirrored::of_stand_in("resumed", "statsig");
    it.run("mirror add ENV SOURCE --rollout slow").ok();
    vendor.serve(salted(project(1, &[]), "a", "bad"));
    it.once().ok();
    it.run("flag stop ENV a --now --reason harm").ok();
    vendor.serve(salted(project(2, &[]), "a", "good"));
    it.once().ok();
    it.run("flag resume ENV a --now --reason mended").says(&["stop/waits"]);
    it.once().says(&["unchanged"]);
    it.run("rollout abort ENV --reason wrong").ok();
    it.once().ok();
    it.run("flag resume ENV a").fails(1, &["a pin keeps the source's change of gate/a out"]);
    assert!(!it.is_on("a"));
}

#[test]
fn stopped_rules_return_only_on_request_while_the_source_is_unknown() {
    let (it, vendor) = Mirrored::of_stand_in("unpolled", "statsig");
    vendor.serve(project(1, &[]));
    it.once().ok();
    it.run("flag stop ENV a").ok();
    it.write("key", "secret-of-another-project-0123456789");
    assert_ne!(it.once().code, 0);
    it.run("flag resume ENV a").fails(1, &["no recent poll", "--again"]);
    assert!(!it.is_on("a"));
    it.run("flag resume ENV a --again").says(&["stop/same-rules"]);
    assert!(it.is_on("a"));
}

#[test]
fn source_deletes_a_flag_that_was_edited_here() {
    let (it, vendor) = Mirrored::of_stand_in("archived", "statsig");
    vendor.serve(project(1, &[]));
    it.once().ok();
    it.write("edit", r#"{"gate/a": {"description": "one page"}}"#);
    it.run("object set ENV DIR/edit --merge").ok();
    let mut archived = project(2, &[]);
    archived["feature_gates"].as_object_mut().unwrap().remove("a");
    vendor.serve(archived);
    it.once().ok();
    assert_eq!(it.served()["feature_gates"].get("a"), None);
}

#[test]
fn stop_counts_as_off() {
    let (it, vendor) = Mirrored::of_stand_in("mirror-stopped", "flagd");
    let flag = json!({"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "on"});
    let mut flags = json!({"flags": {"a": flag, "b": flag}});
    vendor.serve(&flags);
    it.once().ok();
    it.run("flag stop ENV a").ok();
    let stopped = it.served()["flags"]["a"].clone();
    flags["flags"]["b"] = stopped.clone();
    flags["flags"]["malformed"] = 7.into();
    vendor.serve(&flags);
    it.is_held(5, "malformed");
    it.run("flag enable ENV b").fails(1, &["keeps flag/b off"]);
    flags["flags"]["malformed"] = flag.clone();
    vendor.serve(&flags);
    it.once().ok();
    assert_eq!(it.served()["flags"], json!({"a": stopped, "b": stopped, "malformed": flag}));
}

#[test]
fn kill_switch_of_unleash_is_urgent_in_both_directions() {
    let (mirrored, vendor) = Mirrored::of_stand_in("mirror-inverted", "unleash");
    let look = |payments: bool| {
        let feature =
            |name, is_on| json!({"name": name, "type": "kill-switch", "enabled": is_on, "strategies": []});
        vendor.serve(
            json!({"version": 2, "features": [feature("payments", payments), feature("mail", false)]}),
        );
        mirrored.run("mirror run ENV SOURCE --once").ok()
    };
    look(false);
    mirrored.run("rollout use ENV slow").ok();
    mirrored.run("flag enable ENV mail --now --reason incident").ok();
    assert!(look(true).contains("switched on: feature/payments"));
    assert!(look(false).contains("switched off: feature/payments\n"));
    assert_eq!(mirrored.run("get ENV --output json").json()["document"]["features"][1]["enabled"], true);
}

#[test]
fn slow_list_delays_no_kill_switch() {
    let (mirrored, vendor) = Mirrored::of_stand_in("mirror-slow-list", "statsig");
    // It accepts connections, and never answers.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    vendor.serve_lists(json!({"beta": {"url": format!("http://{}/", silent.local_addr().unwrap()), "fileID": "1", "size": 10}}));
    vendor.serve(project(1, &[]));
    let _mirror = mirrored.start("mirror run ENV SOURCE --interval 1s");
    let (mut download, _) = silent.accept().unwrap();
    vendor.serve(project(2, &["a"]));
    until("the gate is off", || mirrored.run("flag list ENV --off").stdout.contains("gate/a"));
    download.set_nonblocking(true).unwrap();
    let ended = std::io::copy(&mut download, &mut std::io::sink());
    assert!(ended.is_err(), "the mirror has given up its download first");
}

#[test]
fn two_mirrors_never_go_back_and_one_suffices() {
    const CHANGES: u64 = 50;
    let (it, vendor) = Mirrored::of_stand_in("paired", "flagd");
    let slow_url = vendor.listen(Duration::from_millis(300));
    vendor.serve(flag_set(0));
    let mut fast = it.start("mirror run ENV SOURCE --interval 10ms");
    let _slow =
        it.start(&format!("mirror run ENV --from flagd --url {slow_url} --key-file DIR/key --interval 10ms"));
    until("the first release", || it.version() == 1);
    let number = |document: Value| document["flags"]["n"]["variants"]["v"].as_u64().unwrap();
    for change in 1..=CHANGES {
        if change == CHANGES {
            fast.kill();
        }
        vendor.serve(flag_set(change));
        until("the change arrives", || number(it.served()) == change);
    }
    // A way back would have taken two more releases.
    assert_eq!(it.version(), CHANGES + 1);
}

#[test]
fn mirror_reads_unleash_and_the_sources_of_flagd() {
    let it = Mirrored::of_cluster("synced", "flagd", &flag_set(1));
    it.once().says(&["version 1"]);
    assert_eq!(it.served()["flags"]["n"]["variants"]["v"], 1);
    it.write("key", "secret-that-the-vendor-has-revoked");
    assert_ne!(it.once().code, 0);
    it.run("mirror status ENV").says(&["key refused", "mirror add"]);
    it.run("mirror add ENV SOURCE").ok();
    it.is_held(6, "refuses the key");

    let (it, vendor) = Mirrored::of_stand_in("unleashed", "unleash");
    let features = |revision: u64, names: [&str; 2]| {
        let features =
            names.map(|name| json!({"name": name, "enabled": true, "strategies": [{"name": "default"}]}));
        json!({"version": 2, "features": features, "meta": {"revisionId": revision}})
    };
    vendor.serve(features(1, ["a", "b"]));
    it.once().says(&["version 1"]);
    let head = vendor.requests.lock().unwrap()[0].clone();
    assert!(
        head.starts_with("get /api/client/features ") && head.contains(&format!("authorization: {KEY}")),
        "{head}"
    );
    vendor.serve(features(3, ["b", "a"]));
    it.once().says(&["unchanged"]);
    vendor.serve(features(1, ["a", "b"]));
    it.once().says(&["unchanged"]);
    vendor.serve(features(2, ["a", "c"]));
    it.is_held(5, "an older document");
}
