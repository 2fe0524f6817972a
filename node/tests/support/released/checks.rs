//! Checks that this build shows what a release has stored, and that it continues from there.

use std::{fs, thread};

use serde_json::{Value, json};

use super::record::{Answer, Ask, PROJECTS, Question, Record, key, remove_fields, wait_for_edge};
use super::since_0_3_0;
use super::workbench::Workbench;
use crate::support::Node;

/// Checks the records side by side, because the suite would otherwise end later with each release.
pub(crate) fn with_each_record(check: impl Fn(Record) + Sync) {
    thread::scope(|scope| {
        for record in Record::all() {
            let thread = thread::Builder::new().name(record.directory.display().to_string());
            thread.spawn_scoped(scope, || check(record)).unwrap();
        }
    });
}

/// Checks that a new stop outlasts a publish, although nobody has run `upgrade finish`.
pub(crate) fn take_a_stop(bench: &Workbench) {
    for project in PROJECTS {
        let run = |line: &str| bench.run(&line.replace("{project}", project));
        run("flag stop {project}/flagd colour --value green").ok();
        let variants = json!({"red": "#f00", "green": "#0f0", "blue": "#00f", "grey": "#888"});
        let colour = json!({"state": "ENABLED", "variants": variants, "defaultVariant": "grey"});
        bench.write("grey", json!({"flags": {"colour": colour}}));
        run("publish {project}/flagd {dir}/grey --format flagd").says(&["pin/kept"]);
        let value = || run("flag try {project}/flagd colour id=ada").json()["published"]["value"].take();
        assert_eq!(value(), "#0f0");
        run("flag resume {project}/flagd colour").ok();
        assert_eq!(value(), "#888");
    }
}

/// Checks that no write has raised the state version above the record's own or 9, and that stops outlast the rise.
pub(crate) fn finish_upgrade(record: &Record, bench: &Workbench, edge: &Node) {
    let answers = record.answers();
    let mut values = answers.iter().flat_map(|answer| &answer.values);
    // 0.1.1 has no `pin list`, which shows it.
    let recorded = values.find_map(|value| value["state_version"].as_u64()).unwrap_or_default();
    let finished = bench.run("upgrade finish").json();
    assert_eq!(finished["state_version_before"], recorded.max(9));
    assert_eq!(finished["state_version"], meridian_proto::formats::STATE);
    if record.is_since([0, 3, 0]) {
        since_0_3_0::stops_outlast_a_publish(bench, edge);
    }
}

/// Checks that a snapshot with patches has all documents. A backup compares each with the digest in its release.
pub(crate) fn convert(bench: &Workbench) {
    bench.run("backup {dir}/converted").ok();
    assert_eq!(
        fs::read(bench.path("converted")).unwrap()[8..12],
        meridian_proto::formats::SNAPSHOT.to_be_bytes()
    );
}

pub(crate) fn workbench(record: &Record) -> Workbench {
    let bench = Workbench::new();
    for name in ["backup", "bundle"] {
        fs::copy(record.directory.join(name), bench.path(name)).unwrap();
    }
    bench
}

/// Asks the question again, and compares all but the `ignored` fields.
pub(crate) fn check(mut recorded: Answer, bench: &Workbench, edge: &Node, ignored: &[&str]) {
    let today = Answer::to(recorded.question, bench, edge);
    let ask = &today.question.ask;
    assert_eq!(today.status, recorded.status, "{ask:?}");
    // The audit log may have grown.
    assert!(today.values.len() >= recorded.values.len(), "{ask:?}: {:#?}", today.values);
    for (then, now) in recorded.values.iter_mut().zip(&today.values) {
        remove_fields(then, ignored);
        // The leader raises it, and `finish_upgrade` checks how far.
        remove_fields(then, &["state_version"]);
        // 0.7.0 has dropped these, or asks the nodes for them.
        remove_fields(
            then,
            &["pin_mode", "unguarded_switches", "oldest_stops", "clients", "updated_clients", "serves"],
        );
        match ask {
            Ask::Command(_) => assert_contains(now, then, &format!("{ask:?} ")),
            // A payload with more members would show a bound key what it must not read.
            Ask::Node(_) | Ask::Edge(_) => {
                let mut now = now.clone();
                remove_fields(&mut now, ignored);
                // 0.2.0 lacks this second spelling of `featureEnabled`.
                for answer in [&mut now, &mut *then] {
                    remove_fields(answer, &["feature_enabled"]);
                }
                assert_eq!(&now, then, "{ask:?}");
            }
        }
    }
}

