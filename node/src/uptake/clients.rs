//! The version that the client of each config stream has.
//!
//! A client has a version once it was sent, or, if the node asked for a report, once that report came. A push
//! locks only the record of its own stream.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::http::HeaderMap;
use meridian_model::{EnvironmentRef, Version};
use meridian_proto::config::ReportConfigRequest;
use meridian_proto::formats::{CLIENT_ID_METADATA, RECONNECT_METADATA};
use meridian_proto::relay::{LaggingClient, VersionUptake};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::churn::{Churn, EARLY, Opened};
use crate::auth::Holder;
use crate::millis;

/// The clients of an environment that are asked for reports. Further ones count when a version is sent.
const MAX_REPORTERS: u32 = 1_000;

/// Spreads the reports of [`MAX_REPORTERS`] over ten seconds.
const REPORT_SPACING_MS: u32 = 10;

/// A client whose report is this late has hung, and stays a laggard when its connection is given up.
const OVERDUE: Duration = Duration::from_secs(5);

/// Bounds the hung or rejecting clients of an environment that count without a stream.
const MAX_DEPARTED: usize = 100;
const DEPARTED_LIFETIME: Duration = Duration::from_secs(600);

/// The laggards that a node names for one version.
const MAX_LAGGARDS: usize = 5;

/// Fits into the reason of a revert, beside key and region.
const MAX_REASON_BYTES: usize = 128;

const EXPIRY_INTERVAL: Duration = Duration::from_secs(60);

/// How a client that reports introduces itself. Other clients have the id 0.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ClientId {
    pub(super) id: u64,
    pub(super) is_reconnect: bool,
}

impl ClientId {
    pub(crate) fn from_headers(headers: &HeaderMap) -> Self {
        let id = headers.get(CLIENT_ID_METADATA).and_then(|id| id.to_str().ok()?.parse().ok());
        let is_reconnect = headers.get(RECONNECT_METADATA).is_some_and(|value| value == "true");
        Self { id: id.unwrap_or(0), is_reconnect }
    }
}

#[derive(Default)]
pub(crate) struct Clients(Mutex<State>);

#[derive(Default)]
struct State {
    /// Bounded by the environments of the cluster.
    environments: BTreeMap<EnvironmentRef, Environment>,
    /// The number of environments with an open stream.
    active: usize,
    churn: Churn,
    serial: u64,
    expired_at: Option<Instant>,
}

#[derive(Default)]
struct Environment {
    /// By client id and serial number.
    streams: BTreeMap<(u64, u64), Arc<Mutex<Client>>>,
    reporters: u32,
    departed: VecDeque<(Instant, u64, Client)>,
    /// The last end of a stream with an SDK key. An operator's short look does not make a stage wait for streams.
    ended_at: Option<Instant>,
    /// The newest version that an ended stream got.
    ended_with: Version,
}

#[derive(Clone, Default)]
struct Client {
    address: Option<IpAddr>,
    key: u64,
    is_reporter: bool,
    /// The newest served version whose content it was sent.
    sent: Version,
    /// The version of its document, if known. Lower than `sent` if its payload has stayed the same.
    document: Version,
    /// What it had before that document.
    before: Version,
    asked_at: Option<Instant>,
    rejected: Option<Box<str>>,
}

impl Client {
    fn has(&self) -> Version {
        if self.asked_at.is_some() || self.rejected.is_some() { self.before } else { self.sent }
    }
}

impl Clients {
    /// Registers a stream that begins while this version is served.
    pub(crate) fn open(
        self: &Arc<Self>,
        at: &EnvironmentRef,
        holder: Holder,
        address: Option<IpAddr>,
        ClientId { id, is_reconnect }: ClientId,
        version: Version,
    ) -> TrackedStream {
        let key = key_of(holder);
        let is_reconnect = (id != 0).then_some(is_reconnect);
        let opened =
            Opened { environment: at.clone(), key, version, at: Instant::now(), address, is_reconnect };
        // An operator's short look is not a crash.
        let is_judged = matches!(holder, Holder::Key(_));
        let state = &mut *self.state();
        if is_judged {
            state.churn.opened(&opened);
        }
        let environment = state.environments.entry(at.clone()).or_default();
        let is_reporter = id != 0 && environment.reporters < MAX_REPORTERS;
        environment.reporters += u32::from(is_reporter);
        environment.departed.retain(|(_, departed, _)| *departed != id);
        state.active += usize::from(environment.streams.is_empty());
        state.serial += 1;
        let client = Arc::new(Mutex::new(Client { address, key, is_reporter, ..Client::default() }));
        let place = (id, state.serial);
        environment.streams.insert(place, client.clone());
        let report_within_ms = if is_reporter { environment.reporters * REPORT_SPACING_MS } else { 0 };
        TrackedStream {
            clients: self.clone(),
            client,
            place,
            opened,
            report_within_ms,
            is_judged,
            is_ended_by_node: false,
        }
    }

    /// Applies a report to the client's newest stream.
    pub(crate) fn report(&self, at: &EnvironmentRef, holder: Holder, report: &ReportConfigRequest) {
        let (state, id) = (self.0.lock(), report.client_id);
        let newest =
            state.environments.get(at).and_then(|it| it.streams.range((id, 0)..=(id, u64::MAX)).next_back());
        let Some(mut client) = newest.map(|(_, client)| client.lock()) else { return };
        if id == 0 || client.key != key_of(holder) || report.version < client.document {
            return;
        }
        client.asked_at = None;
        // A client may bring a newer version from another region.
        if let Some(reason) = report.rejected.as_ref().filter(|_| report.version <= client.sent) {
            client.document = report.version;
            client.rejected = Some(reason[..reason.floor_char_boundary(MAX_REASON_BYTES)].into());
        }
    }

