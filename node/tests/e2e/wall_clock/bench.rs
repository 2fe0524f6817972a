//! `meridian bench fetch` keeps its rate.

use serde_json::json;

use crate::support::{ManualCluster, run_alone};

#[test]
fn bench_fetch_reports_and_plots() {
    run_alone();
    let cluster = ManualCluster::new(1).start();
    let files = tempfile::tempdir().unwrap();
    let picture = files.path().join("fetch.svg");
    let load = ["--rate", "200", "--duration", "1s", "--warm-up", "100ms", "--output", "json"];
    let plot = ["--plot", picture.to_str().unwrap()];
    let full = cluster.meridian(&[&["bench", "fetch", "--size", "20000"], &load[..], &plot].concat()).json();
    let unchanged = cluster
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
