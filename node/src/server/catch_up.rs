//! Logs how far a joining or restarted node has come, until it is ready for the first time.

use std::convert::Infallible;
use std::time::Duration;

use meridian_replication::NotReady;
use tokio_util::sync::CancellationToken;

use crate::lifecycle::{Health, HealthError};

const INTERVAL: Duration = Duration::from_secs(2);

pub(super) async fn log(health: Health, stopping: CancellationToken) -> Result<(), Infallible> {
    let mut ticks = meridian_serve::ticks(INTERVAL);
    let mut logged = None;
    while stopping.run_until_cancelled(ticks.tick()).await.is_some() {
        match health.ready() {
            Ok(()) => {
                tracing::info!("ready to serve");
                stopping.cancelled().await;
            }
            // Replication logs what a node without a membership waits for.
            Err(HealthError::NotReady(step @ (NotReady::Receiving { .. } | NotReady::CatchingUp { .. })))
                if logged.as_ref() != Some(&step) =>
            {
                tracing::info!("{step}");
                logged = Some(step);
            }
            Err(_) => {}
        }
    }
    Ok(())
}
