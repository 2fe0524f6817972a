//! Read consistency: the requirements of a request, and the freshness stamp of a response.
//!
//! A read without requirements is always served. Otherwise the node checks first and takes its view
//! afterwards, so that the check holds for the served state. No check needs synchronized clocks.
//!
//! A stamp has two measures. `fresh_as_of` is the leader's wall clock and is only informational. `staleness`
//! is the monotonic time since the node last confirmed that it was up to date, and decides all checks.

use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use meridian_model::rollout::duration_text;
use meridian_model::{Digest, EnvironmentRef, KeyKind, Name, Release, Version};
use meridian_proto::config;
use meridian_proto::text::utc;
use meridian_replication::failpoint::planted;
use meridian_replication::reads::catalog::View;
use meridian_replication::{BarrierError, Replica};
use prometheus_client::encoding::EncodeLabelValue;
use prometheus_client::registry::Registry;
use tokio::time::{Instant, timeout_at};

use super::rare_header::rare_header;
use crate::config::Freshness;
use crate::millis;
use crate::observability::metrics::CounterBy;
use crate::observability::metrics::show;

/// The wait for a version or a round trip to the leader. Short, so that the client can try another node.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(500);

/// Allows for an election. Below the client library's 2 s per attempt, so that the client learns the reason.
const LINEARIZABLE_TIMEOUT: Duration = Duration::from_millis(1_500);

static MAX_STALENESS_MS: HeaderName = HeaderName::from_static("meridian-max-staleness-ms");
static AT_LEAST_VERSION: HeaderName = HeaderName::from_static("meridian-at-least-version");
static LINEARIZABLE_READ: HeaderName = HeaderName::from_static("meridian-linearizable");

/// The consistency requirements of a read. The default has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Consistency {
    /// The response includes everything committed longer ago than this.
    pub max_staleness: Option<Duration>,
    pub at_least_version: Version,
    /// The response includes everything committed before the request arrived.
    pub linearizable: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{header} is malformed: write {hint}")]
pub struct HeaderError {
    header: &'static HeaderName,
    hint: &'static str,
}

impl Consistency {
    pub fn from_headers(headers: &HeaderMap) -> Result<Self, HeaderError> {
        let number = |header: &'static HeaderName| {
            let parsed =
                rare_header(headers, header).map(|value| value.to_str().ok()?.trim().parse::<u64>().ok());
            let malformed = HeaderError { header, hint: "a whole number of 0 or more" };
            parsed.map(|number| number.ok_or(malformed)).transpose()
        };
        let linearizable = match rare_header(headers, &LINEARIZABLE_READ).map(|value| value.as_bytes()) {
            None | Some(b"false") => false,
            Some(b"true") => true,
            Some(_) => return Err(HeaderError { header: &LINEARIZABLE_READ, hint: "true or false" }),
        };
        Ok(Self {
            max_staleness: number(&MAX_STALENESS_MS)?.map(Duration::from_millis),
            at_least_version: number(&AT_LEAST_VERSION)?.unwrap_or(0),
            linearizable,
        })
    }

    /// Falls back to the metadata if the message has no requirements.
    pub fn from_message(message: Option<&config::Demand>, metadata: &HeaderMap) -> Result<Self, HeaderError> {
        let Some(message) = message else { return Self::from_headers(metadata) };
        Ok(Self {
            max_staleness: message.max_staleness_ms.map(Duration::from_millis),
            at_least_version: message.at_least_version,
            linearizable: message.linearizable,
        })
    }
}

/// The requirement that failed. The variant names are metric labels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub enum Kind {
    MaxStaleness,
    AtLeastVersion,
    Linearizable,
}

impl Kind {
    const ALL: [Self; 3] = [Self::MaxStaleness, Self::AtLeastVersion, Self::Linearizable];
}

/// A requirement that this node cannot meet. Another node may.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{reason}")]
pub struct ConsistencyError {
    pub reason: String,
    pub stamp: Stamp,
    /// The version that the node serves, or 0.
    pub version: Version,
}

impl ConsistencyError {
    /// The details of the refusal.
    pub fn stale(&self) -> config::Stale {
        config::Stale {
            freshness: Some(self.stamp.freshness()),
            version: self.version,
            reason: self.reason.clone(),
        }
    }
}

