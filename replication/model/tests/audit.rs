//! What the audit chain says of each change, and its stored form.
#![allow(clippy::unwrap_used)]

use meridian_model::audit::Record;
use meridian_model::command::{Command, Mutation};
use meridian_model::{
    Document, EnvironmentRef, Format, KeyHash, LimitQuota, LimitTarget, RequestId, Role, State, wire,
};

fn apply(state: &mut State, request: u8, time_ms: u64, mutation: Mutation) {
    let request_id = (request > 0).then_some(RequestId([request; 16]));
    let (actor, origin) = ("ada".to_owned(), "192.0.2.1:4711".to_owned());
    state.apply(Command { request_id, actor, origin, time_ms, mutation });
}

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
fn each_change_is_described() {
    let at = EnvironmentRef::parse("shop", "live").unwrap();
    let document = Document::seal(Format::Json, "{}".into());
    let digest = "44136fa355b3678a1146ad16f7e8649e94fb4fc21fe77e8310c060f61caaff8a";
    let mut state = State::default();
    let mut requests = 0;
    let mut check = |mutation: Mutation, expected: &str| {
        requests += 1;
        apply(&mut state, requests, 7, mutation);
        let record = newest(&state);
        assert_eq!(line(&record), expected);
        assert_eq!(
            (record.actor.as_str(), record.origin.as_str(), record.time_ms),
            ("ada", "192.0.2.1:4711", 7)
        );
        assert_eq!(record.request_id, Some(RequestId([requests; 16])));
    };
    let publish = |expect_version| Mutation::Publish {
        environment: at.clone(),
        document: document.clone(),
        expect_version,
        message: "why".into(),
        keep_format: false,
    };
    let rollback = |to_version| Mutation::Rollback {
        environment: at.clone(),
        to_version,
        expect_version: None,
        message: String::new(),
    };
    let hash = |n| KeyHash([n; 32]);
    check(
        publish(None),
        &format!(
            "publish | shop | shop/live | - | environment shop/live does not exist | sha256 {digest}; why"
        ),
    );
    check(
        Mutation::CreateProject { project: at.project.clone() },
        "create-project | shop | shop | - | done | ",
    );
    check(
        Mutation::CreateEnvironment { environment: at.clone() },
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
    check(
        Mutation::MovePointer { environment: at.clone(), version: 1, regions: vec!["eu".parse().unwrap()] },
        "move-pointer | shop | shop/live | - | done | eu may serve version 1",
    );
    check(
        Mutation::CreateKey {
            environment: at.clone(),
            hash: hash(1),
            prefix: "secret-a".into(),
            label: "checkout".into(),
            valid_for_ms: Some(60_000),
        },
        "create-key | shop | 0101010101010101 | - | done | secret-a… of shop/live; valid for 60000 ms; checkout",
    );
    check(
        Mutation::RotateKey {
            id: hash(1).id(),
            hash: hash(2),
            prefix: "secret-b".into(),
            overlap_ms: 0,
            valid_for_ms: None,
        },
        "rotate-key | shop | 0101010101010101 | - | done | replaced by key 0202020202020202 after 0 ms; \
         secret-a… of shop/live; checkout",
    );
    check(
        Mutation::SetLimit {
            target: LimitTarget::Key(hash(2).id()),
            quota: Some(LimitQuota { requests_per_1000_s: 1_500, burst: 9 }),
        },
        "set-limit | shop | key 0202020202020202 | - | done | 1.5 requests per second, 9 at once; secret-b… of \
         shop/live; checkout",
    );
    check(
        Mutation::SetLimit { target: LimitTarget::Project(at.project.clone()), quota: None },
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
        Mutation::CreateOperator {
            hash: hash(3),
            prefix: "token-aa".into(),
            name: "grace".into(),
            role: Role::Publisher,
            projects: vec![at.project.clone()],
            valid_for_ms: None,
        },
        "create-operator |  | 0303030303030303 | - | done | publisher in 1 project; grace (token-aa…); shop",
    );
    check(
        Mutation::RevokeOperator { id: hash(3).id() },
        "revoke-operator |  | 0303030303030303 | - | done | publisher in 1 project; grace (token-aa…); shop",
    );
    check(
        Mutation::SetPlacement {
            regions: vec!["eu".parse().unwrap()],
            repair_after_ms: None,
            expect_version: None,
        },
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

/// What somebody chose to be long does not push out what was done.
#[test]
fn long_texts_hide_nothing() {
    let at = EnvironmentRef::parse("shop", "live").unwrap();
    let mut state = State::default();
    apply(&mut state, 1, 1, Mutation::CreateProject { project: at.project.clone() });
    apply(&mut state, 2, 1, Mutation::CreateEnvironment { environment: at.clone() });
    let mut check = |request, mutation, expected: &[&str]| {
        apply(&mut state, request, 1, mutation);
        let detail = newest(&state).detail;
        assert!(expected.iter().all(|part| detail.contains(part)), "{expected:?} in {detail}");
    };
    let (hash, long) = (|n| KeyHash([n; 32]), "ä".repeat(500));
    let prefix = || "visible-".to_owned();
    let key = Mutation::CreateKey {
        environment: at,
        hash: hash(1),
        prefix: prefix(),
        label: long.clone(),
        valid_for_ms: Some(9),
    };
    check(3, key, &["visible-… of shop/live", "valid for 9 ms"]);
    let (overlap_ms, valid_for_ms) = (7, Some(8));
    let rotate =
        Mutation::RotateKey { id: hash(1).id(), hash: hash(2), prefix: prefix(), overlap_ms, valid_for_ms };
    check(4, rotate, &["replaced by key 0202020202020202 after 7 ms", "valid for 8 ms"]);
    let operator = Mutation::CreateOperator {
        hash: hash(3),
        prefix: prefix(),
        name: long,
        role: Role::Admin,
        projects: vec!["shop".parse().unwrap()],
        valid_for_ms,
    };
    check(5, operator, &["admin in 1 project", "visible-…", "valid for 8 ms", "; shop"]);
    let rotate = Mutation::RotateOperator {
        id: hash(3).id(),
        hash: hash(4),
        prefix: prefix(),
        overlap_ms,
        valid_for_ms,
    };
    check(
        6,
        rotate,
        &["replaced by token 0404040404040404 after 7 ms", "valid for 8 ms", "admin in 1 project"],
    );
}

#[test]
fn repeats_are_not_recorded_and_a_reused_id_is() {
    let mut state = State::default();
    let create = |name: &str| Mutation::CreateProject { project: name.parse().unwrap() };
    apply(&mut state, 1, 1, create("shop"));
    apply(&mut state, 1, 2, create("shop"));
    apply(&mut state, 0, 3, Mutation::Tick);
    assert_eq!(state.directory().audit_head().sequence, 1);
    apply(&mut state, 1, 4, create("web"));
    assert_eq!(
        line(&newest(&state)),
        "create-project | web | web | - | the request id was used for a different request: make a new one | "
    );
}

#[test]
fn what_expires_is_recorded_as_done_by_the_clock() {
    let at = EnvironmentRef::parse("shop", "live").unwrap();
    let mut state = State::default();
    apply(&mut state, 1, 1, Mutation::CreateProject { project: at.project.clone() });
    apply(&mut state, 2, 1, Mutation::CreateEnvironment { environment: at.clone() });
    let (hash, prefix, label) = (KeyHash([1; 32]), "secret-a".to_owned(), String::new());
    apply(
        &mut state,
        3,
        1,
        Mutation::CreateKey { environment: at, hash, prefix, label, valid_for_ms: Some(9) },
    );
    apply(&mut state, 0, 10, Mutation::Tick);
    let record = newest(&state);
    assert_eq!(line(&record), "expire-key | shop | 0101010101010101 | - | done | secret-a… of shop/live");
    assert_eq!((record.actor.as_str(), record.origin.as_str(), record.request_id), ("clock", "", None));
}

/// No secret and no hash of one, in whatever form.
#[test]
fn secrets_and_their_hashes_stay_out() {
    let at = EnvironmentRef::parse("shop", "live").unwrap();
    let mut state = State::default();
    apply(&mut state, 1, 1, Mutation::CreateProject { project: at.project.clone() });
    apply(&mut state, 2, 1, Mutation::CreateEnvironment { environment: at.clone() });
    let hashes = ["first-secret-aaaa", "second-secret-aaa", "third-secret-aaaa"].map(KeyHash::of);
    let prefix = || "visible-".to_owned();
    let (id, label) = (hashes[0].id(), String::new());
    apply(
        &mut state,
        3,
        1,
        Mutation::CreateKey { environment: at, hash: hashes[0], prefix: prefix(), label, valid_for_ms: None },
    );
    apply(
        &mut state,
        4,
        1,
        Mutation::RotateKey { id, hash: hashes[1], prefix: prefix(), overlap_ms: 1, valid_for_ms: None },
    );
    apply(
        &mut state,
        5,
        1,
        Mutation::CreateOperator {
            hash: hashes[2],
            prefix: prefix(),
            name: "grace".into(),
            role: Role::Admin,
            projects: Vec::new(),
            valid_for_ms: None,
        },
    );
    assert_eq!(state.directory().audit(2).count(), 3);
    for (_, link) in state.directory().audit(0) {
        for hash in &hashes {
            // More than the id, which is the hash's first 8 bytes.
            let hex: String = hash.0[..12].iter().map(|byte| format!("{byte:02x}")).collect();
            for part in [&hash.0[..12], hex.as_bytes()] {
                assert!(!link.record.windows(part.len()).any(|window| window == part), "{link:?}");
            }
        }
    }
}

/// Rows that are on disk already must be read, and hash, as they did when they were written.
#[test]
fn the_stored_form_stays_as_it_is() {
    let mut state = State::default();
    apply(&mut state, 1, 1_700_000_000_000, Mutation::CreateProject { project: "shop".parse().unwrap() });
    let (_, link) = state.directory().audit(0).next().unwrap();
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let record = concat!(
        "08011080d095ffbc311a03616461220e3139322e302e322e313a343731312a0e6372656174652d70726f6a656374",
        "320473686f703a0473686f705204646f6e65621001010101010101010101010101010101"
    );
    assert_eq!(hex(&wire::audit_row(link)), format!("0a20{}1252{record}", "00".repeat(32)));
    let hash = "00858577085a4d1b7230a6f77742bfd71b12cc296f4a646423ac24e07bc2d12b";
    assert_eq!(hex(&wire::audit_head_row(state.directory().audit_head())), format!("08011220{hash}"));
}
