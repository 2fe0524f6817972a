//! The clients of one SDK key on this node, and their counts for a rollout.
//!
//! A count adds the living clients to a tally of those that have ended, so the arrival of a version needs no work
//! here. All times are milliseconds since the node's start.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use meridian_model::Version;
use meridian_proto::relay::{Baseline, KeyCounts, TrialQuestion};
use parking_lot::Mutex;

use super::deadlines::DeadlineEnds;
use super::history::{History, ShortLives, WINDOW_MS};
use super::poller::{Poll, Poller, Polling};
use super::record::{AgentRecord, ClientRecord, Delivery, Exposure, Origin, Reporting, SUDDEN_MS, Stream};
use super::registry::{ClientRegistry, Ended, Ending};

/// Further pollers of a key are not counted.
pub(crate) const MAX_POLLERS_PER_KEY: usize = 1_000;

/// The rejections of a key that a node lists. 1 % of 50,000 clients are fewer.
const MAX_REJECTIONS: usize = 1_000;

/// Bounds the hung or rejecting clients of a key that count without a stream.
const MAX_DEPARTED: usize = 100;

/// A client of this age is established, and its loss needs a replacement.
const ESTABLISHED_MS: u64 = 60_000;

/// A key stays crowded for this long after a poller was turned away.
const CROWDED_MS: u64 = 60_000;

/// The client's id, and a serial number.
pub(super) type StreamId = (u64, u64);

#[derive(Default)]
pub(super) struct Ledger {
    pub(super) is_canary: bool,
    /// Each with its beginning. A push locks only the record of its own stream.
    pub(super) streams: BTreeMap<StreamId, (u64, Arc<Mutex<Stream>>)>,
    pub(super) pollers: BTreeMap<u64, Poller>,
    /// By serial number.
    pub(super) agents: BTreeMap<u64, AgentRecord>,
    pub(super) registry: ClientRegistry,
    pub(super) departed: VecDeque<Departed>,
    /// When the node first saw the key.
    since: u64,
    pub(super) history: History,
    /// The repeated restarts of pollers. They are apart from the ends, because a node only infers them.
    restarts: History,
    analysis: Option<Box<RolloutCounts>>,
    crowded_until: u64,
    has_single_fetches_until: u64,
}

/// A client that hung or rejected its version, and whose stream has ended. It is evidence against a rollout.
pub(super) struct Departed {
    at: u64,
    pub(super) id: u64,
    pub(super) stream: Stream,
    /// Otherwise the registry lists it as absent.
    pub(super) has_left: bool,
}

/// What has happened since a rollout, or one of its stages, began.
struct RolloutCounts {
    rollout: Version,
    /// `None` if the key's clients get the new version.
    control: Option<Control>,
    since: u64,
    /// The hour before.
    history: History,
    restarts_before: History,
    /// The clients that were there and have ended: their age in seconds when they got the version.
    ended_ages_s: Vec<u16>,
    failed: u32,
    short: ShortLives,
    restarts: ShortLives,
    deadline_ends: DeadlineEnds,
    /// As the leader has last asked for it.
    proof_ms: u64,
}

struct Control {
    stage: u32,
    before: u32,
}

impl Ledger {
    pub(super) fn new(is_canary: bool, registry: ClientRegistry, now: u64) -> Self {
        Self { is_canary, registry, since: now, ..Self::default() }
    }

    pub(super) fn open(&mut self, place: StreamId, stream: Stream) -> Arc<Mutex<Stream>> {
        self.departed.retain(|departed| departed.id != place.0);
        if let Origin::Direct { .. } = stream.origin {
            self.registry.opened(stream.visit());
        }
        let began = stream.record.began;
        let stream = Arc::new(Mutex::new(stream));
        self.streams.insert(place, (began, stream.clone()));
        stream
    }

    /// The newest stream of a client that reports.
    pub(super) fn stream_of(&self, id: u64) -> Option<&Arc<Mutex<Stream>>> {
        self.streams.range((id, 0)..=(id, u64::MAX)).next_back().map(|(_, (_, stream))| stream)
    }

    /// Whether the client has opened a newer stream, which gets its reports.
    pub(super) fn is_replaced(&self, (id, serial): StreamId) -> bool {
        id != 0 && self.streams.range((id, serial + 1)..=(id, u64::MAX)).next().is_some()
    }

