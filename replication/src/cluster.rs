//! The methods of [`Handle`] that involve other members.
//!
//! Status, service levels, activity, version adoption and sampled traces are exchanged directly between nodes. They
//! are neither replicated nor stored. Only the status waits for a late member.

use std::collections::HashMap;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join_all;
use futures::stream::{BoxStream, FuturesUnordered};
use meridian_proto::admin::Vitals;
use meridian_proto::admin::node::Service;
use meridian_proto::admin_v2::SharedSetting;
use meridian_proto::raft as proto;
use meridian_proto::raft::{
    ActivityRequest, ActivityResponse, SampledRequest, ServiceLevelsRequest, ServiceLevelsResponse,
};
use tokio::time::Instant;
use tonic::Status;

use crate::failpoint::adoption_call_is_lost;
use crate::handle::Handle;
use crate::member::NodeStatus;
use crate::member::daemon::{ActivityHandler, AdoptionHandler, SampledHandler};
use crate::membership::change::ListedMember;
use crate::network::failure_detector::{NoAnswer, Silence, ask_all};
use crate::network::peer::Client;
use crate::time::{millis, now_ms};
use crate::types::Member;

mod drill;
mod members;

/// A slower call does not measure a clock, because this process may have stalled.
const MAX_CLOCK_CALL: Duration = Duration::from_millis(500);

/// A member and its response to a status request.
#[derive(Clone, Debug)]
pub struct NodeReport {
    pub node_id: u64,
    pub member: Member,
    pub voter: bool,
    pub status: Result<NodeStatus, String>,
    /// The offset of its clock from ours, within half a round trip.
    pub clock_ahead_ms: Option<i64>,
}

impl Handle {
    /// Calls all members in parallel. `call` gets a member's id and a client, or `None` for this node.
    async fn ask_every_member<T, F: Future<Output = Result<T, Status>>>(
        &self,
        within: Duration,
        call: impl Fn(u64, Option<Client>) -> F,
    ) -> Vec<(ListedMember, Result<T, NoAnswer>)> {
        let calls = self.members().into_iter().map(|listed| {
            let is_peer = listed.node_id != self.node_id();
            let client = is_peer.then(|| self.state.peers.control(listed.node_id, &listed.member));
            let call = call(listed.node_id, client);
            self.state.peers.detector.call(listed.node_id, within, call).map(|response| (listed, response))
        });
        join_all(calls).await
    }

    fn call_timeout(&self) -> Duration {
        self.state.peers.detector.call_timeout()
    }

    /// The silence after which the status reports a member as lost.
    pub fn tolerated_silence(&self) -> Duration {
        self.state.peers.detector.bound(Silence::Tolerated)
    }

    /// Asks every member for its status, and waits until each has answered or is lost.
    pub async fn cluster(&self) -> Vec<NodeReport> {
        self.cluster_within(self.tolerated_silence()).await
    }

    /// Like [`Self::cluster`], but gives a late member at most `patience`.
    pub async fn cluster_within(&self, patience: Duration) -> Vec<NodeReport> {
        let report = |listed, patience| self.report(listed, patience);
        ask_all(&self.members(), patience, report, |report| report.status.is_ok()).await
    }

    async fn report(&self, listed: ListedMember, patience: Duration) -> NodeReport {
        let ListedMember { node_id, member, voter } = listed;
        let peers = &self.state.peers;
        let response = peers.detector.ask(node_id, patience, || async {
            let began = Instant::now();
            let clock_ms = now_ms();
            let status = if node_id == self.node_id() {
                self.status()
            } else {
                peers.status(node_id, &member).await?
            };
            Ok((clock_ahead_ms(&status, clock_ms, began.elapsed()), status))
        });
        let (clock_ahead_ms, status) = match response.await {
            Ok((ahead_ms, status)) => (ahead_ms, validate(status)),
            Err(why) => (None, Err(why.to_string())),
        };
        NodeReport { node_id, member, voter, status, clock_ahead_ms }
    }

    /// Asks every member for the service levels that its daemon reported last.
    pub async fn service_levels(&self) -> Vec<(u64, Option<ServiceLevelsResponse>)> {
        let responses = self.ask_every_member(self.call_timeout(), |_, client| async move {
            match client {
                Some(mut client) => Ok(client.service_levels(ServiceLevelsRequest {}).await?.into_inner()),
                None => Ok(self.state.daemon.service_levels.lock().clone()),
            }
        });
        by_id(responses.await)
    }

    /// Sends every member the activity request that `request` builds for its id.
    pub async fn activity(
        &self,
        request: impl Fn(u64) -> ActivityRequest,
    ) -> Vec<(u64, Option<ActivityResponse>)> {
        let request = &request;
        let responses = self.ask_every_member(self.call_timeout(), |node_id, client| async move {
            match client {
                Some(mut client) => Ok(client.activity(request(node_id)).await?.into_inner()),
                None => Ok(self.state.daemon.activity(request(node_id)).await),
            }
        });
        by_id(responses.await)
    }

    /// Asks every member what its clients do. The response of a silent member is empty.
    pub async fn adoption(
        &self,
        request: &proto::UptakeRequest,
    ) -> Vec<(ListedMember, proto::UptakeResponse)> {
        let within = self.state.peers.detector.large_call_timeout();
        let responses = self.ask_every_member(within, |_, client| async move {
            match client {
                _ if adoption_call_is_lost() => Err(Status::unavailable("the call is lost")),
                Some(mut client) => Ok(client.uptake(request.clone()).await?.into_inner()),
                None => Ok(self.state.daemon.adoption(request.clone()).await),
            }
        });
        responses.await.into_iter().map(|(listed, response)| (listed, response.unwrap_or_default())).collect()
    }

