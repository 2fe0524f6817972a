//! Streams the config of one environment. On a move the new stream opens before the old one closes.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meridian_proto::config::{
    Demand, Freshness, GetConfigRequest, GetConfigResponse, Release, ReportConfigRequest, WatchConfigRequest,
    WatchConfigUpdate,
};
use meridian_proto::formats::{CLIENT_ID_METADATA, RECONNECT_METADATA, REPORTS_METADATA};
use meridian_proto::reason;
use tokio::time::Instant;
use tonic::Request;
use tonic::metadata::MetadataValue;

use crate::call::{Caller, any_request, downcast, lost};
use crate::failover::{FRESH_WITHIN, Move, Probe, Reason, StaleAlarm, too_stale};
use crate::history::HeldRevision;
use crate::name::{self, NAME_METADATA};
use crate::peer::Peer;
use crate::report::{ReportTask, Reporter};
use crate::retry_policy::AttemptError;
use crate::stream::{Disconnect, ReconnectingStream, Step, elsewhere};
use crate::stubs::Stubs;
use crate::{Config, Endpoint, Error};

/// A heartbeat tells whether the node is stale, so this bounds how late a watch learns of it.
const HEARTBEAT_INTERVAL_MS: u32 = 1_000;

/// A stream is closed after this many missed heartbeats. Pings cannot detect a stuck handler on a live
/// connection.
const MAX_MISSED_HEARTBEATS: u32 = 5;

/// Caps the wait for a stream's first message, unless the attempt timeout is longer.
const MAX_FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(60);

/// An event of a [`Watch`].
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// A newer config than all before it, or another document of the same version for a key with other targets.
    Config(Config),
    /// A node has accepted the watch and replaces any earlier one. Its config follows if that is newer.
    Connected {
        /// The node.
        endpoint: Endpoint,
    },
    /// The stream ended or could not be opened; another node is asked next.
    Disconnected {
        /// The node.
        endpoint: Endpoint,
        /// The cause.
        why: String,
        /// The pause before the next attempt.
        retry_in: Duration,
    },
}

pub(crate) enum Update {
    Event(Event),
    /// A message without a new config.
    Heartbeat {
        freshness: Freshness,
        /// The release that the node last said it serves, on this stream.
        serves: Option<Release>,
    },
}

/// Follows the config of one environment for as long as [`Watch::next`] is called.
///
/// - Versions never fall: the watch ignores older configs from a lagging node.
/// - A slow reader skips to the newest config.
/// - A lost node is replaced after a short random pause. [`Keepalive`](crate::Keepalive) detects a silent
///   one.
/// - A stale node is replaced by a fresh one. If there is none, see [`Watch::stale_alarm`].
/// - The watch honours the retry-after of each node, and asks the others meanwhile.
/// - During a rollout it reports each config that it returns as applied. See [`Watch::manual_reports`].
pub struct Watch {
    stream: ReconnectingStream<WatchConfigUpdate>,
    message: WatchConfigRequest,
    /// Whether the newest document is kept, so that the next one may come as a patch.
    is_patched: bool,
    /// The document of `since_version`, as the base for a patch.
    document: Option<Bytes>,
    /// The digest of `since_version`, if it is known.
    digest: Option<String>,
    /// Doubles after each timeout, so that a config eventually arrives from a slow node, or through a proxy that buffers it.
    first_message_timeout: Duration,
    progress: Progress,
    held_revision: HeldRevision,
    /// Ties the reports to the streams of this watch.
    client_id: u64,
    name: Option<u64>,
    pub(crate) reporter: Reporter,
    reports_applied: bool,
    /// Starts with the first stream.
    report_task: Option<ReportTask>,
}

/// The state of the open stream.
#[derive(Default)]
struct Progress {
    /// The first message can look like a heartbeat without being one.
    has_received: bool,
    /// Whether the node has shown that it sends heartbeats.
    has_heartbeats: bool,
    /// Whether the node has an earlier history than the watch.
    is_superseded: bool,
    /// The deadline for the next message.
    due: Option<Instant>,
    /// The time of the first message's bytes, as far as `due` includes it.
    excused: Duration,
    /// The last release that came.
    serves: Option<Release>,
}

impl Progress {
    /// Moves the deadline by the time in which bytes were arriving. Returns whether it then lies ahead.
    fn excuse(&mut self, transfer_time: Duration) -> bool {
        let Some(due) = &mut self.due else { return false };
        *due += transfer_time.saturating_sub(self.excused);
        self.excused = transfer_time;
        *due > Instant::now()
    }
}

