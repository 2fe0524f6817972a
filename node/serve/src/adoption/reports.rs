//! Brings a client's report to its stream, which a proxy may have sent to another member.
//!
//! Reports go to the other members in batches, so the number of clients does not decide the number of calls on Raft's thread.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use meridian_model::Name;
use meridian_proto::formats::OBSTACLE_VERSION;
use meridian_proto::raft::{ClientReport, UptakeResponse};
use meridian_replication::Replica;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::record::MAX_REASON_BYTES;
use super::{AdoptionTracker, Report, parse};

const BATCH_TIME: Duration = Duration::from_millis(50);

/// 10,000 reports a second, in messages of 150 KB at most. The client of a further report repeats it.
const MAX_REPORTS: usize = 512;

/// The reports that wait for the next batch. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Outbox(Arc<Mutex<Batch>>);

#[derive(Default)]
struct Batch {
    reports: Vec<ClientReport>,
    by_project: HashMap<Name, usize>,
    /// The indexes that have found a stream. It closes when all members have answered or timed out.
    counted: watch::Sender<HashSet<u32>>,
}

struct Ticket {
    index: u32,
    counted: watch::Receiver<HashSet<u32>>,
}

impl AdoptionTracker {
    /// Returns whether the client has an open stream with the same key, here or at another member.
    pub(crate) async fn deliver_report(
        &self,
        replica: &Arc<dyn Replica>,
        project: &Name,
        report: ClientReport,
    ) -> bool {
        let is_counted = self.apply_report(&report);
        // A counted report goes on too, because a proxy may keep a stream here that the client has replaced.
        let capacity = if is_counted { MAX_REPORTS / 4 } else { MAX_REPORTS };
        let ticket = self.outbox.0.lock().add(project, report, capacity);
        let Some(Ticket { index, mut counted }) = ticket else { return is_counted };
        if index == 0 {
            tokio::spawn(self.outbox.clone().send(replica.clone()));
        }
        is_counted || counted.wait_for(|counted| counted.contains(&index)).await.is_ok()
    }

    /// Answers the batch of another member.
    pub(super) fn take_reports(&self, reports: &[ClientReport]) -> UptakeResponse {
        let counted = (0..).zip(reports).filter(|(_, report)| self.apply_report(report));
        UptakeResponse { counted_reports: counted.map(|(index, _)| index).collect(), ..Default::default() }
    }

    fn apply_report(&self, report: &ClientReport) -> bool {
        let content = match (report.version, report.rejected.as_deref()) {
            (version, None) if report.has_recovered => Report::Recovered(version),
            (version, None) => Report::Applied(version),
            (OBSTACLE_VERSION, Some(reason)) => Report::Obstacle(reason),
            (version, Some(reason)) => Report::Rejected { version, reason, old_too: report.rejects_old_too },
        };
        match parse(&report.environment) {
            Some(at) => self.clients.report_in(&at, report.key, report.client_id, content),
            None => self.clients.report(report.key, report.client_id, content),
        }
    }
}

impl Outbox {
    async fn send(self, replica: Arc<dyn Replica>) {
        tokio::time::sleep(BATCH_TIME).await;
        let Batch { reports, counted, .. } = std::mem::take(&mut *self.0.lock());
        let mut answers = replica.pass_reports(reports);
        while let Some(indexes) = answers.next().await {
            counted.send_modify(|counted| counted.extend(indexes));
        }
    }
}

impl Batch {
    /// A project gets half of the capacity that the others leave.
    fn add(&mut self, project: &Name, mut report: ClientReport, capacity: usize) -> Option<Ticket> {
        let index = self.reports.len();
        if index + self.by_project.get(project).unwrap_or(&0) >= capacity {
            return None;
        }
        if let Some(reason) = &mut report.rejected {
            *reason = reason[..reason.floor_char_boundary(MAX_REASON_BYTES)].to_owned();
        }
        self.reports.push(report);
        *self.by_project.entry(project.clone()).or_default() += 1;
        Some(Ticket { index: index as u32, counted: self.counted.subscribe() })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn flood_of_reports_leaves_capacity_for_other_projects() {
        let mut batch = Batch::default();
        let report = ClientReport { rejected: Some("€".repeat(100)), ..ClientReport::default() };
        let taken = ["shop", "bank", "mail"].map(|project| {
            let project = project.parse().unwrap();
            (0..1_000).filter_map(|_| batch.add(&project, report.clone(), MAX_REPORTS)).count()
        });
        assert_eq!(taken, [256, 128, 64]);
        assert_eq!(batch.reports[0].rejected(), "€".repeat(42));
    }
}
