//! The `AdminService` calls that manage nodes.

use meridian_proto::admin::change_members_request::Change;
use meridian_proto::admin::*;
use tonic::Code::{FailedPrecondition, InvalidArgument, Unavailable};
use tonic::{Code, Status};

use crate::client::*;
use crate::daemon::Cluster;
use crate::node::{operator, refusal};

/// An empty `reason` is not checked.
fn check(status: &Status, code: Code, reason: &str, says: &str) {
    assert_refused(status, code, says);
    if !reason.is_empty() {
        assert_eq!(refusal(status).reason, reason);
    }
}

#[tokio::test]
async fn invalid_fleet_change_is_refused_with_reason() {
    let cluster = Cluster::start(&["a", "b", "c"], &[]).await;
    let mut admin = cluster.leader_node().await.admin();

    let drain = |nodes: &[u64], region: &str| {
        operator(DrainRequest { nodes: nodes.to_vec(), region: region.to_owned(), ..Default::default() })
    };
    for (request, code, reason, says) in [
        (drain(&[1], "a"), InvalidArgument, "", "not both"),
        (drain(&[], ""), InvalidArgument, "", "name nodes or a region"),
        (drain(&[9], ""), FailedPrecondition, "unknown-node", "members are 1, 2, 3"),
        (drain(&[], "x"), FailedPrecondition, "unknown-region", "members are in a, b, c"),
        (drain(&[1, 2, 3], ""), FailedPrecondition, "none-would-serve", "--force"),
    ] {
        check(&admin.drain(request).await.unwrap_err(), code, reason, says);
    }

    let place = |regions: &[&str]| SetPlacementRequest {
        regions: regions.iter().map(|region| (*region).to_owned()).collect(),
        ..Default::default()
    };
    for (request, code, reason, says) in [
        (place(&["a", "x"]), FailedPrecondition, "unknown-region", "members are in a, b, c"),
        (place(&["a", "a"]), InvalidArgument, "", "named twice"),
        (place(&["A b"]), InvalidArgument, "", "region"),
        (
            SetPlacementRequest { expect_version: Some(7), ..place(&["a"]) },
            FailedPrecondition,
            "placement-conflict",
            "version 0, not 7",
        ),
        (
            SetPlacementRequest { repair_after_ms: Some(1), ..place(&["a"]) },
            InvalidArgument,
            "",
            "repair_after_ms is 1",
        ),
    ] {
        check(&admin.set_placement(operator(request)).await.unwrap_err(), code, reason, says);
    }

    let change = |change| operator(ChangeMembersRequest { change, ..Default::default() });
    let none = NodeSet { nodes: Vec::new() };
    for (request, says) in [
        (change(None), "no change is named"),
        (change(Some(Change::Remove(none))), "no node is named"),
        (change(Some(Change::Add(AddMember { peer_address: "x".to_owned() }))), "host:port"),
    ] {
        check(&admin.change_members(request).await.unwrap_err(), InvalidArgument, "", says);
    }
    let unknown = change(Some(Change::Demote(NodeSet { nodes: vec![9] })));
    let unknown = admin.change_members(unknown).await.unwrap_err();
    check(&unknown, FailedPrecondition, "member-rules", "9");
    assert!(!refusal(&unknown).findings.is_empty());

    for request_id in ["", "7"] {
        let request = GetOutcomeRequest { request_id: request_id.to_owned(), settle: false };
        let refused = admin.get_outcome(operator(request)).await.unwrap_err();
        check(&refused, InvalidArgument, "", "request_id");
    }

    let unknown = admin.transfer_leader(operator(TransferLeaderRequest { to: 9 })).await.unwrap_err();
    check(&unknown, FailedPrecondition, "cannot-lead", "9");
    let events = admin.list_events(operator(ListEventsRequest::default())).await.unwrap().into_inner().events;
    assert_eq!(events.iter().filter(|event| event.text.contains("placement")).count(), 0, "{events:?}");
    cluster.stop().await;
}