#[derive(Clone, Debug)]
pub struct ConsistencyChecker {
    replica: Arc<dyn Replica>,
    stamper: Stamper,
    metrics: Metrics,
}

#[derive(Clone, Debug)]
pub struct Metrics {
    refused: CounterBy<Kind>,
}

impl Metrics {
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self { refused: CounterBy::default() };
        show(&metrics.refused, Kind::ALL.map(|kind| [("kind", kind)]));
        registry.sub_registry_with_prefix("meridian_demand").register(
            "refused",
            "Reads refused because a consistency requirement was not met, by kind",
            metrics.refused.clone(),
        );
        metrics
    }
}

impl ConsistencyChecker {
    pub fn new(replica: Arc<dyn Replica>, stamper: Stamper, metrics: Metrics) -> Self {
        Self { replica, stamper, metrics }
    }

    /// On success, any view taken afterwards meets the requirements.
    pub async fn check(
        &self,
        consistency: &Consistency,
        at: &EnvironmentRef,
    ) -> Result<(), ConsistencyError> {
        self.check_for(consistency, at, KeyKind::Service, None).await
    }

    /// Like [`Self::check`], for the version that a client gets with a key of this kind, and from this region.
    pub(crate) async fn check_for(
        &self,
        consistency: &Consistency,
        at: &EnvironmentRef,
        kind: KeyKind,
        home: Option<&Name>,
    ) -> Result<(), ConsistencyError> {
        if consistency.at_least_version > 0 {
            self.at_least_version(consistency.at_least_version, at, kind, home).await?;
        }
        if consistency.linearizable && !planted("local-is-linearizable") {
            if let Err(why) = self.replica.barrier(LINEARIZABLE_TIMEOUT).await {
                return Err(self.refuse(
                    Kind::Linearizable,
                    at,
                    format!("a linearizable read failed: {why}"),
                ));
            }
        } else if let Some(limit) = consistency.max_staleness {
            self.max_staleness(limit, at).await?;
        }
        Ok(())
    }

    /// Waits briefly for everything committed before this call, because an unknown key or name may only mean
    /// that this node lags.
    pub async fn catch_up(&self) -> Result<(), BarrierError> {
        self.replica.barrier(CATCH_UP_TIMEOUT).await.map(drop)
    }

    /// Like [`Self::catch_up`], for an operator. A stale node fails at once, so that the command goes on to another.
    /// Any other waits long enough for a leader on the far side of the world.
    pub(crate) async fn catch_up_unless_stale(&self) -> Result<(), String> {
        let staleness = self.replica.staleness();
        // A node that has just started may only lack its first proof.
        if !self.stamper.0.freshness.is_current(staleness)
            && let Some(staleness) = staleness
        {
            return Err(format!("it may have missed the last {} s", staleness.as_secs()));
        }
        self.replica.barrier(LINEARIZABLE_TIMEOUT).await.map(drop).map_err(|why| why.to_string())
    }

    /// Checks the staleness, and asks the leader once if necessary. Returns the time until which the result
    /// holds.
    pub async fn max_staleness(
        &self,
        limit: Duration,
        at: &EnvironmentRef,
    ) -> Result<Instant, ConsistencyError> {
        let began = Instant::now();
        if let Some(left) = self.replica.staleness().and_then(|staleness| limit.checked_sub(staleness)) {
            return Ok(began + left);
        }
        let Err(why) = self.replica.barrier(CATCH_UP_TIMEOUT).await else { return Ok(began + limit) };
        let now = Instant::now();
        let known = match self.replica.staleness() {
            // Another proof has arrived during the wait.
            Some(staleness) if staleness <= limit => return Ok(now + limit.saturating_sub(staleness)),
            Some(staleness) => format!("this node may have missed the last {} ms", staleness.as_millis()),
            None => "this node has heard from no leader since it started".to_owned(),
        };
        Err(self.refuse(Kind::MaxStaleness, at, format!("{known}, and {why}")))
    }

