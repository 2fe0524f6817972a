//! What a node knows of any client, of a stream, and of an agent.
//!
//! All times are milliseconds since the node's start.

use std::net::IpAddr;

use meridian_model::Version;
use meridian_proto::relay::LaggingClient;

use super::registry::Visit;

/// A client that ends within this time of getting a version has failed. A confirmation may be as late.
pub const SUDDEN_MS: u64 = 15_000;

/// A client that has never reported, and is this late outside a rollout, is taken for one that does not report.
const FIRST_REPORT_MS: u64 = 3_000;

/// An agent that has clients names them within this time.
const FIRST_AGENT_REPORT_MS: u64 = 7_000;

/// An agent's pollers stand for it for this long after a poll.
const AGENT_POLL_MS: u64 = 60_000;

/// Fits into the reason of a revert, beside key and region.
pub(super) const MAX_REASON_BYTES: usize = 128;

/// Stands for the version of a client that is *ahead*: it holds a release above all that this node knows, so it ignores
/// the served one. That release may be of another history, so the client lacks every version until the node has caught up.
/// It also stands for the version of an SDK that cannot read the served format.
pub const UNKNOWN_VERSION: Version = 0;

pub(super) const IGNORES_SERVED: &str =
    "it reads another format, or holds a higher version that its node does not know";

pub(super) const AHEAD: &str =
    "it holds a higher version that its node does not know, as after a recovery or a restore";

/// What a client is served.
#[derive(Clone, Copy, Debug, Default)]
pub struct Delivery {
    pub version: Version,
    /// The running rollout that brings this version, if that changes the client's payload.
    pub rollout: Option<Version>,
    /// The version that this rollout replaces.
    pub from: Version,
}

#[derive(Clone, Copy, Default)]
pub(super) struct ClientRecord {
    pub(super) began: u64,
    /// The newest version that it was sent, or did not need. 0 before the first message.
    pub(super) sent: Version,
    pub(super) exposure: Option<Exposure>,
    pub(super) address: Option<IpAddr>,
    /// It was connected before, so its end does not show a process that has just started.
    pub(super) is_reconnect: bool,
    /// It runs in another region, so the stage of this region does not wait for it to get a version.
    pub(super) is_cross_region: bool,
}

/// The first time that a client got a version of a rollout. A switch does not change it.
#[derive(Clone, Copy)]
pub(super) struct Exposure {
    pub(super) rollout: Version,
    pub(super) at: u64,
    /// It had the old version before.
    pub(super) was_there: bool,
}

impl ClientRecord {
    pub(super) fn receive(&mut self, delivery: Delivery, now: u64) {
        if let Some(rollout) = delivery.rollout
            && self.exposure_to(rollout).is_none()
        {
            self.exposure = Some(Exposure { rollout, at: now, was_there: self.sent > 0 });
        }
        self.sent = delivery.version;
    }

    /// Whether the stage of this region waits for it to get this version.
    pub(super) fn is_awaited(&self, version: Version) -> bool {
        self.sent < version && !self.is_cross_region
    }

    pub(super) fn exposure_to(&self, rollout: Version) -> Option<Exposure> {
        self.exposure.filter(|exposure| exposure.rollout == rollout)
    }
}

/// What a node knows about a client and a version.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    Lacks,
    /// The client does not report.
    Sent,
    Reported,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Reporting {
    #[default]
    Never,
    /// It has an id, and may report only in rollouts, or not at all.
    Unproven,
    /// It has promised reports, or has sent one.
    Always,
}

impl Reporting {
    pub(super) fn of(client_id: u64, is_sure: bool) -> Self {
        match (client_id, is_sure) {
            (0, _) => Self::Never,
            (_, false) => Self::Unproven,
            (_, true) => Self::Always,
        }
    }
}

#[derive(Clone, Copy)]
pub(super) enum Origin {
    /// The name is 0 if the client has none.
    Direct { name: u64 },
    /// With the agent's serial number.
    Agent(u64),
}

impl Default for Origin {
    fn default() -> Self {
        Self::Direct { name: 0 }
    }
}

