//! A directory of configs is planned, reviewed and applied.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::support::{Cluster, file, meridian_with};

/// The example that the documentation uses.
const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/ctl/examples/gitops");

#[test]
fn apply_makes_cluster_match_directory() {
    let cluster = Cluster::start(&["--regions", "solo"]);
    let run = |line: &[&str]| cluster.meridian(line);

    // A plan needs only read access and changes nothing.
    let reader = run(&["operator", "create", "review", "--role", "reader"]).ok();
    let endpoint = cluster.solo();
    let as_reader = |line: &[&str]| {
        meridian_with(&[("MERIDIAN_ENDPOINTS", endpoint), ("MERIDIAN_TOKEN", reader.trim())], line)
    };
    let planned = as_reader(&["plan", EXAMPLE, "--message", "the example", "--output", "json"]);
    assert_eq!(planned.code, 2, "{planned:?}");
    let plan: Value = serde_json::from_str(&planned.stdout).unwrap();
    let names = |plan: &Value| {
        let changes = plan["changes"].as_array().unwrap().iter();
        changes
            .map(|change| format!("{}/{}", change["project"], change["environment"]).replace('"', ""))
            .collect()
    };
    let all: Vec<String> = names(&plan);
    assert_eq!(all, ["blog/production", "shop/production", "shop/staging"]);
    assert_eq!(plan["changes"][0]["readers"], json!({ "regions": ["solo"], "sdk_keys": 0 }));
    assert!(!run(&["project", "list"]).ok().contains("shop"), "a plan made something");

    // Applying a saved plan is idempotent.
    let plan = file(&planned.stdout);
    let apply = ["apply", "--plan", plan.path().to_str().unwrap()];
    as_reader(&apply).fails(6, &["admin"]);
    let said = run(&apply).ok();
    assert!(
        said.contains("published shop/staging version 1") && said.contains("project shop: 2000"),
        "{said}"
    );
    assert_eq!(run(&apply).ok(), "");
    assert_eq!(run(&["plan", EXAMPLE]).ok(), "0 to change, 4 as they should be\n");
    assert_eq!(run(&["drift", EXAMPLE]).ok(), "0 changed, 4 as they should be\n");
    assert!(run(&["history", "shop/staging"]).ok().contains("the example"));

    // A manual publish invalidates a saved plan.
    let copy = tempfile::tempdir().unwrap();
    let directory = copy.path().to_str().unwrap();
    fs::create_dir(copy.path().join("shop")).unwrap();
    let write = |document: &str| fs::write(copy.path().join("shop/production.json"), document).unwrap();
    write(r#"{"checkout": {"enabled": false}}"#);
    let planned = run(&["plan", directory, "--output", "json"]);
    assert_eq!(planned.code, 2);
    cluster.publish("shop/production", "json", "[1]", &["--message", "oops"]).ok();
    let stale = file(&planned.stdout);
    run(&["apply", "--plan", stale.path().to_str().unwrap()])
        .fails(4, &["shop/production is at version 2, no longer at 1", "nothing was changed"]);
    let drift = run(&["drift", EXAMPLE]);
    assert_eq!(drift.code, 2);
    assert!(
        drift.stdout.contains("the directory has version 1; since then\n  version 2"),
        "{}",
        drift.stdout
    );
    assert!(drift.stdout.contains("oops"), "{}", drift.stdout);

    // Applying a directory plans against the current state.
    let shown = run(&["plan", directory]);
    assert!(shown.stdout.contains("+    \"enabled\": false"), "{}", shown.stdout);
    run(&["apply", directory]).fails(4, &["oops", "--over entry/checkout --over rest"]);
    run(&["apply", directory, "--over", "checkout,rest"]).says(&["published shop/production version 3"]);

    // An invalid document is refused with its file name.
    write(r#"{"checkout": "#);
    let path = Path::new("shop").join("production.json");
    run(&["plan", directory]).fails(5, &[path.to_str().unwrap(), "the document is refused"]);
    run(&["apply", directory]).fails(5, &["the document is refused"]);
    assert_eq!(cluster.version("shop/production"), 3);
}
