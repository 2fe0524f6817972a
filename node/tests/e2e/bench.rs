//! The reports of `meridian bench`.

use serde_json::json;

use crate::support::shared;

#[test]
fn bench_watch_sees_publish_on_every_stream() {
    let line =
        ["bench", "watch", "--streams", "30", "--connections", "4", "--publishes", "3", "--every", "20ms"];
    let report = shared().meridian(&[&line[..], &["--output", "json"]].concat()).json();
    assert_eq!((&report["streams"], &report["missing"]), (&json!(30), &json!(0)), "{report}");
    assert!(report["last"]["max_ms"].as_f64() >= report["received"]["p50_ms"].as_f64(), "{report}");
}

#[test]
fn bench_with_unknown_key_fails_before_load() {
    let ran = shared().meridian(&["bench", "fetch", "--key", "sdk-of-nobody"]);
    assert!(ran.code != 0 && ran.stderr.contains("cannot read with this key"), "{}", ran.stderr);
}
