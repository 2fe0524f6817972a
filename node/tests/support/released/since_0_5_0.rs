//! What 0.5.0 added to the scenario: a text, a key without history, and a policy whose stops skip the stages.
//!
//! [`go_on`] runs on the records of all releases from 0.5.0 on, so add to [`fill`] and change nothing in it.

use serde_json::json;

use super::record::{Answer, Question, key, wait_for_edge};
use super::workbench::Workbench;
use crate::support::{Node, OPERATOR_TOKEN, http_get_with};

/// Projects with the same content.
pub(crate) const PROJECTS: [&str; 2] = ["boats", "kites"];

const TEXTS: [&str; 2] = ["\u{feff}# Grüße\r\npool: 1\r\n", "pool: 2"];

/// Fills the project, and returns the questions that show its content.
pub(crate) fn fill(bench: &Workbench, project: &str) -> Vec<Question> {
    let expand = |line: &str| line.replace("{project}", project);
    let run = |line: &str| bench.run(&expand(line)).ok();
    run("project create {project}");
    run("env create {project}/text");
    run(&format!("key create {{project}}/text --job --no-history --import {}", key(project, "text")));
    for text in TEXTS {
        bench.write("text", text);
        run("publish {project}/text {dir}/text --format text");
    }

    run("env create {project}/staged");
    run(&format!("key create {{project}}/staged --import {}", key(project, "staged")));
    bench.write("flags", json!({"cart": true, "search": true}));
    run("publish {project}/staged {dir}/flags --format json");
    run("rollout policy set {project} --stages r1 --bake 1h --switches stops");
    run("rollout use {project}/staged {project}");
    run("flag stop {project}/staged cart");

    let lines = [
        "history {project}/text",
        "get {project}/text --version 1",
        "get {project}/text",
        "pin list {project}/staged",
        "audit tail --project {project} --limit 100",
    ];
    let commands = lines.into_iter().map(|line| Question::command(OPERATOR_TOKEN, &expand(line)));
    commands.chain(ask_for_flags(project)).collect()
}

pub(crate) fn go_on(bench: &Workbench, edge: &Node) {
    for project in PROJECTS {
        key_reads_only_the_served_text(bench, edge, project);
        stop_skips_the_stages(bench, edge, project);
    }
}

fn key_reads_only_the_served_text(bench: &Workbench, edge: &Node, project: &str) {
    let bearer = format!("authorization: Bearer {}", key(project, "text"));
    let get = |node: &Node, route: &str| {
        let path = format!("/v1/projects/{project}/environments/text/{route}");
        http_get_with(&node.listen.http.to_string(), &path, &[&bearer]).unwrap()
    };
    assert_eq!(get(&bench.cluster.nodes[0], "versions/1").0, 403);
    assert_eq!(get(edge, "config").1, TEXTS[1]);
    bench.run(&format!("rollback {project}/text --to 1")).ok();
    wait_for_edge(edge);
    assert_eq!(get(edge, "config").1, TEXTS[0]);
}

fn stop_skips_the_stages(bench: &Workbench, edge: &Node, project: &str) {
    bench.run(&format!("flag stop {project}/staged search")).ok();
    wait_for_edge(edge);
    for question in ask_for_flags(project) {
        assert_eq!(Answer::to(question, bench, edge).values[0], json!({"cart": false, "search": false}));
    }
}

fn ask_for_flags(project: &str) -> [Question; 2] {
    let path = format!("/v1/projects/{project}/environments/staged/config");
    Question::in_both_regions(&key(project, "staged"), &path)
}
