//! Following an environment: one stream at a time, to whichever node serves it.
//!
//! A watch that ended up in another region than the preferred one goes back there when it can, and opens the new stream
//! before it leaves the old one.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meridian_proto::config::{Demand, Freshness, WatchConfigRequest, WatchConfigResponse};
use tokio::time::Instant;

use crate::call::Caller;
use crate::line::Line;
use crate::peer::Peer;
use crate::stream::{Disconnect, ReconnectingStream, Step, elsewhere};
use crate::{Config, Endpoint, Error};

/// A stream that was promised a message at an interval is given up after so many of them without one: the connection
/// lives, as its pings tell, but whoever should write to it does not.
const MISSED_STAMPS: u32 = 5;

/// Longest wait for the first message of a stream, unless the patience with attempts is longer.
const FIRST_PATIENCE: Duration = Duration::from_secs(60);

/// What a watch tells.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// A newer config than all before it.
    Config(Config),
    /// A node has accepted the watch; one that was connected before is left. What it serves follows, if that is newer.
    Connected {
        /// Which node.
        endpoint: Endpoint,
    },
    /// The stream ended or could not be opened; another node is asked next.
    Disconnected {
        /// Which node.
        endpoint: Endpoint,
        /// What happened.
        why: String,
        /// Until then.
        retry_in: Duration,
    },
}

/// What a node said on a stream.
pub(crate) enum Said {
    Event(Event),
    /// Nothing new; the node's stamp.
    Stamp {
        freshness: Freshness,
        /// The version that the node last said it serves, on this stream.
        serves: Option<u64>,
    },
}

/// Follows the config of one environment for as long as [`Watch::next`] is called.
///
/// - Versions only rise: a node that is behind is never heard.
/// - A reader that is slow gets the newest config; those between are skipped.
/// - A lost node is replaced by another after a short random pause; one that falls silent, within
///   [`Keepalive`](crate::Keepalive). Nothing ends a watch but dropping it.
/// - A node that asks to be left alone is, for as long as it says; so are all, where the project or the key has used up
///   what it may ask for.
pub struct Watch {
    stream: ReconnectingStream<WatchConfigResponse>,
    message: WatchConfigRequest,
    /// Whether the newest document is kept, so that the next one may come as a patch.
    is_patched: bool,
    /// That of `since_version`, if it is kept and was not held elsewhere.
    document: Option<Bytes>,
    /// With a stream that has said nothing yet. Doubles each time, so that a large config comes over a slow link in the
    /// end.
    first_patience: Duration,
    progress: Progress,
}

/// The state of the open stream.
#[derive(Default)]
struct Progress {
    /// Whether a message came: the first one may look like a stamp.
    has_spoken: bool,
    /// Whether the node has shown that it sends stamps.
    is_stamped: bool,
    /// When something must have come, if anything must.
    due: Option<Instant>,
    /// The version of the last release that came.
    serves: Option<u64>,
}

impl Watch {
    pub(crate) fn new(caller: Arc<Caller>, project: &str, environment: &str, since_version: u64) -> Self {
        let (project, environment) = (project.to_owned(), environment.to_owned());
        let message =
            WatchConfigRequest { project, environment, since_version, ..WatchConfigRequest::default() };
        Self {
            first_patience: caller.attempt_timeout,
            stream: ReconnectingStream::new(caller),
            message,
            is_patched: false,
            document: None,
            progress: Progress::default(),
        }
    }

    /// Only from nodes that prove this when the stream opens, and `max_staleness_ms` for as long as it lives. A node
    /// that cannot is left for another one. A stream takes a `max_staleness_ms` of 1000 and more.
    pub fn consistency(mut self, consistency: Demand) -> Self {
        self.message.demand = Some(consistency);
        self
    }

    /// Alias of [`Watch::consistency`].
    pub fn demand(self, demand: Demand) -> Self {
        self.consistency(demand)
    }

