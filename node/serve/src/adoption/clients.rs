//! The streams and pollers of this node, by environment and SDK key.
//!
//! The token of a `meridian follow` takes the place of a key. Other readers with tokens, and the keys of jobs, never get here.
//! Each key has its own lock, and a push takes none of them.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock};

use meridian_model::{EnvironmentRef, Name, Version};
use meridian_proto::relay::absence::Cause;
use meridian_proto::relay::{
    self, LocalStream, Rejection, ReportClientsRequest, TrialCounts, TrialQuestion, VersionUptake,
};
use parking_lot::{Mutex, RwLock};
use tokio::time::Instant;

use super::client_id::ClientId;
use super::deadlines::full_life_ms;
use super::denied::Denied;
use super::history::WINDOW_MS;
use super::ledger::Ledger;
use super::poller::Poll;
use super::record::{ClientRecord, Delivery, Origin, Report, Reporting, SUDDEN_MS, Stream, UNKNOWN_VERSION};
use super::registry::{ClientRegistry, Quota, REFUSED_MS, Refused};
use super::roll_call::roll_call;
use super::{local, progress};
use crate::millis;

mod denials;
mod restart;
mod tracked;

pub use tracked::TrackedStream;

/// Keys that share a slot with a refused one only take a lock in vain.
const REFUSAL_SLOTS: usize = 1_024;

/// Further pollers are not counted. Silent ones are evicted.
pub(crate) const MAX_POLLERS: usize = 100_000;

/// Above this many keys, those without clients lose their history.
const MAX_KEYS: usize = 16_384;

/// An SDK key or a token whose clients count.
#[derive(Clone, Copy)]
pub struct Counted<'a> {
    pub at: &'a EnvironmentRef,
    pub id: u64,
    pub is_canary: bool,
}

/// The clients to which this node serves the version of a rollout.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Exposed {
    None,
    CanaryKeys,
    All,
}

pub struct Clients {
    /// Milliseconds since the node's start.
    clock: Box<dyn Fn() -> u64 + Send + Sync>,
    index: RwLock<Index>,
    serial: AtomicU64,
    streams: AtomicU64,
    pollers: AtomicUsize,
    /// The entries of all registries.
    entries: Arc<AtomicUsize>,
    /// Rises when a stream or an agent comes or goes.
    changes: AtomicU64,
    /// Until when clients of an earlier run may be absent from the registries.
    forgotten_until: AtomicU64,
    /// Until when a key of this slot has refused or denied clients, or 0. The requests of other keys take no lock.
    refused_until: Box<[AtomicU64; REFUSAL_SLOTS]>,
    denied: RwLock<Denied>,
    /// Set on an agent: the newest ended streams of which its upstream has not heard.
    ended: OnceLock<Mutex<VecDeque<LocalStream>>>,
    ignores_upstream: AtomicBool,
    is_handed_over: AtomicBool,
}

#[derive(Default)]
struct Index {
    /// Bounded by the keys of the cluster. A hash map, because every poll looks here. A token, and a key that was
    /// imported again, can have a ledger in several environments, and this is the one of its last request.
    keys: foldhash::HashMap<u64, Arc<Key>>,
    environments: BTreeMap<EnvironmentRef, Environment>,
    quotas: BTreeMap<Name, Arc<Quota>>,
}

impl Index {
    fn key(&self, at: &EnvironmentRef, id: u64) -> Option<&Arc<Key>> {
        self.keys.get(&id).filter(|key| key.at == *at)
    }

    fn calm_keys(&self, has_rollout: impl Fn(&EnvironmentRef) -> bool) -> impl Iterator<Item = &Arc<Key>> {
        let calm = self.environments.iter().filter(move |(at, _)| !has_rollout(at));
        calm.flat_map(|(_, environment)| environment.keys.values())
    }

    /// Whether most streams of the environments without a rollout ended too when a version arrived, and far more than
    /// just before.
    fn was_interrupted(&self, arrival: u64, has_rollout: impl Fn(&EnvironmentRef) -> bool) -> bool {
        const JUST_BEFORE_MS: u64 = 120_000;
        let then = arrival.saturating_sub(SUDDEN_MS)..arrival + SUDDEN_MS;
        let before = then.start.saturating_sub(JUST_BEFORE_MS)..then.end.saturating_sub(JUST_BEFORE_MS);
        let mut open = 0;
        let mut ended = 0;
        let mut ended_before = 0;
        for key in self.calm_keys(has_rollout) {
            let ledger = key.ledger.lock();
            if !ledger.streams.is_empty() {
                open += ledger.streams.len() as u64;
                ended += ledger.history.ends(&then);
                ended_before += ledger.history.ends(&before);
            }
        }
        ended >= 2 && 2 * ended > open && ended > 3 * ended_before
    }
}

