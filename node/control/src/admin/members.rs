//! Parses requests for membership changes and leader transfers, which `meridian_replication` decides.

use meridian_model::Mutation;
use meridian_proto::admin::change_members_request::Change as Asked;
use meridian_proto::admin::{
    AddMember, ChangeMembersRequest, ChangeMembersResponse, Node, NodeSet, ReplaceMember,
    TransferLeaderRequest, TransferLeaderResponse,
};
use meridian_replication::{ListedMember, MembershipChange};
use meridian_serve::config::Address;
use tonic::Status;

use super::caller::Caller;
use crate::status;

pub(super) async fn change_members(
    caller: &Caller,
    request: ChangeMembersRequest,
) -> Result<ChangeMembersResponse, Status> {
    let ChangeMembersRequest { change, force, validate_only } = request;
    let change = parse(change)?;
    let (actor, origin) = (caller.operator.to_string(), caller.origin());
    let changed =
        caller.handle().change_members(change, force, validate_only, actor, origin, caller.time_left()).await;
    let changed = changed.map_err(|error| status::members(&error))?;
    // Only the leader gets here. In a dry run that takes its vote, the next leader is not known.
    let leads = |listed: &ListedMember| listed.voter && listed.node_id == caller.handle().node_id();
    let members =
        changed.members.iter().map(|listed| Node { is_leader: leads(listed), ..node(listed) }).collect();
    Ok(ChangeMembersResponse { members, overridden: changed.overridden })
}

pub(super) async fn transfer_leader(
    caller: &Caller,
    request: &TransferLeaderRequest,
) -> Result<TransferLeaderResponse, Status> {
    let to = Some(request.to).filter(|to| *to > 0);
    caller.check_leader()?;
    // Recorded before the transfer, while this node can still write to the log.
    let whom = to.map_or_else(|| "a voter in a preferred region".to_owned(), |node| format!("node {node}"));
    let text = format!("leadership: {whom} was asked to take over");
    caller.change("")?.commit(Mutation::Note { text }).await?;
    let transferred = caller.handle().transfer_leader(to, caller.time_left()).await;
    let leader = transferred.map_err(|error| status::transfer(&error))?;
    Ok(TransferLeaderResponse { leader })
}

fn parse(request: Option<Asked>) -> Result<MembershipChange, Status> {
    let nodes = |NodeSet { nodes }: NodeSet| {
        if nodes.is_empty() { Err(Status::invalid_argument("no node is named")) } else { Ok(nodes) }
    };
    Ok(match request {
        None => return Err(Status::invalid_argument("no change is named")),
        Some(Asked::Add(AddMember { peer_address })) => {
            let address = peer_address.parse::<Address>();
            let address =
                address.map_err(|error| Status::invalid_argument(format!("{peer_address:?} {error}")))?;
            MembershipChange::Add { peer_address: address.to_string() }
        }
        Some(Asked::Promote(set)) => MembershipChange::Promote(nodes(set)?),
        Some(Asked::Demote(set)) => MembershipChange::Demote(nodes(set)?),
        Some(Asked::Remove(set)) => MembershipChange::Remove(nodes(set)?),
        Some(Asked::Replace(ReplaceMember { old, new })) => MembershipChange::Replace { old, new },
    })
}

/// Describes a member without its status.
pub(super) fn node(listed: &ListedMember) -> Node {
    let member = &listed.member;
    Node {
        id: listed.node_id,
        region: member.region.clone(),
        zone: member.zone.clone(),
        role: if listed.voter { "voter" } else { "learner" }.to_owned(),
        grpc_address: member.grpc_address.clone(),
        peer_address: member.peer_address.clone(),
        wants_vote: member.wants_vote && !listed.voter,
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[test]
    fn membership_change_needs_nodes_or_address() {
        let set = |nodes: &[u64]| NodeSet { nodes: nodes.to_vec() };
        let add = |address: &str| Asked::Add(AddMember { peer_address: address.to_owned() });
        for (request, expected) in [
            (Some(Asked::Promote(set(&[4, 5]))), Some(MembershipChange::Promote(vec![4, 5]))),
            (Some(Asked::Demote(set(&[4]))), Some(MembershipChange::Demote(vec![4]))),
            (Some(Asked::Remove(set(&[4]))), Some(MembershipChange::Remove(vec![4]))),
            (
                Some(Asked::Replace(ReplaceMember { old: 1, new: 4 })),
                Some(MembershipChange::Replace { old: 1, new: 4 }),
            ),
            (Some(add("a:1")), Some(MembershipChange::Add { peer_address: "a:1".to_owned() })),
            (None, None),
            (Some(Asked::Promote(set(&[]))), None),
            (Some(Asked::Demote(set(&[]))), None),
            (Some(Asked::Remove(set(&[]))), None),
            (Some(add("")), None),
            (Some(add("http://a:1")), None),
            (Some(add("a")), None),
        ] {
            let parsed = parse(request.clone()).map_err(|status| status.code());
            assert_eq!(parsed, expected.ok_or(Code::InvalidArgument), "{request:?}");
        }
    }
}