impl Watch {
    pub(crate) fn new(caller: Arc<Caller>, project: &str, environment: &str, since_version: u64) -> Self {
        let (project, environment) = (project.to_owned(), environment.to_owned());
        let message = WatchConfigRequest {
            project,
            environment,
            since_version,
            stamp_interval_ms: HEARTBEAT_INTERVAL_MS,
            ..WatchConfigRequest::default()
        };
        let held_revision = HeldRevision::default();
        let probe = probe(caller.clone(), &message, held_revision.clone());
        Self {
            first_message_timeout: caller.attempt_timeout,
            stream: ReconnectingStream::new(caller, probe),
            message,
            is_patched: false,
            document: None,
            digest: None,
            progress: Progress::default(),
            held_revision,
            client_id: fastrand::u64(1..),
            name: None,
            reporter: Reporter::default(),
            reports_applied: true,
            report_task: None,
        }
    }

    /// Uses only nodes that meet this requirement when the stream opens. `max_staleness_ms` applies for the
    /// life of the stream, and must be at least 1000.
    pub fn consistency(mut self, consistency: Demand) -> Self {
        self.message.demand = Some(consistency);
        self
    }

    /// Asks for no heartbeats, as a client may that calls `WatchConfig` itself.
    #[cfg(feature = "simulation")]
    pub fn without_heartbeats(mut self) -> Self {
        self.message.stamp_interval_ms = 0;
        self
    }

    /// Keeps the newest document (at most 4.2 MB), so that nodes can send patches. With `held`, only newer
    /// versions arrive.
    pub fn patched(mut self, held: Option<&Config>) -> Self {
        self.is_patched = true;
        if let Some(held) = held {
            self.hold(held);
        }
        self
    }

    /// Lets the nodes take this watch for the successor of an earlier one that kept the same file. The path is absolute.
    #[doc(hidden)]
    pub fn keeping(mut self, file: &Path) -> Self {
        let lasting = file.parent().and_then(|directory| name::of_keeper(directory, file.file_name()?));
        // With an operator token, nodes count only a watch that has a name.
        self.name = lasting.or(Some(self.client_id));
        self
    }

    /// Leaves the reports to the application, which checks each config first. During a rollout it counts as a
    /// laggard until it reports the version that it has.
    pub fn manual_reports(&mut self) -> Reporter {
        self.reports_applied = false;
        self.reporter.clone()
    }

    /// Returns a handle that tells when no node is fresh.
    pub fn stale_alarm(&self) -> StaleAlarm {
        self.stream.stale_alarm()
    }

    /// Records that the reader has this config.
    pub(crate) fn hold(&mut self, config: &Config) {
        if config.release.version >= self.message.since_version {
            self.message.since_version = config.release.version;
            self.document = self.is_patched.then(|| config.document.clone());
            self.digest = Some(config.release.digest.clone());
        }
    }

    /// Returns the next event. Cancel safe.
    ///
    /// An error is a node's definite response, such as an unknown environment or a revoked key. Another call
    /// retries after a pause.
    pub async fn next(&mut self) -> Result<Event, Error> {
        loop {
            if let Update::Event(event) = self.listen().await? {
                return Ok(event);
            }
        }
    }

    /// Like [`Watch::next`], but includes heartbeats.
    pub(crate) async fn listen(&mut self) -> Result<Update, Error> {
        let (client_id, is_reconnect) = (self.client_id, self.report_task.is_some());
        let name = self.name;
        let send = move |stubs: Stubs, mut request: Request<WatchConfigRequest>| async move {
            request.metadata_mut().insert(CLIENT_ID_METADATA, client_id.into());
            if let Some(name) = name {
                request.metadata_mut().insert(NAME_METADATA, name.into());
            }
            request.metadata_mut().insert(REPORTS_METADATA, MetadataValue::from_static("true"));
            if is_reconnect {
                request.metadata_mut().insert(RECONNECT_METADATA, MetadataValue::from_static("true"));
            }
            stubs.watch_config(request).await
        };
        let Disconnect { endpoint, why, retry_in } = loop {
            let has_base = self.document.is_some() || self.message.since_version == 0;
            self.message.takes_patch = self.is_patched && has_base;
            match self.stream.next(|| self.message.clone(), &send, self.progress.due).await? {
                Step::Connected(peer) => return Ok(self.connected(&peer)),
                Step::Message(message) => {
                    if let Some(update) = self.take(message) {
                        return Ok(update);
                    }
                }
                Step::Disconnected(disconnect) => break disconnect,
                Step::Move(Move { to, reason }) => {
                    if reason == Reason::Stale
                        && let Some(own) = self.stream.peer().upgrade()
                    {
                        let fault = if self.progress.is_superseded {
                            "was left out when the cluster was recovered or restored"
                        } else {
                            "is stale"
                        };
                        tracing::warn!("{} {fault}: moving to {}", own.label, to.label);
                    }
                    match self.stream.open(&to, self.message.clone(), &send).await {
                        Ok(()) => return Ok(self.connected(&to)),
                        Err(failure) => drop(lost(&to, failure)),
                    }
                }
                Step::Idle if self.progress.has_received => {
                    break self.stream.close(elsewhere("the node has stopped sending stamps"))?;
                }
                Step::Idle if self.progress.excuse(self.stream.transfer_time()) => {}
                Step::Idle => {
                    let longest = MAX_FIRST_MESSAGE_TIMEOUT.max(self.stream.caller.attempt_timeout);
                    self.first_message_timeout = (self.first_message_timeout * 2).min(longest);
                    break self.stream.close(elsewhere("nothing came on the stream"))?;
                }
            }
        };
        Ok(Update::Event(Event::Disconnected { endpoint, why, retry_in }))
    }

