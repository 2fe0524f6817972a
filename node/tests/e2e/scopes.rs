//! Narrow tokens: those for an environment, and policy-only publishers.

use std::fs;

use serde_json::{Value, json};

use crate::support::{
    Cluster, CommandOutput, Team, file, http_get_with, http_post_with, meridian_with, shared,
};

struct Token<'a> {
    cluster: &'a Cluster,
    secret: String,
}

impl Token<'_> {
    fn owner() -> Self {
        Self { cluster: shared(), secret: shared().operator_token.clone() }
    }

    fn run(&self, line: &str) -> CommandOutput {
        let variables = [("MERIDIAN_ENDPOINTS", self.cluster.solo()), ("MERIDIAN_TOKEN", &self.secret)];
        meridian_with(&variables, &line.split_whitespace().collect::<Vec<_>>())
    }

    fn json(&self, line: &str) -> Value {
        self.run(&format!("{line} --output json")).json()
    }

    fn create(&self, arguments: &str) -> Self {
        Self { secret: self.run(&format!("operator create {arguments}")).ok().trim().to_owned(), ..*self }
    }

    fn publish(&self, environment: &str, number: u64) -> CommandOutput {
        let document = file(json!({ "cart": {"enabled": true}, "n": number }).to_string());
        self.run(&format!("publish {environment} {} --format json", document.path().display()))
    }

    /// Creates `PROJECT/staging` and `PROJECT/secret`, each with a release and a key.
    fn project(&self, project: &str) {
        self.run(&format!("project create {project}")).ok();
        for environment in ["staging", "secret"].map(|name| format!("{project}/{name}")) {
            self.run(&format!("env create {environment}")).ok();
            self.publish(&environment, 1).ok();
            self.run(&format!("key create {environment}")).ok();
        }
    }
}