#[derive(Default)]
struct Environment {
    keys: BTreeMap<u64, Arc<Key>>,
    reporters: Arc<AtomicU32>,
    /// The rollout, whether all keys had it, and the node's neighbours at that time.
    neighbours: Mutex<Option<((Version, bool), u32)>>,
}

pub(super) struct Key {
    pub(super) ledger: Mutex<Ledger>,
    at: EnvironmentRef,
    /// Those of the environment.
    reporters: Arc<AtomicU32>,
    /// Spares the search for rejections the streams of most keys.
    may_have_rejections: AtomicBool,
}

impl Key {
    fn report_of(&self, client_id: u64, report: Report<'_>) -> bool {
        if client_id != 0
            && let Some(stream) = self.ledger.lock().stream_of(client_id)
        {
            self.report(&mut stream.lock(), report);
            return true;
        }
        false
    }

    fn report(&self, stream: &mut Stream, report: Report<'_>) {
        stream.report(report);
        if stream.rejected.is_some() {
            self.may_have_rejections.store(true, Relaxed);
        }
    }

    /// Adds the connected clients that reject the served version.
    fn add_rejections(&self, sum: &mut Rejection) {
        let ledger = self.ledger.lock();
        if !self.may_have_rejections.swap(false, Relaxed) {
            return;
        }
        for (place, (_, stream)) in &ledger.streams {
            let stream = stream.lock();
            let Some(reason) = stream.rejected.as_deref() else { continue };
            self.may_have_rejections.store(true, Relaxed);
            if stream.record.sent == sum.version && !ledger.is_replaced(*place) {
                sum.clients += 1;
                reason.clone_into(&mut sum.reason);
            }
        }
    }
}

impl Default for Clients {
    fn default() -> Self {
        let started = Instant::now();
        Self::new(move || millis(started.elapsed()))
    }
}

impl Clients {
    pub fn new(clock: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        let (index, serial, streams, pollers, entries, changes, forgotten_until, ended) = Default::default();
        let refused_until = Box::new([const { AtomicU64::new(0) }; REFUSAL_SLOTS]);
        Self {
            clock: Box::new(clock),
            index,
            serial,
            streams,
            pollers,
            entries,
            changes,
            forgotten_until,
            refused_until,
            denied: RwLock::default(),
            ended,
            ignores_upstream: AtomicBool::new(false),
            is_handed_over: AtomicBool::new(false),
        }
    }

    /// An edge or an agent ignores an upstream with an earlier state. Its clients then count as having no version,
    /// because a cluster that was founded anew gives the same numbers to other releases.
    pub fn set_ignores_upstream(&self, ignores: bool) {
        self.ignores_upstream.store(ignores, Relaxed);
    }

    /// Applies [`Self::set_ignores_upstream`] to the counts of an edge.
    pub(super) fn discounted(&self, mut counts: VersionUptake) -> VersionUptake {
        if self.ignores_upstream.load(Relaxed) {
            progress::discount(&mut counts);
        }
        counts
    }

    pub fn uptime_ms(&self) -> u64 {
        (self.clock)()
    }

    pub(super) fn open_streams(&self) -> u64 {
        self.streams.load(Relaxed)
    }

    pub(super) fn next_serial(&self) -> u64 {
        self.serial.fetch_add(1, Relaxed)
    }

    /// Registers a stream that begins while this version is served.
    pub fn open(
        self: &Arc<Self>,
        counted: Counted<'_>,
        address: Option<IpAddr>,
        client: ClientId,
    ) -> TrackedStream {
        self.end_denials_of(client.name, counted.at);
        self.open_from(Origin::Direct { name: client.name }, counted, address, client)
    }

