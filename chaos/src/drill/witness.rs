//! Reads from a node that comes back, as a client that knows only this node. An SDK would meet the short time in
//! which the node may serve a stopped flag only by luck.

use std::ops::Range;
use std::time::Duration;

use meridian_client::proto::config::GetConfigRequest;
use meridian_client::{Client, Fetched, Options};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::{Family, PROJECT};
use crate::cluster::Cluster;
use crate::recording::{Comeback, Recorder, Version};

/// Outlasts the wait for a node to be healthy.
const TIMEOUT: Duration = Duration::from_secs(90);

/// Short, because the client's pauses between its attempts grow until the deadline.
const READ_DEADLINE: Duration = Duration::from_millis(500);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// `on` has the versions in which the flag is on. Returns `None` if the node runs, and has the stop or has had the
/// flag on all the time.
pub(super) async fn start(
    cluster: &Cluster,
    node: usize,
    flag: usize,
    on: Range<u64>,
    recorder: &Recorder,
) -> Option<JoinHandle<()>> {
    let options = cluster.operator_options([node]);
    if cluster.nodes[node].pid().is_some() && newer(&options, 0).await? >= on.start {
        return None;
    }
    let options = Options { deadline: READ_DEADLINE, ..options };
    let mut comeback = Comeback { node: cluster.nodes[node].name.clone(), flag, on, served: Vec::new() };
    let recorder = recorder.clone();
    Some(tokio::spawn(async move {
        // The check reports a node that never served the stop.
        let _ = timeout(TIMEOUT, follow(&options, &mut comeback, &recorder)).await;
        recorder.record(comeback);
    }))
}

async fn follow(options: &Options, comeback: &mut Comeback, recorder: &Recorder) {
    let mut held = 0;
    while held < comeback.on.end {
        if let Some(version) = newer(options, held).await {
            comeback.served.push(Version { version, at_us: recorder.now_us() });
            held = version;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the version that the node serves, if it is newer. A new client has no memory of the node's failures.
async fn newer(options: &Options, since_version: u64) -> Option<u64> {
    let (project, environment) = (PROJECT.to_owned(), Family::WITNESSED.to_string());
    let request = GetConfigRequest { project, environment, since_version, ..Default::default() };
    match Client::new(options.clone()).ok()?.get_config(request).await.ok()? {
        Fetched::Config(config) => Some(config.release.version),
        Fetched::NotModified(_) => None,
    }
}