    async fn at_least_version(
        &self,
        least: Version,
        at: &EnvironmentRef,
        kind: KeyKind,
        home: Option<&Name>,
    ) -> Result<(), ConsistencyError> {
        let deadline = Instant::now() + CATCH_UP_TIMEOUT;
        // Subscribes before reading, so that a publish in between is not lost.
        let mut changes = self.replica.catalog().subscribe(at, ());
        loop {
            let served = version(&self.replica.catalog().view(), at, kind, home);
            if served >= least {
                return Ok(());
            }
            if timeout_at(deadline, changes.changed()).await.is_err() {
                let outlook = self.outlook(least, at, home).unwrap_or_default();
                let reason = format!("this node serves version {served}, not {least} or newer{outlook}");
                return Err(ConsistencyError {
                    version: served,
                    ..self.refuse(Kind::AtLeastVersion, at, reason)
                });
            }
        }
    }

    /// Says when a running rollout brings this version here. An edge does not know the stages.
    fn outlook(&self, least: Version, at: &EnvironmentRef, home: Option<&Name>) -> Option<String> {
        let view = self.replica.catalog().view();
        let other_region = home.filter(|home| view.of_other_region(at, home).is_some());
        let region = other_region.unwrap_or(self.replica.catalog().region());
        let newest =
            view.directory.environment(at).filter(|it| it.staged.is_some() && it.head >= least)?.head;
        let when = match view.directory.running_rollout(at).filter(|running| !running.waits_for_operator()) {
            Some(running) => {
                duration_text(running.until_stage_s(running.policy.stage_of(region), view.directory.ticks()))
            }
            None => "a later stage of its rollout".to_owned(),
        };
        let whose = if other_region.is_some() { "the client's" } else { "this" };
        Some(format!(": {whose} region gets version {newest} in {when}"))
    }

    fn refuse(&self, kind: Kind, at: &EnvironmentRef, reason: String) -> ConsistencyError {
        self.metrics.refused.get_or_create(&[("kind", kind)]).inc();
        let (view, stamp) = self.stamper.look();
        ConsistencyError { reason, stamp, version: version(&view, at, KeyKind::Service, None) }
    }
}

fn version(view: &View, at: &EnvironmentRef, kind: KeyKind, home: Option<&Name>) -> Version {
    view.served_to(at, kind, home).map_or(0, |served| served.release.version)
}

const VERSION: HeaderName = HeaderName::from_static("meridian-version");
const DIGEST: HeaderName = HeaderName::from_static("meridian-digest");
const REVISION: HeaderName = HeaderName::from_static("meridian-revision");
const FRESH_AS_OF_MS: HeaderName = HeaderName::from_static("meridian-fresh-as-of-ms");
const STALENESS_MS: HeaderName = HeaderName::from_static("meridian-staleness-ms");
const REGION: HeaderName = HeaderName::from_static("meridian-region");
const NODE: HeaderName = HeaderName::from_static("meridian-node");
const DEGRADED: HeaderName = HeaderName::from_static("meridian-degraded");

/// Creates the freshness stamps of a node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Stamper(Arc<StamperInner>);

#[derive(Debug)]
struct StamperInner {
    replica: Arc<dyn Replica>,
    freshness: Freshness,
    region: HeaderValue,
}

/// The freshness of a response.
#[derive(Clone, Debug)]
pub struct Stamp {
    node: Arc<StamperInner>,
    revision: u64,
    fresh_as_of_ms: u64,
    /// `None` if the node has not heard from a leader since it started.
    pub staleness: Option<Duration>,
}

impl Stamper {
    pub fn new(replica: Arc<dyn Replica>, freshness: Freshness) -> Self {
        let region = HeaderValue::from_str(replica.catalog().region().as_str());
        let region = region.expect("a name has no character that a header forbids");
        Self(Arc::new(StamperInner { replica, freshness, region }))
    }

    pub fn freshness(&self) -> Freshness {
        self.0.freshness
    }

    /// The current view and its stamp. Reads the staleness first, because a later proof may not hold for an
    /// earlier view.
    pub fn look(&self) -> (Arc<View>, Stamp) {
        let staleness = self.0.replica.staleness();
        let view = self.0.replica.catalog().view();
        let (revision, fresh_as_of_ms) = (view.revision, view.fresh_as_of_ms());
        (view, Stamp { node: self.0.clone(), revision, fresh_as_of_ms, staleness })
    }
}

