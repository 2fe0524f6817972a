//! Admin calls: their routing and their retries.

use bytes::Bytes;
use meridian_client::proto::admin::{
    BackupHeader, BackupPart, ChangeMembersRequest, DrainRequest, SetPlacementRequest, backup_part::Part,
};
use meridian_client::{Error, Outcome};
use tonic::{Code, Status};

use super::support::{Act, Node, client, dying, refused};

fn calls(node: &Node) -> Vec<&'static str> {
    node.asked().into_iter().map(|asked| asked.call).collect()
}

#[tokio::test(start_paused = true)]
async fn cluster_calls_read_anywhere_and_change_at_leader() {
    let leader = Node::start(Act::Serve);
    let follower = Node::start(Act::Serve);
    let client = client([follower.endpoint.clone()]);
    client.placement().await.unwrap();
    assert_eq!(client.events(10).await.unwrap().len(), 1);

    follower.will(Act::Follow(Some(leader.endpoint.to_string())));
    client.change_members(ChangeMembersRequest::default()).await.unwrap();
    assert_eq!(client.drain(DrainRequest::default()).await.unwrap().nodes, [1]);
    assert_eq!(client.set_placement(SetPlacementRequest::default()).await.unwrap().version, 1);
    let done = Outcome::Done { version: 7, time_ms: 8 };
    for settle in [false, true] {
        assert_eq!(client.outcome("11111111-2222-4333-8444-555555555555", settle).await, Ok(done.clone()));
    }
    assert_eq!(client.transfer_leader(0).await, Ok(2));
    let expected =
        ["change_members", "drain", "set_placement", "get_outcome", "get_outcome", "transfer_leader"];
    assert_eq!(calls(&leader), expected);
    for change in &leader.asked()[1..3] {
        assert!(uuid::Uuid::parse_str(&change.request_id).is_ok(), "{change:?}");
    }

    // After a transfer the client asks a follower for the leader again.
    let before = follower.asked().len();
    client.drain(DrainRequest::default()).await.unwrap();
    assert_eq!(follower.asked().len(), before + 1);
}