    pub(super) fn open_streams(&self) -> u64 {
        self.0.lock().environments.values().map(|environment| environment.streams.len() as u64).sum()
    }

    pub(super) fn count(&self, at: &EnvironmentRef, version: Version) -> VersionUptake {
        let state = self.state();
        let Some(environment) = state.environments.get(at) else { return VersionUptake::default() };
        let mut sum = VersionUptake {
            delivered: environment.ended_with >= version,
            idle_ms: environment.ended_at.map(|at| millis(at.elapsed())),
            streams: state.churn.counts(at),
            ..VersionUptake::default()
        };
        for (_, id, client) in environment.departed.iter().filter(|(.., client)| client.sent == version) {
            add(&mut sum, *id, client, version, true);
        }
        for ((id, _), client) in &environment.streams {
            sum.idle_ms = Some(0);
            add(&mut sum, *id, &client.lock(), version, false);
        }
        sum
    }

    /// Locks the state and brings it up to the present.
    fn state(&self) -> MutexGuard<'_, State> {
        let mut guard = self.0.lock();
        let state = &mut *guard;
        state.churn.settle(state.active);
        if state.expired_at.is_none_or(|at| at.elapsed() >= EXPIRY_INTERVAL) {
            state.expired_at = Some(Instant::now());
            state.churn.expire();
            for environment in state.environments.values_mut() {
                environment.departed.retain(|(at, ..)| at.elapsed() < DEPARTED_LIFETIME);
            }
        }
        guard
    }
}

fn key_of(holder: Holder) -> u64 {
    u64::from_be_bytes(holder.hash().id().0)
}

fn add(sum: &mut VersionUptake, id: u64, client: &Client, version: Version, disconnected: bool) {
    // A version that leaves a client's payload as it is cannot be the cause of its rejection.
    let rejected = client.rejected.as_deref().filter(|_| client.document >= version);
    let is_updated = client.has() >= version;
    sum.clients += 1;
    sum.updated += u32::from(is_updated);
    sum.delivered |= client.sent >= version;
    sum.reporters += u32::from(client.is_reporter && rejected.is_none());
    sum.applied += u32::from(client.is_reporter && is_updated);
    if rejected.is_some() && sum.rejected_by.len() < MAX_REPORTERS as usize {
        sum.rejected_by.push(id);
    }
    let rank = if rejected.is_some() { sum.rejected_by.len() - 1 } else { sum.laggards.len() };
    if !is_updated && rank < MAX_LAGGARDS {
        let laggard = LaggingClient {
            address: client.address.map(|address| address.to_string()).unwrap_or_default(),
            key: client.key,
            has: client.has(),
            unreported_ms: client.asked_at.map(|at| millis(at.elapsed())),
            rejected: rejected.map(str::to_owned),
            disconnected,
        };
        sum.laggards.insert(rank.min(sum.laggards.len()), laggard);
        sum.laggards.truncate(MAX_LAGGARDS);
    }
}

/// Counts a stream until dropped.
pub(crate) struct TrackedStream {
    clients: Arc<Clients>,
    client: Arc<Mutex<Client>>,
    place: (u64, u64),
    opened: Opened,
    report_within_ms: u32,
    is_judged: bool,
    pub(crate) is_ended_by_node: bool,
}

impl TrackedStream {
    /// Records that the client needs no message for this version.
    pub(crate) fn unchanged(&self, version: Version) {
        self.client.lock().sent = version;
    }

    /// Records a message about this version, and returns its `report_within_ms`.
    pub(crate) fn sent(
        &self,
        version: Version,
        has_document: bool,
        is_rolled_out: impl FnOnce() -> bool,
    ) -> u32 {
        let asks = self.report_within_ms > 0 && is_rolled_out();
        let mut client = self.client.lock();
        client.before = client.has();
        (client.sent, client.document) = (version, if has_document { version } else { 0 });
        (client.asked_at, client.rejected) = (asks.then(Instant::now), None);
        if asks { self.report_within_ms } else { 0 }
    }
}

impl Drop for TrackedStream {
    fn drop(&mut self) {
        let state = &mut *self.clients.state();
        let client = std::mem::take(&mut *self.client.lock());
        if self.is_judged && self.opened.at.elapsed() < EARLY {
            match self.is_ended_by_node || client.sent != self.opened.version {
                true => state.churn.discard(&self.opened),
                false => state.churn.ended_early(self.opened.clone()),
            }
        }
        let Some(environment) = state.environments.get_mut(&self.opened.environment) else { return };
        environment.streams.remove(&self.place);
        environment.reporters -= u32::from(client.is_reporter);
        environment.ended_with = environment.ended_with.max(client.sent);
        environment.ended_at = self.is_judged.then(Instant::now).or(environment.ended_at);
        state.active -= usize::from(environment.streams.is_empty());

        let (id, due) = (self.place.0, OVERDUE + Duration::from_millis(self.report_within_ms.into()));
        let has_hung = client.asked_at.is_some_and(|at| at.elapsed() >= due);
        let is_back = environment.streams.range((id, 0)..=(id, u64::MAX)).next().is_some();
        if (has_hung || client.rejected.is_some()) && !is_back && !self.is_ended_by_node {
            if environment.departed.len() == MAX_DEPARTED {
                environment.departed.pop_front();
            }
            environment.departed.push_back((Instant::now(), id, client));
        }
    }
}
