//! Changes follow the leader under one request id, and report unknown outcomes as unknown.

use std::time::Duration;

use futures::future::join_all;
use meridian_client::proto::admin::{CreateProjectRequest, PublishRequest};
use meridian_client::proto::admin_v2::WriteRequest;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::{Client, Endpoint, Error, Keepalive, Options, forward};
use tonic::{Code, Status};

use super::proxy::Proxy;
use super::support::{Act, Node, client, closed_port, dying, refused};

fn message() -> PublishRequest {
    PublishRequest { project: "shop".into(), environment: "live".into(), ..PublishRequest::default() }
}

#[tokio::test(start_paused = true)]
async fn change_follows_hint_to_unlisted_leader() {
    let leader = Node::start(Act::Serve);
    let follower = Node::start(Act::Follow(Some(leader.endpoint.to_string())));
    let client = client([follower.endpoint.clone()]);

    let published = client.publish(message()).await.unwrap();
    assert_eq!(published.release.version, 1);
    assert_eq!(leader.asked()[0].request_id, follower.asked()[0].request_id);
    assert!(uuid::Uuid::parse_str(&leader.asked()[0].request_id).is_ok());

    client.publish(message()).await.unwrap();
    assert_eq!(follower.asked().len(), 1, "the leader is remembered");
    assert_ne!(leader.asked()[0].request_id, leader.asked()[1].request_id, "another change, another id");
}

#[tokio::test(start_paused = true)]
async fn change_goes_through_a_member_only_if_the_leader_is_out_of_reach() {
    let leader = Node::start(Act::Serve);
    let member = Node::start(Act::Forward(leader.endpoint.to_string()));
    client([closed_port(), member.endpoint.clone()]).publish(message()).await.unwrap();
    assert_eq!((member.asked().len(), leader.asked().len()), (1, 1));

    for leader in [closed_port(), dying()] {
        let cut_off = Node::start(Act::Follow(Some(leader.to_string())));
        let member = Node::start(Act::Forward(leader.to_string()));
        client([cut_off.endpoint.clone(), member.endpoint.clone()]).publish(message()).await.unwrap();
        assert_eq!(member.asked().pop().unwrap().request_id, cut_off.asked()[0].request_id);
    }
}