#[test]
fn token_of_an_environment_sees_and_changes_no_other() {
    let owner = Token::owner();
    owner.project("narrow");
    for name in ["staging", "secret"] {
        owner.run(&format!("flag disable narrow/{name} cart --now --reason test")).ok();
        owner.run(&format!("rollout use narrow/{name} now")).ok();
    }
    let first = owner.create("dev --role admin --project narrow/staging");
    let dev = Token { secret: first.run("operator rotate").ok().trim().to_owned(), ..first };
    dev.run("whoami").says(&["admin of narrow/staging"]);
    dev.run("flag enable narrow/staging cart").ok();
    dev.publish("narrow/secret", 2).fails(6, &["a publisher of narrow/secret", "an admin of narrow/staging"]);
    dev.run("get narrow/secret").fails(6, &[]);
    for line in ["project list", "key list", "audit tail", "audit tail --project narrow", "rollout status"] {
        let listed = dev.run(&format!("{line} --output json")).ok();
        assert!(!listed.contains("narrow/secret") && !listed.contains("\"secret\""), "{line}: {listed}");
        assert!(listed.contains("staging") || line == "rollout status", "{line}: {listed}");
    }
    let header = format!("Authorization: Bearer {}", dev.secret);
    let (_, session) = http_get_with(&shared().admin["solo"], "/console/session", &[&header]).unwrap();
    assert!(session.contains(r#""staging""#) && !session.contains(r#""secret""#), "{session}");
    let variables = [("MERIDIAN_ENDPOINTS", shared().solo()), ("MERIDIAN_TOKEN", &*dev.secret)];
    let mut events =
        crate::support::Process::start_with(&variables, ["events", "tail", "narrow", "--output", "json"]);
    dev.publish("narrow/staging", 3).ok();
    let lines = std::iter::from_fn(|| events.line()).take_while(|line| !line.contains("version 4"));
    assert_eq!(lines.filter(|line| !line.contains("staging")).collect::<Vec<_>>(), [""; 0]);

    dev.create("ci --role publisher --project narrow/staging");
    dev.run("operator create ci --role reader --project narrow").fails(6, &["an admin of project narrow"]);
}

#[test]
fn impossible_grant_is_refused() {
    let owner = Token::owner();
    owner.project("grants");
    for (arguments, code, cause) in [
        ("--role admin --policy-only", 1, "only a publisher"),
        ("--role edge --project grants/staging", 1, "whole projects"),
        ("--role reader --project grants,grants/staging", 1, "name one of the two"),
        ("--role reader --project grants/stagign", 3, "grants/stagign"),
        ("--role reader --project grants/", 2, "a name is missing"),
    ] {
        owner.run(&format!("operator create ann {arguments}")).fails(code, &[cause]);
    }
}

#[test]
fn apply_skips_the_environments_of_others() {
    let owner = Token::owner();
    owner.project("files");
    let directory = tempfile::tempdir().unwrap();
    let (configs, plan) = (directory.path().join("configs"), directory.path().join("plan.json"));
    fs::create_dir_all(configs.join("files")).unwrap();
    let write = |number: u64| {
        for name in ["staging", "secret"] {
            let document = json!({ "cart": {"enabled": true}, "n": number });
            fs::write(configs.join(format!("files/{name}.json")), document.to_string()).unwrap();
        }
    };
    fs::write(configs.join("files/project.toml"), "limit = { requests_per_second = 500, burst = 900 }")
        .unwrap();
    let versions = || ["staging", "secret"].map(|name| shared().version(&format!("files/{name}")));
    let ci = owner.create("ci --role publisher --project files/staging --policy-only");
    let apply = format!("apply {}", configs.display());
    write(2);
    ci.run(&format!("{apply} --accept removed")).fails(6, &["--accept", "policy-only"]);
    let applied = ci.run(&apply);
    assert!(applied.stderr.contains("skipped files/project.toml, files/secret"), "{applied:?}");
    applied.ok();
    assert_eq!(versions(), [2, 1]);
    ci.run(&format!("plan {}", configs.display())).ok();
    ci.run(&format!("drift {}", configs.display())).ok();

    write(3);
    fs::write(&plan, owner.run(&format!("plan {} --output json", configs.display())).stdout).unwrap();
    ci.run(&format!("apply --plan {}", plan.display())).ok();
    assert_eq!(versions(), [3, 1]);

    fs::remove_file(configs.join("files/staging.json")).unwrap();
    ci.run(&apply).fails(6, &["is for files/staging"]);
}

#[test]
fn version_whose_rollout_did_not_finish_is_never_restored_by_a_policy_only_token() {
    let team = Team::staged("unfinished");
    let ci = team.operator("ci --role publisher --project ENV --policy-only");
    ci.publish(11, 1, "").ok();
    ci.run("rollback ENV --to 1").ok();
    ci.publish(12, 1, "").ok();
    team.ann.publish(13, 1, "--now --reason hurry").ok();
    // The cluster keeps only the last two rollouts.
    for price in [14, 15] {
        ci.publish(price, 1, "").ok();
        ci.run("rollout abort ENV --reason broken").ok();
    }
    for version in [2, 4, 6] {
        ci.run(&format!("rollback ENV --to {version}")).fails(5, &["rolled back during its rollout"]);
    }
    for version in [1, 5, 3] {
        ci.run(&format!("rollback ENV --to {version}")).ok();
    }
}

#[test]
fn policy_only_publisher_overrides_nothing() {
    let team = Team::staged("policy-only");
    let ci = team.operator("ci --role publisher --project ENV --policy-only");
    assert_eq!(ci.json("whoami")["policy_only"], true);
    for flag in ["--now", "--rollout slow", "--replace", "--accept emptied", "--again", "--over cart"] {
        let name = flag.split(' ').next().unwrap();
        for mode in ["", "--validate-only"] {
            ci.publish(11, 1, &format!("{flag} --reason hurry {mode}")).fails(6, &[name, "policy-only"]);
        }
    }
    ci.run("flag disable ENV cart --now --reason hurry").fails(6, &["--now"]);
    ci.run("rollback ENV --to 1 --again").fails(6, &["--again"]);

    ci.publish(11, 1, "").ok();
    ci.run("rollout advance ENV --reason hurry").fails(6, &["rollout advance"]);
    ci.run("flag enable ENV banner --queue").ok();
    ci.run("queue remove ENV banner").ok();
    ci.run("rollout abort ENV --reason broken").ok();

    team.ann.run("flag disable ENV cart --now --reason outage").ok();
    let on_top = format!("--expect-version {}", team.ann.json("get ENV")["version"]);
    ci.publish(12, 1, &on_top).fails(4, &["cart"]);
    ci.run("pin remove ENV cart --reason hurry").fails(6, &["pin remove"]);
    team.bob.publish(12, 1, &format!("{on_top} --validate-only")).ok();
    ci.publish(12, 1, "--keep-pins").ok();
    assert_eq!(team.cart_and_price(), (false, 12));
}

/// The admin port translates to the released calls.
#[test]
fn policy_only_holds_on_the_admin_port() {
    let owner = Token::owner();
    owner.project("port");
    let ci = owner.create("ci --role publisher --project port --policy-only");
    let header = format!("Authorization: Bearer {}", ci.secret);
    let post = |more: &str| {
        let body = format!(r#"{{"enabled":{{"cart":false}}{more}}}"#);
        http_post_with(&shared().admin["solo"], "/objects/port/staging", &[&header], &body).unwrap()
    };
    for more in [r#","now_reason":"hurry""#, r#","again":true"#, r#","accept":["emptied"]"#] {
        let (status, body) = post(more);
        assert!(status == 403 && body.contains("policy-only"), "{more}: {status} {body}");
    }
    assert_eq!(post("").0, 200);
}

#[test]
fn project_admin_sees_who_may_change_the_project() {
    let owner = Token::owner();
    owner.project("open");
    owner.run("project create hidden-plan").ok();
    let admin = owner.create("olga --role admin --project open");
    let carol = owner.create("carol --role publisher --project open/staging,hidden-plan");
    owner.create("stranger --role admin --project hidden-plan");
    admin.create("dan --role publisher --project open --policy-only");

    let listed = admin.json("operator list --project open");
    let operators = listed["operators"].as_array().unwrap();
    let named = |name: &str| operators.iter().find(|operator| operator["name"] == name);
    let shown = named("carol").unwrap();
    assert_eq!((&shown["projects"], &shown["prefix"]), (&json!(["open/staging"]), &json!("")));
    assert_eq!(named("dan").unwrap()["policy_only"], true);
    assert!(named("stranger").is_none() && operators.iter().any(|operator| operator["configured"] == true));
    assert!(!admin.run("operator list").ok().contains("carol"));
    carol.run("operator list --project open").fails(6, &[]);

    let refusal = admin.run(&format!("operator revoke {}", shown["id"].as_str().unwrap())).fails(6, &[]);
    assert!(!refusal.contains("hidden-plan"), "{refusal}");
    admin.run("audit tail --project open").says(&["create-operator", "policy-only; dan"]);
}
