//! An operator's everyday commands on three regions, with text and JSON output.

use serde_json::json;

use super::support::{Cluster, Process, SOON, eventually, meridian};

#[test]
fn publish_read_watch_and_rollback_work_across_regions() {
    let cluster = Cluster::start(&[]);
    let regions: Vec<_> = cluster.grpc.keys().cloned().collect();
    assert_eq!(regions, ["ap-south", "eu-west", "us-east"]);
    let run = |line: &[&str]| cluster.meridian(line);

    assert_eq!(run(&["project", "create", "shop"]).ok(), "created project shop\n");
    assert_eq!(run(&["env", "create", "shop/live"]).ok(), "created environment shop/live\n");
    // The responding node may not have applied the change yet.
    eventually("the environment is listed", SOON, || {
        let projects = run(&["project", "list", "--output", "json"]).json();
        let shop = projects["projects"].as_array()?.iter().find(|project| project["name"] == "shop")?;
        (shop["environments"][0]["version"] == 0).then_some(())
    });

    // A document is served byte for byte, including its white space.
    let first = "{ \"limit\" : 1.50,\n  \"unit\": \"MB\" }\n";
    let publish = |document: &str, options: &[&str]| cluster.publish("shop/live", "json", document, options);
    let dry = publish(first, &["--validate-only", "--output", "json"]).json();
    assert_eq!((&dry["version"], &dry["validate_only"]), (&json!(1), &json!(true)));
    assert_eq!(cluster.version("shop/live"), 0);
    assert!(publish(first, &["--message", "first"]).ok().contains("version 1"));
    assert_eq!(run(&["get", "shop/live", "--at-least-version", "1"]).ok(), first);

    // Every region serves the release, but only with a credential for its environment.
    let key = cluster.key("shop/live");
    for endpoint in cluster.grpc.values() {
        eventually("the region serves the release to the new key", SOON, || {
            let ran = meridian(&["get", "shop/live", "--endpoints", endpoint, "--token", &key]);
            (ran.code == 0).then(|| assert_eq!(ran.stdout, first))
        });
        meridian(&["get", "shop/live", "--endpoints", endpoint]).fails(6, &["token"]);
        meridian(&["get", "demo/production", "--endpoints", endpoint, "--token", &key])
            .fails(6, &["another"]);
    }
    let keys = run(&["key", "list", "shop/live", "--output", "json"]).json();
    assert!(!keys.to_string().contains(&key), "the secret is kept");
    assert!(key.starts_with(keys["keys"][0]["prefix"].as_str().unwrap()));

    // A watcher receives the current release and then the next one.
    let sdk = [("MERIDIAN_ENDPOINTS", &*cluster.grpc["ap-south"]), ("MERIDIAN_TOKEN", &key)];
    let mut watch = Process::start_with(&sdk, ["watch", "shop/live", "--count", "2", "--output", "json"]);
    let heard = watch.json_line();
    assert_eq!((&heard["version"], &heard["region"]), (&json!(1), &json!("ap-south")));
    let second = r#"{"limit": 2, "unit": "MB"}"#;
    let published = publish(second, &["--expect-version", "1", "--output", "json"]).json();
    assert_eq!((&published["version"], &published["format"]), (&json!(2), &json!("json")));
    let heard = watch.json_line();
    assert_eq!((&heard["version"], &heard["document"]["limit"]), (&json!(2), &json!(2)));
    assert_eq!(watch.wait(SOON).code(), Some(0));

    let got = run(&["get", "shop/live", "--at-least-version", "2", "--output", "json"]).json();
    for field in ["version", "digest", "fresh_as_of", "region", "document"] {
        assert!(!got[field].is_null(), "{field} is missing: {got}");
    }
    assert_eq!(got["digest"], published["digest"]);
    let diff = run(&["diff", "shop/live", "1", "2"]).ok();
    assert!(diff.contains("-  \"limit\": 1.5") && diff.contains("+  \"limit\": 2"), "{diff}");

    let back = run(&["rollback", "shop/live", "--to", "1", "--output", "json"]).json();
    assert_eq!((&back["version"], &back["rollback_of"]), (&json!(3), &json!(1)));
    assert_eq!(run(&["get", "shop/live", "--at-least-version", "3"]).ok(), first);
    assert_eq!(run(&["get", "shop/live", "--version", "2"]).ok(), second);
    let history = run(&["history", "shop/live", "--output", "json"]).json();
    let releases = history["releases"].as_array().unwrap();
    let versions: Vec<_> = releases.iter().map(|release| release["version"].as_u64().unwrap()).collect();
    assert_eq!(versions, [3, 2, 1]);
    assert_eq!(releases[0]["digest"], releases[2]["digest"]);
    assert_eq!(releases[2]["message"], "first");
    let times: Vec<_> = releases.iter().map(|release| release["time_ms"].as_u64().unwrap()).collect();
    assert!(times[0] > times[1] && times[1] > times[2], "{times:?}");

    let status = run(&["status", "--output", "json"]).json();
    let nodes = status["nodes"].as_array().unwrap();
    assert_eq!(nodes.len(), 3);
    assert_eq!(nodes.iter().filter(|node| node["is_leader"] == true).count(), 1);
    for node in nodes {
        let region = node["region"].as_str().unwrap();
        assert_eq!((&node["healthy"], &node["role"]), (&json!(true), &json!("voter")), "{node}");
        assert_eq!(node["pid"], cluster.pids[region], "{node}");
        assert_eq!(node["grpc_address"], cluster.grpc[region].as_str(), "{node}");
    }
    let table = run(&["status"]).ok();
    assert!(regions.iter().all(|region| table.contains(region)), "{table}");
}