#[tokio::test(start_paused = true)]
async fn change_does_not_wait_for_each_node_of_a_lost_region() {
    let follower = Node::start(Act::Follow(None));
    let region = [(); 3].map(|()| Proxy::to(follower.address));
    let leader = Node::start(Act::Serve);
    let way_to_leader = Proxy::to(leader.address);
    let endpoints = region.iter().chain([&way_to_leader]).map(|proxy| proxy.address.into());
    // No ping ends a connection, so three attempts of 2, 4 and 8 s would outlast the deadline.
    let keepalive = Keepalive { timeout: Duration::from_secs(60), ..Keepalive::default() };
    let client =
        Client::new(Options { keepalive, ..Options::new(endpoints.chain([leader.endpoint.clone()])) })
            .unwrap();
    client.publish(message()).await.unwrap();

    region.iter().chain([&way_to_leader]).for_each(Proxy::silence);
    client.publish(message()).await.unwrap();
    assert_eq!(leader.asked().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn change_passes_over_a_silent_node_after_the_failure_of_another_call() {
    let node = Node::start(Act::Follow(None));
    let paused = Proxy::to(node.address);
    let endpoints = [paused.address.into(), closed_port(), node.endpoint.clone()];
    // One attempt at the paused node would take the whole deadline.
    let deadline = Duration::from_secs(3);
    let keepalive = Keepalive { timeout: Duration::from_secs(60), ..Keepalive::default() };
    let options = Options { deadline, attempt_timeout: deadline, keepalive, ..Options::new(endpoints) };
    let client = Client::new(options).unwrap();
    client.publish(message()).await.unwrap_err();

    paused.silence();
    node.will(Act::Serve);
    // The client trusts an answer for half a second.
    tokio::time::sleep(Duration::from_millis(600)).await;
    client.publish(message()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn client_of_a_member_asks_no_other_to_forward() {
    let member = Node::start(Act::Forward(closed_port().to_string()));
    let options = Options { deadline: Duration::from_millis(500), ..Options::new([member.endpoint.clone()]) };
    assert!(forward::client(options, None).unwrap().publish(message()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn change_with_circular_hints_backs_off() {
    let first = Node::start(Act::Serve);
    let second = Node::start(Act::Follow(Some(first.endpoint.to_string())));
    first.will(Act::Follow(Some(second.endpoint.to_string())));
    let error = client([first.endpoint.clone()]).publish(message()).await.unwrap_err();
    assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
    let asked = first.asked().len() + second.asked().len();
    assert!(asked < 100, "asked {asked} times in 1.5 s, which is more than the pauses allow");
}

/// Publishes through `first` and a follower that then becomes leader. Returns the given and the received id.
async fn change_after(first: Endpoint) -> (String, String) {
    let survivor = Node::start(Act::Follow(None));
    let client = client([first, survivor.endpoint.clone()]);
    let id = "11111111-2222-4333-8444-555555555555".to_owned();
    let change = client.publish(PublishRequest { request_id: id.clone(), ..message() });
    tokio::join!(change, survivor.serve_after(1)).0.unwrap();
    (id, survivor.asked().pop().unwrap().request_id)
}

#[tokio::test(start_paused = true)]
async fn change_retries_with_same_request_id() {
    let hanging = Node::start(Act::Hang);
    for first in [closed_port(), dying(), hanging.endpoint.clone()] {
        let (given, sent) = change_after(first).await;
        assert_eq!(given, sent);
    }
    assert_eq!(hanging.asked()[0].request_id, "11111111-2222-4333-8444-555555555555");
}

#[tokio::test(start_paused = true)]
async fn change_survives_leader_death() {
    let mut old = Node::start(Act::Serve);
    let survivor = Node::start(Act::Follow(Some(old.endpoint.to_string())));
    let client = client([survivor.endpoint.clone()]);
    client.publish(message()).await.unwrap();
    old.kill();
    // The survivor names the dead leader until the election is over.
    tokio::join!(client.publish(message()), survivor.serve_after(3)).0.unwrap();
}

#[tokio::test(start_paused = true)]
async fn callers_timing_out_share_connections() {
    let node = Node::start(Act::Hang);
    let client = client([node.endpoint.clone()]);
    assert!(join_all((0..100).map(|_| client.publish(message()))).await.iter().all(Result::is_err));
    // Attempts of 300, 600 and the remaining ms: as many connections as rounds, not as callers.
    assert!(node.asked().len() > 100, "asked {} times", node.asked().len());
    assert!(node.connections() <= 6, "{} connections", node.connections());
}

/// Publishes at each of these endpoints alone, where it never succeeds.
async fn endings(endpoints: Vec<Endpoint>) -> Vec<Error> {
    let publish = async |endpoint| client([endpoint]).publish(message()).await.unwrap_err();
    join_all(endpoints.into_iter().map(publish)).await
}

#[tokio::test(start_paused = true)]
async fn outcome_is_unknown_only_after_unanswered_request() {
    let follower = Node::start(Act::Follow(None));
    for error in endings(vec![closed_port(), follower.endpoint.clone()]).await {
        assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
    }

    let hanging = Node::start(Act::Hang);
    let broken = Node::start(Act::Say(Status::internal("it broke")));
    let late = Node::start(Act::Say(Status::deadline_exceeded("not committed in time")));
    let endpoints = vec![hanging.endpoint.clone(), late.endpoint.clone(), dying(), broken.endpoint.clone()];
    let mut last_id = String::new();
    for (error, endpoint) in endings(endpoints.clone()).await.into_iter().zip(endpoints) {
        assert!(error.is_retryable());
        let Error::Unknown { message, request_id } = error else { panic!("{endpoint}: {error:?}") };
        assert!(message.contains(&endpoint.to_string()), "{message}");
        last_id = request_id;
    }
    assert!(broken.asked().len() > 2, "it was repeated");
    assert!(broken.asked().iter().all(|asked| asked.request_id == last_id), "{:?}", broken.asked());
}

#[tokio::test(start_paused = true)]
async fn outcome_stays_unknown_until_log_decides() {
    for (answer, is_decided) in [
        (Status::unauthenticated("who are you"), false),
        (Status::invalid_argument("what is this"), false),
        (Status::failed_precondition("no reason is given"), false),
        (refused(Code::FailedPrecondition, "unknown-node"), false),
        (refused(Code::FailedPrecondition, "unknown-region"), false),
        (refused(Code::FailedPrecondition, "none-would-serve"), false),
        (refused(Code::FailedPrecondition, "version-conflict"), true),
        (refused(Code::Aborted, "abandoned"), true),
    ] {
        let node = Node::start(Act::Say(answer.clone()));
        let error = client([dying(), node.endpoint.clone()]).publish(message()).await.unwrap_err();
        let found = match &error {
            Error::Unknown { .. } => false,
            Error::Refused { .. } => true,
            other => panic!("{answer:?} became {other:?}"),
        };
        assert_eq!(found, is_decided, "{answer:?} became {error:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn change_in_doubt_retries_busy_node() {
    let busy = Node::start(Act::Say(Status::resource_exhausted("too many")));
    let client = client([dying(), busy.endpoint.clone()]);
    tokio::join!(client.publish(message()), busy.serve_after(2)).0.unwrap();
}

#[tokio::test(start_paused = true)]
async fn dry_run_timeout_is_unavailable() {
    let hanging = Node::start(Act::Hang);
    let dry_run = PublishRequest { validate_only: true, ..message() };
    let error = client([hanging.endpoint.clone()]).publish(dry_run).await.unwrap_err();
    assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
}

#[tokio::test(start_paused = true)]
async fn response_without_release_is_malformed() {
    let node = Node::start(Act::Serve);
    let client = client([node.endpoint.clone()]);
    assert!(client.create_project(CreateProjectRequest::default()).await.is_ok());
    let error = client.release(Default::default()).await.unwrap_err();
    assert_eq!(error, Error::Malformed { missing: "Release" });
}

#[test]
fn options_invalid_are_refused() {
    let endpoint: Endpoint = "127.0.0.1:1".parse().unwrap();
    let no_endpoint = Options::new([]);
    let too_many = Options::new(vec![endpoint.clone(); Options::MAX_ENDPOINTS + 1]);
    let bad_token = Options { token: Some("line\nbreak".into()), ..Options::new([endpoint]) };
    for options in [no_endpoint, too_many, bad_token] {
        assert!(matches!(Client::new(options), Err(Error::Options(_))));
    }
}

#[tokio::test(start_paused = true)]
async fn overtaken_object_change_repeats_under_the_same_new_ids() {
    let node = Node::start(Act::Say(refused(Code::FailedPrecondition, "version-conflict")));
    let mut message = WriteRequest::new("shop", "live", What::Objects(Default::default()));
    message.request_id = uuid::Uuid::new_v4().to_string();
    for _ in 0..2 {
        let error = client([node.endpoint.clone()]).write(message.clone()).await.unwrap_err();
        assert!(matches!(error, Error::Refused { .. }), "{error:?}");
    }
    let ids: Vec<_> = node.asked().into_iter().map(|asked| asked.request_id).collect();
    assert_eq!(ids[..6], ids[6..]);
    assert_eq!(std::collections::BTreeSet::from_iter(ids).len(), 6);
}

#[tokio::test(start_paused = true)]
async fn failed_change_says_quorum_lost_only_if_all_endpoints_allow_it() {
    const VIEW: &str = "node 1 reaches 1 of 3 voters";
    let alone = Node::start(Act::Say(Status::unavailable(format!("{}{VIEW}", Error::QUORUM_LOST))));
    let electing = Node::start(Act::Follow(None));
    let hung = Node::start(Act::Hang);
    let closed = closed_port();
    // The hung node uses up the deadline, so the call never tries the endpoint after it.
    for (others, is_lost) in [
        (vec![closed.clone()], true),
        (vec![electing.endpoint.clone()], false),
        (vec![hung.endpoint.clone(), closed], false),
    ] {
        let endpoints = [alone.endpoint.clone()].into_iter().chain(others);
        let deadline = Duration::from_secs(1);
        let options = Options { deadline, attempt_timeout: deadline, ..Options::new(endpoints) };
        let failed = Client::new(options).unwrap().create_project(Default::default()).await.unwrap_err();
        let text = failed.to_string();
        assert!(text.contains(VIEW), "{text}");
        assert_eq!(text.contains(Error::QUORUM_LOST), is_lost, "{text}");
    }
}
