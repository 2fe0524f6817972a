//! Records a release: fills a cluster, keeps its files, and notes what users see in it.
//!
//! The tests of released data run the same steps on the records of all releases, so add to the scenario and change nothing in it.
//! Nothing here may depend on the clock: no credential expires, and the rollouts wait for an operator.

use std::fs;
use std::path::Path;

use serde_json::json;

use crate::support::released::record::{
    Answer, PROJECTS, Question, Record, Setup, copy_tree, key, start_edge, wait_for_edge,
};
use crate::support::released::workbench::{Workbench, statsig_project, token};
use crate::support::released::{
    since_0_2_0, since_0_3_0, since_0_4_0, since_0_5_0, since_0_6_0, since_0_7_0,
};
use crate::support::{OPERATOR_TOKEN, http_get_with, until};

#[test]
#[ignore = "writes the data of this version, for `just release-formats`"]
fn write_the_data_of_this_version() {
    let record = Record::of(env!("CARGO_PKG_VERSION"));
    assert!(
        !record.directory.exists(),
        "{} exists: raise the workspace's version, or delete the directory if it is not released yet",
        record.directory.display()
    );
    let mut bench = Workbench::new();
    let signer = bench.run("bundle key {dir}/signing.pem --new").json();
    let signing_key = bench.path("signing.pem");
    bench.start(&[("MERIDIAN_BUNDLE__KEY_FILE", signing_key.to_str().unwrap())]);
    let edge_token = token(&bench, "operator create edges --role edge");
    let mut edge = start_edge(&bench, &edge_token, None);

    // A backup makes a snapshot. So the first project is in the snapshot, and the second only in the log.
    let mut questions = fill(&bench, PROJECTS[0]);
    questions.extend(since_0_2_0::fill(&bench, since_0_2_0::PROJECTS[0]));
    questions.extend(since_0_3_0::fill(&bench, since_0_3_0::PROJECTS[0]));
    questions.extend(since_0_4_0::fill(&bench, since_0_4_0::PROJECTS[0]));
    questions.extend(since_0_5_0::fill(&bench, since_0_5_0::PROJECTS[0]));
    questions.extend(since_0_6_0::fill(&bench, since_0_6_0::PROJECTS[0]));
    questions.extend(since_0_7_0::fill(&bench, since_0_7_0::PROJECTS[0]));
    bench.run("backup {dir}/earlier").ok();
    questions.extend(fill(&bench, PROJECTS[1]));
    questions.extend(since_0_2_0::fill(&bench, since_0_2_0::PROJECTS[1]));
    questions.extend(since_0_3_0::fill(&bench, since_0_3_0::PROJECTS[1]));
    questions.extend(since_0_4_0::fill(&bench, since_0_4_0::PROJECTS[1]));
    questions.extend(since_0_5_0::fill(&bench, since_0_5_0::PROJECTS[1]));
    questions.extend(since_0_6_0::fill(&bench, since_0_6_0::PROJECTS[1]));
    questions.extend(since_0_7_0::fill(&bench, since_0_7_0::PROJECTS[1]));
    bench.run("list add shop/live beta {dir}/late").ok();
    bench.run("placement set r1").ok();

    let bearer = format!("authorization: Bearer {}", key("shop", "all"));
    let http = bench.node().listen.http.to_string();
    let (_, bundle) = http_get_with(&http, "/v1/projects/shop/environments/live/bundle", &[&bearer]).unwrap();
    bench.write("record/bundle", bundle);
    fs::copy(bench.path("record/bundle"), bench.path("bundle")).unwrap();
    let verify = format!("bundle verify {{dir}}/bundle --key {}", signer["public_key"].as_str().unwrap());
    let lines = [
        "project list",
        "project list --deleted",
        "key list",
        "operator list",
        "issuer list",
        "limit show",
        "rollout policy show",
        "placement show",
    ];
    questions.extend(lines.into_iter().chain([&*verify]).map(|line| Question::command(OPERATOR_TOKEN, line)));

    wait_for_edge(&edge);
    let answers = questions.into_iter().map(|question| Answer::to(question, &bench, &edge));
    let answers = answers.map(|answer| serde_json::to_string(&answer).unwrap() + "\n").collect::<String>();
    bench.write("record/answers.jsonl", answers);
    let listen = bench.node().listen;
    let setup =
        Setup { edge_token, grpc_address: listen.grpc.to_string(), peer_address: listen.peer.to_string() };
    bench.write("record/setup.json", serde_json::to_string(&setup).unwrap() + "\n");

    assert!(edge.stop().success() && bench.node().stop().success());
    let compress =
        |from: &Path, to: &Path| copy_tree(from, to, &|bytes| zstd::encode_all(bytes, 19).unwrap());
    compress(&edge.data_dir, &bench.path("record/edge"));
    compress(&bench.cluster.nodes[0].data_dir, &bench.path("record/node"));
    // After the copy, because this snapshot would cover the whole log.
    bench.start(&[]);
    bench.run("backup {dir}/record/backup").ok();
    // Last, so that a failed run leaves no record.
    copy_tree(&bench.path("record"), &record.directory, &<[u8]>::to_vec);
}

