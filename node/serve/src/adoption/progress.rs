//! Counts which clients of one SDK key have a version, and lists them for the roll call.

use std::collections::BTreeSet;

use meridian_model::Version;
use meridian_proto::relay::absence::Cause;
use meridian_proto::relay::{Absence, KeyReports, KeyRoster, LaggingClient, Sighting, VersionUptake};
use prost::Message as _;

use super::ledger::{Departed, Ledger};
use super::poller::Polling;
use super::record::{IGNORES_SERVED, Origin, Reporting, Standing, Stream, UNKNOWN_VERSION};
use super::registry::{REFUSED_MS, Refusal, SinceRefusal, Visit};

/// The laggards that a node names for one version.
const MAX_LAGGARDS: usize = 5;

/// The tag and the length of an entry.
const FIELD_BYTES: usize = 2;

/// Adds the clients of one key to a node's answer. It lists them only if that has a registry.
pub(super) fn add_key(sum: &mut VersionUptake, ledger: &Ledger, key: u64, version: Version, now: u64) {
    let listed = KeyRoster { key, ..KeyRoster::default() };
    let reports = KeyReports { key, unanswered: Some(0), ..KeyReports::default() };
    let mut count = Count { sum, listed, reports, ledger, version, now };
    // A client that has left counts only against a rollout, so that no wait ends before the guards have judged.
    for Departed { stream, has_left, .. } in &ledger.departed {
        if *has_left && stream.is_from_rollout && stream.record.sent == version {
            count.add_stream(stream, false);
        }
    }
    for (_, stream) in ledger.streams.values() {
        count.add_stream(&stream.lock(), true);
    }
    count.add_agents();
    count.add_pollers();
    count.add_refused();
    let Count { sum, mut listed, reports, .. } = count;
    if let Some(registry) = &mut sum.roster {
        ledger.registry.list(&mut listed, now);
        registry.has_overflowed |= ledger.registry.has_overflowed(now);
        registry.is_crowded |= ledger.registry.is_crowded(now) || ledger.is_crowded(now);
        registry.keys.push(listed);
        sum.reports.extend((reports.clients > 0).then_some(reports));
    }
}

/// Takes an edge and its clients for having no version, because its numbers belong to another history.
pub fn discount(counts: &mut VersionUptake) {
    counts.serves = UNKNOWN_VERSION;
    counts.updated = 0;
    counts.roster.iter_mut().for_each(|registry| registry.reported = 0);
}

struct Count<'a> {
    sum: &'a mut VersionUptake,
    listed: KeyRoster,
    reports: KeyReports,
    ledger: &'a Ledger,
    version: Version,
    now: u64,
}

