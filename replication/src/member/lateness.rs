//! Warns when Raft's thread is late, so that the log names this cause of an election.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

/// For this long after a warning only a longer delay gets another, because an overloaded machine is late all the
/// time.
const QUIET_TIME: Duration = Duration::from_secs(10);

/// Must run on Raft's runtime. Never returns.
pub(super) async fn warn(heartbeat: Duration) {
    watch(heartbeat, |late| {
        tracing::warn!(
            late_ms = crate::time::millis(late),
            heartbeat_ms = crate::time::millis(heartbeat),
            "raft's thread was late by more than a heartbeat, which can cause an election: \
             check the machine for a lack of processor time, for swapping and for pauses"
        );
    })
    .await;
}

async fn watch(heartbeat: Duration, mut report: impl FnMut(Duration)) {
    let mut reported = Duration::ZERO;
    let mut quiet_until = Instant::now();
    loop {
        let due = Instant::now() + heartbeat;
        sleep_until(due).await;
        let late = due.elapsed();
        if late > heartbeat && (late > reported || Instant::now() >= quiet_until) {
            report(late);
            reported = late;
            quiet_until = Instant::now() + QUIET_TIME;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::poll;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn delay_beyond_a_heartbeat_is_reported_unless_a_longer_one_just_was() {
        const HEARTBEAT_MS: u64 = 75;
        let cases: [(&[u64], &[u64]); 3] = [
            (&[0, 40, 75], &[]),
            (&[76, 700, 100, 700], &[76, 700]),
            (&[20_000, 9_000, 1_000, 100], &[20_000, 1_000]),
        ];
        for (delays_ms, expected_ms) in cases {
            let mut reported_ms = Vec::new();
            {
                let report = |late| reported_ms.push(crate::time::millis(late));
                let mut watching = pin!(watch(Duration::from_millis(HEARTBEAT_MS), report));
                assert!(poll!(&mut watching).is_pending());
                for delay_ms in delays_ms {
                    tokio::time::advance(Duration::from_millis(HEARTBEAT_MS + delay_ms)).await;
                    assert!(poll!(&mut watching).is_pending());
                }
            }
            assert_eq!(reported_ms, expected_ms, "after {delays_ms:?}");
        }
    }
}
