//! The events of a run, and the mapping from client results to outcomes.

use std::collections::BTreeMap;

use meridian_client::proto::config::Release;
use meridian_client::{Config, Error};
use serde::{Deserialize, Serialize};

use super::{
    Application, ApplicationExit, Background, Comeback, Connections, Look, Observation, Sdk, Step, Stop,
    StopWait, Tally,
};
use crate::document::{self, Digest};

/// The time allowed after a total outage for nodes to start and elect a leader, and for clients to reconnect.
pub(crate) const MAX_RECOVERY_US: u64 = 15_000_000;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    /// The first line, and no other.
    Run(Box<Run>),
    Read(Read),
    Publish(Publish),
    Delivery(Delivery),
    WatchLink(WatchLink),
    Attempts(Attempts),
    Fault(Fault),
    Held(Held),
    Breakdown(Breakdown),
    Application(Application),
    Observation(Observation),
    StopWait(StopWait),
    Tally(Tally),
    ApplicationExit(ApplicationExit),
    Sdk(Sdk),
    Look(Look),
    Step(Step),
    Stop(Stop),
    Comeback(Comeback),
    Connections(Connections),
    Background(Background),
    Elections(Elections),
    NoMajority(NoMajority),
    StatusCheck(StatusCheck),
    /// The last line.
    End(End),
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Run {
    pub scenario: String,
    pub seed: u64,
    /// The daemon's version and the commit of the checkout.
    pub build: String,
    /// Unix milliseconds.
    pub started_ms: u64,
    /// The planned duration.
    pub duration_us: u64,
    /// Events refer to regions by index.
    pub regions: Vec<String>,
    pub requires: Requirements,
}

/// The conditions for a pass.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Requirements {
    /// The minimum number of proved faults, by class.
    #[serde(default)]
    pub faults: BTreeMap<String, u32>,
    /// Plain reads.
    #[serde(default)]
    pub data: PlaneRequirements,
    #[serde(default)]
    pub linearizable: PlaneRequirements,
    /// Publishes.
    #[serde(default)]
    pub control: PlaneRequirements,
    /// Bounds the staleness of every read, even in a lagging region. Omit it if such a region may keep
    /// serving.
    #[serde(default)]
    pub max_staleness_ms: Option<u64>,
    /// Bounds the time from an acknowledgement to each connected watch outside of lagging regions.
    #[serde(default)]
    pub visible_within_ms: Option<u64>,
    /// Bounds the time that a watch is disconnected.
    #[serde(default)]
    pub watch_gap_ms: Option<u64>,
    /// With fewer deliveries, the run is inconclusive.
    #[serde(default)]
    pub min_deliveries: u64,
    /// The longest time without an acknowledged publish around a fault, by its class.
    #[serde(default)]
    pub write_gap: BTreeMap<String, Bounds>,
    /// The most elections during a fault, by its class.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub elections: BTreeMap<String, u64>,
    /// Holds the pipeline's stops to the promise. With fewer of them at any SDK, the run is inconclusive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_pipeline_stops: Option<usize>,
    /// Bounds the time without an acknowledged publish while a majority is sound. After it, `status --check` must fail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change_within_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Bounds {
    #[serde(default)]
    pub p50_ms: Option<f64>,
    #[serde(default)]
    pub p99_ms: Option<f64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PlaneRequirements {
    /// With fewer requests, the run is inconclusive.
    #[serde(default)]
    pub min_requests: u64,
    /// The share of good requests to prove with 95 % confidence, e.g. 0.9999. `None` only reports it.
    #[serde(default)]
    pub availability: Option<f64>,
}

/// One read, over all attempts of the client.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Read {
    pub client: u32,
    pub region: u16,
    pub environment: u32,
    pub demand: Demand,
    /// The scheduled time.
    pub intended_us: u64,
    pub sent_us: u64,
    pub ended_us: u64,
    pub outcome: ReadOutcome,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Demand {
    #[default]
    Any,
    /// The response holds every commit that is older than this.
    MaxStalenessMs(u64),
    /// The response holds every commit from before the read was sent.
    Linearizable,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReadOutcome {
    Good {
        version: u64,
        /// SHA-256 of the received document.
        #[serde(with = "hex::serde")]
        digest: Digest,
        node: u64,
        /// As reported by the node; `None` if it does not know.
        staleness_ms: Option<u64>,
    },
    /// An expected refusal, which does not count against availability.
    Refused { reason: String },
    /// Any other error, including an unexpected refusal.
    Failed { reason: String },
}

/// One publish, over all attempts under its request id.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Publish {
    pub client: u32,
    pub environment: u32,
    /// Compare-and-set: the version it had to follow.
    pub expect_version: Option<u64>,
    /// SHA-256 of the document. No two publishes of a run share it, so it names the publish.
    #[serde(with = "hex::serde")]
    pub digest: Digest,
    /// The scheduled time.
    pub intended_us: u64,
    /// The time of the first attempt.
    pub sent_us: u64,
    pub ended_us: u64,
    pub outcome: PublishOutcome,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PublishOutcome {
    Acknowledged {
        version: u64,
        /// As reported in the response.
        #[serde(with = "hex::serde")]
        digest: Digest,
    },
    /// The compare-and-set lost, which does not count against availability.
    Refused { reason: String },
    /// Certainly not applied.
    Failed { reason: String },
    /// Possibly applied, now or later.
    Unknown { reason: String },
}

/// A config that a watch received.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Delivery {
    pub client: u32,
    pub region: u16,
    pub environment: u32,
    pub version: u64,
    /// SHA-256 of the received document.
    #[serde(with = "hex::serde")]
    pub digest: Digest,
    pub at_us: u64,
}