impl Stamp {
    pub fn is_current(&self) -> bool {
        self.node.freshness.is_current(self.staleness)
    }

    /// A readable ASCII explanation of why newer versions may be missing.
    pub fn degraded(&self) -> Option<String> {
        degraded(self.staleness, self.node.freshness.degraded_after, self.fresh_as_of_ms)
    }

    pub fn freshness(&self) -> config::Freshness {
        config::Freshness {
            revision: self.revision,
            fresh_as_of_ms: self.fresh_as_of_ms,
            region: self.node.replica.catalog().region().as_str().to_owned(),
            node: self.node.replica.node_id(),
            degraded: self.degraded().unwrap_or_default(),
            staleness_ms: self.staleness.map(millis),
        }
    }

    /// Like [`Self::write`], but only writes what differs from the stamp that the headers have.
    pub(crate) fn rewrite(&self, written: Option<StampValues>, headers: &mut HeaderMap) -> StampValues {
        let Self { revision, fresh_as_of_ms, .. } = *self;
        let is_degraded = !self.is_current();
        let values =
            StampValues { revision, fresh_as_of_ms, staleness_ms: self.staleness.map(millis), is_degraded };
        match written {
            Some(written) if written == values => {}
            // The text of a degraded stamp names its staleness too.
            Some(written)
                if !is_degraded
                    && values == (StampValues { staleness_ms: values.staleness_ms, ..written }) =>
            {
                self.write_staleness(headers);
            }
            Some(_) | None => self.write(None, headers),
        }
        values
    }

    /// Replaces an earlier stamp in these headers.
    pub fn write(&self, release: Option<&Release>, headers: &mut HeaderMap) {
        if let Some(release) = release {
            ReleaseId::from(release).write(headers);
        }
        headers.insert(REVISION, self.revision.into());
        headers.insert(FRESH_AS_OF_MS, self.fresh_as_of_ms.into());
        self.write_staleness(headers);
        headers.insert(REGION, self.node.region.clone());
        headers.insert(NODE, self.node.replica.node_id().into());
        match self.degraded().map(HeaderValue::try_from) {
            Some(Ok(degraded)) => headers.insert(DEGRADED, degraded),
            Some(Err(_)) | None => headers.remove(DEGRADED),
        };
    }

    fn write_staleness(&self, headers: &mut HeaderMap) {
        let Some(staleness) = self.staleness else {
            headers.remove(STALENESS_MS);
            return;
        };
        let mut staleness = HeaderValue::from(millis(staleness));
        // Keeps this ever-changing value out of the HPACK table, where it would evict useful entries.
        staleness.set_sensitive(true);
        headers.insert(STALENESS_MS, staleness);
    }
}

/// Two stamps of a node write the same headers if these are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StampValues {
    revision: u64,
    fresh_as_of_ms: u64,
    staleness_ms: Option<u64>,
    is_degraded: bool,
}

/// What the headers of a response say about its release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ReleaseId {
    version: Version,
    digest: Digest,
}

impl From<&Release> for ReleaseId {
    fn from(release: &Release) -> Self {
        Self { version: release.version, digest: release.digest }
    }
}

impl ReleaseId {
    pub(crate) fn write(&self, headers: &mut HeaderMap) {
        headers.insert(VERSION, self.version.into());
        if let Ok(digest) = HeaderValue::try_from(self.digest.to_hex()) {
            headers.insert(DIGEST, digest);
        }
    }
}

fn degraded(staleness: Option<Duration>, after: Duration, fresh_as_of_ms: u64) -> Option<String> {
    match staleness {
        None if fresh_as_of_ms > 0 => Some(format!(
            "has heard from no leader since it started, and holds what there was at {}: newer versions may be missing",
            utc(fresh_as_of_ms)
        )),
        None => Some("has heard from no leader since it started: newer versions may be missing".to_owned()),
        Some(staleness) if staleness > after => Some(format!(
            "has heard from no leader for {} s: newer versions may be missing",
            staleness.as_secs()
        )),
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests;
