#![allow(clippy::unwrap_used)]
use meridian_model::Mutation;

use super::*;
use crate::membership::testing::{fleet, fleet_after, membership};

fn newcomer(region: &str, node: u8) -> Member {
    Member {
        region: region.to_owned(),
        zone: "z".to_owned(),
        peer_address: format!("10.0.0.{node}:7401"),
        grpc_address: format!("10.0.0.{node}:7400"),
        incarnation: [node; 16],
        wants_vote: true,
        forget_after_ms: None,
        state_version: 0,
    }
}

/// Checks a node against voters 1 to 3 in regions a, b and c. Node 9 is retired.
fn check(regions: &[&str], node: u64, member: Member, expected: Result<Verdict, &str>) {
    let fleet = fleet_after(regions, None, Mutation::Retire { nodes: vec![9] });
    let verdict = classify(&membership("abc", ""), &fleet, node, &member);
    match (verdict, expected) {
        (Ok(verdict), Ok(expected)) => assert_eq!(verdict, expected, "{node} {member:?}"),
        (Err(JoinError::Final(why)), Err(expected)) => assert!(why.contains(expected), "{why}"),
        (verdict, expected) => panic!("{verdict:?} instead of {expected:?}"),
    }
}

#[test]
fn join_distinguishes_new_known_and_conflicting_nodes() {
    check(&[], 4, newcomer("d", 4), Ok(Verdict::New));
    check(&["a", "d"], 4, newcomer("d", 4), Ok(Verdict::New));
    check(&["a", "b"], 4, newcomer("d", 4), Err("region d is not in the placement, which has a, b"));
    check(&[], 9, newcomer("d", 9), Err("removed"));
    check(&[], 3, newcomer("c", 4), Err("another data directory"));
    check(&[], 4, newcomer("d", 3), Err("is node 3's"));

    let known = Member { wants_vote: false, ..newcomer("c", 3) };
    check(&[], 3, known.clone(), Ok(Verdict::In));
    check(&["a", "b"], 3, known.clone(), Ok(Verdict::In));
    // `wants_vote` counts only at the first join.
    check(&[], 3, Member { wants_vote: true, ..known.clone() }, Ok(Verdict::In));
    let moved = Member { peer_address: "10.9.9.9:7401".to_owned(), ..known.clone() };
    check(&[], 3, moved.clone(), Ok(Verdict::Moved(moved)));
    check(&[], 3, Member { region: "a".to_owned(), ..known }, Err("is in region c and not in a"));
}

#[test]
fn join_is_refused_when_membership_is_full() {
    let mut membership = membership("abc", "");
    let progress = membership.members[&3].clone();
    let mut node = 3;
    let refused = loop {
        node += 1;
        match classify(&membership, &fleet(&[], &[]), node, &newcomer("d", 200)) {
            Ok(_) => {}
            Err(refused) => break refused,
        }
        let mut progress = progress.clone();
        progress.member.peer_address = format!("node-{node}.{}:7401", "x".repeat(200));
        membership.members.insert(node, progress);
        assert!(node < 10_000);
    };
    let JoinError::Final(why) = refused else { panic!("{refused:?}") };
    assert!(why.contains("full") && node > 100, "{why} at {node}");

    let moves_to = |grpc_address: String| {
        classify(&membership, &fleet(&[], &[]), 3, &Member { grpc_address, ..progress.member.clone() })
    };
    assert!(matches!(moves_to("x".repeat(260)), Err(JoinError::Final(why)) if why.contains("full")));
    assert!(matches!(moves_to("x:1".to_owned()), Ok(Verdict::Moved(_))));
}

#[test]
fn join_rejects_malformed_member() {
    let message = || (4, newcomer("eu-west", 4)).into_message();
    assert_eq!(candidate(message()), Ok((4, newcomer("eu-west", 4))));
    type Change = fn(&mut proto::Member);
    let with = |change: Change| {
        let mut message = message();
        change(&mut message);
        candidate(message).unwrap_err()
    };
    let wrong: [(Change, &str); 8] = [
        (|m| m.id = 0, "0 is not a node id"),
        (|m| m.region = "EU".to_owned(), "region of the joining node"),
        (|m| m.region = "x".repeat(10_000), "region of the joining node"),
        (|m| m.zone = String::new(), "zone of the joining node"),
        (|m| m.peer_address = "x".repeat(10_000), "the limit is 260"),
        (|m| m.peer_address = "host".to_owned(), "is not host:port"),
        (|m| m.grpc_address = "http://host/x:1".to_owned(), "is not host:port"),
        (|m| m.incarnation = bytes::Bytes::from_static(&[1]), "16"),
    ];
    for (change, expected) in wrong {
        let JoinError::Final(why) = with(change) else { panic!("not final: {expected}") };
        assert!(why.contains(expected) && why.len() < 300, "{why}");
    }
    for (address, good) in [
        ("10.0.0.1:7401", true),
        ("[2001:db8::1]:7401", true),
        ("node-1.meridian.svc:7401", true),
        ("host:0", false),
        (":7401", false),
        ("host:70000", false),
        ("a b:1", false),
        ("user@host:1", false),
    ] {
        assert_eq!(check_address(address).is_ok(), good, "{address}");
    }
}

#[test]
fn join_token_is_matched_by_hash() {
    let hash = |token: &str| -> [u8; 32] { Sha256::digest(token.as_bytes()).into() };
    let known = [hash("one"), hash("two")];
    let member = newcomer("a", 4);
    let check = |token: &str, known: &[[u8; 32]]| check_token(token, known, &member);
    assert_eq!(check("one", &known), Ok(()));
    assert_eq!(check("two", &known), Ok(()));
    assert!(matches!(check("three", &known), Err(JoinError::Final(why)) if !why.contains("three")));
    assert!(
        matches!(check("", &known), Err(JoinError::Retry(why)) if why.contains("member add 10.0.0.4:7401"))
    );
    assert!(matches!(check("one", &[]), Err(JoinError::Retry(_))));
}
