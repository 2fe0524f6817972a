//! The audit record of each command, and its stored form.

use meridian_model::audit::Record;
use meridian_model::{Mutation, QuotaOverride, QuotaTarget, RequestId, Role, State, wire};

use crate::fixture::*;

fn newest(state: &State) -> Record {
    let link = state.directory().audit(0).next_back().unwrap().1;
    let record = link.record().unwrap();
    assert_eq!(link.project().unwrap(), record.project);
    record
}

/// One line: action, project, subject, versions, outcome, detail.
fn line(record: &Record) -> String {
    let versions = match (record.before_version, record.after_version) {
        (Some(before), Some(after)) => format!("{before}->{after}"),
        (None, None) => "-".to_owned(),
        odd => panic!("{odd:?}"),
    };
    let Record { action, project, subject, outcome, detail, .. } = record;
    format!("{action} | {project} | {subject} | {versions} | {outcome} | {detail}")
}

#[test]
fn audit_describes_each_mutation() {
    let digest = "44136fa355b3678a1146ad16f7e8649e94fb4fc21fe77e8310c060f61caaff8a";
    let mut cluster = Cluster { now_ms: 7, ..Cluster::default() };
    let mut check = |mutation: Mutation, expected: &str| {
        cluster.apply(mutation);
        let record = newest(&cluster.state);
        assert_eq!(line(&record), expected);
        assert_eq!(
            (record.actor.as_str(), record.origin.as_str(), record.time_ms),
            ("ada", "192.0.2.1:4711", 7)
        );
        assert_eq!(record.request_id, Some(RequestId(cluster.requests.to_be_bytes())));
    };
    let publish = |expect_version| publish("{}", expect_version);
    check(
        publish(None),
        &format!(
            "publish | shop | shop/live | - | environment shop/live does not exist | sha256 {digest}; why"
        ),
    );
    check(new_project("shop"), "create-project | shop | shop | - | done | ");
    check(
        Mutation::CreateEnvironment { environment: shop() },
        "create-environment | shop | shop/live | - | done | ",
    );
    check(publish(None), &format!("publish | shop | shop/live | 0->1 | done | sha256 {digest}; why"));
    check(
        publish(Some(0)),
        &format!(
            "publish | shop | shop/live | 1->1 | shop/live is at version 1, not 0: somebody else published; look at it and \
             try again | sha256 {digest}; why"
        ),
    );
    check(publish(Some(1)), &format!("publish | shop | shop/live | 1->2 | done | sha256 {digest}; why"));
    check(rollback(0), &format!("rollback | shop | shop/live | 2->3 | done | to version 1, sha256 {digest}"));
    check(
        rollback(9),
        "rollback | shop | shop/live | 3->3 | shop/live has no version 9: it was never published or is no longer kept | to \
         version 9",
    );
    check(serve_in_eu(1), "move-pointer | shop | shop/live | - | done | eu may serve version 1");
    check(
        new_key(1, Some(60_000)),
        "create-key | shop | 0101010101010101 | - | done | secret-a… of shop/live; valid for 60000 ms; checkout",
    );
    check(
        rotate_key(1, 2, 0),
        "rotate-key | shop | 0101010101010101 | - | done | replaced by key 0202020202020202 after 0 ms; \
         secret-a… of shop/live; checkout",
    );
    check(
        Mutation::SetQuota {
            target: QuotaTarget::Key(hash(2).id()),
            quota: Some(QuotaOverride { requests_per_1000_s: 1_500, burst: 9 }),
        },
        "set-limit | shop | key 0202020202020202 | - | done | 1.5 requests per second, 9 at once; secret-b… of \
         shop/live; checkout",
    );
    check(
        Mutation::SetQuota { target: QuotaTarget::Project(shop().project), quota: None },
        "clear-limit | shop | project shop | - | done | ",
    );
    check(
        Mutation::RevokeKey { id: hash(2).id() },
        "revoke-key | shop | 0202020202020202 | - | done | secret-b… of shop/live; checkout",
    );
    check(
        Mutation::RevokeKey { id: hash(2).id() },
        "revoke-key |  | 0202020202020202 | - | key 0202020202020202 does not exist | ",
    );
    check(
        new_operator(3, names(&["shop"]), None),
        "create-operator |  | 0303030303030303 | - | done | publisher in 1 project; grace (token-aa…); shop",
    );
    check(
        Mutation::RevokeOperator { id: hash(3).id() },
        "revoke-operator |  | 0303030303030303 | - | done | publisher in 1 project; grace (token-aa…); shop",
    );
    check(
        Mutation::SetPlacement { regions: names(&["eu"]), repair_after_ms: None, expect_version: None },
        "set-placement |  | placement | - | done | leaders in [eu], repair never",
    );
    check(Mutation::Drain { nodes: vec![2, 3], undrain: false }, "drain |  | 2, 3 | - | done | ");
    check(Mutation::Retire { nodes: vec![3] }, "retire |  | 3 | - | done | ");
    check(
        Mutation::Note { text: "members: removed 3".into() },
        "note |  | cluster | - | done | members: removed 3",
    );
    check(
        Mutation::Settle,
        "settle |  | request | - | the request was given up: it was not done and never will be; make a new one | ",
    );
}

