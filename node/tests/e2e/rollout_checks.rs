//! Bake times of single stages, required checks, and what publishers hear about a rollout.

use meridian_client::{Client, with_details};
use meridian_proto::admin::rollout_policy::Stage;
use meridian_proto::admin::{ListRolloutsRequest, PublishRequest, RolloutPolicy, SetRolloutPolicyRequest};
use meridian_proto::admin_v2::{Remedy, StageVerdict};
use meridian_proto::config::Format;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::support::{CommandOutput, Fixture, Process, admin, bearer, patient_client, until};

fn client(at: &Fixture) -> Client {
    patient_client(at.cluster.solo(), Some(&at.cluster.operator_token))
}

/// An environment with a policy of its own name. The guards are not the subject, and a loaded machine misses its service levels.
fn under(project: &str, options: &str) -> Fixture {
    let at = Fixture::staged(project, "json", r#"{"v":1}"#);
    at.run(&format!("rollout policy set {project} {options} --guard service-level=off")).ok();
    at.run(&format!("rollout use ENV {project}")).ok();
    at
}

fn publish(at: &Fixture, value: u64, options: &[&str]) -> CommandOutput {
    at.cluster.publish(&at.environment, "json", json!({ "v": value }).to_string(), options)
}

fn check(at: &Fixture, name: &str, command: &str, options: &[&str]) -> CommandOutput {
    at.cluster.meridian(&[&["rollout", "check", &at.environment, name, "--run", command], options].concat())
}

fn rollout(at: &Fixture) -> Value {
    at.run("rollout status ENV --output json").json()["rollouts"][0].take()
}

#[test]
fn stages_bake_for_their_own_times() {
    let at = under("own-times", "--stages solo:2h --bake 30m");
    at.says(
        "rollout policy set own-times --bake 20m",
        0,
        &["solo for 2 h → all others; each other stage bakes 20 min"],
    );
    publish(&at, 2, &[]).says(&["solo now; all others in 120 min; done in 140 min"]);
    let paused = at.run("rollout pause ENV --reason look --output json").json();
    for rollout in [paused, rollout(&at)] {
        let all_ms = rollout["left_ms"].as_u64().unwrap() + rollout["baked_ms"].as_u64().unwrap();
        assert_eq!((&rollout["bake_ms"], all_ms), (&json!(7_200_000), 8_400_000), "{rollout}");
    }
    publish(&at, 3, &[]).fails(4, &["version 2 by ", "paused it in stage 1 of 2 (look)"]);
    at.says("rollout advance ENV --reason fine", 0, &["stage 2 of 2, 0 of 20 min baked"]);
    publish(&at, 3, &[]).fails(4, &["which has 20 min left"]);
}

#[test]
fn required_check_holds_until_it_passes_after_the_bake_time() {
    let at = under("passes", "--stages solo --bake 1s --require errors");
    publish(&at, 2, &[]).ok();
    until("the stage is held", || rollout(&at)["hold"].as_str().unwrap().contains("waits for errors"));
    publish(&at, 3, &[]).fails(4, &["which is held in stage 1 of 2", "waits for errors"]);
    at.says("rollout status ENV", 0, &["check errors in stage 1: not passed yet"]);
    check(&at, "erors", "true", &[]).fails(3, &["requires no check erors", "it requires errors"]);
    check(&at, "errors", " ", &[]).fails(2, &["write a shell command"]);

    let reader = at.run("operator create looks --role reader --project passes").ok();
    let variables =
        [("MERIDIAN_ENDPOINTS", at.cluster.solo()), ("MERIDIAN_TOKEN", &at.cluster.operator_token)];
    for (command, timeout, note) in
        [("echo no data; exit 2", "2m", "exit status: 2: no data"), ("sleep 60", "1s", "did not end within")]
    {
        let line = [
            "rollout",
            "check",
            &at.environment,
            "errors",
            "--run",
            command,
            "--run-timeout",
            timeout,
            "--version",
            "2",
        ];
        Process::start_with(&variables, line).wait_says(note);
        let late = at.cluster.meridian(&[&line[..], &["--wait-for", "1s"]].concat());
        assert_eq!(late.code, 11, "{late:#?}");
    }
    for command in ["true", "false"] {
        check(&at, "errors", command, &["--token", reader.trim()]).fails(6, &["publisher"]);
    }
    assert_eq!((&rollout(&at)["stage"], &rollout(&at)["missing_checks"]), (&json!(1), &json!(["errors"])));

    let command = format!("echo {{stage}} {{regions}} {{version}} >> {}", at.path("runs").display());
    check(&at, "errors", &command, &["--every", "1h"])
        .says(&["done: all regions serve", "warning: stage 1 tested nothing"]);
    let runs = std::fs::read_to_string(at.path("runs")).unwrap();
    assert!(runs.starts_with("1 solo 2\n") && runs.ends_with("2 solo 2\n"), "{runs}");
    assert_eq!(at.run("rollout wait ENV --output json").json()["untested_stages"], json!([1, 2]));
    let (project, environment) = at.environment.split_once('/').unwrap();
    let asked = ListRolloutsRequest {
        project: project.into(),
        environment: environment.into(),
        version: 2,
        running: false,
    };
    let described = Runtime::new().unwrap().block_on(async { client(&at).describe_rollouts(asked).await });
    assert_eq!(described.unwrap().verdicts().collect::<Vec<_>>(), [StageVerdict::TestedNothing; 2]);
    check(&at, "erors", "true", &[]).fails(3, &["requires no check erors", "it requires errors"]);
    check(&at, "errors", "false", &[]).says(&["done: all regions serve"]);
}

#[test]
fn failed_check_aborts_and_an_early_success_passes_nothing() {
    let at = under("fails", "--stages solo --bake 1h --require errors");
    publish(&at, 2, &[]).ok();
    let command = format!(
        r"cd {}; if [ -e ran ]; then printf 'first\n5 %% of \033[1m$(orders) fail\n'; exit 1; fi; touch ran",
        at.path("").display()
    );
    let said = check(&at, "errors", &command, &["--every", "1ms"]);
    assert!(
        said.code == 13 && said.stderr.contains("fine so far") && !said.stderr.contains("passed"),
        "{said:#?}"
    );
    assert_eq!(rollout(&at)["reason"], "check errors failed: 5 % of  [1m$(orders) fail");
    assert_eq!(at.served(), json!({ "v": 1 }));
}

#[test]
fn following_check_serves_each_later_rollout() {
    let at = under("follows", "--stages solo --bake 1s --require errors");
    let variables =
        [("MERIDIAN_ENDPOINTS", at.cluster.solo()), ("MERIDIAN_TOKEN", &at.cluster.operator_token)];
    let line = ["rollout", "check", &at.environment, "errors", "--follow", "--run", "test {version} != 2"];
    let check = Process::start_with(&variables, line);
    check.wait_says("waits for the rollouts");
    publish(&at, 2, &[]).ok();
    check.wait_says("version 2: aborted");
    publish(&at, 3, &[]).ok();
    check.wait_says("version 4: done");
    assert_eq!(at.served(), json!({ "v": 3 }));
}

#[test]
fn directory_sets_the_additions_and_an_older_client_keeps_them() {
    let at = Fixture::staged("added", "json", r#"{"v":1}"#);
    let policy = |more: &str| format!("[added]\nbake = '1s'\nguard = ['service-level=off']\n{more}");
    at.write("rollouts.toml", policy("stages = ['solo:30m']\nrequire = ['errors']"));
    at.write("added/project.toml", "rollout = { live = 'added' }");
    at.write("ENV.json", r#"{"v":1}"#);
    at.says("plan DIR", 2, &["solo for 30 min", "`rollout check` of errors"]);
    at.run("apply DIR").ok();
    at.run("drift DIR").ok();

    let stages = vec![Stage { regions: vec!["solo".to_owned()] }];
    let old = RolloutPolicy { name: "added".to_owned(), stages, bake_ms: 5_000, ..Default::default() };
    let request = SetRolloutPolicyRequest { policy: Some(old), ..Default::default() };
    let warnings = Runtime::new().unwrap().block_on(async {
        let mut client = admin(&at.cluster.grpc["solo"]).await;
        client
            .set_rollout_policy(bearer(&at.cluster.operator_token, request))
            .await
            .unwrap()
            .into_inner()
            .warnings
    });
    assert!(
        warnings[0].contains("keeps the bake time of solo (30 min); the required check errors"),
        "{warnings:?}"
    );
    at.says("rollout policy show added", 0, &["solo for 30 min", "bakes 5 s", "of errors"]);

    at.write("rollouts.toml", policy("stages = ['solo']"));
    at.says("drift DIR", 2, &["required_checks"]);
    at.write("ENV.json", r#"{"v":2}"#);
    at.says("apply DIR --wait", 0, &["done: all regions serve", "warning: stage 2 tested nothing"]);
}

#[test]
fn refused_publish_has_fact_and_remedies_apart() {
    let at = Fixture::staged("checks-advice", "json", r#"{"v":1}"#);
    at.cluster.publish(&at.environment, "json", r#"{"v":2}"#, &[]).ok();
    let (project, environment) = at.environment.split_once('/').unwrap();
    let request = PublishRequest {
        project: project.into(),
        environment: environment.into(),
        format: Format::Json.into(),
        document: r#"{"v":3}"#.into(),
        ..Default::default()
    };
    let published =
        Runtime::new().unwrap().block_on(async { with_details(client(&at).publish(request)).await });
    let refused = published.unwrap_err();
    assert_eq!(refused.code, Some(tonic::Code::FailedPrecondition));
    let advice = refused.advice.unwrap();
    assert_eq!(advice.remedies().collect::<Vec<_>>(), [Remedy::Wait, Remedy::Replace, Remedy::Now]);
    assert!(refused.error.to_string().starts_with(&format!("{}: wait with ", advice.fact)), "{advice:?}");
}
