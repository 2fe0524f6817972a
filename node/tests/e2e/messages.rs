//! The description of a change, and its way to a script.

use std::fs;

use serde_json::{Value, json};

use crate::support::{CommandOutput, Fixture};

/// The script appends its input to `taken`, and fails while the file `down` exists.
fn hand_over(at: &Fixture, project: &str) -> CommandOutput {
    let script = format!(
        "cd '{}' && test ! -e down && cat >> taken && printf %s {{text}} > text",
        at.path("").display()
    );
    let cursor = at.path("cursor");
    at.cluster.meridian(&[
        "audit",
        "tail",
        "--project",
        project,
        "--limit",
        "0",
        "--cursor",
        cursor.to_str().unwrap(),
        "--run",
        &script,
    ])
}

fn taken(at: &Fixture, field: &str) -> Value {
    let lines = fs::read_to_string(at.path("taken")).unwrap();
    lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()[field].take()).collect()
}

#[test]
fn dry_run_answer_history_and_audit_have_one_description() {
    let at = Fixture::empty("described");
    at.run("flag create ENV cart --format flagd --when country=DE --share 10").ok();
    let first = at.served();
    for line in [
        "flag ramp ENV cart 50 --dry-run",
        "flag ramp ENV cart 50",
        "history ENV",
        "flag history ENV cart",
        "audit tail --project described",
    ] {
        at.run(line).says(&["cart: 10 % in DE → 50 % in DE"]);
    }
    let way_back = at.admin.with_file("publish ENV FILE --over cart --dry-run", &first);
    way_back.says(&["cart: 50 % in DE → 10 % in DE"]);
}

#[test]
fn message_holds_no_value() {
    let at = Fixture::empty("no-values");
    for secret in ["secret-1", "secret-2"] {
        let flag = json!({"state": "ENABLED", "variants": {"key": secret}, "defaultVariant": "key"});
        at.admin.with_file("publish ENV FILE --format flagd", &json!({"flags": {"api": flag}})).ok();
    }
    at.run("flag create ENV staff --when email=secret-3").ok();
    at.run("flag stop ENV api --value key").ok();
    at.run("env create no-values/plain").ok();
    for secret in ["secret-4", "secret-5"] {
        at.admin
            .with_file(
                "publish no-values/plain FILE --format json",
                &json!({"db": {"password": secret}, "key": secret}),
            )
            .ok();
    }
    let said = at.run("audit tail --project no-values --output json").says(&[
        "api: the value changed",
        "staff: added for everybody whose email is ...",
        "db: password changed, key: changed",
    ]);
    assert!(!said.contains("secret"), "{said}");
}

#[test]
fn script_gets_each_change_in_order_and_hears_of_a_gap() {
    let at = Fixture::empty("posted");
    at.run("flag create ENV cart --format unleash").ok();
    hand_over(&at, "posted").ok();
    at.run("flag ramp ENV cart 10").ok();
    at.run("key create ENV").ok();
    at.run("flag ramp ENV cart 50 --message $(id)'\"").ok();
    at.write("down", "");
    assert_eq!(hand_over(&at, "posted").code, 1);
    fs::remove_file(at.path("down")).unwrap();
    hand_over(&at, "posted").ok();
    hand_over(&at, "posted").ok();
    assert_eq!(taken(&at, "changes"), json!([["cart: nobody → 10 %"], ["cart: 10 % → 50 %"]]));
    assert!(fs::read_to_string(at.path("text")).unwrap().ends_with(": $(id)'\""));

    // After a restore, the number belongs to another record, or to none yet.
    for (share, field, value) in [(60, "hash", json!("00")), (70, "sequence", json!(1_000_000))] {
        let mut cursor: Value = serde_json::from_slice(&fs::read(at.path("cursor")).unwrap()).unwrap();
        cursor[field] = value;
        at.write("cursor", cursor);
        at.write("taken", "");
        at.run(&format!("flag ramp ENV cart {share}")).ok();
        hand_over(&at, "posted").ok();
        assert_eq!(taken(&at, "action"), json!(["gap", "publish", "publish"]));
    }
    hand_over(&at, "other").fails(1, &["another --project"]);
    at.write("cursor", "notes");
    hand_over(&at, "posted").fails(1, &["is not a cursor"]);
}

#[test]
fn each_tail_of_an_unknown_project_warns() {
    let at = Fixture::empty("misspelt");
    for ran in
        [hand_over(&at, "mispselt"), hand_over(&at, "mispselt"), at.run("audit tail --project mispselt")]
    {
        assert!(ran.code == 0 && ran.stderr.contains("no project mispselt"), "{ran:?}");
    }
}