/// Objects may have gained fields. Everything else is equal.
fn assert_contains(now: &Value, then: &Value, path: &str) {
    match (now, then) {
        (Value::Object(now), Value::Object(then)) => {
            for (name, field) in then {
                let found = now.get(name).unwrap_or_else(|| panic!("{path}.{name} is gone"));
                assert_contains(found, field, &format!("{path}.{name}"));
            }
        }
        (Value::Array(now), Value::Array(then)) if now.len() == then.len() => {
            for (index, (found, item)) in now.iter().zip(then).enumerate() {
                assert_contains(found, item, &format!("{path}[{index}]"));
            }
        }
        // From 0.4.0 on, a summary says "stopped" only of a stop, and a JSON entry has one.
        (Value::String(now), Value::String(then)) if path.ends_with(".summary") && now != then => {
            let corrected = ["(off)", "(forced)"].map(|word| then.replace("(stopped)", word));
            let is_new = then.is_empty() && serde_json::from_str::<Value>(now).is_ok();
            assert!(corrected.contains(now) || is_new, "{path}: {now:?} was {then:?}");
        }
        // From 0.6.0 on, a description leaves out the name of the action, and names the variants.
        (Value::String(now), Value::String(then)) if is_description(path) => {
            assert_eq!(now.split(':').next(), then.split(':').next(), "{path}");
        }
        // From 0.7.0 on, stops skip the stages under every policy.
        (Value::String(now), Value::String(then)) if path.ends_with(".switches") && then == "staged" => {
            assert_eq!(now, "stops", "{path}");
        }
        // The console shows this sentence, which 0.6.0 has reworded.
        (Value::String(now), Value::String(then)) if path.ends_with(".form.rest") => {
            assert_eq!(
                *now,
                then.replace("share", "percentage").replace("go on to", "continue to"),
                "{path}"
            );
        }
        _ => assert_eq!(now, then, "{path}"),
    }
}

fn is_description(path: &str) -> bool {
    let is_in_audit = path.contains("audit tail") && (path.ends_with(".text") || path.contains(".changes["));
    is_in_audit || path.contains(".descriptions[")
}

/// Checks that the release's emergency changes still protect, and that the cluster takes new changes.
pub(crate) fn go_on(bench: &Workbench, edge: &Node) {
    for project in PROJECTS {
        let run = |line: &str| bench.run(&line.replace("{project}", project));
        let document = |environment: &str, version: u64| {
            let line = ["get", &format!("{project}/{environment}"), "--version", &version.to_string()];
            bench.cluster.meridian(&line).ok()
        };

        bench.write(&format!("{project}/{project}/git.json"), document("git", 1));
        // Releases before 0.2.0 have no pins.
        let is_pinned = run("pin list {project}/git").ok().contains("cart");
        let applied = run("apply {dir}/{project}");
        let is_off = bench.run(&format!("flag list {project}/git --off")).ok().contains("cart");
        assert!(applied.code == 0 && is_off == is_pinned, "{applied:#?}");

        bench.write("aborted", document("flagd", 4));
        run("publish {project}/flagd {dir}/aborted --format flagd").fails(5, &["reverted-before"]);

        run("rollout abort {project}/live --reason upgraded").ok();
        wait_for_edge(edge);
        let path = format!("/v1/projects/{project}/environments/live/config");
        for question in Question::in_both_regions(&key(project, "all"), &path) {
            let served = Answer::to(question, bench, edge);
            let gates = &served.values[0]["feature_gates"];
            assert_eq!(gates["checkout"]["enabled"], false, "the kill switch must survive the abort");
            assert_eq!(gates["banner"]["rules"][0]["passPercentage"], 10);
        }

        bench.write("ids", "eve\n");
        run("list add {project}/live beta {dir}/ids").ok();
        run("flag enable {project}/live checkout").ok();
        assert_eq!(run("rollout status {project}/live").json()["rollouts"][0]["policy"], json!(project));
    }
}