    /// A stream that the node has cut, or that has reached its deadline, is neither a failure nor a short life.
    pub(super) fn close(&mut self, place: StreamId, stream: Stream, ending: Ending, now: u64) {
        self.streams.remove(&place);
        // An agent keeps the registry of its own streams.
        if let Origin::Direct { .. } = stream.origin {
            // Any other version may have been lost with the connection.
            let is_known = stream.reporting == Reporting::Always || ending == Ending::Deadline;
            let has = if is_known { stream.has() } else { 0 };
            self.registry.closed(place.1, Ended { has, ..Ended::new(stream.visit(), now, ending) }, now);
        }
        let is_cut = ending == Ending::SentAway;
        let has_hung = stream.is_overdue(now);
        if stream.is_left_out() {
            return;
        }
        let mut record = stream.record;
        record.exposure.iter_mut().for_each(|exposure| exposure.was_there &= !stream.rejects_old_too);
        if ending == Ending::Deadline && !has_hung && stream.rejected.is_none() {
            return self.end_at_deadline(&record, now);
        }
        self.end(&record, End { heard: now, noticed: now, is_cut, has_hung });
        if (has_hung || stream.rejected.is_some()) && !is_cut && self.stream_of(place.0).is_none() {
            if self.departed.len() == MAX_DEPARTED {
                self.departed.pop_front();
            }
            self.departed.push_back(Departed { at: now, id: place.0, stream, has_left: !ending.is_loss() });
        }
    }

    /// Returns whether it has added a poller, which needs `has_capacity`. An unchanged poll does not call `delivery`.
    pub(super) fn poll(
        &mut self,
        poll: Poll,
        delivery: impl FnOnce() -> Delivery,
        has_capacity: bool,
        now: u64,
    ) -> bool {
        if let Some(poller) = self.pollers.get_mut(&poll.session) {
            let silent = *poller;
            let has_ended = poller.state != Polling::Ended && now >= poller.ends_at();
            if has_ended {
                poller.state = Polling::Ended;
            }
            let has_restarted_again = poller.hear(&poll, now);
            if poller.record.sent != poll.version {
                poller.record.receive(delivery(), now);
            }
            if has_ended {
                self.end_poller(&silent);
            }
            if has_restarted_again {
                self.count_restart(&silent.record, now);
            }
            return false;
        }
        if poll.is_single_fetch() {
            self.has_single_fetches_until = now + WINDOW_MS;
            return false;
        }
        if !has_capacity || self.pollers.len() >= MAX_POLLERS_PER_KEY {
            self.crowded_until = now + CROWDED_MS;
            return false;
        }
        let mut poller = Poller::new(&poll, now);
        poller.record.receive(delivery(), now);
        self.pollers.insert(poll.session, poller);
        true
    }

    /// Ends the silent pollers, and forgets what is old. Returns the number of pollers that it has removed.
    pub(super) fn expire(&mut self, now: u64) -> usize {
        let count = self.pollers.len();
        let is_crowded = self.is_crowded(now);
        let mut silent = Vec::new();
        self.pollers.retain(|_, poller| {
            if poller.state != Polling::Ended && now >= poller.ends_at() {
                silent.push(*poller);
                poller.state = Polling::Ended;
            }
            poller.state != Polling::Ended || (!is_crowded && now < poller.heard + WINDOW_MS)
        });
        silent.sort_by_key(Poller::ends_at);
        silent.iter().for_each(|poller| self.end_poller(poller));
        self.departed.retain(|departed| now < departed.at + WINDOW_MS);
        count - self.pollers.len()
    }

    /// Forgets the counts of any rollout but the running one, and ends that are older than an hour.
    pub(super) fn forget(&mut self, running: Option<Version>, now: u64) {
        self.analysis.take_if(|analysis| Some(analysis.rollout) != running);
        self.departed
            .retain(|it| running.is_some_and(|rollout| it.stream.record.exposure_to(rollout).is_some()));
        self.history.expire(now);
        self.restarts.expire(now);
        self.registry.expire(now);
    }

    /// Whether no count needs it.
    pub(super) fn is_idle(&self, now: u64) -> bool {
        let has_clients = !self.streams.is_empty() || !self.pollers.is_empty() || !self.agents.is_empty();
        !has_clients && self.registry.is_empty(now) && self.analysis.is_none()
    }

    pub(super) fn is_crowded(&self, now: u64) -> bool {
        now < self.crowded_until
    }

    pub(super) fn has_history(&self, now: u64) -> bool {
        !self.history.is_empty() || now < self.has_single_fetches_until
    }

    /// When the counts of the running rollout began.
    pub(super) fn analysis_since(&self) -> Option<u64> {
        Some(self.analysis.as_ref()?.since)
    }

