//! What 0.7.0 added to the scenario: approvals, schemas, a job's key on a server, and the pin of a list without a source.
//! Queued requests, schedules and ramps end with time, so only the model's log of state version 9 has them.
//!
//! [`go_on`] runs on the records of all releases from 0.7.0 on, so add to [`fill`] and change nothing in it.

use serde_json::json;

use super::record::{Question, key};
use super::workbench::{Workbench, token};
use crate::support::OPERATOR_TOKEN;

/// Projects with the same content.
pub(crate) const PROJECTS: [&str; 2] = ["pears", "plums"];

/// Fills the project, and returns the questions that show its content.
pub(crate) fn fill(bench: &Workbench, project: &str) -> Vec<Question> {
    let expand = |line: &str| line.replace("{project}", project);
    let run = |line: &str| bench.run(&expand(line)).ok();
    run("project create {project}");

    run("env create {project}/typed");
    run("flag create {project}/typed limit --format flagd --value 10");
    bench.write("schema", json!({"type": "integer", "maximum": 100}));
    run("schema set {project}/typed {dir}/schema --flag limit");
    run(&format!("key create {{project}}/typed --job --import {}", key(project, "job")));
    run(&format!("key create {{project}}/typed --history --import {}", key(project, "history")));

    run("env create {project}/listed");
    bench.write("ids", "ada\nbob\n");
    run("list set {project}/listed beta {dir}/ids");
    bench.write("gone", "bob\n");
    run("list remove {project}/listed beta {dir}/gone");

    run("env create {project}/approved");
    run("flag create {project}/approved cart --format flagd");
    run("env set {project}/approved --approvals on");
    let [approver, pipeline] = ["approver", "skips-approval"].map(|right| {
        token(
            bench,
            &expand(&format!("operator create {right} --role publisher --project {{project}} --{right}")),
        )
    });

    let lines = [
        "env list {project}",
        "schema list {project}/typed",
        "schema get {project}/typed --flag limit",
        "pin list {project}/listed",
        "audit tail --project {project} --limit 100",
    ];
    let commands = lines.into_iter().map(|line| Question::command(OPERATOR_TOKEN, &expand(line)));
    let rights = [approver, pipeline].map(|token| Question::command(&token, "whoami"));
    let earlier = expand("/v1/projects/{project}/environments/typed/versions/1");
    let reads = ["job", "history"].map(|label| Question::in_both_regions(&key(project, label), &earlier));
    commands.chain(rights).chain(reads.into_iter().flatten()).collect()
}

/// The schema, the pin and the need for an approval each refuse what they refused before.
pub(crate) fn go_on(bench: &Workbench) {
    for project in PROJECTS {
        let run = |line: &str| bench.run(&line.replace("{project}", project));
        run("flag value {project}/typed limit 101").fails(5, &["schema"]);
        run("flag value {project}/typed limit 100").ok();
        bench.write("ids", "ada\nbob\n");
        run("list set {project}/listed beta {dir}/ids").fails(4, &["beta"]);
        run("flag allow {project}/approved cart ada").fails(4, &["approval"]);
    }
}
