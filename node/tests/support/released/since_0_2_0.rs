//! What 0.2.0 added to the scenario: pins, a queue, a mirror, public keys, an issuer and deletions.
//!
//! [`go_on`] runs on the records of all releases from 0.2.0 on, so add to [`fill`] and change nothing in it.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};

use super::named_issuer;
use super::record::{Answer, Question, key, wait_for_edge};
use super::workbench::{Workbench, token};
use crate::support::stand_in::StandIn;
use crate::support::{CommandOutput, Node, OPERATOR_TOKEN, http_post_with, until};

/// Projects with the same content.
pub(crate) const PROJECTS: [&str; 2] = ["games", "maps"];

/// Fills the project, and returns the questions that show its content.
pub(crate) fn fill(bench: &Workbench, project: &str) -> Vec<Question> {
    let it = Project::new(bench, project);
    let run = |line: &str| it.run(line).json();
    run("project create {project}");
    let on_call = token(bench, &it.expand("operator create on-call --role publisher --project {project}"));
    for environment in ["pinned", "queued", "pages", "deleted", "purged"] {
        run(&format!("env create {{project}}/{environment}"));
        run(&format!("publish {{project}}/{environment} {{dir}}/price-10 --format json"));
    }

    // `pinned`: a take-back and a kill switch.
    run("env set {project}/pinned --large-documents on");
    run("publish {project}/pinned {dir}/price-0 --format json");
    run("rollback {project}/pinned");
    bench.run_as(&on_call, &it.expand("flag disable {project}/pinned cart --now --reason INC-7")).ok();

    // `queued`: a change behind a rollout whose stage waits for a check and for an operator.
    run("rollout policy set {project} --stages r1:1s --confirm --require errors");
    run("rollout use {project}/queued {project}");
    run("publish {project}/queued {dir}/price-0 --format json");
    bench.run_as(&on_call, &it.expand("flag disable {project}/queued cart --queue --message later")).ok();
    until("the stage has baked", || {
        run("rollout status {project}/queued")["rollouts"][0]["baked_ms"] == 1_000
    });

    // `mirrored`: Unleash's features, of which one is off here only.
    let source = it.source(&["cart", "search"]);
    run(&format!("mirror add {{project}}/mirrored {source}"));
    it.run(&format!("mirror run {{project}}/mirrored {source} --once")).ok();
    bench.run_as(&on_call, &it.expand("flag disable {project}/mirrored cart")).ok();

    // `pages`: flagd's flags, and keys of each kind.
    run("publish {project}/pages {dir}/colours --format flagd --accept format");
    for (environment, label, option) in [
        ("mirrored", "frontend", " --public"),
        ("pages", "ofrep", " --public"),
        ("pages", "canary", " --canary"),
        ("pages", "job", " --job"),
        ("deleted", "deleted", ""),
    ] {
        run(&format!(
            "key create {{project}}/{environment} --label {label} --import {}{option}",
            key(project, label)
        ));
    }

    // An issuer of pipelines, and one of people. No sign-in stays, because its token would expire.
    let url = named_issuer::URL;
    run(&format!("issuer set {{project}} --url {url} --audience {{project}} --expires 10m"));
    run("issuer allow {project} main --claim repository=acme/configs --claim ref=refs/heads/main \
         --role publisher --project {project}/pages --policy-only");
    run(&format!(
        "issuer set {{project}}-staff --url {url} --client-id {{project}}-staff --console https://ops.example/"
    ));
    let signed_in = bench.login(&json!({"aud": project})).json();
    bench.run_as(signed_in["token"].as_str().unwrap(), "logout").ok();
    let narrow = token(
        bench,
        &it.expand("operator create ci --role publisher --project {project}/pages --policy-only"),
    );

    // `deleted` has a key, a list and a pin. It is not purged after seven days, because the time of a purge moves with a jump of the clock.
    run("list add {project}/deleted beta {dir}/testers");
    bench.run_as(&on_call, &it.expand("flag disable {project}/deleted cart --now --reason INC-8")).ok();
    run("env delete {project}/deleted --force --reason closed");
    run("env delete {project}/purged");
    run("env purge {project}/purged");

    let mut questions = vec![Question::command(&narrow, "whoami")];
    let mut ask = |line: &str| questions.push(Question::command(OPERATOR_TOKEN, &it.expand(line)));
    ask("audit tail --project {project} --limit 100");
    ask("env list {project}");
    for environment in ["pinned", "queued", "mirrored", "pages", "deleted"] {
        for command in ["get", "history", "pin list"] {
            ask(&format!("{command} {{project}}/{environment}"));
        }
    }
    ask("queue list {project}/queued");
    ask("rollout status {project}/queued");
    ask("mirror status {project}/mirrored");
    questions.extend(Question::in_both_regions(&key(project, "frontend"), FRONTEND));
    for (environment, label) in
        [("pages", "ofrep"), ("pages", "canary"), ("pages", "job"), ("deleted", "deleted")]
    {
        questions.extend(it.ask_for_config(environment, label));
    }
    questions
}

