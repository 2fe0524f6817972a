//! Ends a member whose cluster was recovered without it. Its data stays.

use std::cmp::Reverse;
use std::time::Duration;

use meridian_model::pin::Cause;
use meridian_model::state::Directory;
use meridian_proto::text::utc;
use tokio::time::timeout;

use super::MemberState;
use crate::error::FatalError;
use crate::platform::offload;
use crate::recovery_mark::Mark;

/// A disk that hangs must not keep a retired node serving.
const MARK_TIMEOUT: Duration = Duration::from_secs(5);

/// The log's queue is bounded. `meridian recover changes` lists the older ones too.
const MAX_LOGGED_STOPS: usize = 200;

/// Returns when a recovery has retired this node.
pub(super) async fn wait(state: &MemberState) -> FatalError {
    let recovery = state.local.lookout.run(&state.coordinator).await;
    state.raft.begin_stop();
    let retired = FatalError::Retired { node_id: state.local.id, recovered_id: recovery.node_id };
    let Some(path) = state.data_dir.lock().as_ref().map(|data_dir| data_dir.path().to_owned()) else {
        return retired;
    };
    let written = timeout(MARK_TIMEOUT, offload(move || Mark::Retired.write(&path, &recovery))).await;
    if !matches!(written, Ok(Ok(Ok(())))) {
        tracing::error!("the disk does not record that this node is retired: do not start it again");
    }
    retired
}

/// The newest first, because a recovered cluster most likely lacks those.
pub(super) fn log_stops(directory: &Directory) {
    let pins =
        directory.environments().flat_map(|(at, _)| directory.listed_pins(at).map(move |pin| (at, pin)));
    let mut stops: Vec<_> = pins.filter(|(_, pin)| pin.cause == Cause::Off).collect();
    stops.sort_by_key(|(_, pin)| Reverse(pin.time_ms));
    for (environment, pin) in stops.iter().take(MAX_LOGGED_STOPS) {
        tracing::warn!(
            %environment,
            flag = %pin.id,
            by = pin.by,
            at = utc(pin.time_ms).to_string(),
            reason = pin.reason,
            stops = stops.len(),
            "this node holds a kill switch: if the cluster was recovered without it, repeat it there"
        );
    }
}
