//! Tells the node of a watch whether the application could use a version.
//!
//! A rejection goes out at once, and "applied" only when the node asks. A report is repeated until a node has
//! counted it. A failure does not count against the node's health.

use std::sync::{Arc, Weak};
use std::time::Duration;

use meridian_proto::config::ReportConfigRequest;
use meridian_proto::formats::{NOT_COUNTED_METADATA, OBSTACLE_VERSION, OLD_TOO_METADATA, RECOVERED_METADATA};
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::metadata::MetadataValue;

use crate::call::Caller;
use crate::credential::Header;
use crate::name::NAME_METADATA;
use crate::peer::Peer;

/// More than a node keeps, and far below its limit for a request.
const MAX_REASON_BYTES: usize = 1_024;

/// The mean pause between attempts grows from this.
const MIN_PAUSE: Duration = Duration::from_millis(100);

/// Bounds the time from the end of a fault to the next attempt, and the load of a fleet that is never counted.
const MAX_PAUSE: Duration = Duration::from_secs(30);

/// Reports what an application makes of a version, from [`Watch::manual_reports`](crate::Watch::manual_reports).
///
/// Cheap to clone. Its methods never wait: a task sends the newest report for as long as the watch exists.
#[derive(Clone, Debug, Default)]
pub struct Reporter(watch::Sender<State>);

#[derive(Clone, Debug, Default)]
struct State {
    version: u64,
    rejected: Option<String>,
    rejects_old_too: bool,
    /// The application has rejected the version, and has applied it since.
    has_recovered: bool,
    /// Why the application cannot try the newest version.
    obstacle: Option<String>,
    /// The node of the stream.
    peer: Weak<Peer>,
    /// The token of the stream. The client may have a newer one, but a node finds a report's stream by its key.
    token: Option<Header>,
    /// The version that this node has asked about, and the time to respond.
    asked: Option<(u64, Instant)>,
}

impl Reporter {
    /// Reports that this version is in use, unless it was rejected.
    pub fn applied(&self, version: u64) {
        self.record(version, None, false);
    }

    /// Like [`Self::applied`], but also takes back a rejection of this version, because a later attempt has succeeded.
    pub fn recovered(&self, version: u64) {
        self.0.send_if_modified(|state| {
            let was_rejected = state.version == version && state.rejected.take().is_some();
            if was_rejected {
                state.rejects_old_too = false;
                state.has_recovered = true;
                state.obstacle = None;
            }
            was_rejected
        });
        self.applied(version);
    }

    /// Reports that the application cannot use this version. Rejections can revert a running rollout.
    pub fn rejected(&self, version: u64, reason: &str) {
        self.record(version, Some(shortened(reason)), false);
    }

    /// Like [`Self::rejected`], if the application fails on the version before it too. This reverts nothing.
    pub fn rejected_like_old(&self, version: u64, reason: &str) {
        self.record(version, Some(shortened(reason)), true);
    }

    /// Reports that something other than the version, such as a full disk, keeps the application from trying it.
    /// This holds a running rollout until the next report.
    pub fn obstructed(&self, reason: &str) {
        let obstacle = Some(shortened(reason).to_owned());
        self.0.send_if_modified(|state| std::mem::replace(&mut state.obstacle, obstacle.clone()) != obstacle);
    }

    fn record(&self, version: u64, rejected: Option<&str>, rejects_old_too: bool) {
        self.0.send_if_modified(|state| {
            let is_new =
                version > 0 && (version, rejected.is_some()) > (state.version, state.rejected.is_some());
            if is_new {
                (state.version, state.rejected) = (version, rejected.map(str::to_owned));
                state.rejects_old_too = rejects_old_too;
                state.has_recovered = false;
                state.obstacle = None;
            }
            // Outside a rollout, a push does not wake the task.
            is_new && (rejected.is_some() || state.asked.is_some())
        });
    }