#[test]
fn audit_detail_keeps_facts_despite_long_texts() {
    let mut cluster = Cluster::with_shop();
    let mut check = |mutation, expected: &[&str]| {
        cluster.apply(mutation);
        let detail = newest(&cluster.state).detail;
        assert!(expected.iter().all(|part| detail.contains(part)), "{expected:?} in {detail}");
    };
    let (label, name, valid_for_ms) = ("ä".repeat(500), "ä".repeat(500), Some(8));
    let prefix = || "visible-".to_owned();
    check(
        Mutation::CreateKey {
            environment: shop(),
            hash: hash(1),
            prefix: prefix(),
            label,
            targets: None,
            kind: meridian_model::KeyKind::Service,
            no_history: false,
            on_server: false,
            valid_for_ms,
        },
        &["visible-… of shop/live", "valid for 8 ms"],
    );
    check(
        Mutation::RotateKey { id: id(1), hash: hash(2), prefix: prefix(), overlap_ms: 7, valid_for_ms },
        &["replaced by key 0202020202020202 after 7 ms", "valid for 8 ms"],
    );
    let (role, projects) = (Role::Admin, names(&["shop"]));
    check(
        Mutation::CreateOperator {
            hash: hash(3),
            prefix: prefix(),
            name,
            role,
            projects,
            narrowing: Default::default(),
            valid_for_ms,
            ends_by_ms: None,
            is_extendable: false,
        },
        &["admin in 1 project", "visible-…", "valid for 8 ms", "; shop"],
    );
    check(
        rotate_operator(3, 4, 7, valid_for_ms),
        &["replaced by token 0404040404040404 after 7 ms", "valid for 8 ms", "admin in 1 project"],
    );
}

#[test]
fn audit_skips_retry_and_records_reused_id() {
    let mut cluster = Cluster::default();
    cluster.apply_as(1, new_project("shop"));
    cluster.tick(3);
    cluster.apply_as(1, new_project("shop"));
    assert_eq!(cluster.state.directory().audit_head().sequence, 1);

    cluster.apply_as(1, new_project("web"));
    assert_eq!(
        line(&newest(&cluster.state)),
        "create-project | web | web | - | the request id was used for a different request: make a new one | "
    );
}

#[test]
fn audit_attributes_expiry_to_clock() {
    let mut cluster = Cluster::with_shop();
    cluster.done(new_key(1, Some(9)));
    cluster.tick(9);
    let record = newest(&cluster.state);
    let expected = "expire-key | shop | 0101010101010101 | - | done | secret-a… of shop/live; checkout";
    assert_eq!(line(&record), expected);
    assert_eq!((record.actor.as_str(), record.origin.as_str(), record.request_id), ("clock", "", None));
}

#[test]
fn audit_contains_no_secret_hashes() {
    let mut cluster = Cluster::with_shop();
    cluster.done(new_key(1, None));
    cluster.done(rotate_key(1, 2, 1));
    cluster.done(new_operator(3, vec![], None));
    assert_eq!(cluster.state.directory().audit(2).count(), 3);
    for (_, link) in cluster.state.directory().audit(0) {
        for hash in [1, 2, 3].map(hash) {
            // More than the id, which is the hash's first 8 bytes.
            let hex = hex::encode(&hash.0[..12]);
            for part in [&hash.0[..12], hex.as_bytes()] {
                assert!(!link.record.windows(part.len()).any(|window| window == part), "{link:?}");
            }
        }
    }
}

/// Rows that are on disk already must be read, and hash, as they did when they were written.
#[test]
fn audit_rows_are_pinned() {
    let mut cluster = Cluster { now_ms: 1_700_000_000_000, ..Cluster::default() };
    cluster.apply_as(u128::from_be_bytes([1; 16]), new_project("shop"));
    let directory = cluster.state.directory();
    let link = directory.audit_link(1).unwrap();
    let record = concat!(
        "08011080d095ffbc311a03616461220e3139322e302e322e313a343731312a0e6372656174652d70726f6a656374",
        "320473686f703a0473686f705204646f6e65621001010101010101010101010101010101"
    );
    assert_eq!(hex::encode(wire::audit_row(link)), format!("0a20{}1252{record}", "00".repeat(32)));
    let hash = "00858577085a4d1b7230a6f77742bfd71b12cc296f4a646423ac24e07bc2d12b";
    assert_eq!(hex::encode(wire::audit_head_row(directory.audit_head())), format!("08011220{hash}"));
}
