//! Drains, leader placement, and the journal of such changes.
//!
//! Node ids and regions are checked here, because the state machine does not know the membership.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use meridian_model::{Mutation, Name};
use meridian_proto::admin::{
    self, DrainRequest, DrainResponse, GetPlacementResponse, ListEventsRequest, ListEventsResponse,
    SetPlacementRequest, SetPlacementResponse,
};
use meridian_proto::admin_v2::{ForcePlacementRequest, ForcePlacementResponse};
use meridian_proto::reason;
use meridian_replication::ListedMember;
use meridian_serve::grpc::lookup;
use meridian_serve::observability::diagnosis::list;
use tonic::{Code, Status};

use super::caller::Caller;
use crate::status;

/// From five seconds, which a restart may take, to a month.
const REPAIR_AFTER_MS: RangeInclusive<u64> = 5_000..=2_678_400_000;

pub(super) async fn drain(caller: &Caller, request: DrainRequest) -> Result<DrainResponse, Status> {
    let change = caller.change(&request.request_id)?;
    caller.check_leader()?;
    let members = caller.handle().members();
    let nodes = selected(&members, &request)?;
    if !request.undrain && !request.force {
        let view = caller.handle().catalog().view();
        let drained: BTreeSet<u64> = view.directory.fleet().drained().collect();
        must_leave_some(&members, &drained, &nodes)?;
        must_leave_a_majority(&members, &drained, &nodes)?;
    }
    let mutation = Mutation::Drain { nodes: nodes.clone(), undrain: request.undrain };
    change.commit(mutation).await?;
    Ok(DrainResponse { nodes })
}

pub(super) fn get_placement(caller: &Caller) -> Result<GetPlacementResponse, Status> {
    Ok(GetPlacementResponse { placement: Some(placement(caller.view()?.directory.fleet().placement())) })
}

pub(super) async fn set_placement(
    caller: &Caller,
    request: SetPlacementRequest,
) -> Result<SetPlacementResponse, Status> {
    Ok(SetPlacementResponse { placement: Some(place(caller, request, false).await?) })
}

pub(super) async fn force_placement(
    caller: &Caller,
    request: ForcePlacementRequest,
) -> Result<ForcePlacementResponse, Status> {
    let base = request.base.ok_or_else(|| Status::invalid_argument("the request has no `base`"))?;
    let mut response = ForcePlacementResponse::default();
    response.placement = Some(place(caller, base, true).await?);
    Ok(response)
}

async fn place(
    caller: &Caller,
    request: SetPlacementRequest,
    force: bool,
) -> Result<admin::Placement, Status> {
    let change = caller.change(&request.request_id)?;
    let SetPlacementRequest { regions, repair_after_ms, expect_version, .. } = request;
    let regions = order(&regions)?;
    if let Some(after_ms) = repair_after_ms.filter(|after_ms| !REPAIR_AFTER_MS.contains(after_ms)) {
        return Err(Status::invalid_argument(format!(
            "repair_after_ms is {after_ms}: write {} to {}, or leave it out to turn repairs off",
            REPAIR_AFTER_MS.start(),
            REPAIR_AFTER_MS.end()
        )));
    }
    caller.check_leader()?;
    let members = caller.handle().members();
    let before = caller.handle().catalog().view().directory.fleet().placement().regions.clone();
    for region in regions.iter().filter(|region| !force && !before.contains(region)) {
        must_be_populated(&members, region.as_str())?;
    }
    let mutation = Mutation::SetPlacement { regions, repair_after_ms, expect_version };
    change.commit(mutation).await?;
    let view = caller.handle().catalog().view();
    Ok(placement(view.directory.fleet().placement()))
}

pub(super) fn list_events(
    caller: &Caller,
    request: &ListEventsRequest,
) -> Result<ListEventsResponse, Status> {
    let limit = super::page_size(request.limit);
    let view = caller.view()?;
    let newest_first = view.directory.fleet().events().rev().take(limit);
    let events = newest_first.map(|(sequence, event)| admin::Event {
        sequence,
        time_ms: event.time_ms,
        actor: event.actor.clone(),
        text: event.text.clone(),
    });
    Ok(ListEventsResponse { events: events.collect() })
}

pub(super) fn placement(placement: &meridian_model::Placement) -> admin::Placement {
    admin::Placement {
        version: placement.version,
        regions: placement.regions.iter().map(Name::to_string).collect(),
        repair_after_ms: placement.repair_after_ms,
    }
}

/// Resolves a request to distinct node ids.
fn selected(members: &[ListedMember], request: &DrainRequest) -> Result<Vec<u64>, Status> {
    match (request.nodes.as_slice(), request.region.as_str()) {
        ([], "") => Err(Status::invalid_argument("name nodes or a region")),
        ([], region) => {
            must_be_populated(members, region)?;
            let in_region = members.iter().filter(|listed| listed.member.region == region);
            Ok(in_region.map(|listed| listed.node_id).collect())
        }
        (nodes, "") => {
            let known: Vec<_> = members.iter().map(|listed| listed.node_id).collect();
            if let Some(node) = nodes.iter().find(|node| !known.contains(node)) {
                let text = format!("node {node} is not a member; members are {}", list(&known));
                return Err(status::because(Code::FailedPrecondition, reason::UNKNOWN_NODE, text));
            }
            Ok(nodes.iter().copied().collect::<BTreeSet<u64>>().into_iter().collect())
        }
        (_, _) => Err(Status::invalid_argument("name nodes or a region, not both")),
    }
}