#[derive(Clone, Default)]
pub(super) struct Stream {
    pub(super) record: ClientRecord,
    pub(super) origin: Origin,
    pub(super) reporting: Reporting,
    report_within_ms: u32,
    /// The version of its document, if known. Lower than `sent` if its payload has stayed the same.
    pub(super) document: Version,
    /// What it had before that document.
    had: Version,
    pub(super) sent_at: u64,
    pub(super) owes_report: bool,
    pub(super) rejected: Option<Box<str>>,
    /// Why it cannot confirm the version, such as a full disk.
    pub(super) obstacle: Option<Box<str>>,
    /// It rejects the old version too, so its rejection says nothing about the new one.
    pub(super) rejects_old_too: bool,
    /// Its last rejection has said so itself. The next one is then taken at its word.
    judges_old: bool,
    /// Its newest document is still on its way.
    pub(super) is_unread: bool,
    /// Whether a rollout brought its document.
    pub(super) is_from_rollout: bool,
}

/// What a client says about a version.
#[derive(Clone, Copy)]
pub enum Report<'a> {
    Applied(Version),
    /// Like `Applied`, and it ends a rejection. A plain confirmation does not, because reports can overtake each other.
    Recovered(Version),
    Rejected {
        version: Version,
        reason: &'a str,
        old_too: bool,
    },
    Obstacle(&'a str),
}

impl Stream {
    pub(super) fn new(record: ClientRecord, origin: Origin, reporting: Reporting) -> Self {
        Self { record, origin, reporting, ..Self::default() }
    }

    pub(super) fn visit(&self) -> Visit {
        let name = match self.origin {
            Origin::Direct { name } => name,
            Origin::Agent(_) => 0,
        };
        Visit { name, address: self.record.address, began: self.record.began }
    }

    /// The one meaning of "has": a client that reports has a version when it has reported it.
    pub(super) fn standing(&self, version: Version, now: u64) -> Standing {
        let has = if self.is_mute(now) && !self.is_unread { self.record.sent } else { self.has_read() };
        match self.reporting {
            _ if has < version => Standing::Lacks,
            Reporting::Always => Standing::Reported,
            Reporting::Never | Reporting::Unproven => Standing::Sent,
        }
    }

    /// See [`UNKNOWN_VERSION`]. A stream before its first message has that version too.
    pub(super) fn ignores_served(&self) -> bool {
        self.record.sent == UNKNOWN_VERSION && self.sent_at > 0
    }

    /// Whether the node has stopped waiting for its first report.
    pub(super) fn is_mute(&self, now: u64) -> bool {
        self.reporting == Reporting::Unproven && !self.is_from_rollout && self.is_late(FIRST_REPORT_MS, now)
    }

    pub(super) fn has(&self) -> Version {
        if self.owes_report || self.rejected.is_some() { self.had } else { self.record.sent }
    }

    /// Like [`Self::has`], without a document that a hung client has not read.
    pub(super) fn has_read(&self) -> Version {
        if self.is_unread { self.had } else { self.has() }
    }

    /// Records a message, and returns its `report_within_ms`.
    pub(super) fn send(&mut self, delivery: Delivery, has_document: bool, within_ms: u32, now: u64) -> u32 {
        if delivery.rollout.is_none_or(|rollout| self.record.exposure_to(rollout).is_none()) {
            // A document that a rollout brought and took away again is not the old version.
            self.rejects_old_too =
                self.rejected.is_some() && (!self.is_from_rollout || self.document == delivery.from);
        }
        self.had = self.has();
        self.record.receive(delivery, now);
        self.is_from_rollout = delivery.rollout.is_some();
        self.document = if has_document { delivery.version } else { 0 };
        self.sent_at = now;
        self.owes_report = self.reporting != Reporting::Never;
        self.report_within_ms = if self.owes_report { within_ms } else { 0 };
        self.rejected = None;
        self.obstacle = None;
        self.report_within_ms
    }