#[tokio::test(start_paused = true)]
async fn access_calls_read_anywhere_and_change_at_leader() {
    let leader = Node::start(Act::Serve);
    let follower = Node::start(Act::Serve);
    let client = client([follower.endpoint.clone()]);
    client.who_am_i().await.unwrap();
    client.operators().await.unwrap();
    client.list_limits().await.unwrap();
    client.list_audit(Default::default()).await.unwrap();
    client.verify_audit(&leader.endpoint, 0).await.unwrap();
    assert_eq!(calls(&follower), ["who_am_i", "list_operators", "list_limits", "list_audit"]);

    follower.will(Act::Follow(Some(leader.endpoint.to_string())));
    client.rotate_key(Default::default()).await.unwrap();
    client.create_operator(Default::default()).await.unwrap();
    client.revoke_operator(Default::default()).await.unwrap();
    client.rotate_operator(Default::default()).await.unwrap();
    client.set_limit(Default::default()).await.unwrap();
    let expected =
        ["verify_audit", "rotate_key", "create_operator", "revoke_operator", "rotate_operator", "set_limit"];
    assert_eq!(calls(&leader), expected, "one node is asked to verify: the one that was named");
    for change in &leader.asked()[1..] {
        assert!(uuid::Uuid::parse_str(&change.request_id).is_ok(), "{change:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn verify_audit_calls_only_named_node() {
    let node = Node::start(Act::Serve);
    let client = client([node.endpoint.clone()]);
    let gone = super::support::closed_port();
    let error = client.verify_audit(&gone, 0).await.unwrap_err();
    assert!(
        matches!(&error, Error::Unavailable { message } if message.contains(&gone.to_string())),
        "{error:?}"
    );
    assert!(node.asked().is_empty());
}

#[tokio::test(start_paused = true)]
async fn member_change_retries_after_broken_connection() {
    let survivor = Node::start(Act::Serve);
    let client = client([dying(), survivor.endpoint.clone()]);
    client.change_members(ChangeMembersRequest::default()).await.unwrap();
    assert_eq!(survivor.asked().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn ambiguous_change_without_id_is_maybe_done() {
    let error = client([dying()]).change_members(ChangeMembersRequest::default()).await.unwrap_err();
    assert!(matches!(error, Error::MaybeDone { .. }), "{error:?}");
    let error = client([dying()]).transfer_leader(1).await.unwrap_err();
    assert!(matches!(error, Error::MaybeDone { .. }), "{error:?}");
    let dry_run = ChangeMembersRequest { validate_only: true, ..ChangeMembersRequest::default() };
    let error = client([dying()]).change_members(dry_run).await.unwrap_err();
    assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
    let error = client([dying()]).drain(DrainRequest::default()).await.unwrap_err();
    assert!(matches!(error, Error::Unknown { .. }), "a drain has an id: {error:?}");
}

#[tokio::test(start_paused = true)]
async fn refused_retry_without_id_stays_maybe_done() {
    for answer in [
        refused(Code::Aborted, "change-under-way"),
        refused(Code::FailedPrecondition, "member-rules"),
        Status::not_found("no such node"),
    ] {
        let node = Node::start(Act::Say(answer.clone()));
        let endpoints = [dying(), node.endpoint.clone()];
        let error = client(endpoints).change_members(ChangeMembersRequest::default()).await.unwrap_err();
        assert!(matches!(error, Error::MaybeDone { .. }), "{answer:?} became {error:?}");
        assert_eq!(node.asked().len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn leader_transfer_without_target_is_not_retried() {
    for (to, times) in [(0, 0), (2, 1)] {
        let node = Node::start(Act::Serve);
        let answer = client([dying(), node.endpoint.clone()]).transfer_leader(to).await;
        assert_eq!(node.asked().len(), times, "to {to}: {answer:?}");
        assert_eq!(matches!(answer, Err(Error::MaybeDone { .. })), to == 0, "to {to}: {answer:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn member_change_slow_is_not_retried() {
    let slow = Node::start(Act::Late(std::time::Duration::from_millis(700)));
    // The delay is over twice the client's normal attempt timeout.
    client([slow.endpoint.clone()]).change_members(ChangeMembersRequest::default()).await.unwrap();
    assert_eq!(slow.asked().len(), 1);
}

fn header(size_bytes: u64) -> Result<BackupPart, Status> {
    let header = BackupHeader { cluster_id: "c".into(), size_bytes, ..BackupHeader::default() };
    Ok(BackupPart { part: Some(Part::Header(header)) })
}

fn chunk(bytes: &'static [u8]) -> Result<BackupPart, Status> {
    Ok(BackupPart { part: Some(Part::Chunk(bytes.into())) })
}

async fn back_up(parts: Vec<Result<BackupPart, Status>>) -> Result<Vec<Bytes>, Error> {
    let node = Node::start(Act::Serve);
    node.sends_backup(parts);
    let mut backup = client([node.endpoint.clone()]).backup().await?;
    assert_eq!(backup.header().cluster_id, "c");
    let mut chunks = Vec::new();
    while let Some(chunk) = backup.next().await? {
        chunks.push(chunk);
    }
    Ok(chunks)
}

#[tokio::test(start_paused = true)]
async fn backup_incomplete_is_an_error() {
    assert_eq!(back_up(vec![header(5), chunk(b"ab"), chunk(b"cde")]).await.unwrap(), ["ab", "cde"]);
    for (parts, received) in [
        (vec![header(5), chunk(b"ab")], 2),
        (vec![header(5), chunk(b"ab"), Err(Status::unavailable("draining"))], 2),
        (vec![header(5), chunk(b"ab"), chunk(b"cdef")], 6),
        (vec![header(5)], 0),
    ] {
        let error = back_up(parts).await.unwrap_err();
        let Error::CutShort { received_bytes, expected_bytes, .. } = error else { panic!("{error:?}") };
        assert_eq!((received_bytes, expected_bytes), (received, 5));
    }
    for parts in [vec![], vec![chunk(b"ab")]] {
        assert_eq!(back_up(parts).await, Err(Error::Malformed { missing: "BackupHeader" }));
    }
}

#[tokio::test(start_paused = true)]
async fn live_events_resume_after_break() {
    let node = Node::start(Act::Serve);
    let mut events = client([node.endpoint.clone()]).live_events("shop");
    for reported in 1..=2 {
        assert_eq!(events.next().await.unwrap().next[0].next, reported);
        let broken = events.next().await.unwrap_err();
        assert!(broken.is_retryable(), "{broken}");
    }
    node.will(Act::Say(Status::permission_denied("not yours")));
    assert!(matches!(events.next().await, Err(Error::PermissionDenied { .. })));
}