fn must_be_populated(members: &[ListedMember], region: &str) -> Result<(), Status> {
    let known: BTreeSet<&str> = members.iter().map(|listed| listed.member.region.as_str()).collect();
    if known.contains(region) {
        return Ok(());
    }
    let known: Vec<&str> = known.into_iter().collect();
    let text = format!("no member is in region {region:?}; members are in {}", known.join(", "));
    Err(status::because(Code::FailedPrecondition, reason::UNKNOWN_REGION, text))
}

fn must_leave_some(members: &[ListedMember], drained: &BTreeSet<u64>, request: &[u64]) -> Result<(), Status> {
    if members.iter().any(|it| !drained.contains(&it.node_id) && !request.contains(&it.node_id)) {
        return Ok(());
    }
    Err(status::because(
        Code::FailedPrecondition,
        reason::NONE_WOULD_SERVE,
        "no node would be left to serve: put another one back into service first, or insist with `--force`",
    ))
}

/// A voter that is drained already counts as stopped, because its drain has called that safe.
fn must_leave_a_majority(
    members: &[ListedMember],
    drained: &BTreeSet<u64>,
    request: &[u64],
) -> Result<(), Status> {
    let voters: Vec<_> = members.iter().filter(|it| it.voter).map(|it| it.node_id).collect();
    let stopping: Vec<_> =
        voters.iter().copied().filter(|id| drained.contains(id) || request.contains(id)).collect();
    if 2 * stopping.len() < voters.len() || !request.iter().any(|id| voters.contains(id)) {
        return Ok(());
    }
    let text = format!(
        "without node {}, the other voters are no majority, so stopping them would block all changes: drain fewer voters \
         at a time and `meridian undrain` each afterwards, or insist with `--force`",
        list(&stopping)
    );
    Err(status::because(Code::FailedPrecondition, reason::NO_MAJORITY_LEFT, text))
}

/// Regions in order of preference, none twice.
fn order(regions: &[String]) -> Result<Vec<Name>, Status> {
    let mut order = Vec::with_capacity(regions.len());
    for region in regions {
        let region = lookup::name("region", region)?;
        if order.contains(&region) {
            return Err(Status::invalid_argument(format!("region {region} is named twice")));
        }
        order.push(region);
    }
    Ok(order)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_replication::Member;

    use super::*;

    fn members() -> Vec<ListedMember> {
        let member = |(node_id, region): (u64, &str)| ListedMember {
            node_id,
            member: Member { region: region.to_owned(), ..Member::default() },
            voter: true,
        };
        [(1, "a"), (2, "b"), (3, "b")].into_iter().map(member).collect()
    }

    #[test]
    fn drain_selects_members_by_id_or_region() {
        let check = |nodes: &[u64], region: &str, expected: Result<&[u64], (Code, &str)>| {
            let request =
                DrainRequest { nodes: nodes.to_vec(), region: region.to_owned(), ..Default::default() };
            let selected = selected(&members(), &request);
            match expected {
                Ok(nodes) => assert_eq!(selected.unwrap(), nodes),
                Err((code, says)) => {
                    let refused = selected.unwrap_err();
                    assert_eq!(refused.code(), code);
                    assert!(refused.message().contains(says), "{refused}");
                }
            }
        };
        check(&[2, 1, 2], "", Ok(&[1, 2]));
        check(&[], "b", Ok(&[2, 3]));
        check(&[4], "", Err((Code::FailedPrecondition, "members are 1, 2, 3")));
        check(&[], "c", Err((Code::FailedPrecondition, "members are in a, b")));
        check(&[1], "a", Err((Code::InvalidArgument, "not both")));
        check(&[], "", Err((Code::InvalidArgument, "name nodes or a region")));
    }

    #[test]
    fn drain_must_leave_one_serving_node() {
        let check = |drained: &[u64], request: &[u64], allowed: bool| {
            let left = must_leave_some(&members(), &drained.iter().copied().collect(), request);
            assert_eq!(left.is_ok(), allowed, "{drained:?} {request:?}");
        };
        check(&[], &[1, 2], true);
        check(&[], &[1, 2, 3], false);
        check(&[1, 2], &[3], false);
        check(&[1, 2], &[1], true);
        check(&[1, 2, 3], &[1], false);
    }

    #[test]
    fn placement_refuses_duplicate_region() {
        let order = |regions: &[&str]| {
            let regions: Vec<String> = regions.iter().map(|region| (*region).to_owned()).collect();
            super::order(&regions).map(|order| order.len()).map_err(|status| status.code())
        };
        assert_eq!(order(&["b", "a"]), Ok(2));
        assert_eq!(order(&[]), Ok(0));
        assert_eq!(order(&["a", "a"]), Err(Code::InvalidArgument));
        assert_eq!(order(&["A b"]), Err(Code::InvalidArgument));
    }
}
