#![allow(clippy::unwrap_used)]

use std::future::pending;

use proptest::prelude::*;
use tokio::time::{advance, sleep, sleep_until};

use super::*;
use crate::time::ticker;
use crate::timing::Profile;

const PEER: u64 = 2;

const PING_INTERVAL: Duration = Duration::from_millis(500);

/// The peer has been well for this long when its fault begins.
const WELL_FOR: Duration = Duration::from_secs(3);

/// Timers round up to milliseconds.
const ROUNDING: Duration = Duration::from_millis(5);

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// The pause lasts this share of the tolerated silence.
    Pause {
        share: f64,
    },
    Silence,
    Refusal,
}

#[derive(Debug)]
struct Case {
    timing: Timing,
    round_trip: Duration,
    /// Voters ping each other, and no node pings a learner.
    is_pinged: bool,
    fault: Fault,
    /// The connection breaks so long after the fault has begun, and fails the calls that wait on it.
    breaks_after: Duration,
    asked_after: Vec<Duration>,
}

fn ms(range: std::ops::Range<u64>) -> impl Strategy<Value = Duration> {
    range.prop_map(Duration::from_millis)
}

fn timing() -> impl Strategy<Value = Timing> {
    let slow = (1_000..10_000_u64).prop_map(|timeout_ms| Timing {
        heartbeat_interval_ms: 400,
        election_timeout_min_ms: timeout_ms - 100,
        election_timeout_max_ms: timeout_ms,
    });
    prop_oneof![prop::sample::select(&Profile::ALL).prop_map(Profile::timing), slow]
}

prop_compose! {
    fn case()(
        timing in timing(),
        round_trip in ms(1..350),
        is_pinged in any::<bool>(),
        fault in prop_oneof![
            prop_oneof![0.0..1.0, 0.9..1.0].prop_map(|share| Fault::Pause { share }),
            Just(Fault::Silence),
            Just(Fault::Refusal),
        ],
        // HTTP/2's keepalive ends a connection shortly before its peer is lost.
        breaks_after in prop_oneof![ms(1..3_000), ms(1_500..2_000)],
        asked_after in prop::collection::vec(prop_oneof![ms(0..200), ms(0..4_000)], 1..5),
    ) -> Case {
        Case { timing, round_trip, is_pinged, fault, breaks_after, asked_after }
    }
}

impl Case {
    /// As the manual states it.
    fn tolerated(&self) -> Duration {
        Duration::from_millis((2 * self.timing.election_timeout_max_ms).max(2_000))
    }

    async fn answer(&self, fault_at: Instant) -> Result<(), Status> {
        let now = Instant::now();
        let breaks_at = fault_at + self.breaks_after;
        let answers_at = match self.fault {
            _ if now < fault_at => now,
            // A call that begins at the very end of a pause must fit into the tolerated silence too.
            Fault::Pause { share } => {
                fault_at + (self.tolerated() - self.round_trip - ROUNDING).mul_f64(share)
            }
            Fault::Silence => now + Duration::from_secs(3_600),
            Fault::Refusal => {
                sleep(self.round_trip).await;
                return Err(Status::unavailable("connection refused"));
            }
        };
        if now < breaks_at && breaks_at < answers_at {
            sleep_until(breaks_at).await;
            return Err(Status::unavailable("connection reset"));
        }
        sleep_until(answers_at.max(now) + self.round_trip).await;
        Ok(())
    }

