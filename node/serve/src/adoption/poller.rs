//! What a node knows of the polls of one session or address. All times are milliseconds since the node's start.
//!
//! A session id proves that one process lives on. An address proves only that some process does.

use std::net::IpAddr;

use meridian_model::Version;
use meridian_proto::relay::LocalPoll;

use super::history::WINDOW_MS;
use super::record::{ClientRecord, Exposure};

/// A poller has ended after three of its intervals without a poll, and at least this time.
const MIN_SILENCE_MS: u64 = 60_000;

/// Within this time, each of the processes behind one address fetches a new version.
const FIRST_FETCHES_MS: u64 = 60_000;

/// One request of a poller.
#[derive(Clone, Copy)]
pub struct Poll {
    /// A hash of the session's id, or else of the address.
    pub session: u64,
    pub has_session_id: bool,
    pub holds: Holds,
    pub address: Option<IpAddr>,
    /// It has named another region than this node's as its own.
    pub is_cross_region: bool,
    /// The version that it is served.
    pub version: Version,
}

/// What a request says that its client has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Holds {
    Nothing,
    Outdated,
    Current,
}

impl Holds {
    pub fn of(names_version: bool, gets_document: bool) -> Self {
        match (names_version, gets_document) {
            (false, _) => Self::Nothing,
            (true, true) => Self::Outdated,
            (true, false) => Self::Current,
        }
    }
}

impl Poll {
    pub fn of_agent(local: &LocalPoll, address: Option<IpAddr>) -> Self {
        let LocalPoll { session, has_session_id, names_version, version } = *local;
        Self {
            session,
            has_session_id,
            holds: Holds::of(names_version, false),
            address,
            is_cross_region: false,
            version,
        }
    }

    fn record(&self, now: u64) -> ClientRecord {
        ClientRecord {
            began: now,
            address: self.address,
            is_cross_region: self.is_cross_region,
            ..ClientRecord::default()
        }
    }

    /// A script that fetches once sends the same.
    pub(super) fn is_single_fetch(&self) -> bool {
        !self.has_session_id && self.holds == Holds::Nothing
    }
}

/// Only its polls prove that it lives.
#[derive(Clone, Copy)]
pub(super) struct Poller {
    pub(super) record: ClientRecord,
    pub(super) heard: u64,
    /// 0: never.
    restarted: u64,
    /// The longest recent time between two polls.
    interval_ms: u32,
    pub(super) state: Polling,
    pub(super) has_session_id: bool,
    /// Some SDKs never name a version, so their downloads show no restart.
    has_named_version: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Polling {
    /// Nothing says yet that it will poll again.
    PolledOnce,
    Present,
    /// Kept for a while, to learn an interval above [`MIN_SILENCE_MS`].
    Ended,
}

impl Poller {
    pub(super) fn new(poll: &Poll, now: u64) -> Self {
        let has_named_version = poll.holds != Holds::Nothing;
        Self {
            record: poll.record(now),
            heard: now,
            restarted: 0,
            interval_ms: 0,
            state: if poll.has_session_id && has_named_version {
                Polling::Present
            } else {
                Polling::PolledOnce
            },
            has_session_id: poll.has_session_id,
            has_named_version,
        }
    }

    /// Records a further poll. Returns whether it shows the second restart within 10 minutes, because a deployment causes one.
    pub(super) fn hear(&mut self, poll: &Poll, now: u64) -> bool {
        let has_restarted = self.has_lost_its_version(poll, now);
        let is_repeated = has_restarted && self.restarted > 0 && now < self.restarted + WINDOW_MS;
        if has_restarted {
            // The pause before a restart is no interval, or a back-off that doubles would never look like an end.
            self.restarted = now;
        } else {
            let gap_ms = now.saturating_sub(self.heard).min(WINDOW_MS) as u32;
            self.interval_ms = gap_ms.max(self.interval_ms / 4 * 3);
        }
        self.heard = now;
        if self.state == Polling::Ended {
            self.record = ClientRecord { is_reconnect: true, ..poll.record(now) };
        }
        self.state = Polling::Present;
        self.has_named_version |= poll.holds != Holds::Nothing;
        is_repeated
    }

    /// A process that starts has no version, or the old copy on its disk.
    fn has_lost_its_version(&self, poll: &Poll, now: u64) -> bool {
        match poll.holds {
            Holds::Current => false,
            Holds::Nothing => self.has_named_version,
            Holds::Outdated => {
                self.record.sent == poll.version
                    && self.record.exposure.is_none_or(|exposure| now >= exposure.at + FIRST_FETCHES_MS)
            }
        }
    }

    /// The time at which it has ended, unless it polls again.
    pub(super) fn ends_at(&self) -> u64 {
        self.heard + MIN_SILENCE_MS.max(3 * u64::from(self.interval_ms))
    }

    /// A dead poller counts for another minute, so a new one must poll for as long before it counts. Otherwise five
    /// processes that die every 12 s would be 25 clients.
    pub(super) fn is_present_with(&self, exposure: Exposure, proof_ms: u64) -> bool {
        let has_lasted = self.heard >= exposure.at + proof_ms.min(MIN_SILENCE_MS);
        self.state == Polling::Present && (exposure.was_there || self.record.is_reconnect || has_lasted)
    }

    /// What an agent reports of the polls since `since_ms`.
    pub(super) fn describe(&self, session: u64, since_ms: u64) -> LocalPoll {
        LocalPoll {
            session,
            has_session_id: self.has_session_id,
            names_version: self.has_named_version && self.restarted <= since_ms,
            version: self.record.sent,
        }
    }
}
