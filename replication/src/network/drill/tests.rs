#![allow(clippy::unwrap_used)]

use futures::FutureExt as _;

use super::*;

const LEASE: Duration = Duration::from_secs(5);

fn drill(id: u8, cut_from: &[u64]) -> Drill {
    Drill { id: [id; 16], cut_from: cut_from.iter().copied().collect(), ..Drill::default() }
}

#[tokio::test(start_paused = true)]
async fn drill_cut_ends_with_lease() {
    let drills = Drills::new(1);
    let (to_two, to_three) = (drills.gate(2), drills.gate(3));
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
    assert!(to_two.open().is_ok(), "it was not renewed");
    assert_eq!(drills.now(), None);
    assert_eq!(drills.hold(drill(1, &[2]), LEASE), Err(DrillError::Over(1)), "it does not come back");
    assert_eq!(drills.hold(drill(2, &[2]), LEASE), Ok(true));
}

#[tokio::test(start_paused = true)]
async fn drill_renewal_stops_at_max_duration() {
    let drills = Drills::new(1);
    let began = Instant::now();
    while drills.hold(drill(1, &[2]), LEASE).is_ok() {
        tokio::time::advance(Duration::from_secs(1)).await;
        assert!(began.elapsed() <= MAX_DURATION);
    }
    assert_eq!(began.elapsed(), MAX_DURATION);
    assert!(drills.gate(2).open().is_ok());
}

#[tokio::test(start_paused = true)]
async fn second_drill_is_refused_while_first_is_active() {
    let drills = Drills::new(1);
    drills.hold(Drill { operator: "ann".into(), ..drill(1, &[]) }, LEASE).unwrap();
    let refused = drills.hold(drill(2, &[]), LEASE).unwrap_err();
    assert!(refused.to_string().contains("of ann"), "{refused}");
    assert!(!drills.end([2; 16]) && drills.end([1; 16]) && !drills.end([1; 16]));
    assert_eq!(drills.hold(drill(2, &[]), LEASE), Ok(true));
}

#[tokio::test(start_paused = true)]
async fn forgotten_drill_can_begin_again() {
    let drills = Drills::new(1);
    drills.hold(drill(1, &[2]), LEASE).unwrap();
    drills.forget([2; 16]);
    assert!(drills.gate(2).open().is_err(), "another one goes on");
    drills.forget([1; 16]);
    assert!(drills.gate(2).open().is_ok());
    assert_eq!(drills.hold(drill(1, &[2]), LEASE), Ok(true));
}

#[tokio::test(start_paused = true)]
async fn drill_undrains_only_after_lease_expiry() {
    let drills = Drills::new(1);
    let takes_out = |id| Drill { undrain: [3].into(), ..drill(id, &[]) };
    drills.hold(takes_out(1), LEASE).unwrap();
    assert!(drills.abandoned_drains().is_empty());
    drills.end([1; 16]);
    assert!(drills.abandoned_drains().is_empty(), "who ends a drill has cleaned up");
    drills.hold(takes_out(2), LEASE).unwrap();
    tokio::time::advance(LEASE).await;
    assert_eq!(drills.abandoned_drains(), [3].into());
    drills.clear_abandoned_drains();
    assert!(drills.abandoned_drains().is_empty());
}

#[tokio::test(start_paused = true)]
async fn active_drill_appears_in_status() {
    let drills = Drills::new(1);
    drills.hold(Drill { purpose: "why".into(), operator: "ann".into(), ..drill(1, &[2, 3]) }, LEASE).unwrap();
    let proto::Drill { id, purpose, operator, cut_from, ends_in_ms } = drills.now().unwrap();
    assert_eq!((&*id, &*purpose, &*operator), (&[1; 16][..], "why", "ann"));
    assert_eq!((cut_from, ends_in_ms), (vec![2, 3], 5_000));
}
