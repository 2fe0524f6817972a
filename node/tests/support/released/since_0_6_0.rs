//! What 0.6.0 added to the scenario: releases that record a stop, a resume or their stages, and the pin of a text.
//!
//! [`go_on`] runs on the records of all releases from 0.6.0 on, so add to [`fill`] and change nothing in it.

use serde_json::json;

use super::record::Question;
use super::workbench::Workbench;
use crate::support::OPERATOR_TOKEN;

/// Projects with the same content.
pub(crate) const PROJECTS: [&str; 2] = ["drums", "flutes"];

/// Fills the project, and returns the questions that show its content.
pub(crate) fn fill(bench: &Workbench, project: &str) -> Vec<Question> {
    let expand = |line: &str| line.replace("{project}", project);
    let run = |line: &str| bench.run(&expand(line)).ok();
    for text in ["pool: 1\nlog: info\n", "pool: 2\nlog: info\n"] {
        write_text(bench, project, text);
        run("apply {dir}/{project}");
    }
    run("rollback {project}/text --to 1");

    run("env create {project}/flags");
    bench.write("flags", json!({"cart": true, "search": true}));
    run("publish {project}/flags {dir}/flags --format json");
    run("flag stop {project}/flags cart");
    run("flag resume {project}/flags cart");
    run("rollout policy set {project} --stages r1 --bake 1h");
    run("rollout use {project}/flags {project}");
    run("flag disable {project}/flags search");
    run("rollout abort {project}/flags --reason slow");

    let lines = ["history {project}/flags", "flag history {project}/flags cart", "pin list {project}/text"];
    lines.into_iter().map(|line| Question::command(OPERATOR_TOKEN, &expand(line))).collect()
}

/// The pin refuses the line that was rolled back, and lets other changes pass.
pub(crate) fn go_on(bench: &Workbench) {
    for project in PROJECTS {
        let apply = |text| {
            write_text(bench, project, text);
            bench.run(&format!("apply {{dir}}/{project}"))
        };
        apply("pool: 2\nlog: debug\n").fails(5, &["reverted-before"]);
        apply("pool: 1\nlog: debug\n").ok();
    }
}

fn write_text(bench: &Workbench, project: &str, text: &str) {
    bench.write(&format!("{project}/{project}/text.text.yaml"), text);
}