impl Count<'_> {
    fn add_stream(&mut self, stream: &Stream, is_open: bool) {
        let Self { version, now, .. } = *self;
        // The stream of an agent moves with that agent.
        let visit = match stream.origin {
            Origin::Agent(serial) => self.ledger.agents.get(&serial).map_or(stream.visit(), |it| it.visit),
            Origin::Direct { .. } => stream.visit(),
        };
        let standing = stream.standing(version, now);
        let lags = standing == Standing::Lacks;
        let obstacle = stream.obstacle.as_deref().or(stream.ignores_served().then_some(IGNORES_SERVED));
        let unread = stream.is_unread.then_some("it does not read its stream");
        if lags && stream.rejection(version).is_some() {
            self.reports.rejecting += 1;
            if !stream.rejects_old_too {
                self.reports.turned += 1;
                self.keep_place_for_rejection();
            }
        }
        self.add_client(visit, standing, || LaggingClient {
            unreported_ms: stream.owes_report.then(|| now.saturating_sub(stream.sent_at)),
            rejected: stream.rejection(version).map(str::to_owned),
            obstacle: obstacle.or(unread).unwrap_or_default().to_owned(),
            disconnected: !is_open,
            has: stream.has_read(),
            ..LaggingClient::default()
        });
        let is_undecided = lags && is_open && stream.rejected.is_none();
        self.add_awaited(is_undecided && obstacle.is_none());
        *self.reports.unanswered.get_or_insert(0) +=
            u32::from(is_undecided && stream.reporting != Reporting::Never);
        let is_arrival = is_open && matches!(stream.origin, Origin::Direct { .. }) && visit.is_recent(now);
        if is_arrival || lags && visit.name != 0 {
            self.list(Sighting { lags, ..visit.sighting(now) });
        }
    }

    fn add_agents(&mut self) {
        for agent in self.ledger.agents.values() {
            let standing = agent.standing(self.version, self.now);
            let lags = standing == Some(Standing::Lacks);
            if let Some(standing) = standing {
                self.add_client(agent.visit, standing, || agent.laggard());
            }
            self.add_awaited(lags && !agent.is_ahead);
            if lags || agent.visit.is_recent(self.now) {
                self.list(Sighting { lags, ..agent.visit.sighting(self.now) });
            }
        }
    }

    fn add_pollers(&mut self) {
        for (session, poller) in &self.ledger.pollers {
            let visit = Visit { name: *session, address: poller.record.address, began: poller.heard };
            let has = poller.record.sent;
            let lags = has < self.version;
            if poller.state == Polling::Present {
                self.add_sent(visit, has);
            } else if lags {
                // A process that has polled once may well run on.
                let cause = if self.now < poller.ends_at() { Cause::PollDue } else { Cause::NoPoll };
                self.list_absent(visit.absence(cause, has, self.now));
                continue;
            }
            self.list(Sighting { is_poll: true, lags, ..visit.sighting(self.now) });
        }
    }

    fn add_refused(&mut self) {
        let Self { ledger, version, now, .. } = *self;
        if ledger.registry.refusals(now).next().is_none() {
            return;
        }
        let pollers: BTreeSet<_> = ledger.present_pollers().filter_map(|it| it.record.address).collect();
        let streams = ledger.streams.values().filter_map(|(_, it)| it.lock().record.address);
        let known: BTreeSet<_> =
            streams.chain(ledger.pollers.values().filter_map(|it| it.record.address)).collect();
        for (address, Refusal { until, has, had, since }) in ledger.registry.refusals(now) {
            let visit = Visit { name: 0, address: Some(address), began: until };
            let absence = |cause| visit.absence(cause, has, now + REFUSED_MS);
            let is_poller = pollers.contains(&address);
            if since == SinceRefusal::Nothing && has < version {
                self.list_absent(absence(if is_poller { Cause::PartlyRefused } else { Cause::Refused }));
                continue;
            }
            if had >= version {
                self.list_absent(absence(Cause::PartlyRefused));
            }
            if since != SinceRefusal::OpenedStream && !known.contains(&address) {
                self.add_sent(visit, has);
            }
        }
    }

    /// Adds a client that cannot report.
    fn add_sent(&mut self, visit: Visit, has: Version) {
        let standing = if has < self.version { Standing::Lacks } else { Standing::Sent };
        self.add_client(visit, standing, || LaggingClient { has, ..LaggingClient::default() });
    }

    /// Keeps the laggards that reject the version first.
    fn add_client(&mut self, visit: Visit, standing: Standing, laggard: impl FnOnce() -> LaggingClient) {
        let sum = &mut *self.sum;
        sum.clients += 1;
        self.reports.clients += 1;
        sum.updated += u32::from(standing != Standing::Lacks);
        if let Some(registry) = &mut sum.roster {
            registry.reported += u32::from(standing == Standing::Reported);
        }
        if standing == Standing::Lacks && sum.laggards.len() < MAX_LAGGARDS {
            let laggard = LaggingClient {
                address: visit.address_text(),
                key: self.listed.key,
                name: visit.name,
                ..laggard()
            };
            let rejecting = sum.laggards.partition_point(|laggard| laggard.rejected.is_some());
            let rank = if laggard.rejected.is_some() { rejecting } else { sum.laggards.len() };
            sum.laggards.insert(rank, laggard);
        }
    }

    /// Takes a client that only lags out of a full sample.
    fn keep_place_for_rejection(&mut self) {
        if self.sum.laggards.len() == MAX_LAGGARDS {
            self.sum.laggards.pop_if(|last| last.rejected.is_none());
        }
    }

    fn add_awaited(&mut self, is_awaited: bool) {
        if let Some(registry) = &mut self.sum.roster {
            registry.awaited += u32::from(is_awaited);
        }
    }

    fn list(&mut self, sighting: Sighting) {
        if self.sum.roster.is_some() {
            self.listed.sightings.push(sighting);
        }
    }

    fn list_absent(&mut self, absence: Absence) {
        if self.sum.roster.is_some() {
            self.listed.absences.push(absence);
        }
    }
}

/// Cuts the lists of an answer to the bytes that are left, and takes what they need. Lost streams stay longest.
///
/// Without its sightings, a client that has moved here stays missing elsewhere, which is the safe error.
pub(super) fn fit_registry(counts: &mut VersionUptake, bytes_left: &mut usize) {
    let Some(registry) = &mut counts.roster else { return };
    let mut fits =
        |bytes: usize| bytes_left.checked_sub(bytes + FIELD_BYTES).map(|rest| *bytes_left = rest).is_some();
    let is_stream = |it: &Absence| matches!(it.cause(), Cause::SentAway | Cause::Silent);
    for listed in &mut registry.keys {
        let count = listed.absences.len();
        listed.absences.retain(|it| !is_stream(it) || fits(it.encoded_len()));
        registry.has_overflowed |= listed.absences.len() < count;
    }
    for listed in &mut registry.keys {
        let count = listed.absences.len() + listed.sightings.len();
        listed.sightings.retain(|it| fits(it.encoded_len()));
        listed.absences.retain(|it| is_stream(it) || fits(it.encoded_len()));
        registry.is_crowded |= listed.absences.len() + listed.sightings.len() < count;
    }
    registry.keys.retain(|listed| !listed.sightings.is_empty() || !listed.absences.is_empty());
}