    pub(super) fn open_from(
        self: &Arc<Self>,
        origin: Origin,
        counted: Counted<'_>,
        address: Option<IpAddr>,
        ClientId { id, promises_reports, is_reconnect, is_cross_region, timeout, age_ms, .. }: ClientId,
    ) -> TrackedStream {
        let key = self.key(counted);
        key.reporters.fetch_add(u32::from(id != 0), Relaxed);
        let record = ClientRecord {
            began: self.uptime_ms().saturating_sub(age_ms),
            address,
            is_reconnect,
            is_cross_region,
            ..ClientRecord::default()
        };
        let place = (id, self.next_serial());
        let stream = Stream::new(record, origin, Reporting::of(id, promises_reports));
        let stream = key.ledger.lock().open(place, stream);
        self.streams.fetch_add(1, Relaxed);
        self.note_change();
        TrackedStream {
            clients: self.clone(),
            key,
            stream,
            place,
            is_ended_by_node: false,
            is_lost: false,
            deadline: timeout.map(|timeout| record.began.saturating_add(full_life_ms(timeout))),
            ended_ms_ago: 0,
        }
    }

    /// Applies a report to the client's newest stream, and returns whether it has one.
    pub fn report(&self, key: u64, client_id: u64, report: Report<'_>) -> bool {
        self.index.read().keys.get(&key).is_some_and(|key| key.report_of(client_id, report))
    }

    /// Like [`Self::report`], for a token, which may have streams in several environments.
    pub(super) fn report_in(
        &self,
        at: &EnvironmentRef,
        token: u64,
        client_id: u64,
        report: Report<'_>,
    ) -> bool {
        let index = self.index.read();
        let key = index.environments.get(at).and_then(|environment| environment.keys.get(&token));
        key.is_some_and(|key| key.report_of(client_id, report))
    }