    async fn check(&self) {
        let detector = &FailureDetector::new(self.timing);
        let fault_at = Instant::now() + WELL_FOR;
        let pings = async {
            let mut interval = ticker(PING_INTERVAL);
            loop {
                interval.tick().await;
                let _ = detector.call(PEER, PING_INTERVAL, self.answer(fault_at)).await;
            }
        };
        let questions = self.asked_after.iter().map(|after| async move {
            sleep_until(fault_at + *after).await;
            let began = Instant::now();
            let answer = detector.ask(PEER, Duration::MAX, || self.answer(fault_at)).await;
            assert_eq!(answer.is_ok(), matches!(self.fault, Fault::Pause { .. }), "{answer:?}");
            let due = match self.fault {
                // The end of the first period can cut the second call short.
                Fault::Refusal => began + 4 * self.round_trip,
                Fault::Silence if self.is_pinged && *after > 2 * PING_INTERVAL => {
                    (fault_at + PING_INTERVAL + self.tolerated()).max(began + detector.call_timeout())
                }
                Fault::Pause { .. } | Fault::Silence => began + self.tolerated(),
            };
            assert!(Instant::now() <= due + ROUNDING, "the verdict is {:?} late", due.elapsed());
        });
        tokio::select! {
            biased;
            () = pings, if self.is_pinged => {}
            _ = futures::future::join_all(questions) => {}
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn pause_is_borne_and_loss_is_reported_in_time(case in case()) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime.unwrap().block_on(case.check());
    }
}

async fn time_to_give_up(detector: &FailureDetector, patience: Duration) -> u128 {
    let began = Instant::now();
    detector.ask(PEER, patience, pending::<Result<(), Status>>).await.unwrap_err();
    began.elapsed().as_millis()
}

#[tokio::test(start_paused = true)]
async fn lost_peer_gets_one_call_until_its_misses_are_old() {
    let detector = FailureDetector::new(Timing::default());
    assert_eq!(time_to_give_up(&detector, Duration::MAX).await, 2_000);
    assert_eq!(time_to_give_up(&detector, Duration::MAX).await, 500);
    advance(MIN_SILENCE).await;
    assert_eq!(time_to_give_up(&detector, Duration::from_millis(1_200)).await, 1_200);
}

#[tokio::test(start_paused = true)]
async fn own_stall_does_not_lose_a_peer() {
    let detector = FailureDetector::new(Timing::default());
    // The second half of the call runs only after the stall.
    let asked = detector.ask(PEER, Duration::MAX, || async {
        sleep(Duration::from_millis(10)).await;
        sleep(Duration::from_millis(10)).await;
        Ok(())
    });
    let (answer, ()) = tokio::join!(biased; asked, advance(Duration::from_secs(60)));
    answer.unwrap();
}

#[tokio::test(start_paused = true)]
async fn call_timeout_follows_the_farthest_peer() {
    let detector = FailureDetector::new(Timing::default());
    for (node_id, round_trip_ms, expected_ms) in [(2, 80, 500), (3, 190, 950), (4, 1, 950), (5, 350, 1_000)] {
        detector.note_round_trip(node_id, Duration::from_millis(round_trip_ms));
        assert_eq!(detector.call_timeout().as_millis(), expected_ms);
    }
}

#[tokio::test(start_paused = true)]
async fn round_trip_is_the_minimum_of_recent_samples() {
    let detector = FailureDetector::new(Timing::default());
    let note = |node_id, ms| detector.note_round_trip(node_id, Duration::from_millis(ms));
    let shortest =
        || detector.round_trips().iter().map(|it| (it.node, it.micros / 1_000)).collect::<Vec<_>>();
    note(2, 90);
    note(2, 20);
    note(3, 7);
    assert_eq!(shortest(), [(2, 20), (3, 7)]);
    advance(Duration::from_millis(2_500)).await;
    note(2, 40);
    assert_eq!(shortest(), [(2, 20), (3, 7)]);
    advance(Duration::from_millis(2_500)).await;
    assert_eq!(shortest(), [(2, 40)], "the way has become longer, and node 3 is silent");
    note(4, 1);
    for _ in 0..MAX_SAMPLES {
        note(4, 2);
    }
    assert_eq!(shortest(), [(2, 40), (4, 2)]);
    detector.retain(|node_id| node_id == 4);
    assert_eq!(detector.contacts.lock().len(), 1, "former members are forgotten");
}

#[tokio::test(start_paused = true)]
async fn peer_that_dies_during_the_wait_for_another_has_not_answered() {
    let began = Instant::now();
    let ask = async |peer, _| match peer {
        "dying" => began.elapsed() < PING_INTERVAL,
        _ => {
            sleep_until(began + 2 * PING_INTERVAL).await;
            true
        }
    };
    assert_eq!(ask_all(&["dying", "late"], Duration::MAX, ask, |answers| *answers).await, [false, true]);
}
