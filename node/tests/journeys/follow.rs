//! `meridian follow` keeps a program's config file up to date.

use std::fs;

use serde_json::json;

use crate::support::{Fixture, Process, SOON};

#[test]
fn follow_installs_and_reloads_only_versions_that_pass_the_check() {
    let at = Fixture::empty("followed");
    let publish = |document| at.cluster.publish(&at.environment, "json", document, &[]).ok();
    let read = |name| fs::read_to_string(at.path(name)).unwrap();
    publish("[1]");
    let (key, file) = (at.cluster.key(&at.environment), at.path("app.json"));
    let variables = [("MERIDIAN_ENDPOINTS", at.cluster.solo()), ("MERIDIAN_TOKEN", &key)];
    let line = ["follow", &at.environment, file.to_str().unwrap(), "--output", "json"];
    let commands = ["--check", "! grep 2 {}", "--reload", "cat {} >> {}.loaded"];
    let mut follow = Process::start_with(&variables, line.into_iter().chain(commands));
    assert_eq!(follow.json_line(), json!({"version": 1, "result": "applied"}));

    publish("[2]");
    assert_eq!(follow.json_line()["result"], "rejected");
    assert_eq!(read("app.json"), "[1]");

    publish("[3]");
    assert_eq!(follow.json_line(), json!({"version": 3, "result": "applied"}));
    assert_eq!([read("app.json"), read("app.json.loaded")], ["[3]", "[1][3]"]);
    assert!(follow.stop(SOON).success());
}
