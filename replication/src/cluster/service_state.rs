//! How far this node's daemon is in or out of service, and how its readers fared, as the others are told.

use std::time::Duration;

use futures::future::join_all;
use meridian_proto::admin::Vitals;
use meridian_proto::raft::{ServiceLevelsRequest, ServiceLevelsResponse};
use parking_lot::Mutex;

use crate::handle::{Handle, STATUS_TIMEOUT};

/// Whether a node serves readers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ServiceState {
    /// It does.
    #[default]
    Serving,
    /// It was asked to leave service: streams are being ended.
    Draining,
    /// It serves nobody and does not lead: safe to stop.
    Drained,
}

/// How the readers of a node fared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Answers {
    /// Answers that were as they should be.
    pub good: u64,
    /// Those that failed for a reason that lies with the service.
    pub failed: u64,
    /// Over so long.
    pub window: Duration,
}

/// What the daemon said last.
#[derive(Debug, Default)]
pub(crate) struct Reported {
    service: Mutex<(ServiceState, u64)>,
    answers: Mutex<Answers>,
    vitals: Mutex<Vitals>,
    levels: Mutex<ServiceLevelsResponse>,
}

impl Reported {
    pub(crate) fn set(&self, service: ServiceState, streams: u64) {
        *self.service.lock() = (service, streams);
    }

    pub(crate) fn get(&self) -> (ServiceState, u64) {
        *self.service.lock()
    }

    pub(crate) fn answers(&self) -> Answers {
        *self.answers.lock()
    }

    pub(crate) fn vitals(&self) -> Vitals {
        self.vitals.lock().clone()
    }

    pub(crate) fn levels(&self) -> ServiceLevelsResponse {
        self.levels.lock().clone()
    }
}

impl Handle {
    /// What the others are told when they ask for this node's status: whether it serves, and how many config streams
    /// are open on it. Decides nothing here.
    pub fn report_service(&self, service: ServiceState, streams: u64) {
        self.state.reported.set(service, streams);
    }

    /// The same of how its readers fared.
    pub fn report_answers(&self, answers: Answers) {
        *self.state.reported.answers.lock() = answers;
    }

    /// The same of how its machine is. The clock and the ways to other voters are known here, and not taken from it.
    pub fn report_vitals(&self, vitals: Vitals) {
        *self.state.reported.vitals.lock() = vitals;
    }

    /// The same of how well it kept what was promised.
    pub fn report_service_levels(&self, levels: ServiceLevelsResponse) {
        *self.state.reported.levels.lock() = levels;
    }

    /// What every member reported last, asked now and in parallel; `None` for whoever does not answer within half a second.
    pub async fn service_levels(&self) -> Vec<(u64, Option<ServiceLevelsResponse>)> {
        let answers = self.members().into_iter().map(|listed| async move {
            if listed.node_id == self.node_id() {
                return (listed.node_id, Some(self.state.reported.levels()));
            }
            let mut client = self.state.peers.control(listed.node_id, &listed.member);
            let asked = client.service_levels(ServiceLevelsRequest {});
            let answer = tokio::time::timeout(STATUS_TIMEOUT, asked).await;
            (listed.node_id, answer.ok().and_then(Result::ok).map(tonic::Response::into_inner))
        });
        join_all(answers).await
    }
}