/// Fills the project, and returns the questions that show its content.
fn fill(bench: &Workbench, project: &str) -> Vec<Question> {
    let expand = |line: &str| line.replace("{project}", project);
    let run = |line: &str| bench.run(&expand(line)).json();
    let flagd = |variant: &str| {
        let variants = json!({"red": "#f00", "green": "#0f0", "blue": "#00f"});
        json!({"flags": {"colour": {"state": "ENABLED", "variants": variants, "defaultVariant": variant}}})
    };
    for variant in ["red", "green", "blue"] {
        bench.write(variant, flagd(variant));
    }
    bench.write("old", statsig_project(10));
    bench.write("new", statsig_project(50));
    bench.write("ids", "ada\nbob\ncy\n");
    bench.write("gone", "cy\n");
    bench.write("late", "dee\n");
    bench
        .write(&expand("{project}/{project}/git.json"), json!({"cart": {"enabled": true}, "title": "Grüße"}));

    run("project create {project}");
    run("limit set {project} --rate 5000 --burst 9000");
    run("rollout policy set {project} --stages r1 --bake 1s --confirm --guard crash-loop=watch \
         --limit growth-percent=90");
    let on_call = token(bench, &expand("operator create on-call --role publisher --project {project}"));

    // `git`: a pipeline's document, with a switch by hand.
    bench.run(&expand("apply {dir}/{project}")).ok();
    bench.run_as(&on_call, &expand("flag disable {project}/git cart --message slow")).ok();

    // `flagd`: a rollback, and an aborted rollout.
    run("env create {project}/flagd");
    run("publish {project}/flagd {dir}/red --format flagd --message first");
    run("publish {project}/flagd {dir}/green --format flagd");
    run("rollback {project}/flagd --to 1");
    run("publish {project}/flagd {dir}/blue --format flagd --rollout {project}");
    run("rollout abort {project}/flagd --reason ugly");

    // `live`: ID lists, keys, and a running rollout with a kill switch.
    run("env create {project}/live");
    run("list add {project}/live beta {dir}/ids --message testers");
    run("list remove {project}/live beta {dir}/gone");
    run("list add {project}/live deleted {dir}/gone");
    run("list delete {project}/live deleted --accept removed");
    run("publish {project}/live {dir}/old --format statsig --message first");
    let create_key = |label: &str, options: &str| {
        let secret = key(project, label);
        let made = run(&format!("key create {{project}}/live --label {label} --import {secret}{options}"));
        made["id"].as_str().unwrap().to_owned()
    };
    create_key("all", "");
    run(&format!("limit set --key {} --rate 4000 --burst 8000", create_key("web", " --target web")));
    create_key("apps", " --target web --target ios");
    run(&format!("key revoke {}", create_key("revoked", " --target web")));
    run("rollout use {project}/live {project}");
    run("publish {project}/live {dir}/new --format statsig --message half");
    bench.run_as(&on_call, &expand("flag disable {project}/live checkout --now --reason INC-812")).ok();
    until("the stage has baked", || run("rollout status {project}/live")["rollouts"][0]["baked_ms"] == 1_000);

    let mut questions = vec![Question::command(&on_call, "whoami")];
    let mut ask = |line: &str| questions.push(Question::command(OPERATOR_TOKEN, &expand(line)));
    ask("audit tail --project {project} --limit 100");
    for (environment, versions) in [("git", 2), ("flagd", 5), ("live", 4)] {
        ask(&format!("history {{project}}/{environment}"));
        ask(&format!("get {{project}}/{environment}"));
        (1..=versions).for_each(|n| ask(&format!("get {{project}}/{environment} --version {n}")));
    }
    ask("get {project}/live --target web");
    ask("flag list {project}/live");
    ask("list show {project}/live");
    ask("list check {project}/live beta ada bob cy dee");
    ask("rollout status {project}/live");
    ask("rollout status {project}/flagd");
    let config = expand("/v1/projects/{project}/environments/live/config");
    for label in ["all", "web", "apps", "revoked"] {
        questions.extend(Question::in_both_regions(&key(project, label), &config));
    }
    for path in ["/v2/download_config_specs", "/v1/get_id_lists"] {
        questions.extend(Question::in_both_regions(&key(project, "web"), path));
    }
    questions
}