    fn connected(&mut self, peer: &Peer) -> Update {
        self.report_task.get_or_insert_with(|| {
            let WatchConfigRequest { project, environment, .. } = self.message.clone();
            let subject =
                ReportConfigRequest { project, environment, client_id: self.client_id, ..Default::default() };
            self.reporter.start(self.stream.caller.clone(), subject, self.name)
        });
        self.progress =
            Progress { due: Some(Instant::now() + self.first_message_timeout), ..Progress::default() };
        Update::Event(Event::Connected { endpoint: peer.endpoint.clone() })
    }

    /// Handles a message; `None` if it is outdated. A failed patch restarts the stream to get the whole
    /// document.
    fn take(&mut self, mut message: WatchConfigUpdate) -> Option<Update> {
        if let Some(freshness) = &message.freshness {
            self.held_revision.raise(freshness.revision);
            self.progress.is_superseded = self.held_revision.check(freshness.revision).is_err();
            self.stream.set_stale(self.progress.is_superseded || !freshness.degraded.is_empty());
        }
        let progress = &mut self.progress;
        let is_heartbeat =
            message.not_modified && progress.has_received && self.message.stamp_interval_ms > 0;
        if !std::mem::replace(&mut progress.has_received, true) {
            self.reporter.connected(self.stream.peer(), self.stream.token());
        }
        progress.has_heartbeats |= is_heartbeat;
        let interval = Duration::from_millis(self.message.stamp_interval_ms.into());
        progress.due = progress.has_heartbeats.then(|| Instant::now() + interval * MAX_MISSED_HEARTBEATS);
        if let Some(release) = &message.release {
            progress.serves = Some(release.clone());
        }
        self.first_message_timeout = self.stream.caller.attempt_timeout;
        if let Some(release) = &message.release
            && release.version == self.message.since_version
            && *self.digest.get_or_insert_with(|| release.digest.clone()) != release.digest
        {
            // Not 0, because a node that lags would then send an older version.
            self.message.since_version = release.version.saturating_sub(1);
            self.digest = None;
            self.document = None;
            self.stream.restart_at(self.stream.peer().upgrade());
            return None;
        }
        if let Some(release) = &message.release
            && !message.patch.is_empty()
        {
            let held = self.document.as_deref().unwrap_or_default();
            let Some(document) = self.stream.caller.patched(held, &message.patch, release) else {
                self.document = None;
                self.stream.restart_at(self.stream.peer().upgrade());
                return None;
            };
            message.document = document;
        }
        if let Some(release) = &message.release {
            let held = self.message.since_version.max(if message.not_modified { 0 } else { release.version });
            self.reporter.ask(held, message.report_within_ms);
            if self.reports_applied {
                self.reporter.applied(held);
            }
        }
        let (freshness, serves) = (message.freshness.clone(), progress.serves.clone());
        match Config::pushed(message) {
            Some(config) if config.release.version > self.message.since_version => {
                self.hold(&config);
                Some(Update::Event(Event::Config(config)))
            }
            // The freshness of an older version does not apply to the held one.
            Some(_) => None,
            None => freshness.map(|freshness| Update::Heartbeat { freshness, serves }),
        }
    }
}

/// Reads the config with a staleness limit, so that a stale node sends no document. The request names no version,
/// because the guards would count it as a poller that has died.
fn probe(caller: Arc<Caller>, watched: &WatchConfigRequest, held: HeldRevision) -> Probe {
    let message = GetConfigRequest {
        project: watched.project.clone(),
        environment: watched.environment.clone(),
        demand: Some(Demand { max_staleness_ms: Some(FRESH_WITHIN.as_secs() * 1_000), ..Demand::default() }),
        ..GetConfigRequest::default()
    };
    let send = |stubs: Stubs, request| async move { stubs.config().get_config(request).await };
    let request = any_request(message, send);
    Arc::new(move |peer| {
        let (caller, request) = (caller.clone(), request.clone());
        let held = held.clone();
        Box::pin(async move {
            match caller.attempt(&peer, Instant::now() + caller.deadline, &request).await {
                Ok(response) => match downcast::<GetConfigResponse>(response).freshness {
                    Some(Freshness { degraded, .. }) if !degraded.is_empty() => Err(too_stale(degraded)),
                    Some(Freshness { revision, .. }) => held.check(revision),
                    None => Ok(()),
                },
                // The node checks its staleness first.
                Err(AttemptError::Final(Error::NotFound { reason, .. }))
                    if reason == reason::NOTHING_PUBLISHED =>
                {
                    Ok(())
                }
                Err(failure) => Err(failure),
            }
        })
    })
}
