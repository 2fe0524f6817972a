//! A new cluster starts from the backup of a lost one.

use std::fs;

use crate::support::{JOIN_TOKEN, ManualCluster, meridian};

#[test]
fn backup_restores_unless_damaged_or_foreign() {
    let source = ManualCluster::seeded(1, "1");
    source.publish("2").ok();
    let files = tempfile::tempdir().unwrap();
    let [whole, bad] = ["whole", "bad"].map(|name| files.path().join(name).to_str().unwrap().to_owned());
    source.meridian(&["backup", &whole]).ok();
    source.meridian(&["backup", &whole]).fails(1, &["exists", "--overwrite"]);
    source.meridian(&["backup", &whole, "--overwrite"]).ok();
    source.meridian(&["backup", "gopher://there"]).fails(1, &["s3://bucket/key"]);
    source.meridian(&["backup", "/no/such/directory/file"]).fails(1, &["make it first"]);
    assert!(meridian(&["backup", "verify", &whole]).ok().contains("cluster acme at revision"));

    let bytes = fs::read(&whole).unwrap();
    let mut flipped = bytes.clone();
    flipped[bytes.len() / 2] ^= 1;
    let mut empty = ManualCluster::new(1);
    let config = empty.nodes[0].config.to_str().unwrap().to_owned();
    for damaged in [&bytes[..bytes.len() - 1], &bytes[..100], &flipped] {
        fs::write(&bad, damaged).unwrap();
        meridian(&["backup", "verify", &bad]).fails(1, &["damaged"]);
        meridian(&["restore", &bad, "--config", &config]).fails(1, &["damaged", "use another one"]);
    }
    let foreign = ManualCluster::of_cluster("other", 1, &[]);
    let other = foreign.nodes[0].config.to_str().unwrap();
    meridian(&["restore", &whole, "--config", other]).fails(1, &["is of cluster \"acme\"", "--from-cluster"]);
    assert!(!foreign.nodes[0].data_dir.exists() && !empty.nodes[0].data_dir.exists());

    meridian(&["restore", &whole, "--config", &config]).ok();
    meridian(&["restore", &whole, "--config", &config]).fails(1, &["holds a node's data"]);
    empty.nodes[0].start_ready();
    assert_eq!(empty.meridian(&["get", "shop/live"]).ok(), "2");
    assert_eq!(empty.meridian(&["get", "shop/live", "--version", "1"]).ok(), "1");
    empty.meridian(&["reconcile", "--waive", "--yes"]).ok();
    empty.publish("3").ok();
    let mut joined = empty.joiner(0, "r2", "learner", JOIN_TOKEN);
    joined.start_ready();
    joined.wait_serves("3");
}
