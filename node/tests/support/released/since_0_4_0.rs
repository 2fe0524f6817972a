//! What 0.4.0 added to the scenario: nested stops, resumes, a short history of patches, and Statsig's browsers.
//!
//! [`go_on`] runs on the records of all releases from 0.4.0 on, so add to [`fill`] and change nothing in it.

use meridian_model::Digest;
use serde_json::{Value, json};

use super::record::{Answer, Question, key, wait_for_edge};
use super::workbench::Workbench;
use crate::support::{Node, OPERATOR_TOKEN, gates, http_post_with};

/// Projects with the same content, except for the documents of their histories.
pub(crate) const PROJECTS: [&str; 2] = ["cars", "toys"];

/// The versions that the environment `history` keeps.
pub(crate) const OLDEST: u64 = 3;
pub(crate) const NEWEST: u64 = 6;

/// Fills the project, and returns the questions that show its content.
pub(crate) fn fill(bench: &Workbench, project: &str) -> Vec<Question> {
    let it = Project { bench, name: project };
    it.run("project create {project}");
    for (environment, option) in [("nested", ""), ("history", ""), ("pages", " --public")] {
        it.run(&format!("env create {{project}}/{environment}"));
        it.run(&format!(
            "key create {{project}}/{environment} --import {}{option}",
            key(project, environment)
        ));
    }

    it.publish("nested", "json", json!({"features": {"cart": true, "search": true, "banner": true}}));
    for flag in ["cart", "search", "banner"] {
        it.run(&format!("flag stop {{project}}/nested features.{flag} --now --reason INC-4"));
    }
    it.run("flag resume {project}/nested features.banner");
    // The release has false for both stopped flags. Only their stops know which one is published as on.
    it.publish(
        "nested",
        "json",
        json!({"features": {"cart": true, "search": false, "banner": true}, "round": 2}),
    );

    it.run(&format!("env set {{project}}/history --keep-releases {}", NEWEST - OLDEST + 1));
    for version in 1..=NEWEST {
        it.publish("history", "json", document(project, version));
    }

    it.publish("pages", "statsig", gates(&[("cart", true), ("search", true)]));
    it.run("flag stop {project}/pages cart --now --reason INC-4");

    let lines = [
        "env list {project}",
        "history {project}/nested",
        "pin list {project}/nested",
        "flag list {project}/nested",
        "history {project}/history",
        "audit tail --project {project} --limit 100",
    ];
    let lines = lines.into_iter().map(|line| line.replace("{project}", project));
    let versions = (1..=NEWEST).map(|version| format!("get {project}/history --version {version}"));
    let commands = lines.chain(versions).map(|line| Question::command(OPERATOR_TOKEN, &line));
    commands.chain(it.ask_for_config("nested")).collect()
}

pub(crate) fn go_on(bench: &Workbench, edge: &Node) {
    for name in PROJECTS {
        let it = Project { bench, name };
        it.nested_stops_hold_until_their_resume(edge);
        it.rollback_rebuilds_the_oldest_release(edge);
        it.browser_gets_the_stop(edge);
    }
}

/// Its filling compresses badly, so a patch is much smaller than the document.
pub(crate) fn document(project: &str, version: u64) -> Value {
    let filling: String = (0..32).map(|n| hex::encode(Digest::of(&[n]).0)).collect();
    json!({"filling": filling, "project": project, "version": version})
}

struct Project<'a> {
    bench: &'a Workbench,
    name: &'a str,
}

impl Project<'_> {
    fn nested_stops_hold_until_their_resume(&self, edge: &Node) {
        let flags = |cart: bool, search: bool| json!({"cart": cart, "search": search, "banner": true});
        self.run("flag resume {project}/nested features.search");
        self.assert_serves(edge, "nested", &json!({"features": flags(false, false), "round": 2}));
        self.run("flag resume {project}/nested features.cart");
        self.assert_serves(edge, "nested", &json!({"features": flags(true, false), "round": 2}));

        self.run("flag stop {project}/nested features.cart --now --reason INC-5");
        self.publish("nested", "json", json!({"features": flags(true, true), "round": 3}));
        self.assert_serves(edge, "nested", &json!({"features": flags(false, true), "round": 3}));
    }

    fn rollback_rebuilds_the_oldest_release(&self, edge: &Node) {
        self.run(&format!("rollback {{project}}/history --to {OLDEST}"));
        self.assert_serves(edge, "history", &document(self.name, OLDEST));
        let dropped = self.bench.run(&format!("get {}/history --version {OLDEST}", self.name));
        assert_eq!(dropped.code, 3, "the history stays short: {dropped:#?}");
    }

    fn browser_gets_the_stop(&self, edge: &Node) {
        let header = format!("statsig-api-key: {}", key(self.name, "pages"));
        let user = json!({"user": {"userID": "ada"}, "hash": "none"}).to_string();
        for node in [&self.bench.cluster.nodes[0], edge] {
            let address = node.listen.http.to_string();
            let (_, body) = http_post_with(&address, "/v1/initialize", &[&header], &user).unwrap();
            let answer: Value = serde_json::from_str(&body).unwrap();
            let values = ["cart", "search"].map(|gate| answer["feature_gates"][gate]["value"].as_bool());
            assert_eq!(values, [Some(false), Some(true)], "{answer}");
        }
    }

    fn run(&self, line: &str) {
        self.bench.run(&line.replace("{project}", self.name)).ok();
    }

    fn publish(&self, environment: &str, format: &str, document: impl ToString) {
        self.bench.write("flags", document);
        self.run(&format!("publish {{project}}/{environment} {{dir}}/flags --format {format}"));
    }

    fn ask_for_config(&self, environment: &str) -> [Question; 2] {
        let path = format!("/v1/projects/{}/environments/{environment}/config", self.name);
        Question::in_both_regions(&key(self.name, environment), &path)
    }

    fn assert_serves(&self, edge: &Node, environment: &str, document: &Value) {
        wait_for_edge(edge);
        for question in self.ask_for_config(environment) {
            assert_eq!(&Answer::to(question, self.bench, edge).values[0], document);
        }
    }
}