    /// Keeps the newest document, at most 4.2 MB, so that nodes need only send what is different in the next one. `held` is what
    /// the reader has already: only newer ones come.
    pub fn patched(mut self, held: Option<&Config>) -> Self {
        self.is_patched = true;
        if let Some(held) = held {
            self.hold(held);
        }
        self
    }

    /// Asks for a stamp after so long without news.
    pub(crate) fn stamped(mut self, interval_ms: u32) -> Self {
        self.message.stamp_interval_ms = interval_ms;
        self
    }

    /// The reader has got this config, here or elsewhere.
    pub(crate) fn hold(&mut self, config: &Config) {
        if config.release.version >= self.message.since_version {
            self.message.since_version = config.release.version;
            self.document = self.is_patched.then(|| config.document.clone());
        }
    }

    /// The next event. Dropping the future loses none.
    ///
    /// An error is a node's definite answer, e.g. that the environment does not exist or that the key was revoked.
    /// A caller who expects that to change may call again: the next attempt comes after a pause.
    pub async fn next(&mut self) -> Result<Event, Error> {
        loop {
            if let Said::Event(event) = self.listen().await? {
                return Ok(event);
            }
        }
    }

    /// As [`Watch::next`], with the stamps.
    pub(crate) async fn listen(&mut self) -> Result<Said, Error> {
        let send = |line: Line, request| async move { line.config().watch_config(request).await };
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
                Step::Failback(peer) => match self.stream.open(&peer, self.message.clone(), &send).await {
                    Ok(()) => return Ok(self.connected(&peer)),
                    Err(verdict) => drop(self.stream.caller.lost(&peer, verdict)),
                },
                Step::Idle if self.progress.has_spoken => {
                    break self.stream.close(elsewhere("the node has stopped sending stamps"))?;
                }
                Step::Idle => {
                    let longest = FIRST_PATIENCE.max(self.stream.caller.attempt_timeout);
                    self.first_patience = (self.first_patience * 2).min(longest);
                    break self.stream.close(elsewhere("nothing came on the stream"))?;
                }
            }
        };
        Ok(Said::Event(Event::Disconnected { endpoint, why, retry_in }))
    }

    fn connected(&mut self, peer: &Peer) -> Said {
        self.progress = Progress { due: Some(Instant::now() + self.first_patience), ..Progress::default() };
        Said::Event(Event::Connected { endpoint: peer.endpoint.clone() })
    }

    /// What a message says, unless it is behind what the reader holds. With a patch that does not fit, the stream is left for
    /// one that begins with the whole document.
    fn take(&mut self, mut message: WatchConfigResponse) -> Option<Said> {
        let progress = &mut self.progress;
        let is_stamp = message.not_modified && progress.has_spoken && self.message.stamp_interval_ms > 0;
        progress.has_spoken = true;
        progress.is_stamped |= is_stamp;
        let interval = Duration::from_millis(self.message.stamp_interval_ms.into());
        progress.due = progress.is_stamped.then(|| Instant::now() + interval * MISSED_STAMPS);
        if let Some(release) = &message.release {
            progress.serves = Some(release.version);
        }
        self.first_patience = self.stream.caller.attempt_timeout;
        if let Some(release) = message.release.as_ref().filter(|_| !message.patch.is_empty()) {
            let held = self.document.as_deref().unwrap_or_default();
            let Some(document) = self.stream.caller.patched(held, &message.patch, release) else {
                self.document = None;
                self.stream.restart();
                return None;
            };
            message.document = document;
        }
        let (freshness, serves) = (message.freshness.clone(), progress.serves);
        match Config::pushed(message) {
            Some(config) if config.release.version > self.message.since_version => {
                self.hold(&config);
                Some(Said::Event(Event::Config(config)))
            }
            // The stamp of another version says nothing of the one that the reader holds.
            Some(_) => None,
            None => freshness.map(|freshness| Said::Stamp { freshness, serves }),
        }
    }
}