    /// A client's exposure, unless a later rollout has begun.
    fn current_exposure(&self, record: &ClientRecord) -> Option<Exposure> {
        let newest = self.analysis.as_ref().map_or(0, |analysis| analysis.rollout);
        record.exposure.filter(|exposure| exposure.rollout >= newest)
    }

    fn count_restart(&mut self, record: &ClientRecord, now: u64) {
        if let Some(exposure) = self.current_exposure(record) {
            self.begin_analysis(exposure.rollout, None, now).restarts.add(now, now);
        }
        self.restarts.add(now, record.sent, true);
    }

    fn end_poller(&mut self, poller: &Poller) {
        if poller.has_session_id || poller.state != Polling::PolledOnce {
            let end = End { heard: poller.heard, noticed: poller.ends_at(), is_cut: false, has_hung: false };
            self.end(&poller.record, end);
        }
    }

    /// The process lives on, so the history gets no end that would excuse later losses.
    fn end_at_deadline(&mut self, record: &ClientRecord, now: u64) {
        let Some(exposure) = self.current_exposure(record) else { return };
        let analysis = self.begin_analysis(exposure.rollout, None, now);
        if exposure.was_there {
            analysis.ended_ages_s.push((age_ms(record, exposure) / 1_000) as u16);
        }
        analysis.deadline_ends.add(now, !exposure.was_there || now >= exposure.at + analysis.proof_ms);
    }

    fn end(&mut self, record: &ClientRecord, end: End) {
        let is_short = !end.is_cut && !record.is_reconnect && end.heard < record.began + WINDOW_MS;
        if let Some(exposure) = self.current_exposure(record) {
            let analysis = self.begin_analysis(exposure.rollout, None, end.noticed);
            if exposure.was_there {
                analysis.ended_ages_s.push((age_ms(record, exposure) / 1_000) as u16);
                analysis.failed +=
                    u32::from(!end.is_cut && (end.has_hung || end.heard <= exposure.at + SUDDEN_MS));
            } else if is_short {
                analysis.short.add(record.began, end.noticed);
            }
        } else if let Some(analysis) = &mut self.analysis
            && analysis.control.is_some()
            && is_short
            && record.began >= analysis.since
        {
            analysis.short.add(record.began, end.noticed);
        }
        self.history.add(end.noticed, record.sent, is_short);
    }

    /// Begins the canary analysis if it is new. A control group begins anew with each stage.
    fn begin_analysis(&mut self, rollout: Version, control: Option<Control>, now: u64) -> &mut RolloutCounts {
        // A late question must not erase what has happened since it was asked.
        let is_over = |old: &Control| control.as_ref().is_none_or(|new| new.stage > old.stage);
        self.analysis.take_if(|analysis| {
            analysis.rollout != rollout || analysis.control.as_ref().is_some_and(is_over)
        });
        self.analysis.get_or_insert_with(|| {
            Box::new(RolloutCounts {
                rollout,
                control,
                since: now,
                history: self.history.clone(),
                restarts_before: self.restarts.clone(),
                ended_ages_s: Vec::new(),
                failed: 0,
                short: ShortLives::default(),
                restarts: ShortLives::default(),
                deadline_ends: DeadlineEnds::default(),
                proof_ms: WINDOW_MS,
            })
        })
    }

    pub(super) fn present_pollers(&self) -> impl Iterator<Item = &Poller> {
        self.pollers.values().filter(|poller| poller.state == Polling::Present)
    }

    /// The counts of a key whose clients have the old version.
    pub(super) fn count_control(&mut self, asked: &TrialQuestion, now: u64) -> KeyCounts {
        let streams = self.streams.values().filter(|(_, stream)| stream.lock().rejected.is_none());
        let present = (streams.count() + self.present_pollers().count()) as u32;
        let analysis =
            self.begin_analysis(asked.rollout, Some(Control { stage: asked.stage, before: present }), now);
        let before = analysis.control.as_ref().map_or(present, |control| control.before);
        KeyCounts {
            baseline: Some(Baseline { before, ..Baseline::default() }),
            present,
            short: analysis.short.recent(now),
            rounds: analysis.short.rounds(now),
            ..KeyCounts::default()
        }
    }

