//! Admin calls for the cluster itself.

use meridian_proto::admin::{
    BackupRequest, ChangeMembersRequest, ChangeMembersResponse, GetOutcomeRequest, Placement,
    SetPlacementRequest, TransferLeaderRequest,
};
use meridian_proto::admin_v2::ForcePlacementRequest;

use super::send::{NEEDS, request_id, rpc};
use crate::change::Effect;
use crate::read::ReadMode;
use crate::response::{Answer, required};
use crate::stubs::{Messages, Stubs};
use crate::{Backup, Client, Outcome};

impl Client {
    /// Starts a consistent [`Backup`]. While the node writes it, [`Options::deadline`](crate::Options::deadline)
    /// counts from the node's last progress.
    pub fn backup(&self) -> Answer<'_, Backup> {
        Box::pin(async move {
            let send = |stubs: Stubs, request| async move {
                let connection = stubs.connection.channel.clone();
                let response = stubs.admin().backup(request).await?;
                Ok(response.map(|stream| Messages::new(stream, connection)))
            };
            let stream = self.caller.read_current(ReadMode::Lengthy, BackupRequest {}, send).await?;
            Backup::begin(stream, self.caller.deadline).await
        })
    }

    /// Looks up a change that ended with [`Error::Unknown`](crate::Error::Unknown). Idempotent.
    ///
    /// With `settle`, an undecided change becomes [`Outcome::Abandoned`] and can never commit.
    /// [`Error::MaybeDone`](crate::Error::MaybeDone) means that the settling itself is uncertain.
    pub fn outcome<'a>(&'a self, request_id: &'a str, settle: bool) -> Answer<'a, Outcome> {
        Box::pin(async move {
            let message = GetOutcomeRequest { request_id: request_id.to_owned(), settle };
            let effect = if settle { Effect::State } else { Effect::None };
            let send = rpc!(admin.get_outcome);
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
            let send = rpc!(admin.change_members);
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
            let send = rpc!(admin.transfer_leader);
            let response = self.caller.change(effect, TransferLeaderRequest { to }, send).await?;
            // The node that answered leads no longer.
            self.caller.pool.set_leader(None);
            Ok(response.leader)
        })
    }

    /// Like [`Client::set_placement`], but also takes a region without members.
    pub fn force_placement(&self, mut base: SetPlacementRequest) -> Answer<'_, Placement> {
        Box::pin(async move {
            let id = request_id(&mut base.request_id);
            let mut message = ForcePlacementRequest::default();
            message.needs = NEEDS;
            message.base = Some(base);
            let send = rpc!(admin_v2.force_placement);
            required(self.caller.change(Effect::Change(&id), message, send).await?.placement)
        })
    }
}
