//! What 0.3.0 added to the scenario: a stop in each of the four formats, and one with a named value.
//!
//! [`go_on`] runs on the records of all releases from 0.3.0 on, so add to [`fill`] and change nothing in it.

use serde_json::{Value, json};

use super::record::{Answer, Question, key, wait_for_edge};
use super::workbench::Workbench;
use crate::support::{CommandOutput, Node, OPERATOR_TOKEN};

/// Projects with the same content.
pub(crate) const PROJECTS: [&str; 2] = ["bank", "mail"];

/// Each environment, its format, and the value that its stop gives.
const STOPS: [(&str, &str, bool); 5] = [
    ("json", "json", false),
    ("statsig", "statsig", false),
    ("flagd", "flagd", false),
    ("unleash", "unleash", false),
    ("named", "flagd", true),
];

/// Fills the project, and returns the questions that show its content.
pub(crate) fn fill(bench: &Workbench, project: &str) -> Vec<Question> {
    bench.run(&format!("project create {project}")).ok();
    let mut questions = Vec::new();
    for it in Stopped::all(bench, project) {
        it.run("env create {at}").ok();
        it.publish(&["cart"]);
        it.run(&format!("key create {{at}} --import {}", key(project, it.environment))).ok();
        it.stop();
        it.publish(&["cart", "search"]);
        for line in ["get {at}", "history {at}", "pin list {at}", "flag list {at}"] {
            questions.push(Question::command(OPERATOR_TOKEN, &it.expand(line)));
        }
        questions.extend(it.ask_for_config());
    }
    questions.push(Question::command(OPERATOR_TOKEN, &format!("audit tail --project {project} --limit 100")));
    questions
}

/// Checks that each recorded stop outlasts writes until its lift, and that a new stop does the same.
///
/// The author of the stops makes the writes, because the pin of a mere kill switch would not bind that operator.
pub(crate) fn go_on(bench: &Workbench, edge: &Node) {
    for it in PROJECTS.into_iter().flat_map(|project| Stopped::all(bench, project)) {
        it.run("rollback {at} --to 1").says(&["pin/kept"]);
        it.assert_stopped(edge);
        it.publish(&["cart", "banner"]);
        it.assert_stopped(edge);

        it.run("flag resume {at} cart").ok();
        assert_eq!(it.served(edge), it.document(&["cart", "banner"]), "the resume gives the newest rules");

        it.stop();
        it.publish(&["cart", "banner", "footer"]);
        it.assert_stopped(edge);
    }
}

pub(crate) fn stops_outlast_a_publish(bench: &Workbench, edge: &Node) {
    for it in Stopped::all(bench, PROJECTS[0]) {
        it.publish(&["cart", "banner", "footer", "header"]);
        it.assert_stopped(edge);
    }
}

/// An environment whose flag `cart` is stopped.
struct Stopped<'a> {
    bench: &'a Workbench,
    project: &'a str,
    environment: &'a str,
    format: &'a str,
    gives: bool,
}

impl<'a> Stopped<'a> {
    fn all(bench: &'a Workbench, project: &'a str) -> impl Iterator<Item = Self> {
        STOPS.into_iter().map(move |(environment, format, gives)| Self {
            bench,
            project,
            environment,
            format,
            gives,
        })
    }

    fn expand(&self, line: &str) -> String {
        line.replace("{at}", &format!("{}/{}", self.project, self.environment))
    }

    fn run(&self, line: &str) -> CommandOutput {
        self.bench.run(&self.expand(line))
    }

    /// A document in which these flags give all users the opposite of the stop's value.
    fn document(&self, names: &[&str]) -> Value {
        let each = |flag: Value| names.iter().map(|name| (*name, flag.clone())).collect::<Value>();
        match self.format {
            "json" => each(json!({"enabled": true})),
            "statsig" => {
                // Its switch alone does not stop a gate whose default is true.
                let gate = json!({"type": "feature_gate", "entity": "feature_gate", "salt": "s", "enabled": true,
                    "defaultValue": true, "rules": [], "idType": "userID"});
                json!({"feature_gates": each(gate), "dynamic_configs": {}, "layer_configs": {}, "condition_map": {},
                    "experiment_to_layer": {}})
            }
            "flagd" => {
                let default = if self.gives { "off" } else { "on" };
                let flag = json!({"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": default});
                json!({"flags": each(flag)})
            }
            "unleash" => {
                let feature =
                    |name| json!({"name": name, "enabled": true, "strategies": [{"name": "default"}]});
                json!({"version": 2, "features": names.iter().map(feature).collect::<Vec<_>>()})
            }
            other => panic!("the scenario has no document of the format {other}"),
        }
    }

    fn publish(&self, names: &[&str]) {
        self.bench.write("flags", self.document(names));
        self.run(&format!("publish {{at}} {{dir}}/flags --format {}", self.format)).ok();
    }

    fn stop(&self) {
        let value = if self.gives { " --value on" } else { "" };
        let stopped = self.run(&format!("flag stop {{at}} cart --now --reason INC-9{value}")).json();
        assert_eq!(stopped["stops"][0]["gives"], self.gives.to_string(), "{stopped}");
    }

    fn ask_for_config(&self) -> [Question; 2] {
        let path = format!("/v1/projects/{}/environments/{}/config", self.project, self.environment);
        Question::in_both_regions(&key(self.project, self.environment), &path)
    }

    /// The document that the node and the edge serve alike.
    fn served(&self, edge: &Node) -> Value {
        wait_for_edge(edge);
        let [of_node, of_edge] =
            self.ask_for_config().map(|question| Answer::to(question, self.bench, edge).values.remove(0));
        assert_eq!(of_node, of_edge);
        of_node
    }

    fn assert_stopped(&self, edge: &Node) {
        let served = self.served(edge);
        let value = match self.format {
            // Nodes do not evaluate plain JSON.
            "json" => served["cart"]["enabled"].clone(),
            _ => self.run("flag try {at} cart id=ada").json()["published"]["value"].take(),
        };
        assert_eq!(value, self.gives, "{}/{} serves {served}", self.project, self.environment);
    }
}
