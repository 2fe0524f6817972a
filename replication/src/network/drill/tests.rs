#![allow(clippy::unwrap_used)]
use futures::FutureExt as _;
use meridian_model::state::Tally;

use super::*;
use crate::cluster::service_state::{Answers, ServiceState};
use crate::membership::Member;
use crate::reads::readiness::{NodeStatus, NotReady, Readiness};

const LEASE: Duration = Duration::from_secs(5);

fn drill(id: u8, cut_from: &[u64]) -> Drill {
    Drill { id: [id; 16], cut_from: cut_from.iter().copied().collect(), ..Drill::default() }
}

#[tokio::test(start_paused = true)]
async fn a_cut_lasts_as_long_as_its_lease() {
    let drills = Drills::new(1);
    let (to_two, to_three) = (drills.way(2), drills.way(3));
    let mut closed = std::pin::pin!(to_two.closed());
    assert!(closed.as_mut().now_or_never().is_none());
    assert_eq!(drills.hold(drill(1, &[2]), LEASE), Ok(true));
    assert!(closed.now_or_never().is_some(), "what was open before ends");
    assert!(to_two.open().is_err() && to_three.open().is_ok());
    for method in ["Identify", "Status"] {
        assert!(to_two.admits(Some(&GrpcMethod::new("PeerService", method))).is_ok());
    }
    assert!(to_two.admits(Some(&GrpcMethod::new("PeerService", "Vote"))).is_err());
    assert!(to_two.admits(None).is_err());

    tokio::time::advance(LEASE - Duration::from_secs(1)).await;
    assert_eq!(drills.hold(drill(1, &[2]), LEASE), Ok(false));
    tokio::time::advance(LEASE - Duration::from_secs(1)).await;
    assert!(to_two.open().is_err(), "it was renewed");
    tokio::time::advance(Duration::from_secs(1)).await;
    assert!(to_two.open().is_ok(), "nobody renewed it");
    assert_eq!(drills.now(), None);
    assert_eq!(drills.hold(drill(1, &[2]), LEASE), Err(DrillError::Over(1)), "it does not come back");
    assert_eq!(drills.hold(drill(2, &[2]), LEASE), Ok(true));
}

#[tokio::test(start_paused = true)]
async fn nobody_renews_a_drill_for_ever() {
    let drills = Drills::new(1);
    let began = Instant::now();
    while drills.hold(drill(1, &[2]), LEASE).is_ok() {
        tokio::time::advance(Duration::from_secs(1)).await;
        assert!(began.elapsed() <= LONGEST);
    }
    assert_eq!(began.elapsed(), LONGEST);
    assert!(drills.way(2).open().is_ok());
}

#[tokio::test(start_paused = true)]
async fn one_drill_at_a_time() {
    let drills = Drills::new(1);
    drills.hold(Drill { operator: "ann".into(), ..drill(1, &[]) }, LEASE).unwrap();
    let refused = drills.hold(drill(2, &[]), LEASE).unwrap_err();
    assert!(refused.to_string().contains("of ann"), "{refused}");
    assert!(!drills.end([2; 16]) && drills.end([1; 16]) && !drills.end([1; 16]));
    assert_eq!(drills.hold(drill(2, &[]), LEASE), Ok(true));
}

#[tokio::test(start_paused = true)]
async fn a_part_that_could_not_begin_may_begin_later() {
    let drills = Drills::new(1);
    drills.hold(drill(1, &[2]), LEASE).unwrap();
    drills.forget([2; 16]);
    assert!(drills.way(2).open().is_err(), "another one goes on");
    drills.forget([1; 16]);
    assert!(drills.way(2).open().is_ok());
    assert_eq!(drills.hold(drill(1, &[2]), LEASE), Ok(true));
}

#[tokio::test(start_paused = true)]
async fn only_a_drill_that_was_left_behind_is_cleaned_up() {
    let drills = Drills::new(1);
    let takes_out = |id| Drill { undrain: [3].into(), ..drill(id, &[]) };
    drills.hold(takes_out(1), LEASE).unwrap();
    assert!(drills.left_behind().is_empty());
    drills.end([1; 16]);
    assert!(drills.left_behind().is_empty(), "who ends a drill has cleaned up");
    drills.hold(takes_out(2), LEASE).unwrap();
    tokio::time::advance(LEASE).await;
    assert_eq!(drills.left_behind(), [3].into());
    drills.cleaned_up();
    assert!(drills.left_behind().is_empty());
}

/// Voters 1 to 5, of which those named do not answer, are not ready, or are cut off; and learner 6.
fn reports(silent: &[u64], unready: &[u64], cut_off: &[u64]) -> Vec<NodeReport> {
    let report = |node_id: u64| {
        let status = NodeStatus {
            node_id,
            term: 1,
            leader: Some(1),
            last_index: 1,
            applied_index: 1,
            fresh_as_of_ms: 1,
            readiness: match unready.contains(&node_id) {
                true => Readiness::NotReady(NotReady::Stopping),
                false => Readiness::Ready,
            },
            pid: 1,
            tally: Tally::default(),
            tally_index: 1,
            software_version: String::new(),
            staleness: None,
            service: ServiceState::Serving,
            streams: 0,
            quorum_age: None,
            drill: cut_off.contains(&node_id).then(|| DrillStatus { drill: drill(9, &[1]), ends_in: LEASE }),
            answers: Answers::default(),
            vitals: None,
        };
        let status = if silent.contains(&node_id) { Err("silent".to_owned()) } else { Ok(status) };
        NodeReport { node_id, member: Member::default(), voter: node_id <= 5, status, clock_ahead_ms: None }
    };
    (1..=6).map(report).collect()
}

#[test]
fn the_others_keep_their_majority() {
    let check = |node, cut_from: &[u64], reports: Vec<NodeReport>, expected: Result<(), usize>| {
        let found = may_cut(node, &cut_from.iter().copied().collect(), &reports);
        let found = found.map_err(|error| match error {
            DrillError::NoMajority { left, voters: 5, majority: 3, .. } => left,
            DrillError::NoPeer(_) => 0,
            other => panic!("{other}"),
        });
        assert_eq!(found, expected);
    };
    check(5, &[1, 2, 3, 4], reports(&[], &[], &[]), Ok(()));
    check(5, &[1], reports(&[4], &[], &[]), Ok(()));
    check(5, &[1], reports(&[4], &[3], &[]), Err(2));
    check(5, &[1], reports(&[4], &[], &[3]), Err(2));
    check(6, &[1], reports(&[4, 5], &[], &[]), Ok(()));
    check(6, &[1], reports(&[3, 4, 5], &[], &[]), Err(2));
    check(5, &[7], reports(&[], &[], &[]), Err(0));
    check(5, &[5], reports(&[], &[], &[]), Err(0));
}

#[test]
fn others_are_told() {
    let drill = Drill { purpose: "why".into(), operator: "ann".into(), ..drill(1, &[2, 3]) };
    let status = DrillStatus { drill, ends_in: LEASE };
    assert_eq!(DrillStatus::from_message(status.clone().into_message()).unwrap(), status);
    let malformed = proto::Drill { id: vec![1; 15].into(), ..status.into_message() };
    assert!(DrillStatus::from_message(malformed).is_err());
}