/// Checks that a restore has paused what would change flags by itself, and lets that go on.
pub(crate) fn resume(bench: &Workbench) {
    for project in PROJECTS {
        let it = Project::new(bench, project);
        assert_eq!(it.run("queue list {project}/queued").json()["queue"][0]["paused"], true);
        assert_eq!(it.run("mirror status {project}/mirrored").json()["mirrors"][0]["state"], "paused");
        it.run("rollout resume {project}/queued --reason restored").ok();
        it.run("queue resume {project}/queued").ok();
        it.run("mirror resume {project}/mirrored").ok();
    }
}

/// Checks that each recorded thing still does its work.
pub(crate) fn go_on(bench: &Workbench, edge: &Node) {
    for project in PROJECTS {
        let it = Project::new(bench, project);
        it.pins_stop_a_publish();
        it.queued_change_follows_the_rollout();
        it.mirror_follows_its_source(edge);
        it.public_key_only_evaluates(edge);
        it.issuer_admits_its_pipeline();
        it.deleted_environment_comes_back(edge);
    }
}

const FRONTEND: &str = "/api/frontend?userId=ada";

struct Project<'a> {
    bench: &'a Workbench,
    name: &'a str,
}

impl<'a> Project<'a> {
    /// Writes the files that the commands name.
    fn new(bench: &'a Workbench, name: &'a str) -> Self {
        for price in [0, 10] {
            bench.write(
                &format!("price-{price}"),
                json!({"cart": {"enabled": true}, "shop": {"price": price}}),
            );
        }
        let targeting = json!({"if": [{"==": [{"var": "plan"}, "pro"]}, "gold", null]});
        let variants = json!({"gold": "#fd0", "grey": "#888"});
        let colour = json!({"state": "ENABLED", "variants": variants, "defaultVariant": "grey", "targeting": targeting});
        bench.write("colours", json!({"flags": {"colour": colour}}));
        bench.write("testers", "ada\n");
        bench.write("source-key", key(name, "source"));
        Self { bench, name }
    }

    fn expand(&self, line: &str) -> String {
        line.replace("{project}", self.name)
    }

    fn run(&self, line: &str) -> CommandOutput {
        self.bench.run(&self.expand(line))
    }

    fn document(&self, environment: &str) -> Value {
        serde_json::from_str(
            &self.bench.cluster.meridian(&["get", &format!("{}/{environment}", self.name)]).ok(),
        )
        .unwrap()
    }

    /// Starts a stand-in for Unleash at which these features are on, and returns the options that name it.
    fn source(&self, names: &[&str]) -> String {
        let feature = |name| json!({"name": name, "enabled": true, "strategies": [{"name": "default"}]});
        let vendor = StandIn::default();
        vendor.serve(json!({"version": 2, "features": names.iter().map(feature).collect::<Vec<_>>()}));
        format!("--from unleash --url {} --key-file {{dir}}/source-key", vendor.listen(Duration::ZERO))
    }

    fn ask_for_config(&self, environment: &str, label: &str) -> [Question; 2] {
        let path = format!("/v1/projects/{}/environments/{environment}/config", self.name);
        Question::in_both_regions(&key(self.name, label), &path)
    }

