//! Files that Windows PowerShell saves as UTF-16 give the same result as UTF-8, and other encodings are refused.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::support::{
    Cluster, Fixture, ManualCluster, TLS_FILES, command, file, meridian, meridian_with, patience,
};

fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{}", text.replace('\n', "\r\n")).encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn convert_to_utf16(path: impl AsRef<Path>) {
    fs::write(&path, utf16(&fs::read_to_string(&path).unwrap())).unwrap();
}

#[test]
fn utf16_documents_lists_and_plans_equal_utf8() {
    let at = Fixture::empty("utf16");
    let save = |name: &str, text: &str| fs::write(at.path(name), utf16(text)).unwrap();

    save(".document.json", "{\"city\": \"Köln\"}\n");
    at.run("publish ENV DIR/.document.json --format json").ok();
    assert_eq!(at.served(), json!({ "city": "Köln" }));

    save("ENV.json", "{\"city\": \"東京 🚀\"}\n");
    save("rollouts.toml", "[utf16]\nstages = ['solo']\n");
    save("utf16/project.toml", "limit = { requests_per_second = 500, burst = 1000 }\n");
    fs::create_dir(at.path("ENV.lists")).unwrap();
    save("ENV.lists/beta.txt", "jörg\nann\n");
    save(".plan.json", &at.run("plan DIR --output json").stdout);
    at.run("apply --plan DIR/.plan.json").ok();
    assert_eq!(at.served(), json!({ "city": "東京 🚀" }));
    assert_eq!(
        at.run("list check ENV beta jörg ann bob").ok(),
        "ID    LISTED\njörg  yes\nann   yes\nbob   no\n"
    );
    at.run("rollout policy list").says(&["utf16"]);

    // The same files in UTF-8 change nothing.
    at.write("ENV.json", "{\"city\": \"東京 🚀\"}\r\n");
    at.write("ENV.lists/beta.txt", "jörg\nann\n");
    at.write("rollouts.toml", "[utf16]\nstages = ['solo']\n");
    at.write("utf16/project.toml", "limit = { requests_per_second = 500, burst = 1000 }\n");
    at.run("plan DIR").ok();

    save(".objects.json", &at.run("object get ENV city").ok().replace("東京 🚀", "Zürich"));
    at.run("object set ENV DIR/.objects.json").ok();
    assert_eq!(at.served(), json!({ "city": "Zürich" }));
}

#[test]
fn utf16_yaml_on_stdin_is_published() {
    let at = Fixture::empty("utf16-stdin");
    let yaml = file(utf16(
        "flags:\n  grün:\n    state: ENABLED\n    variants: {on: true}\n    defaultVariant: on\n",
    ));
    let output = command()
        .args(["publish", &at.environment, "-", "--format", "flagd"])
        .envs([("MERIDIAN_ENDPOINTS", at.cluster.solo()), ("MERIDIAN_TOKEN", &at.cluster.operator_token)])
        .envs(patience())
        .stdin(yaml.reopen().unwrap())
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(at.served()["flags"]["grün"]["variants"], json!({ "on": true }));
}

#[test]
fn utf16_context_token_and_certificates_sign_in() {
    let cluster = Cluster::start(&["--regions", "solo", "--tls", "mutual"]);
    let home = tempfile::tempdir().unwrap();
    let run = |line: &[&str]| meridian_with(&[("XDG_CONFIG_HOME", home.path().to_str().unwrap())], line);
    let saved = |text: &str| file(utf16(text));
    let token = saved(&format!("{}\n", cluster.operator_token));
    let [ca, certificate, key] = TLS_FILES
        .map(|(_, name)| saved(&fs::read_to_string(cluster.banner[name].as_str().unwrap()).unwrap()));
    let mut set = vec!["context", "set", "prod", "--endpoints", cluster.solo()];
    for (option, file) in [
        ("--token-file", &token),
        ("--ca", &ca),
        ("--client-certificate", &certificate),
        ("--client-key", &key),
    ] {
        set.extend([option, file.path().to_str().unwrap()]);
    }
    run(&set).ok();
    run(&["context", "use", "prod"]).ok();
    convert_to_utf16(home.path().join("meridian/contexts/prod.toml"));
    convert_to_utf16(home.path().join("meridian/selected-context"));
    run(&["whoami"]).says(&["admin"]);
}

#[test]
fn utf16_node_settings_equal_utf8() {
    let node = &ManualCluster::new(1).nodes[0];
    let check =
        || -> Value { meridian(&["check-config", node.config.to_str().unwrap(), "--output", "json"]).json() };
    let expected = check();
    convert_to_utf16(&node.config);
    assert_eq!(check(), expected);
}

#[test]
fn file_in_another_encoding_is_refused_with_its_name_and_line() {
    let at = Fixture::empty("windows-1252");
    for (content, cause) in [(&b"\nK\xf6ln"[..], "line 2 is not UTF-8"), (b"[\0]\0", "line 1 has a NUL")] {
        fs::write(at.path("saved"), content).unwrap();
        for (line, code) in [
            ("publish ENV DIR/saved --format json", 5),
            ("object set ENV DIR/saved", 5),
            ("list add ENV beta DIR/saved", 5),
            ("apply --plan DIR/saved", 1),
            ("mirror run --config DIR/saved", 2),
            ("check-config DIR/saved", 2),
            ("whoami --token-file DIR/saved", 6),
        ] {
            at.run(line).fails(code, &[at.path("saved").to_str().unwrap(), cause]);
        }
    }
}