    pub(super) fn report(&mut self, report: Report<'_>) {
        let shortened = |reason: &str| Box::from(&reason[..reason.floor_char_boundary(MAX_REASON_BYTES)]);
        self.reporting = Reporting::Always;
        match report {
            Report::Obstacle(reason) => self.obstacle = self.owes_report.then(|| shortened(reason)),
            Report::Applied(version) | Report::Recovered(version) if version < self.document => {
                self.had = self.had.max(version)
            }
            Report::Rejected { version, .. } if version < self.document => {}
            // A client may bring a newer version from another region.
            Report::Rejected { version, reason, old_too } if version <= self.record.sent => {
                self.owes_report = false;
                self.obstacle = None;
                self.document = version;
                self.rejected = Some(shortened(reason));
                self.rejects_old_too = old_too || self.rejects_old_too && !self.judges_old;
                self.judges_old = old_too;
            }
            Report::Recovered(_) if self.rejected.is_some() => {
                self.rejected = None;
                self.rejects_old_too = false;
            }
            Report::Applied(_) | Report::Recovered(_) | Report::Rejected { .. } => {
                self.owes_report = false;
                self.obstacle = None;
            }
        }
    }

    /// Its rejection of this version. A version that leaves its payload as it is cannot be the cause of one.
    pub(super) fn rejection(&self, version: Version) -> Option<&str> {
        if self.document >= version { self.rejected.as_deref() } else { None }
    }

    /// A sick client counts only once it has accepted the version.
    pub(super) fn is_left_out(&self) -> bool {
        self.rejects_old_too && (self.rejected.is_some() || self.owes_report)
    }

    /// Whether a rollout has waited too long for its report.
    pub(super) fn is_overdue(&self, now: u64) -> bool {
        self.is_from_rollout && self.is_late(SUDDEN_MS, now)
    }

    fn is_late(&self, by_ms: u64, now: u64) -> bool {
        self.owes_report && now >= self.sent_at + u64::from(self.report_within_ms) + by_ms
    }
}

#[derive(Clone, Copy)]
pub(super) struct AgentRecord {
    pub(super) visit: Visit,
    pub(super) sent: Version,
    /// Its last report, and the last one with a poll.
    pub(super) heard_at: Option<u64>,
    pub(super) polled_at: Option<u64>,
    /// `None` if it has not told.
    pub(super) serves: Option<Version>,
    /// Those that this node counts.
    pub(super) streams: u32,
    pub(super) has_unlisted: bool,
    pub(super) has_unlisted_laggard: bool,
    /// See [`UNKNOWN_VERSION`].
    pub(super) is_ahead: bool,
}

impl AgentRecord {
    pub(super) fn new(visit: Visit) -> Self {
        Self {
            visit,
            sent: 0,
            heard_at: None,
            polled_at: None,
            serves: None,
            streams: 0,
            has_unlisted: false,
            has_unlisted_laggard: false,
            is_ahead: false,
        }
    }

    /// An agent counts as one client for the applications that this node does not see. `None` if it sees them.
    pub(super) fn standing(&self, version: Version, now: u64) -> Option<Standing> {
        let is_unknown = self.heard_at.is_none() && now < self.visit.began + FIRST_AGENT_REPORT_MS;
        let has_clients = self.streams > 0 || self.polled_at.is_some_and(|at| now < at + AGENT_POLL_MS);
        if is_unknown || self.is_ahead || self.has_unlisted_laggard {
            Some(Standing::Lacks)
        } else if has_clients && !self.has_unlisted {
            None
        } else if self.serves.unwrap_or(self.sent) < version {
            Some(Standing::Lacks)
        } else if self.serves.is_none() || self.has_unlisted {
            Some(Standing::Sent)
        } else {
            Some(Standing::Reported)
        }
    }

    pub(super) fn laggard(&self) -> LaggingClient {
        let (has, obstacle) = if self.is_ahead {
            (self.serves.unwrap_or(0), AHEAD)
        } else if self.has_unlisted_laggard {
            (0, "it is a client of the agent at this address, and is missing or late")
        } else {
            (self.serves.unwrap_or(0), "it is an agent, and has not reported it")
        };
        LaggingClient { has, obstacle: obstacle.to_owned(), ..LaggingClient::default() }
    }
}
