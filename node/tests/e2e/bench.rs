//! The reports and plots of `meridian bench`.

use serde_json::json;

use crate::support::shared;

#[test]
fn bench_fetch_reports_and_plots() {
    let files = tempfile::tempdir().unwrap();
    let picture = files.path().join("fetch.svg");
    let load = ["--rate", "200", "--duration", "500ms", "--warm-up", "100ms", "--output", "json"];
    let plot = ["--plot", picture.to_str().unwrap()];
    let full = shared().meridian(&[&["bench", "fetch", "--size", "20000"], &load[..], &plot].concat()).json();
    let unchanged = shared()
        .meridian(&[&["bench", "fetch", "--size", "20000", "--not-modified"], &load[..]].concat())
        .json();
    for report in [&full, &unchanged] {
        assert!(report["served"]["count"].as_u64().unwrap() > 50, "{report}");
        assert_eq!((&report["refused"]["count"], &report["failed"]), (&json!(0), &json!({})), "{report}");
    }
    let bytes = |report: &serde_json::Value| {
        report["served"]["bytes"].as_u64().unwrap() / report["served"]["count"].as_u64().unwrap()
    };
    assert!(bytes(&full) >= 20_000 && bytes(&unchanged) < 1_000, "{full} {unchanged}");
    assert!(std::fs::read_to_string(&picture).unwrap().contains("<polyline"));
}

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
