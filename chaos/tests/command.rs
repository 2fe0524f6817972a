//! Tests the binary. This test also makes `cargo test` build it for the scenarios of CI.
#![allow(clippy::unwrap_used)]

use std::process::Command;

#[test]
fn check_without_recording_is_inconclusive() {
    let nothing = tempfile::tempdir().unwrap();
    let mut check = Command::new(env!("CARGO_BIN_EXE_meridian-chaos"));
    let ran = check.arg("check").arg(nothing.path()).output().unwrap();
    let said = String::from_utf8_lossy(&ran.stderr);
    assert_eq!(ran.status.code(), Some(2), "{said}");
    assert!(said.contains(nothing.path().to_str().unwrap()), "{said}");
}