    /// Records a poll. `counted` runs only for a key that is new to this node, and says if its clients count.
    pub fn poll<'a>(
        &self,
        at: &EnvironmentRef,
        key: u64,
        counted: impl FnOnce() -> Option<Counted<'a>>,
        poll: Poll,
        delivery: impl FnOnce() -> Delivery,
    ) {
        let index = self.index.read();
        let created;
        let key = match index.key(at, key) {
            Some(key) => key,
            None => {
                drop(index);
                let Some(counted) = counted() else { return };
                created = self.key(counted);
                &created
            }
        };
        let mut ledger = key.ledger.lock();
        if ledger.poll(poll, delivery, self.pollers.load(Relaxed) < MAX_POLLERS, self.uptime_ms()) {
            self.pollers.fetch_add(1, Relaxed);
        }
    }

    pub fn refused(&self, counted: Counted<'_>, address: IpAddr, what: Refused) {
        let now = self.uptime_ms();
        self.refusal_slot(counted.id).fetch_max(now + REFUSED_MS, Relaxed);
        self.key(counted).ledger.lock().registry.refused(address, what, now);
    }

    /// False if the key has no refused client.
    #[inline]
    pub(super) fn may_have_refused(&self, key: u64) -> bool {
        self.refusal_slot(key).load(Relaxed) != 0
    }

    /// An id is a part of a hash.
    fn refusal_slot(&self, key: u64) -> &AtomicU64 {
        &self.refused_until[key as usize % REFUSAL_SLOTS]
    }

    /// Records that an address gets this version, in case it was refused before.
    pub fn admitted(&self, key: u64, address: IpAddr, version: Version) {
        self.end_denial(key, address);
        if let Some(key) = self.index.read().keys.get(&key) {
            key.ledger.lock().registry.admitted(address, version);
        }
    }

    pub(super) fn key(&self, counted: Counted<'_>) -> Arc<Key> {
        if let Some(key) = self.index.read().key(counted.at, counted.id) {
            return key.clone();
        }
        let index = &mut *self.index.write();
        let environment = index.environments.entry(counted.at.clone()).or_default();
        let key = environment.keys.entry(counted.id).or_insert_with(|| {
            let quota = index.quotas.entry(counted.at.project.clone());
            let quota = quota.or_insert_with(|| Arc::new(Quota::within(self.entries.clone())));
            let ledger = Ledger::new(counted.is_canary, ClientRegistry::new(quota.clone()), self.uptime_ms());
            Arc::new(Key {
                ledger: Mutex::new(ledger),
                at: counted.at.clone(),
                reporters: environment.reporters.clone(),
                may_have_rejections: AtomicBool::new(false),
            })
        });
        index.keys.insert(counted.id, key.clone());
        key.clone()
    }

    /// Ends silent pollers, and frees what has become useless. `running` gives an environment's rollout, and
    /// must not be older than its call.
    pub fn sweep(&self, running: impl Fn(&EnvironmentRef) -> Option<Version>) {
        let now = self.uptime_ms();
        for slot in self.refused_until.iter().filter(|slot| slot.load(Relaxed) != 0) {
            _ = slot.fetch_update(Relaxed, Relaxed, |until| (until <= now).then_some(0));
        }
        self.denied.write().expire(now);
        let mut unused = Vec::new();
        let index = self.index.read();
        for (at, environment) in &index.environments {
            for (id, key) in &environment.keys {
                let mut ledger = key.ledger.lock();
                let now = self.uptime_ms();
                self.pollers.fetch_sub(ledger.expire(now), Relaxed);
                ledger.forget(running(at), now);
                if ledger.is_idle(now)
                    && (!ledger.has_history(now) || index.keys.len() > MAX_KEYS + unused.len())
                {
                    unused.push((at.clone(), *id));
                }
            }
        }
        drop(index);
        for (at, id) in unused {
            let index = &mut *self.index.write();
            let is_current = index.key(&at, id).is_some();
            // A request may have taken the key meanwhile.
            let own_references = 1 + usize::from(is_current);
            let is_unused =
                |key: &Arc<Key>| Arc::strong_count(key) == own_references && key.ledger.lock().is_idle(now);
            let Some(environment) = index.environments.get_mut(&at) else { continue };
            if environment.keys.get(&id).is_some_and(is_unused) {
                environment.keys.remove(&id);
                if is_current {
                    index.keys.remove(&id);
                }
            }
            if environment.keys.is_empty() {
                index.environments.remove(&at);
                index.quotas.retain(|_, quota| Arc::strong_count(quota) > 1);
            }
        }
    }

    pub(super) fn keep_ended(&self) {
        self.ended.get_or_init(Mutex::default);
    }

    pub(super) fn forget_ended(&self, reported: &[LocalStream]) {
        if let Some(ended) = self.ended.get() {
            ended.lock().retain(|stream| reported.iter().all(|it| it.serial != stream.serial));
        }
    }

    /// The clients of an agent, which has one key. Polls before `since_ms` are left out.
    pub fn local(&self, since_ms: u64, boot: u64) -> ReportClientsRequest {
        let mut report = ReportClientsRequest { now_ms: self.uptime_ms(), ..ReportClientsRequest::default() };
        for key in self.index.read().keys.values() {
            local::add_clients(&mut report, &key.ledger.lock(), since_ms, boot);
        }
        // Read last, so that a stream that ends meanwhile is in both lists, and not in neither.
        report.ended.extend(self.ended.get().iter().flat_map(|ended| ended.lock().clone()));
        report
    }

    /// Like [`Self::local`], with what the agent knows about the version that it serves.
    pub fn local_with(
        &self,
        at: &EnvironmentRef,
        serves: Version,
        since_ms: u64,
        boot: u64,
    ) -> ReportClientsRequest {
        let mut report = ReportClientsRequest { serves: Some(serves), ..self.local(since_ms, boot) };
        for key in self.index.read().keys.values() {
            local::add_unlisted(&mut report, &key.ledger.lock(), serves);
        }
        let mut counts = self.progress_with_registry(at, serves);
        // An agent's keys are one key and its rotations, so a client that is back with another one is not missing.
        counts.roster.iter_mut().flat_map(|registry| &mut registry.keys).for_each(|listed| listed.key = 0);
        let missing = roll_call(&mut [(0, &mut counts)], serves);
        // The upstream knows the pollers from the report.
        let mut unlisted = missing.iter().filter(|client| client.absence.cause() != Cause::PollDue);
        report.has_unlisted_laggard |= unlisted.any(|client| client.client_count() > 0)
            || counts.roster.is_some_and(|registry| registry.has_overflowed);
        report.has_unlisted |= report.has_unlisted_laggard;
        if self.ignores_upstream.load(Relaxed) {
            report.serves = Some(UNKNOWN_VERSION);
            report.open.iter_mut().for_each(|stream| stream.version = UNKNOWN_VERSION);
            report.polls.iter_mut().for_each(|poll| poll.version = UNKNOWN_VERSION);
            // The agent itself must count, because the upstream never lowers the version of a stream.
            report.has_unlisted = true;
        }
        report
    }

    /// The streams that are 10 minutes old, in environments without a rollout.
    pub fn neighbours(&self, has_rollout: impl Fn(&EnvironmentRef) -> bool) -> u32 {
        let now = self.uptime_ms();
        let index = self.index.read();
        let lasting = |key: &Arc<Key>| {
            key.ledger.lock().streams.values().filter(|(began, _)| began + WINDOW_MS <= now).count()
        };
        index.calm_keys(has_rollout).map(lasting).sum::<usize>() as u32
    }

    /// How far a version has come among the clients that this node serves.
    pub(super) fn progress(&self, at: &EnvironmentRef, version: Version) -> VersionUptake {
        self.count(VersionUptake::default(), at, version)
    }

    /// How far a version has come, with the lists for a roll call.
    pub fn progress_with_registry(&self, at: &EnvironmentRef, version: Version) -> VersionUptake {
        let has_forgotten = self.uptime_ms() < self.forgotten_until.load(Relaxed);
        let registry = Some(relay::Roster { has_forgotten, ..relay::Roster::default() });
        self.count(VersionUptake { roster: registry, ..VersionUptake::default() }, at, version)
    }

    fn count(&self, mut sum: VersionUptake, at: &EnvironmentRef, version: Version) -> VersionUptake {
        for (id, key) in self.index.read().environments.get(at).iter().flat_map(|it| &it.keys) {
            let ledger = key.ledger.lock();
            let now = self.uptime_ms();
            progress::add_key(&mut sum, &ledger, *id, version, now);
        }
        sum
    }

    /// The environments whose clients reject the version that `served` names.
    pub fn rejections(&self, served: impl Fn(&EnvironmentRef) -> Option<Version>) -> Vec<Rejection> {
        let index = self.index.read();
        let rejections = index.environments.iter().filter_map(|(at, environment)| {
            let mut sum = Rejection { version: served(at)?, ..Rejection::default() };
            environment.keys.values().for_each(|key| key.add_rejections(&mut sum));
            (sum.clients > 0).then(|| Rejection { environment: at.to_string(), ..sum })
        });
        rejections.collect()
    }

    /// What the clients of each key do during a rollout.
    pub fn canary_analysis(
        &self,
        at: &EnvironmentRef,
        version: Version,
        asked: &TrialQuestion,
        exposed: Exposed,
        neighbours: u32,
        has_rollout: impl Fn(&EnvironmentRef) -> bool,
    ) -> TrialCounts {
        let mut analysis = TrialCounts {
            rollout: asked.rollout,
            is_exposed: exposed != Exposed::None,
            neighbours_before: neighbours,
            neighbours,
            ..TrialCounts::default()
        };
        let index = self.index.read();
        let Some(environment) = index.environments.get(at) else { return analysis };
        let period = (asked.rollout, exposed == Exposed::All);
        let mut fixed = environment.neighbours.lock();
        fixed.take_if(|(other, _)| *other != period);
        analysis.neighbours_before = fixed.get_or_insert((period, neighbours)).1;
        let mut was_interrupted = None;
        for (id, key) in &environment.keys {
            let mut ledger = key.ledger.lock();
            let now = self.uptime_ms();
            self.pollers.fetch_sub(ledger.expire(now), Relaxed);
            let mut counts = match exposed {
                Exposed::All => ledger.count_exposed(version, asked, now),
                Exposed::CanaryKeys if ledger.is_canary => ledger.count_exposed(version, asked, now),
                Exposed::CanaryKeys | Exposed::None => ledger.count_control(asked, now),
            };
            counts.key = *id;
            counts.is_canary = ledger.is_canary;
            let failed = counts.baseline.as_ref().map_or(0, |baseline| baseline.failed);
            let since = if failed > counts.interrupted { ledger.analysis_since() } else { None };
            // No thread may hold two ledgers.
            drop(ledger);
            if since.is_some_and(|since| {
                *was_interrupted.get_or_insert_with(|| index.was_interrupted(since, &has_rollout))
            }) {
                // The fault explains the failures on all nodes of the region, some of which have no other streams.
                counts.interrupted = u32::MAX;
            }
            let before = counts.baseline.as_ref().map_or(0, |baseline| baseline.before);
            let has_clients =
                [before, counts.present, counts.settled, counts.reconnecting, counts.awaited, counts.short]
                    != [0; 6];
            if has_clients || counts.is_crowded || counts.has_single_fetches || !counts.rejected_by.is_empty()
            {
                analysis.keys.push(counts);
            }
        }
        analysis
    }
}
