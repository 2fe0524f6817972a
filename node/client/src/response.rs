//! Responses whose required fields are present.

use std::pin::Pin;

use bytes::Bytes;
use meridian_proto::admin::get_outcome_response::State;
use meridian_proto::admin::{Finding, GetOutcomeResponse, GetReleaseResponse, PublishResponse};
use meridian_proto::config::{Freshness, GetConfigResponse, Release, WatchConfigUpdate};

use crate::Error;

/// A call in flight. It is boxed because each crate that awaits an `async fn` compiles it again.
pub type Answer<'a, T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send + 'a>>;

/// A config as a node serves it now.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// The release's metadata.
    pub release: Release,
    /// The freshness of the responding node; zeros if it reported none.
    pub freshness: Freshness,
    /// The bytes as published.
    pub document: Bytes,
}

/// The result of a fetch.
#[derive(Clone, Debug, PartialEq)]
pub enum Fetched {
    /// A newer config than the caller holds.
    Config(Config),
    /// The caller's version is the newest this node may serve.
    NotModified(Freshness),
}

/// A release out of the history.
#[derive(Clone, Debug, PartialEq)]
pub struct StoredRelease {
    /// The release's metadata.
    pub release: Release,
    /// The bytes as published.
    pub document: Bytes,
}

/// The result of a publish or its dry run.
#[derive(Clone, Debug, PartialEq)]
pub struct Published {
    /// The release. Its time is 0 after a dry run.
    pub release: Release,
    /// Findings that did not block the publish.
    pub warnings: Vec<Finding>,
    /// A node whose revision is at least this serves the release.
    pub revision: u64,
}

impl Published {
    /// The rule of the warning that the document was served already. The release is then the existing one.
    pub const UNCHANGED: &str = "change/none";
    /// The rule of the warning that the version goes stage by stage. Its message has the times.
    pub const SCHEDULE: &str = "rollout/schedule";
}

/// The outcome of a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The log has no decision. An attempt that is still in flight may yet commit.
    Undecided {
        /// The lookup covers the log up to this revision.
        revision: u64,
    },
    /// The change is committed.
    Done {
        /// The version that a publish or rollback created; 0 for other changes.
        version: u64,
        /// When, in Unix milliseconds by the leader's clock.
        time_ms: u64,
    },
    /// The cluster refused the change.
    Refused {
        /// Stable name, e.g. `version-conflict`.
        reason: String,
        /// Human-readable description.
        message: String,
    },
    /// The request is settled: the change was not made and never will be.
    Abandoned,
}

impl TryFrom<GetOutcomeResponse> for Outcome {
    type Error = Error;

    fn try_from(response: GetOutcomeResponse) -> Result<Self, Error> {
        Ok(match response.state() {
            State::Undecided => Self::Undecided { revision: response.revision },
            State::Done => Self::Done { version: response.version, time_ms: response.time_ms },
            State::Refused => Self::Refused { reason: response.reason, message: response.message },
            State::Abandoned => Self::Abandoned,
            State::Unspecified => return Err(Error::Malformed { missing: "State" }),
        })
    }
}

impl TryFrom<GetConfigResponse> for Fetched {
    type Error = Error;

    fn try_from(response: GetConfigResponse) -> Result<Self, Error> {
        let freshness = response.freshness.unwrap_or_default();
        if response.not_modified {
            return Ok(Self::NotModified(freshness));
        }
        Ok(Self::Config(Config {
            release: required(response.release)?,
            freshness,
            document: response.document,
        }))
    }
}

impl Config {
    /// Whether `release` takes the place of this config. A key with other targets gets another document of the same version.
    pub(crate) fn yields_to(&self, release: &Release) -> bool {
        release.version > self.release.version
            || release.version == self.release.version && release.digest != self.release.digest
    }

    /// Extracts the config from a stream message; `None` for a "not modified" message.
    pub(crate) fn pushed(message: WatchConfigUpdate) -> Option<Self> {
        if message.not_modified {
            return None;
        }
        let release = message.release?;
        Some(Self { release, freshness: message.freshness.unwrap_or_default(), document: message.document })
    }
}

impl TryFrom<GetReleaseResponse> for StoredRelease {
    type Error = Error;

    fn try_from(response: GetReleaseResponse) -> Result<Self, Error> {
        Ok(Self { release: required(response.release)?, document: response.document })
    }
}

impl TryFrom<PublishResponse> for Published {
    type Error = Error;

    fn try_from(response: PublishResponse) -> Result<Self, Error> {
        let release = required(response.release)?;
        Ok(Self { release, warnings: response.warnings, revision: response.revision })
    }
}

/// Fails with [`Error::Malformed`] if a field is missing.
pub(crate) fn required<T>(part: Option<T>) -> Result<T, Error> {
    part.ok_or(Error::Malformed { missing: std::any::type_name::<T>().rsplit("::").next().unwrap_or("part") })
}