    fn pins_stop_a_publish(&self) {
        self.run("publish {project}/pinned {dir}/price-10 --format json").fails(4, &["entry/cart", "INC-7"]);
        self.run("publish {project}/pinned {dir}/price-0 --format json --over entry/cart")
            .fails(5, &["reverted-before"]);
        self.bench.write("more", json!({"cart": {"enabled": true}, "shop": {"price": 0}, "title": "Sale"}));
        self.run("publish {project}/pinned {dir}/more --format json --keep-pins").ok();
        assert_eq!(
            self.document("pinned"),
            json!({"cart": {"enabled": false}, "shop": {"price": 10}, "title": "Sale"})
        );
    }

    fn queued_change_follows_the_rollout(&self) {
        assert_eq!(self.document("queued")["cart"]["enabled"], true);
        until("the queued change is in the first stage", || {
            // This is refused between the end of the rollout and the release of the queue.
            self.run("rollout advance {project}/queued --reason upgraded");
            self.document("queued")["cart"]["enabled"] == false
        });
        assert_eq!(self.document("queued")["shop"]["price"], 0);
        assert_eq!(self.run("queue list {project}/queued").json()["queue"], json!([]));
        assert_eq!(self.run("flag history {project}/queued cart").json()["releases"][0]["origin"], "queue");
    }

    fn mirror_follows_its_source(&self, edge: &Node) {
        let look =
            format!("mirror run {{project}}/mirrored {} --once", self.source(&["banner", "cart", "search"]));
        self.bench.write("other-key", "secret-of-another-source");
        self.run(&look.replace("source-key", "other-key")).fails(1, &["another key"]);
        self.run(&look).ok();
        wait_for_edge(edge);
        for question in Question::in_both_regions(&key(self.name, "frontend"), FRONTEND) {
            let answer = Answer::to(question, self.bench, edge);
            let on = answer.values[0]["toggles"]
                .as_array()
                .unwrap()
                .iter()
                .map(|toggle| toggle["name"].as_str().unwrap());
            assert_eq!(
                on.collect::<BTreeSet<_>>(),
                ["banner", "search"].into(),
                "the pin must keep cart off"
            );
        }
    }

    fn public_key_only_evaluates(&self, edge: &Node) {
        let bearer = format!("authorization: Bearer {}", key(self.name, "ofrep"));
        let user = json!({"context": {"targetingKey": "ada", "plan": "pro"}}).to_string();
        for node in [&self.bench.cluster.nodes[0], edge] {
            let http = node.listen.http.to_string();
            let (_, body) =
                http_post_with(&http, "/ofrep/v1/evaluate/flags/colour", &[&bearer], &user).unwrap();
            assert_eq!(serde_json::from_str::<Value>(&body).unwrap()["value"], "#fd0", "{body}");
        }
        for question in self.ask_for_config("pages", "ofrep") {
            assert_eq!(Answer::to(question, self.bench, edge).status, 403);
        }
    }

    fn issuer_admits_its_pipeline(&self) {
        self.bench
            .login(&json!({"aud": self.name, "ref": "refs/heads/draft"}))
            .fails(6, &["refs/heads/draft"]);
        let signed_in = self.bench.login(&json!({"aud": self.name})).json();
        let run = |line: &str| self.bench.run_as(signed_in["token"].as_str().unwrap(), &self.expand(line));
        run("flag disable {project}/pinned cart").fails(6, &[]);
        run("publish {project}/pages {dir}/price-0 --format json --accept format").fails(6, &["policy"]);
        run("flag disable {project}/pages colour").ok();
    }

    fn deleted_environment_comes_back(&self, edge: &Node) {
        self.run("env create {project}/deleted").fails(1, &["name-reserved"]);
        self.run("env undelete {project}/deleted").ok();
        wait_for_edge(edge);
        for question in self.ask_for_config("deleted", "deleted") {
            let served = Answer::to(question, self.bench, edge).values;
            assert_eq!(served, [json!({"cart": {"enabled": false}, "shop": {"price": 10}})]);
        }
        self.run("publish {project}/deleted {dir}/price-10 --format json").fails(4, &["INC-8"]);
        self.run("list check {project}/deleted beta ada").says(&["true"]);

        self.run("env create {project}/purged").ok();
        let published = self.run("publish {project}/purged {dir}/price-0 --format json").json();
        assert!(published["version"].as_u64() > Some(1), "clients may still hold version 1: {published}");
    }
}