    /// The counts of a key whose clients get the new version.
    pub(super) fn count_exposed(&mut self, version: Version, asked: &TrialQuestion, now: u64) -> KeyCounts {
        let first_seen = self.since;
        let analysis = self.begin_analysis(asked.rollout, None, now);
        analysis.proof_ms = asked.proof_ms;
        let watched = first_seen..analysis.since;
        // A later reconnect has another cause, such as the age of a stream.
        let has_come_back = |record: &ClientRecord, exposure: Exposure| {
            record.is_reconnect && !exposure.was_there && record.began < watched.end + WINDOW_MS
        };
        let is_restarting = now < analysis.restarts.last_end() + asked.proof_ms;
        let restarts_before = analysis.restarts_before.baseline(&watched, &asked.taken_back).short;
        let mut baseline = analysis.history.baseline(&watched, &asked.taken_back);
        baseline.failed = analysis.failed;
        let mut was_there = |age_ms: u64| {
            baseline.before += 1;
            baseline.established += u32::from(age_ms >= asked.proof_ms.min(ESTABLISHED_MS));
            baseline.steady += u32::from(age_ms >= asked.proof_ms);
        };
        analysis.ended_ages_s.iter().for_each(|age_s| was_there(u64::from(*age_s) * 1_000));
        let mut counts = KeyCounts {
            is_exposed: true,
            settled: analysis.deadline_ends.survivors(asked.proof_ms, now),
            reconnecting: analysis.deadline_ends.reconnecting(now),
            has_deadlines: !analysis.deadline_ends.is_empty(),
            short: analysis.short.recent(now),
            rounds: analysis.short.rounds(now),
            restarts: if is_restarting { analysis.restarts.recent(now) } else { 0 },
            worst_restarts: restarts_before.into_iter().max().unwrap_or(0),
            is_crowded: self.is_crowded(now),
            has_single_fetches: now < self.has_single_fetches_until,
            ..KeyCounts::default()
        };
        for ((id, _), (_, stream)) in &self.streams {
            let stream = stream.lock();
            let Some(exposure) = stream.record.exposure_to(asked.rollout) else {
                counts.awaited += u32::from(stream.record.is_awaited(version));
                continue;
            };
            if stream.is_left_out() {
                continue;
            }
            if exposure.was_there && !stream.rejects_old_too {
                was_there(age_ms(&stream.record, exposure));
            }
            let has_lasted = now >= exposure.at + asked.proof_ms;
            counts.present += 1;
            counts.settled += u32::from(has_lasted);
            counts.interrupted += u32::from(has_come_back(&stream.record, exposure));
            let owes = stream.owes_report && (has_lasted || stream.obstacle.is_some());
            object(&mut counts, *id, &stream, exposure, owes || stream.is_overdue(now));
        }
        for Departed { id, stream, .. } in &self.departed {
            if let Some(exposure) = stream.record.exposure_to(asked.rollout) {
                object(&mut counts, *id, stream, exposure, false);
            }
        }
        for poller in self.pollers.values().filter(|poller| poller.state != Polling::Ended) {
            let Some(exposure) = poller.record.exposure_to(asked.rollout) else {
                counts.awaited +=
                    u32::from(poller.state == Polling::Present && poller.record.is_awaited(version));
                continue;
            };
            if exposure.was_there {
                was_there(age_ms(&poller.record, exposure));
            }
            let is_present = poller.is_present_with(exposure, asked.proof_ms);
            let has_settled = is_present && poller.heard >= exposure.at + asked.proof_ms;
            counts.present += u32::from(is_present);
            counts.settled += u32::from(has_settled);
            counts.settled_addresses += u32::from(has_settled && !poller.has_session_id);
            counts.interrupted += u32::from(has_come_back(&poller.record, exposure));
        }
        KeyCounts { baseline: Some(baseline), ..counts }
    }
}

struct End {
    /// The client's last sign of life.
    heard: u64,
    noticed: u64,
    is_cut: bool,
    has_hung: bool,
}

/// No proof time is longer than the window.
fn age_ms(record: &ClientRecord, exposure: Exposure) -> u64 {
    exposure.at.saturating_sub(record.began).min(WINDOW_MS)
}

/// Adds what a client has reported, or has failed to report.
fn object(counts: &mut KeyCounts, id: u64, stream: &Stream, exposure: Exposure, is_unconfirmed: bool) {
    if let Some(reason) = stream.rejection(exposure.rollout)
        && counts.rejected_by.len() < MAX_REJECTIONS
    {
        counts.rejected_by.push(id);
        if exposure.was_there {
            counts.turned.push(id);
        }
        if counts.rejection.is_empty() {
            reason.clone_into(&mut counts.rejection);
        }
    }
    counts.unconfirmed += u32::from(is_unconfirmed);
    if let Some(obstacle) = stream.obstacle.as_deref() {
        obstacle.clone_into(&mut counts.obstacle);
    }
}