    /// Yields each answer as it comes, so that a silent member delays no report that another one has counted.
    pub(crate) fn broadcast_reports(&self, reports: Vec<proto::ClientReport>) -> BoxStream<'_, Vec<u32>> {
        let within = self.state.peers.detector.large_call_timeout();
        let others = self.members().into_iter().filter(|listed| listed.node_id != self.node_id());
        let calls = others.map(|listed| {
            let mut client = self.state.peers.control(listed.node_id, &listed.member);
            let request = proto::UptakeRequest { reports: reports.clone(), ..Default::default() };
            async move {
                match tokio::time::timeout(within, client.uptake(request)).await {
                    Ok(Ok(response)) => response.into_inner().counted_reports,
                    Ok(Err(_)) | Err(_) => Vec::new(),
                }
            }
        });
        Box::pin(calls.collect::<FuturesUnordered<_>>())
    }

    /// Sets the handler of [`Self::adoption`], once. It must do its work off Raft's thread.
    pub fn on_adoption(&self, handler: AdoptionHandler) {
        let _ = self.state.daemon.on_adoption.set(handler);
    }

    /// Tells the other members which requests this node sampled. A member that misses it samples a few more.
    pub async fn broadcast_sampled(&self, request: &SampledRequest) {
        let send = |_, client: Option<Client>| async move {
            let Some(mut client) = client else { return Ok(()) };
            client.sampled(request.clone()).await.map(drop)
        };
        self.ask_every_member(self.call_timeout(), send).await;
    }

    /// Sets the handler of activity requests, once. It must do its work off Raft's thread.
    pub fn on_activity(&self, handler: ActivityHandler) {
        let _ = self.state.daemon.on_activity.set(handler);
    }

    /// Sets the handler of [`Self::broadcast_sampled`], once. It runs on Raft's thread and must not block.
    pub fn on_sampled(&self, handler: SampledHandler) {
        let _ = self.state.daemon.on_sampled.set(handler);
    }

    /// Sets the serving state and the number of open config streams in this node's status.
    pub fn report_service(&self, service: Service, streams: u64) {
        let mut status = self.state.daemon.status.lock();
        (status.service, status.streams) = (service as u32, streams);
    }

    /// Sets the counts of good and failed reads in this node's status.
    pub fn report_answers(&self, good: u64, failed: u64, window: Duration) {
        let mut status = self.state.daemon.status.lock();
        (status.answers_good, status.answers_failed) = (good, failed);
        status.answers_window_ms = millis(window);
    }

    /// Sets the host facts in this node's status. Replication fills in the clock and the round-trip times.
    pub fn report_vitals(&self, vitals: Vitals) {
        self.state.daemon.status.lock().vitals = Some(vitals);
    }

    /// Sets the whole validity of each certificate in this node's status, by setting.
    pub fn report_certificate_lives(&self, lives_ms: HashMap<String, u64>) {
        self.state.daemon.status.lock().certificate_lives_ms = lives_ms;
    }

    /// Says in this node's status whether its kernel restarts TCP's slow start after a pause.
    pub fn report_slow_start(&self, restarts: bool) {
        self.state.daemon.status.lock().restarts_slow_start = restarts;
    }

    /// Sets the schedule of backups in this node's status, and how many have failed in a row.
    pub fn report_backups(&self, backups: proto::Backups, failed_count: u64) {
        let mut status = self.state.daemon.status.lock();
        (status.backups, status.failed_backups) = (Some(backups), failed_count);
    }

    /// Adds or replaces these shared settings in this node's status.
    pub fn report_settings(&self, settings: impl IntoIterator<Item = (String, SharedSetting)>) {
        self.state.daemon.status.lock().shared_settings.extend(settings);
    }

    /// `None` until the node has measured its disk.
    pub fn disk_claim(&self) -> Option<crate::DiskClaim> {
        self.state.store.disk_claim()
    }

    pub fn report_service_levels(&self, levels: ServiceLevelsResponse) {
        *self.state.daemon.service_levels.lock() = levels;
    }
}

fn by_id<T>(responses: Vec<(ListedMember, Result<T, NoAnswer>)>) -> Vec<(u64, Option<T>)> {
    responses.into_iter().map(|(listed, response)| (listed.node_id, response.ok())).collect()
}

/// Rejects a malformed status, whose digest would otherwise be reported as corrupt state.
fn validate(status: NodeStatus) -> Result<NodeStatus, String> {
    if status.state_digest.len() != 16 || status.drill.as_ref().is_some_and(|drill| drill.id.len() != 16) {
        return Err("malformed message: the state digest or the drill id is not 16 bytes long".to_owned());
    }
    Ok(status)
}

/// Assumes that the peer read its clock halfway through the call.
fn clock_ahead_ms(status: &NodeStatus, asked_ms: u64, took: Duration) -> Option<i64> {
    if took > MAX_CLOCK_CALL {
        return None;
    }
    let theirs = status.vitals.as_ref()?.clock_ms;
    let ours = asked_ms.saturating_add(millis(took / 2));
    (theirs > 0).then(|| theirs.wrapping_sub(ours).cast_signed())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_with_short_digest_or_drill_id_is_rejected() {
        for (digest_bytes, id_bytes, valid) in [(16, 16, true), (15, 16, false), (16, 15, false)] {
            let drill = Some(proto::Drill { id: vec![1; id_bytes].into(), ..Default::default() });
            let status =
                NodeStatus { state_digest: vec![1; digest_bytes].into(), drill, ..Default::default() };
            assert_eq!(validate(status).is_ok(), valid);
        }
    }
}
