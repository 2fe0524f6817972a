//! Admin calls for the cluster itself.

use meridian_proto::admin::{
    BackupRequest, ChangeMembersRequest, ChangeMembersResponse, ClusterStatusRequest, ClusterStatusResponse,
    DrainRequest, DrainResponse, Event, GetOutcomeRequest, GetPlacementRequest, GetServiceLevelsRequest,
    GetServiceLevelsResponse, HoldDrillRequest, ListEventsRequest, Placement, SetPlacementRequest,
    TransferLeaderRequest,
};
use meridian_proto::admin_v2::ForcePlacementRequest;

use crate::admin::catalog::request_id;
use crate::admin::writes::{NEEDS, if_old};
use crate::change::Effect;
use crate::read::ReadMode;
use crate::response::{Answer, required};
use crate::stubs::{Messages, Stubs};
use crate::{Backup, Client, Outcome};

impl Client {
    /// Returns the status of every node, as the responding node sees it.
    pub fn cluster_status(&self) -> Answer<'_, ClusterStatusResponse> {
        Box::pin(async move {
            let send = |stubs: Stubs, request| async move { stubs.admin().cluster_status(request).await };
            self.caller.read(ReadMode::Plain, ClusterStatusRequest {}, send).await
        })
    }

    /// Returns the service level objectives, and the levels that all nodes measured.
    pub fn service_levels(&self) -> Answer<'_, GetServiceLevelsResponse> {
        Box::pin(async move {
            let send = |stubs: Stubs, request| async move { stubs.admin().get_service_levels(request).await };
            self.caller.read(ReadMode::Plain, GetServiceLevelsRequest {}, send).await
        })
    }

    /// Returns the placement policy for the leader.
    pub fn placement(&self) -> Answer<'_, Placement> {
        Box::pin(async move {
            let send = |stubs: Stubs, request| async move { stubs.admin().get_placement(request).await };
            required(self.caller.read(ReadMode::Plain, GetPlacementRequest {}, send).await?.placement)
        })
    }

    /// Lists the cluster's journal, newest first. A `limit` of 0 means 50, and the maximum is 1000.
    pub fn events(&self, limit: u32) -> Answer<'_, Vec<Event>> {
        Box::pin(async move {
            let send = |stubs: Stubs, request| async move { stubs.admin().list_events(request).await };
            Ok(self.caller.read(ReadMode::Plain, ListEventsRequest { limit }, send).await?.events)
        })
    }

    /// Starts, renews or ends one node's drill lease. Idempotent. Use a client whose only endpoint is that
    /// node, because other nodes refuse.
    pub fn hold_drill(&self, message: HoldDrillRequest) -> Answer<'_, ()> {
        Box::pin(async move {
            let send = |stubs: Stubs, request| async move { stubs.admin().hold_drill(request).await };
            self.caller.read(ReadMode::Plain, message, send).await.map(drop)
        })
    }

    /// Starts a consistent [`Backup`]. Set a long [`Options::deadline`](crate::Options::deadline), because it
    /// covers the time until the first bytes.
    pub fn backup(&self) -> Answer<'_, Backup> {
        Box::pin(async move {
            let send = |stubs: Stubs, request| async move {
                let connection = stubs.connection.channel.clone();
                let response = stubs.admin().backup(request).await?;
                Ok(response.map(|stream| Messages::new(stream, connection)))
            };
            let stream = self.caller.read(ReadMode::Patient, BackupRequest {}, send).await?;
            Backup::begin(stream, self.caller.deadline).await
        })
    }
}

impl Client {
    /// Looks up a change that ended with [`Error::Unknown`](crate::Error::Unknown). Idempotent.
    ///
    /// With `settle`, an undecided change becomes [`Outcome::Abandoned`] and can never commit.
    /// [`Error::MaybeDone`](crate::Error::MaybeDone) means that the settling itself is uncertain.
    pub fn outcome<'a>(&'a self, request_id: &'a str, settle: bool) -> Answer<'a, Outcome> {
        Box::pin(async move {
            let message = GetOutcomeRequest { request_id: request_id.to_owned(), settle };
            let effect = if settle { Effect::State } else { Effect::None };
            let send = |stubs: Stubs, request| async move { stubs.admin().get_outcome(request).await };
            self.caller.change(effect, message, send).await?.try_into()
        })
    }

    /// Adds, promotes, demotes, removes or replaces members. Ends when the change is committed.
    ///
    /// A refusal lists each violated rule as a finding. Call again after
    /// [`Error::MaybeDone`](crate::Error::MaybeDone), because the change is idempotent.
    pub fn change_members(&self, message: ChangeMembersRequest) -> Answer<'_, ChangeMembersResponse> {
        Box::pin(async move {
            let effect = if message.validate_only { Effect::None } else { Effect::State };
            let send = |stubs: Stubs, request| async move { stubs.admin().change_members(request).await };
            self.caller.change(effect, message, send).await
        })
    }

    /// Transfers leadership and returns the new leader's id. 0 selects the voter that the placement prefers.
    ///
    /// After [`Error::MaybeDone`](crate::Error::MaybeDone), check the status. The client does not retry with
    /// 0, because leadership would move twice.
    pub fn transfer_leader(&self, to: u64) -> Answer<'_, u64> {
        Box::pin(async move {
            let effect = if to == 0 { Effect::Step } else { Effect::State };
            let send = |stubs: Stubs, request| async move { stubs.admin().transfer_leader(request).await };
            let response = self.caller.change(effect, TransferLeaderRequest { to }, send).await?;
            // The node that answered leads no longer.
            self.caller.pool.set_leader(None);
            Ok(response.leader)
        })
    }

    /// Drains or undrains nodes. Returns when the request is committed; [`Client::cluster_status`] shows the
    /// progress.
    pub fn drain(&self, mut message: DrainRequest) -> Answer<'_, DrainResponse> {
        Box::pin(async move {
            let id = request_id(&mut message.request_id);
            let send = |stubs: Stubs, request| async move { stubs.admin().drain(request).await };
            self.caller.change(Effect::Change(&id), message, send).await
        })
    }

    /// Sets the preferred regions for the leader, and whether lost voters are replaced.
    pub fn set_placement(&self, mut message: SetPlacementRequest) -> Answer<'_, Placement> {
        Box::pin(async move {
            let id = request_id(&mut message.request_id);
            let send = |stubs: Stubs, request| async move { stubs.admin().set_placement(request).await };
            required(self.caller.change(Effect::Change(&id), message, send).await?.placement)
        })
    }

    /// Like [`Client::set_placement`], but also takes a region without members. An older leader refuses it as
    /// `upgrade-needed`.
    pub fn force_placement(&self, mut base: SetPlacementRequest) -> Answer<'_, Placement> {
        Box::pin(async move {
            let id = request_id(&mut base.request_id);
            let mut message = ForcePlacementRequest::default();
            message.needs = NEEDS;
            message.base = Some(base);
            let send = |stubs: Stubs, request| async move {
                let response = stubs.admin_v2().force_placement(request).await;
                response.map_err(|status| if_old(status, "a region without members"))
            };
            required(self.caller.change(Effect::Change(&id), message, send).await?.placement)
        })
    }
}
