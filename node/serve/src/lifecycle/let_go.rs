//! Makes the clients of a stale node or edge reconnect, so that a balancer or their list of addresses can lead them
//! to a current one. The node stays ready, and serves the clients that come back.

use std::convert::Infallible;
use std::time::Duration;

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Health;
use super::schedule::{Cause, Round, Schedule, Stale};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

pub async fn let_clients_go(health: Health, stopping: CancellationToken) -> Result<(), Infallible> {
    let started = Instant::now();
    let mut schedule = Schedule::default();
    let mut ticks = crate::ticks(CHECK_INTERVAL);
    while stopping.run_until_cancelled(ticks.tick()).await.is_some() {
        let now = Instant::now();
        let Some(stale) = observe(&health, now - started) else {
            schedule.current(now);
            health.service().keep_clients();
            continue;
        };
        if let Some(round) = schedule.stale(now, stale) {
            log(round);
            health.service().let_go(round.window);
        }
    }
    Ok(())
}

/// `None` if the node is current, or is not ready and so has no clients to lose.
fn observe(health: &Health, uptime: Duration) -> Option<Stale> {
    let (replica, freshness) = health.freshness()?;
    let staleness = replica.staleness();
    if freshness.is_current(staleness) || health.ready().is_err() {
        return None;
    }
    let of_others = health.handle().and_then(|handle| handle.least_staleness_of_others());
    Some(Stale {
        knows_current_member: freshness.is_current(of_others),
        // A node without a proof fails from its start, but its clients have only just chosen it.
        fails_healthz: staleness.unwrap_or(uptime) > freshness.bound,
    })
}

fn log(Round { cause, window }: Round) {
    let why = match cause {
        Cause::CurrentMember => "this node is stale, and another member is current",
        Cause::FailsHealthz => "this node is staler than freshness.bound_ms",
    };
    tracing::warn!(window_ms = window.as_millis(), "letting clients go: {why}");
}
