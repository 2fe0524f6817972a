//! Waits for a mirror's next sync before a resume, because the operator may just have corrected the flag at the source.

use std::time::Duration;

use meridian_client::proto::admin_v2::{ListMirrorsRequest, Mirror};
use meridian_client::{Client, Error};
use tokio::time::{Instant, sleep};

use crate::names::EnvironmentName;
use crate::output::Output;

/// Twice the longest default interval. The leader then refuses the resume, unless the flag has changed.
const MAX_WAIT: Duration = Duration::from_secs(30);
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Returns at once if the environment has no mirror, or if no sync is due within [`MAX_WAIT`].
pub(crate) async fn wait(client: &Client, at: &EnvironmentName, output: Output) -> Result<(), Error> {
    let started = Instant::now();
    let mut request = ListMirrorsRequest::default();
    (request.project, request.environment) = at.parts();
    let mut has_told = false;
    loop {
        let waited = started.elapsed();
        let mirrors = match client.mirrors(request.clone()).await {
            Ok(listed) => listed.mirrors,
            Err(error @ (Error::Unavailable { .. } | Error::Busy { .. })) => return Err(error),
            // The environment has no mirror, or the resume gets the same refusal.
            Err(_) => return Ok(()),
        };
        if waited >= MAX_WAIT || !mirrors.iter().any(|mirror| is_sync_due(mirror, waited)) {
            return Ok(());
        }
        if !std::mem::replace(&mut has_told, true) {
            output.note("waiting for the mirror's next poll, which may bring a correction of the flag");
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Whether the last sync began before the wait, and another one can be expected.
fn is_sync_due(mirror: &Mirror, waited: Duration) -> bool {
    // A new leader has had no report yet.
    let Some((look, age_ms)) = mirror.look.as_ref().zip(mirror.look_age_ms) else {
        return !mirror.is_overdue;
    };
    let age = Duration::from_millis(age_ms);
    let interval = Duration::from_millis(look.interval_ms);
    let is_old = age + Duration::from_millis(look.duration_ms) >= waited;
    let is_running = !interval.is_zero();
    is_old && is_running && age.abs_diff(interval) < MAX_WAIT
}