/// A watch was accepted by a node, or lost it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WatchLink {
    pub client: u32,
    pub region: u16,
    pub environment: u32,
    pub connected: bool,
    pub at_us: u64,
}

/// Cumulative counters of a region's readers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempts {
    pub region: u16,
    pub at_us: u64,
    pub reads: u64,
    /// Requests sent, including hedges and retries.
    pub attempts: u64,
    pub answered: u64,
}

/// One fault, from its installation to its end.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Fault {
    /// For example `region-loss`.
    pub class: String,
    /// A description for the report.
    pub target: String,
    /// The class of the enclosing fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub amid: Option<String>,
    /// Regions that may lag during the fault.
    #[serde(default)]
    pub regions: Vec<u16>,
    /// All nodes were down.
    #[serde(default)]
    pub is_outage: bool,
    /// Whether the run is inconclusive if this fault is not proved.
    pub required: bool,
    /// `None` if the fault was skipped, as is `heal`.
    pub install: Option<Change>,
    pub heal: Option<Change>,
    pub outcome: FaultOutcome,
}

/// The interval within which a change took effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    pub dispatched_us: u64,
    pub acknowledged_us: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FaultOutcome {
    Installed {
        /// For example `312 packets dropped`.
        proof: String,
    },
    Skipped {
        why: String,
    },
    /// The fault was tried, but not proved.
    Indeterminate {
        why: String,
    },
}

/// The rise of the term during a fault, after the nodes that it spares have agreed on a leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Elections {
    pub class: String,
    pub from_us: u64,
    pub until_us: u64,
    pub count: u64,
}

/// The time of a fault that may leave no majority sound, with its healing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NoMajority {
    pub from_us: u64,
    pub until_us: u64,
}

/// One run of `meridian status --check`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StatusCheck {
    pub from_us: u64,
    pub until_us: u64,
    pub has_passed: bool,
}

/// One node's releases of one environment at the end. Empty if the node does not know the environment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Held {
    pub node: String,
    pub environment: u32,
    pub releases: Vec<HeldRelease>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldRelease {
    pub version: u64,
    #[serde(with = "hex::serde")]
    pub digest: Digest,
}

/// A node did not start, crashed or did not recover, which ends the run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Breakdown {
    pub at_us: u64,
    /// Includes the end of the node's log.
    pub why: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct End {
    pub at_us: u64,
    /// Events lost because the queue was full.
    pub dropped: u64,
}

impl Fault {
    /// Returns the name in reports, which separate nested faults and total outages from their class.
    pub fn kind(&self) -> String {
        match &self.amid {
            Some(amid) => format!("{} amid {amid}", self.class),
            None if self.is_outage => format!("{} of all", self.class),
            None => self.class.clone(),
        }
    }

    /// Returns the excused interval of a total outage. A slow recovery does not extend it.
    pub fn outage_us(&self) -> Option<(u64, u64)> {
        if !self.is_outage {
            return None;
        }
        let (install, heal) = (self.install?, self.heal?);
        Some((install.dispatched_us, heal.acknowledged_us.min(heal.dispatched_us + MAX_RECOVERY_US)))
    }
}

impl ReadOutcome {
    /// Treats every error as a failure.
    pub fn of(answer: Result<&Config, &Error>) -> Self {
        match answer {
            Ok(config) => Self::Good {
                version: config.release.version,
                digest: document::digest(&config.document),
                node: config.freshness.node,
                staleness_ms: config.freshness.staleness_ms,
            },
            Err(error) => Self::Failed { reason: error.to_string() },
        }
    }
}

impl PublishOutcome {
    /// Treats only a lost compare-and-set as an expected refusal.
    pub fn of(answer: Result<&Release, &Error>) -> Self {
        let error = match answer {
            Ok(release) => {
                // The checks report an unreadable digest as a mismatch.
                let digest = document::parse_digest(&release.digest).unwrap_or_default();
                return Self::Acknowledged { version: release.version, digest };
            }
            Err(error) => error,
        };
        let reported = error.to_string();
        match error {
            Error::Refused { reason, .. } if reason == "version-conflict" => {
                Self::Refused { reason: reason.clone() }
            }
            Error::Unknown { .. }
            | Error::MaybeDone { .. }
            | Error::Malformed { .. }
            | Error::CutShort { .. } => Self::Unknown { reason: reported },
            Error::Refused { .. }
            | Error::NotFound { .. }
            | Error::Invalid { .. }
            | Error::Unauthenticated { .. }
            | Error::PermissionDenied { .. }
            | Error::Busy { .. }
            | Error::Handshake { .. }
            | Error::Unavailable { .. }
            | Error::Stale { .. }
            | Error::Options(_)
            | Error::Tls(_) => Self::Failed { reason: reported },
        }
    }
}

macro_rules! into_event {
    ($($kind:ident),*) => {
        $(impl From<$kind> for Event {
            fn from(event: $kind) -> Self {
                Self::$kind(event)
            }
        })*
    };
}
into_event!(Read, Publish, Delivery, WatchLink, Attempts, Fault, Held, Breakdown);
into_event!(Application, Observation, StopWait, Tally, ApplicationExit);
into_event!(Sdk, Look, Step, Stop, Comeback, Connections, Background, Elections, NoMajority, StatusCheck);
