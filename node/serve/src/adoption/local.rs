//! Reports an agent's clients to its upstream, which counts them as its own.
//!
//! A report is the whole state, so a lost one does no harm. Ended streams wait until a report has arrived, because a
//! process that crashes at its start would otherwise fit between two reports.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use meridian_client::FreshnessProver;
use meridian_model::Version;
use meridian_proto::relay::{LocalStream, ReportClientsRequest};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::ledger::{Ledger, StreamId};
use super::record::{Reporting, Standing, Stream};
use super::{AdoptionTracker, REPORT_TIMEOUT};

/// The clients of one pod or machine. It bounds what one stream with an SDK key can make a node count.
pub(crate) const MAX_LOCAL_CLIENTS: usize = 16;

/// Keeps a report within the limit of a request with an SDK key.
const MAX_REPORTED_NAMES: usize = 16;

/// A change is reported within this time.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// An unchanged report is repeated, because the upstream takes an agent without reports for a silent one.
const REPEAT_INTERVAL: Duration = Duration::from_secs(5);

impl AdoptionTracker {
    pub async fn report_clients_to(
        self: Arc<Self>,
        upstream: FreshnessProver,
        stopping: CancellationToken,
    ) -> Result<(), Infallible> {
        self.clients.keep_ended();
        let mut ticks = crate::ticks(CHECK_INTERVAL);
        let mut arrived = Arrived::default();
        let reporting = async {
            loop {
                ticks.tick().await;
                let mut report = self.local_report(arrived.at_ms);
                for stream in report.open.iter_mut().chain(&mut report.ended) {
                    stream.is_reconnect |= stream.serial < arrived.next_serial;
                }
                let stream_number = upstream.stream_number();
                let is_known = arrived.says_the_same(&report)
                    && stream_number == arrived.stream_number
                    && !arrived.is_due();
                let used = self.names.take_changed(MAX_REPORTED_NAMES);
                report.used = used.iter().map(|it| it.id.clone()).collect();
                if is_known && report.ended.is_empty() && report.polls.is_empty() && used.is_empty() {
                    continue;
                }
                if upstream.report_clients(report.clone(), REPORT_TIMEOUT).await.is_ok() {
                    self.clients.forget_ended(&report.ended);
                    let serials = report.open.iter().chain(&report.ended).map(|stream| stream.serial + 1);
                    arrived = Arrived {
                        next_serial: serials.fold(arrived.next_serial, u64::max),
                        stream_number,
                        at: Some(Instant::now()),
                        at_ms: report.now_ms,
                        report,
                    };
                } else {
                    self.names.restore_changed(used);
                }
            }
        };
        stopping.run_until_cancelled(reporting).await.unwrap_or(Ok(()))
    }

    fn local_report(&self, since_ms: u64) -> ReportClientsRequest {
        let view = self.catalog.view();
        let served = view.directory.environments().find_map(|(at, _)| Some((at, view.served(at)?)));
        match served {
            Some((at, served)) => self.clients.local_with(at, served.release.version, since_ms, self.boot),
            None => ReportClientsRequest { serves: Some(0), ..self.clients.local(since_ms, self.boot) },
        }
    }
}

/// The last report that the upstream has taken.
#[derive(Default)]
struct Arrived {
    report: ReportClientsRequest,
    stream_number: Option<u64>,
    at: Option<Instant>,
    at_ms: u64,
    /// Streams below it are known to an upstream, so another upstream must not take them for new processes.
    next_serial: u64,
}

impl Arrived {
    fn says_the_same(&self, new: &ReportClientsRequest) -> bool {
        let state = |it: &ReportClientsRequest| (it.serves, it.has_unlisted, it.has_unlisted_laggard);
        self.report.open == new.open && state(&self.report) == state(new)
    }

    fn is_due(&self) -> bool {
        self.at.is_none_or(|at| at.elapsed() >= REPEAT_INTERVAL)
    }
}

/// Adds the oldest clients of a key, so that a newcomer never pushes out a client that would then seem to have ended.
pub(super) fn add_clients(report: &mut ReportClientsRequest, ledger: &Ledger, since_ms: u64, boot: u64) {
    let mut streams: Vec<_> =
        ledger.streams.iter().filter(|(place, _)| !ledger.is_replaced(**place)).collect();
    streams.sort_by_key(|((_, serial), _)| *serial);
    streams.truncate(MAX_LOCAL_CLIENTS);
    let now = report.now_ms;
    report.open.extend(streams.into_iter().map(|(place, (_, stream))| describe(*place, &stream.lock(), now)));

    // Only those that have polled take a place, because the sessions of a crash loop would fill all.
    let mut pollers: Vec<_> = ledger.pollers.iter().filter(|(_, poller)| poller.heard >= since_ms).collect();
    pollers.sort_by_key(|(_, poller)| poller.record.began);
    pollers.truncate(MAX_LOCAL_CLIENTS);
    // Pollers without a session id all have the address of loopback.
    report
        .polls
        .extend(pollers.into_iter().map(|(session, poller)| poller.describe(session ^ boot, since_ms)));
}

/// Tells of the streams and agents that the report has no place for.
pub(super) fn add_unlisted(report: &mut ReportClientsRequest, ledger: &Ledger, serves: Version) {
    let now = report.now_ms;
    let streams =
        ledger.streams.iter().filter(|((_, serial), _)| report.open.iter().all(|it| it.serial != *serial));
    let streams = streams.filter(|(place, _)| !ledger.is_replaced(**place));
    let streams = streams.map(|(_, (_, stream))| stream.lock().standing(serves, now));
    for standing in streams.chain(ledger.agents.values().filter_map(|agent| agent.standing(serves, now))) {
        report.has_unlisted = true;
        report.has_unlisted_laggard |= standing == Standing::Lacks;
    }
}

/// Whether a stream of an agent may lack this version.
pub(super) fn lags(stream: &LocalStream, version: Version) -> bool {
    stream.version < version || stream.owes_report || stream.is_unread || stream.rejected.is_some()
}

pub(super) fn describe((client_id, serial): StreamId, stream: &Stream, now: u64) -> LocalStream {
    LocalStream {
        serial,
        client_id,
        is_reconnect: stream.record.is_reconnect,
        version: stream.record.sent,
        has_document: stream.document == stream.record.sent,
        owes_report: stream.owes_report && !stream.is_mute(now),
        has_reported: stream.reporting == Reporting::Always,
        is_unread: stream.is_unread,
        rejected: stream.rejected.as_deref().map(str::to_owned),
        rejects_old_too: stream.rejects_old_too,
        obstacle: stream.obstacle.as_deref().map(str::to_owned),
        began_ms: stream.record.began,
        ..LocalStream::default()
    }
}