#[tokio::test]
async fn placement_is_versioned_and_audited() {
    let cluster = Cluster::start(&["a", "b", "c"], &[]).await;
    let mut admin = cluster.leader_node().await.admin();
    let before = admin.get_placement(operator(GetPlacementRequest {})).await.unwrap().into_inner();
    assert_eq!(before.placement, Some(Placement::default()));
    // Prefer the current leader's region, so that leadership stays.
    let leads = ["a", "b", "c"][cluster.leader().await].to_owned();
    let request = SetPlacementRequest {
        regions: vec![leads.clone()],
        repair_after_ms: Some(60_000),
        expect_version: Some(0),
        request_id: String::new(),
    };
    let set = admin.set_placement(operator(request)).await.unwrap().into_inner().placement;
    let expected = Placement { version: 1, regions: vec![leads], repair_after_ms: Some(60_000) };
    assert_eq!(set.as_ref(), Some(&expected));
    let status = admin.cluster_status(operator(ClusterStatusRequest {})).await.unwrap().into_inner();
    assert_eq!(status.placement, set);
    let events =
        admin.list_events(operator(ListEventsRequest { limit: 1 })).await.unwrap().into_inner().events;
    assert!(
        events[0].text.starts_with("placement 1:") && events[0].actor.starts_with("operator-"),
        "{events:?}"
    );
    let list = operator(ListAuditRequest { limit: 1, ..Default::default() });
    let records = admin.list_audit(list).await.unwrap().into_inner().records;
    assert_eq!(
        (records[0].actor.as_str(), records[0].origin.as_str()),
        (events[0].actor.as_str(), "127.0.0.1")
    );

    // A transfer of leadership leaves a record too.
    let to = (cluster.leader().await as u64 + 1) % 3 + 1;
    admin.transfer_leader(operator(TransferLeaderRequest { to })).await.unwrap();
    let records = admin.list_audit(operator(ListAuditRequest::default())).await.unwrap().into_inner().records;
    let asked = records.iter().find(|record| record.detail.contains("was asked to take over")).unwrap();
    assert!(asked.detail.contains(&format!("node {to}")), "{asked:?}");
    assert!(asked.actor.starts_with("operator-") && asked.origin == "127.0.0.1", "{asked:?}");
    cluster.stop().await;
}

#[tokio::test]
async fn follower_redirects_changes_to_leader() {
    let cluster = Cluster::start(&["a", "b", "c"], &[]).await;
    let leader = cluster.leader().await;
    let mut admin = cluster.nodes[(leader + 1) % 3].admin();
    let refusals = [
        admin.drain(operator(DrainRequest { nodes: vec![9], ..Default::default() })).await.unwrap_err(),
        admin.set_placement(operator(SetPlacementRequest::default())).await.unwrap_err(),
        admin
            .change_members(operator(ChangeMembersRequest {
                change: Some(Change::Remove(NodeSet { nodes: vec![9] })),
                ..Default::default()
            }))
            .await
            .unwrap_err(),
        admin.transfer_leader(operator(TransferLeaderRequest { to: 0 })).await.unwrap_err(),
    ];
    for refused in refusals {
        assert_eq!(refused.code(), Unavailable, "{refused}");
        let hint = refused.metadata().get("meridian-leader").unwrap().to_str().unwrap();
        assert_eq!(hint, cluster.nodes[leader].listen.grpc.to_string());
    }
    cluster.stop().await;
}

#[tokio::test]
async fn backup_has_announced_size() {
    let cluster = Cluster::serving(&["here"], "1").await;
    let mut admin = cluster.nodes[0].admin();
    let mut parts = admin.backup(operator(BackupRequest {})).await.unwrap().into_inner();
    let Some(backup_part::Part::Header(header)) = parts.message().await.unwrap().unwrap().part else {
        panic!("a backup begins with its header")
    };
    assert_eq!(header.cluster_id, "test");
    assert!(header.revision > 0 && header.size_bytes > 0);
    let mut bytes = 0;
    while let Some(part) = parts.message().await.unwrap() {
        let Some(backup_part::Part::Chunk(chunk)) = part.part else { panic!("a second header") };
        bytes += chunk.len() as u64;
    }
    assert_eq!(bytes, header.size_bytes);
    cluster.stop().await;
}