    /// Records the first message of a stream. The node would ignore an earlier report.
    pub(crate) fn connected(&self, peer: Weak<Peer>, token: Option<Header>) {
        self.0.send_modify(|state| {
            state.peer = peer;
            state.token = token;
            state.asked = None;
        });
    }

    /// Records the `report_within_ms` of a message with a release.
    pub(crate) fn ask(&self, version: u64, within_ms: u32) {
        let delay = || Duration::from_millis(fastrand::u64(..u64::from(within_ms)));
        let asked = (within_ms > 0).then(|| (version, Instant::now() + delay()));
        self.0.send_if_modified(|state| std::mem::replace(&mut state.asked, asked) != asked);
    }

    /// Starts to send. `subject` names the environment and the client.
    pub(crate) fn start(
        &self,
        caller: Arc<Caller>,
        subject: ReportConfigRequest,
        name: Option<u64>,
    ) -> ReportTask {
        let mut states = self.0.subscribe();
        let task = tokio::spawn(async move {
            loop {
                let state = states.borrow_and_update().clone();
                let changed = tokio::select! {
                    biased;
                    changed = states.changed() => changed,
                    // Boxed, so that an idle watch does not hold the memory for this future.
                    _ = Box::pin(send(&caller, subject.clone(), name, state)) => states.changed().await,
                };
                if changed.is_err() {
                    return;
                }
            }
        });
        ReportTask(task.abort_handle())
    }
}

/// Sends reports until it is dropped.
pub(crate) struct ReportTask(AbortHandle);

impl Drop for ReportTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

fn shortened(reason: &str) -> &str {
    &reason[..reason.floor_char_boundary(MAX_REASON_BYTES)]
}

/// Sends the report that is due in this state, if any.
async fn send(caller: &Caller, subject: ReportConfigRequest, name: Option<u64>, state: State) -> Option<()> {
    let State { version, rejected, rejects_old_too, has_recovered, obstacle, peer, token, asked } = state;
    let report = if asked.is_some_and(|(asked, _)| version < asked) {
        ReportConfigRequest { version: OBSTACLE_VERSION, rejected: Some(obstacle?), ..subject }
    } else {
        if rejected.is_none() && !has_recovered {
            sleep_until(asked?.1).await;
        }
        ReportConfigRequest { version, rejected, ..subject }
    };
    let mut pause = MIN_PAUSE;
    loop {
        let peer = peer.upgrade()?;
        let attempt = async {
            if peer.pause().is_some() {
                return Attempt::Failed;
            }
            let Ok(mut stubs) = caller.stubs(&peer).await else { return Attempt::Failed };
            stubs.authorization = token.clone();
            let mut request = stubs.request(report.clone());
            if let Some(name) = name {
                request.metadata_mut().insert(NAME_METADATA, name.into());
            }
            for (name, is_set) in [(OLD_TOO_METADATA, rejects_old_too), (RECOVERED_METADATA, has_recovered)] {
                if is_set {
                    request.metadata_mut().insert(name, MetadataValue::from_static("true"));
                }
            }
            match stubs.config().report_config(request).await {
                Ok(response) if response.metadata().contains_key(NOT_COUNTED_METADATA) => Attempt::NotCounted,
                Ok(_) => Attempt::Done,
                Err(_) => Attempt::Failed,
            }
        };
        let growth = match timeout(caller.attempt_timeout, attempt).await {
            Ok(Attempt::Done) => return Some(()),
            // A proxy in front of edges gets 15 chances to choose the right one before the report is overdue.
            Ok(Attempt::NotCounted) => 1.25,
            Ok(Attempt::Failed) | Err(_) => 6.0,
        };
        pause = pause.mul_f64(growth).min(MAX_PAUSE);
        sleep(pause.mul_f64(0.5 + fastrand::f64())).await;
    }
}

enum Attempt {
    Done,
    NotCounted,
    Failed,
}
