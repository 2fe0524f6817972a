//! Deleting environments and projects, by command and with `apply --prune`.

use std::fs;

use serde_json::json;

use super::schedules::in_seconds;
use super::support::{
    CommandOutput, Fixture, ManualCluster, Process, Team, file, http_post_with, meridian, meridian_with,
    until,
};

fn run(cluster: &ManualCluster, line: &str) -> CommandOutput {
    cluster.meridian(&line.split(' ').collect::<Vec<_>>())
}

#[test]
fn deleted_environment_cuts_off_its_clients_and_comes_back_whole() {
    let at = Fixture::staged("gone", "json", r#"{"cart":{"enabled":true}}"#);
    at.run("flag disable ENV cart --now --reason fire").ok();
    at.write("ids.txt", "ann");
    at.run("list add ENV beta DIR/ids.txt").ok();
    let key = at.cluster.key(&at.environment);
    at.run("env delete ENV --dry-run").says(&["would delete gone/live: 2 versions, 1 key, 1 list"]);
    let watch = |token: &str| {
        let mut watch = Process::start([
            "watch",
            "gone/live",
            "--output",
            "json",
            "--token",
            token,
            "--endpoints",
            at.cluster.solo(),
        ]);
        assert_eq!(watch.json_line()["version"], 2);
        watch
    };
    let of_key = watch(&key);
    let of_token = watch(&at.cluster.operator_token);
    at.run("env delete ENV")
        .fails(1, &["open streams (2)", "was used", "env delete gone/live --force --reason TEXT"]);
    at.run("env delete ENV --force").fails(2, &["--reason"]);

    let delete = "env delete ENV --force --reason closed --request-id 7d444840-9dc0-41d1-b245-5ffdce74fad2";
    for _attempt in 0..2 {
        at.run(delete).says(&["deleted gone/live: 2 versions, 1 key, 1 list", "in 7d"]);
    }
    assert_eq!([of_key.finish().0, of_token.finish().0], [6, 3]);
    at.run("project list --deleted").says(&["gone/live", "closed"]);
    at.run("get ENV").fails(3, &["`meridian env undelete gone/live`"]);
    at.run("env create ENV --output json").fails(1, &["name-reserved", "`meridian env purge gone/live`"]);

    at.run("env undelete ENV").says(&["undeleted gone/live: 2 versions, 1 key, 1 list"]);
    at.run(&format!("get ENV --token {key}")).says(&["false"]);
    at.run("pin list ENV").says(&["fire"]);
    at.run("list remove ENV beta DIR/ids.txt --accept removed").says(&["1 removed"]);
    at.run("env purge ENV").fails(1, &["is not deleted"]);
}

#[test]
fn deletion_waits_for_a_rollout_and_pauses_the_queue() {
    let team = Team::staged("closing");
    team.ann.run("env delete ENV").fails(6, &["admin"]);
    team.ann.publish(11, 1, "").ok();
    team.bob.run(&format!("flag enable ENV banner --at {}", in_seconds(3_600))).ok();
    team.admin
        .run("env delete ENV --force --reason now")
        .fails(4, &["`meridian rollout abort closing/live --reason TEXT`"]);
    team.admin.run("rollout abort ENV --reason TEXT").ok();
    team.admin.run("env delete ENV").ok();
    team.bob.run("queue resume ENV").fails(3, &["is deleted"]);
    team.admin.run("env undelete ENV").ok();
    assert_eq!(team.bob.json("queue list ENV")["queue"][0]["paused"], true);
}

#[test]
fn purged_project_leaves_its_successor_only_its_versions() {
    let at = Fixture::staged("handed", "json", "1");
    let token = |name: &str, project: &str| {
        at.run(&format!("operator create {name} --role admin --project {project}")).ok().trim().to_owned()
    };
    let old = token("old", "handed");
    let stranger = token("stranger", "demo");
    at.cluster.key(&at.environment);
    let id = at.run("key list ENV --output json").json()["keys"][0]["id"].as_str().unwrap().to_owned();
    at.run("project delete handed").fails(1, &["`meridian env delete handed/live`"]);
    at.run(&format!("env delete ENV --token {old}")).ok();
    at.run(&format!("project delete handed --token {old}")).fails(6, &[]);
    for line in ["env undelete ENV", "env purge ENV", &format!("key revoke {id}")] {
        at.run(&format!("{line} --token {stranger}")).fails(6, &[]);
    }
    assert_eq!(
        at.run(&format!("project list --deleted --token {stranger} --output json")).json(),
        json!({"deleted": []})
    );

    at.run("project delete handed").says(&["1 token, 1 deleted environment"]);
    at.run(&format!("whoami --token {old}")).fails(6, &[]);
    at.run("project undelete handed").ok();
    at.run(&format!("whoami --token {old}")).ok();
    at.run("project delete handed").ok();
    at.run("project purge handed").ok();

    at.cluster.environment("handed");
    at.run(&format!("whoami --token {old}")).fails(6, &[]);
    at.cluster.publish(&at.environment, "json", "1", &[]).says(&["version 2", "purged environment"]);
    let seen = at.run(&format!("audit tail --token {}", token("new", "handed"))).says(&["create-project"]);
    assert!(!seen.contains("purge"), "{seen}");
    at.run("audit tail --project handed").says(&["purge-project", "purge-environment"]);
}

#[test]
fn successor_of_a_purged_project_sees_only_its_own_events() {
    let cluster = ManualCluster::new(1).start();
    let create_with_event = |event: &str| {
        run(&cluster, "project create shop").ok();
        run(&cluster, "env create shop/web").ok();
        let token = run(&cluster, "operator create ann --role reader --project shop").ok();
        let shown = |view: &str| run(&cluster, &format!("events {view} shop --token {}", token.trim())).ok();
        let path = format!("/v1/rgstr?k={}", run(&cluster, "key create shop/web --public").ok().trim());
        let batch = json!({"events": [{"eventName": event}]}).to_string();
        let address = cluster.nodes[0].listen.http.to_string();
        assert_eq!(http_post_with(&address, &path, &[], &batch).unwrap().0, 202);
        until("the event is shown", || shown("tail").contains(event) && shown("count").contains(event));
        shown("tail") + &shown("count")
    };
    create_with_event("bought");
    let document = file("1");
    run(&cluster, &format!("publish shop/web {} --format json", document.path().display())).ok();
    let key = run(&cluster, "key create shop/web").ok();
    let has_service_levels = || run(&cluster, "slo --projects").ok().contains("shop");
    until("a read is counted", || {
        run(&cluster, &format!("get shop/web --token {}", key.trim())).ok();
        has_service_levels()
    });
    for line in ["env delete shop/web --force --reason closed", "project delete shop", "project purge shop"] {
        run(&cluster, line).ok();
    }
    let shown = create_with_event("rented");
    assert!(
        shown.contains("create-project") && !shown.contains("purge") && !shown.contains("bought"),
        "{shown}"
    );
    let reader = run(&cluster, "operator create eve --role reader --project shop").ok();
    let traffic = run(&cluster, &format!("limit show shop --token {}", reader.trim())).ok();
    assert!(!traffic.contains(&meridian_model::KeyHash::of(key.trim()).id().to_string()), "{traffic}");
    until("the purged project's reads are gone", || !has_service_levels());

    let narrow = run(&cluster, "operator create bob --role reader --project shop/web").ok();
    run(&cluster, &format!("events count shop --token {}", narrow.trim())).fails(6, &["events tail shop"]);
}

#[test]
fn prune_keeps_the_kill_switch_of_a_renamed_file() {
    let at = Fixture::staged("renamed", "json", "1");
    at.write("renamed/staging.json", r#"{"cart":{"enabled":true}}"#);
    at.run("apply DIR").ok();
    at.run("flag disable renamed/staging cart --now --reason fire").ok();
    fs::rename(at.path("renamed/staging.json"), at.path("renamed/preprod.json")).unwrap();
    at.says("plan DIR", 2, &["renamed/staging has no file: it has pins"]);
    at.run("apply DIR --prune renamed/staging").fails(1, &["it has pins"]);
    at.run("pin list renamed/staging").says(&["fire"]);
    at.run("pin remove renamed/staging --all --reason moved").ok();
    at.run("apply DIR --prune renamed/staging").says(&["deleted renamed/staging"]);
}

#[test]
fn prune_deletes_only_what_it_names() {
    let at = Fixture::staged("pruned", "json", "1");
    let rename = |from: &str, to: &str| fs::rename(at.path(from), at.path(to)).unwrap();
    at.run("apply DIR --prune ENV").fails(1, &["holds no configs"]);
    at.write("pruned/staging.json", "2");
    at.run("apply DIR").ok();
    at.says("plan DIR", 0, &["pruned/live has no file: only `meridian env delete pruned/live`"]);
    at.says("drift DIR", 0, &["pruned/live has no file: only `meridian env delete pruned/live`"]);

    rename("pruned/staging.json", "pruned/preprod.json");
    at.says("plan DIR", 2, &["pruned/staging has no file: `apply --prune pruned/staging` deletes it"]);
    at.says("drift DIR", 2, &["pruned/staging has no file: `apply --prune pruned/staging` deletes it"]);
    at.write(".plan", at.run("plan DIR --output json").stdout);
    let publisher = at.run("operator create pruner --role publisher --project pruned").ok();
    at.run(&format!("apply DIR --prune pruned/staging --token {}", publisher.trim()))
        .fails(6, &["deleting pruned/staging needs an admin"]);
    at.run("apply --plan DIR/.plan --prune pruned/staging")
        .says(&["published pruned/preprod", "deleted pruned/staging: 1 version"]);
    at.run("apply --plan DIR/.plan --prune pruned/staging").ok();
    at.run("get ENV").ok();

    rename("pruned/preprod.json", "pruned/staging.json");
    at.says("plan DIR", 2, &["refused: pruned/staging is deleted"]);
    at.run("apply DIR --prune pruned/preprod --keep-going")
        .fails(1, &["`meridian env undelete pruned/staging`", "pruned/preprod: delete"]);

    fs::remove_file(at.path("pruned/staging.json")).unwrap();
    at.write("pruned/other.json", "3");
    at.run("apply DIR --prune ENV").fails(1, &["only `meridian env delete", "nothing was changed"]);
    at.run(&format!("get pruned/preprod --token {}", at.cluster.key("pruned/preprod"))).ok();
    at.run("apply DIR --prune pruned/preprod").fails(1, &["may be in use", "nothing was changed"]);
    at.run("apply DIR").ok();
    at.says("plan DIR", 0, &["pruned/preprod has no file"]);
}

#[test]
fn deletion_reaches_edges_and_survives_a_restore() {
    let mut cluster = ManualCluster::seeded(1, "1");
    let key = run(&cluster, "key create shop/live").ok().trim().to_owned();
    let token = run(&cluster, "operator create edges --role edge").ok();
    let mut edge = cluster.edge(0, &cluster.endpoints(), token.trim());
    edge.start_ready();
    let endpoint = edge.listen.grpc.to_string();
    let variables = [("MERIDIAN_ENDPOINTS", endpoint.as_str()), ("MERIDIAN_TOKEN", key.as_str())];
    let mut watch = Process::start_with(&variables, ["watch", "shop/live", "--output", "json"]);
    assert_eq!(watch.json_line()["version"], 1);
    until("the edge reports its client", || {
        run(&cluster, "env delete shop/live --dry-run").stderr.contains("has clients (1)")
    });
    run(&cluster, "env delete shop/live --force --reason closed").ok();
    assert_eq!(watch.finish().0, 6);

    let files = tempfile::tempdir().unwrap();
    let backup = files.path().join("backup").to_str().unwrap().to_owned();
    cluster.meridian(&["backup", &backup]).ok();
    run(&cluster, "env purge shop/live").ok();
    let node = &mut cluster.nodes[0];
    node.kill();
    fs::remove_dir_all(&node.data_dir).unwrap();
    let restored =
        meridian(&["restore", &backup, "--config", node.config.to_str().unwrap(), "--output", "json"]).json();
    node.start_ready();
    run(&cluster, "env undelete shop/live").says(&["1 version, 1 key"]);
    until("the edge serves it again", || {
        meridian_with(&variables, &["get", "shop/live"]).stdout.trim() == "1"
    });
    cluster
        .publish("2")
        .says(&[&format!("versions continue at {}", restored["continuation"]["next_version"])]);
    run(&cluster, "audit verify").ok();
}
