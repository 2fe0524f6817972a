#![allow(clippy::unwrap_used)]

use meridian_flags::formats;
use meridian_model::Format;

use super::*;

const SAMPLE: &str = include_str!("../../../../../src/commands/dev/sample.statsig.json");

fn checksum(document: &[u8], time_ms: u64) -> String {
    hex::encode(&meridian_model::Digest::of_parts(&[document, &time_ms.to_be_bytes()]).0[..8])
}

/// Rendering `published` at `time_ms` gives `expected`, in which `CHECKSUM` stands for the checksum.
fn check(published: &str, time_ms: u64, expected: &str) {
    let checksum = checksum(published.as_bytes(), time_ms);
    let rendered = render(published.as_bytes(), time_ms).unwrap();
    assert_eq!(rendered, expected.replace("CHECKSUM", &checksum), "{published}");
}

#[test]
fn render_prepends_envelope_and_copies_rest() {
    let ours = r#"{"has_updates":true,"time":7,"checksum":"CHECKSUM""#;
    let rows = [
        ("{}", ""),
        (r#"{"z":1,"a":2}"#, r#","z":1,"a":2"#),
        (
            r#" { "a" : [ 1.50e3, "\u0061\/" ] , "b":{ "x" : {} } } "#,
            r#","a":[ 1.50e3, "\u0061\/" ],"b":{ "x" : {} }"#,
        ),
        (r#"{"a":1,"time":9,"has_updates":false,"b":2,"checksum":{"c":[]}}"#, r#","a":1,"b":2"#),
        (r#"{"tim\u0065":9,"k\u0065y":1}"#, r#","k\u0065y":1"#),
        (r#"{"hashed_sdk_key_used":"1","a":1}"#, r#","a":1"#),
        (r#"{"a":{"time":9}}"#, r#","a":{"time":9}"#),
    ];
    for (published, rest) in rows {
        check(published, 7, &format!("{ours}{rest}}}"));
    }
}

#[test]
fn disabled_specs_lose_their_rules_and_nothing_else() {
    let rows = [
        (r#"{"g":{"enabled":false,"rules":[{"id":"r"}]}}"#, r#"{"g":{"enabled":false,"rules":[]}}"#),
        (
            r#"{ "a":{"rules":[ 1 ] , "enabled" : false,"x":"é"}, "b" : {"enabled":true,"rules":[2]}, "c":{"enabled":false,"rules":[3,[4]],"y":0} }"#,
            r#"{ "a":{"rules":[] , "enabled" : false,"x":"é"}, "b" : {"enabled":true,"rules":[2]}, "c":{"enabled":false,"rules":[],"y":0} }"#,
        ),
        (r#"{"a":{"enabled":false,"rules":[]}}"#, r#"{"a":{"enabled":false,"rules":[]}}"#),
        ("{ }", "{ }"),
    ];
    for map in ["feature_gates", "dynamic_configs", "layer_configs"] {
        for (specs, served) in rows {
            check(
                &format!(r#"{{"{map}":{specs},"other":{specs}}}"#),
                1,
                &format!(
                    r#"{{"has_updates":true,"time":1,"checksum":"CHECKSUM","{map}":{served},"other":{specs}}}"#
                ),
            );
        }
    }
}

#[test]
fn disabled_gate_keeps_only_rules_that_ask_a_holdout() {
    use serde_json::{Value, json};
    let rules = [&["held"][..], &["all", "held"], &["not_held"], &["beta"], &["all"], &[]]
        .map(|ids| json!({ "conditions": ids }));
    let published = json!({
        "feature_gates": {
            "g": {"enabled": false, "rules": rules},
            "holdout": {"enabled": true, "rules": [], "entity": "holdout"},
            "beta": {"enabled": true, "rules": [], "entity": "feature_gate"},
        },
        "condition_map": {
            "all": {"type": "public"},
            "held": {"type": "pass_gate", "targetValue": "holdout"},
            "not_held": {"type": "fail_gate", "targetValue": "holdout"},
            "beta": {"type": "pass_gate", "targetValue": "beta"},
        },
    });
    let served: Value = serde_json::from_str(&render(published.to_string().as_bytes(), 1).unwrap()).unwrap();
    assert_eq!(served["feature_gates"]["g"]["rules"], json!(rules[..2]));
}

#[test]
fn render_matches_golden_text() {
    let published = br#"{"feature_gates":{},"time":1}"#;
    let rendered = render(published, 1_760_000_000_000).unwrap();
    let golden =
        r#"{"has_updates":true,"time":1760000000000,"checksum":"5d122c3d3bf30026","feature_gates":{}}"#;
    assert_eq!(rendered, golden);
}

#[test]
fn checksum_changes_with_content_and_time() {
    let checksum = |document: &[u8], time_ms| {
        let rendered: serde_json::Value = serde_json::from_str(&render(document, time_ms).unwrap()).unwrap();
        rendered["checksum"].as_str().unwrap().to_owned()
    };
    let sums = [checksum(b"{}", 1), checksum(b"{ }", 1), checksum(b"{}", 2)];
    assert_eq!(sums.iter().map(String::len).collect::<Vec<_>>(), [16, 16, 16]);
    assert!(sums[0] != sums[1] && sums[0] != sums[2] && sums[1] != sums[2], "{sums:?}");
}

#[test]
fn largest_document_renders_within_sdk_limit() {
    let published = SAMPLE.trim_end().strip_suffix('}').unwrap();
    let padding_bytes =
        formats::max_document_bytes(Format::Statsig, meridian_model::bounds::MAX_DOCUMENT_BYTES)
            - published.len()
            - r#","pad":""}"#.len();
    let published = format!(r#"{published},"pad":"{}"}}"#, "x".repeat(padding_bytes));
    let report = formats::check(Format::Statsig, published.as_bytes());
    assert_eq!(report.findings(), []);

    let rendered = render(published.as_bytes(), u64::MAX).unwrap();
    assert!(rendered.len() <= meridian_model::bounds::MAX_DOCUMENT_BYTES);
}

#[test]
fn no_document_grows_by_more_than_the_envelope() {
    let grown = |published: &str| render(published.as_bytes(), u64::MAX).unwrap().len() - published.len();
    assert!(grown("{}") <= STATSIG_ENVELOPE_BYTES);
    assert!(grown(r#"{"":0}"#) <= STATSIG_ENVELOPE_BYTES);
    assert!(grown(r#"{"feature_gates":{"g":{"enabled":false,"rules":[]}}}"#) <= STATSIG_ENVELOPE_BYTES);
}

#[test]
fn render_rejects_malformed_project() {
    for published in [
        &b""[..],
        b"[]",
        b"{",
        b"{} {}",
        b"\xff",
        b"{\"a\":}",
        b"{\"feature_gates\":[]}",
        b"{\"feature_gates\":{\"g\":1}}",
        b"{\"feature_gates\":{\"g\":{\"rules\":[]}}}",
    ] {
        assert!(render(published, 1).is_err(), "{}", published.escape_ascii());
    }
}

#[test]
fn sample_project_has_no_findings() {
    let report = formats::check(Format::Statsig, SAMPLE.as_bytes());
    assert_eq!(report.findings(), []);
}

#[test]
fn empty_project_is_valid_and_oldest() {
    assert_eq!(formats::check(Format::Statsig, EMPTY.as_bytes()).findings(), []);
    let empty: serde_json::Value = serde_json::from_str(EMPTY).unwrap();
    assert_eq!(empty["time"], EMPTY_TIME_MS);
    assert_eq!(empty["has_updates"], true);
}
