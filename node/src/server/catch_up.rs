//! Logs how far a joining, restarted or returning node has come.

use std::convert::Infallible;
use std::time::Duration;

use meridian_replication::NotReady;
use meridian_serve::lifecycle::{Health, HealthError};
use tokio_util::sync::CancellationToken;

const INTERVAL: Duration = Duration::from_secs(2);

pub(super) async fn log(health: Health, stopping: CancellationToken) -> Result<(), Infallible> {
    let mut ticks = meridian_serve::ticks(INTERVAL);
    let mut logged = None;
    let mut was_ready = false;
    while stopping.run_until_cancelled(ticks.tick()).await.is_some() {
        let step = match health.ready() {
            Ok(()) => {
                let step = health.replica().and_then(|replica| replica.catching_up());
                if !std::mem::replace(&mut was_ready, true) {
                    tracing::info!("ready to serve");
                } else if step.is_none() && logged.is_some() {
                    tracing::info!("serving the newest state of this node again");
                }
                step
            }
            Err(HealthError::NotReady(step @ (NotReady::Receiving { .. } | NotReady::CatchingUp { .. }))) => {
                Some(step)
            }
            // Replication logs what a node without a membership waits for.
            Err(_) => None,
        };
        if step != logged
            && let Some(step) = &step
        {
            tracing::info!("{step}");
        }
        logged = step;
    }
    Ok(())
}
