//! Waits for lengthy work on a node for as long as that node gets on with it.

use std::time::Duration;

use meridian_proto::admin_v2::GetProgressRequest;
use tokio::time::{Instant, sleep, timeout_at};

use crate::stubs::Stubs;

/// The timeout that the node is told.
pub(crate) const MAX_TIME: Duration = Duration::from_secs(24 * 3_600);

/// Checks in each period of patience.
const CHECKS: u32 = 4;

/// Returns once the node has shown no progress for `patience`.
pub(crate) async fn stall(stubs: Stubs, patience: Duration) {
    let mut deadline = Instant::now() + patience;
    let mut last_bytes = None;
    loop {
        let check = async {
            sleep(patience / CHECKS).await;
            let request = stubs.request(GetProgressRequest::default());
            let response = stubs.clone().admin_v2().get_progress(request).await;
            response.ok().map(|response| response.into_inner().bytes)
        };
        let Ok(bytes) = timeout_at(deadline, check).await else { return };
        if bytes.is_some() && last_bytes.is_some() && bytes != last_bytes {
            deadline = Instant::now() + patience;
        }
        last_bytes = bytes.or(last_bytes);
    }
}
