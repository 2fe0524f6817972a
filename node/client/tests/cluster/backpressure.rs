//! The client honours retry-after.

use std::time::Duration;

use meridian_client::proto::admin::CreateProjectRequest;
use meridian_client::subscription::Source;
use meridian_client::{Client, Error, Event, Options, UpstreamEvent};
use tokio::time::Instant;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

use super::support::{Act, Node, client, closed_port, eventually, limited, pushed};

const SHORT: Duration = Duration::from_millis(400);
const LONG: Duration = Duration::from_secs(600);

const REASONS: [&str; 8] = [
    "LIMIT_TOTAL",
    "LIMIT_PEER",
    "LIMIT_DELIVERIES",
    "LIMIT_STREAMS",
    "LIMIT_PRESSURE",
    "LIMIT_NEW",
    "LIMIT_PROJECT",
    "LIMIT_KEY",
];

fn pair(act: Act) -> (Node, Node, Client) {
    let (first, second) = (Node::start(act), Node::start(Act::Serve));
    let client = client([first.endpoint.clone(), second.endpoint.clone()]);
    (first, second, client)
}

#[track_caller]
fn assert_busy(error: &Error, reported: Duration) {
    let Error::Busy { retry_after: Some(wait), message } = error else { panic!("{error:?}") };
    assert!(*wait <= reported && *wait > reported / 2, "{wait:?}");
    assert!(message.contains("no room: LIMIT_"), "{message}");
}

#[tokio::test(start_paused = true)]
async fn read_skips_overloaded_node() {
    for reason in REASONS {
        let (first, second, client) = pair(Act::Say(limited(reason, LONG)));
        for _ in 0..3 {
            client.projects().await.unwrap();
        }
        assert_eq!((first.asked().len(), second.asked().len()), (1, 3), "{reason}");
        assert!(client.nodes().iter().all(|node| node.last_failure.is_none()), "{reason}: it is no failure");
    }
}

#[tokio::test(start_paused = true)]
async fn quota_exhausted_at_all_nodes_pauses_all_calls() {
    for reason in ["LIMIT_PROJECT", "LIMIT_KEY"] {
        let (first, second, client) = pair(Act::Say(limited(reason, LONG)));
        second.will(Act::Say(limited(reason, LONG)));
        let begun = Instant::now();
        for _ in 0..3 {
            assert_busy(&client.projects().await.unwrap_err(), LONG);
            assert_busy(&client.create_project(CreateProjectRequest::default()).await.unwrap_err(), LONG);
            assert_busy(&client.verify_audit(&second.endpoint, 0).await.unwrap_err(), LONG);
        }
        let event = client.upstream().next(Default::default).await.unwrap();
        assert!(matches!(event, UpstreamEvent::Disconnected { retry_in, .. } if retry_in > LONG / 2));
        assert_eq!((first.asked().len(), second.asked().len()), (1, 1), "{reason}");
        assert!(begun.elapsed() < Duration::from_secs(1), "the end of the wait is past the deadline anyway");
    }
}

#[tokio::test(start_paused = true)]
async fn calls_succeed_after_retry_after() {
    for reason in ["LIMIT_TOTAL", "LIMIT_KEY"] {
        let node = Node::start(Act::Say(limited(reason, SHORT)));
        let client = client([node.endpoint.clone(), closed_port()]);
        let begun = Instant::now();
        let healed = node.serve_after(1);
        let (read, change, ()) =
            tokio::join!(client.projects(), client.create_project(CreateProjectRequest::default()), healed);
        read.unwrap();
        change.unwrap();
        assert!(begun.elapsed() >= SHORT, "{reason}: earlier than told");
        assert!(node.asked().len() <= 4, "{reason}: {:?}", node.asked());
    }
}

#[tokio::test(start_paused = true)]
async fn retry_after_past_deadline_fails_at_once() {
    for reason in REASONS {
        let node = Node::start(Act::Say(limited(reason, LONG)));
        let client = client([node.endpoint.clone()]);
        let begun = Instant::now();
        assert_busy(&client.projects().await.unwrap_err(), LONG);
        assert_busy(&client.create_project(CreateProjectRequest::default()).await.unwrap_err(), LONG);
        assert!(begun.elapsed() < Duration::from_secs(1), "{reason}: {:?}", begun.elapsed());
        assert_eq!(node.asked().len(), 1, "{reason}");
    }
}

#[tokio::test(start_paused = true)]
async fn change_waits_for_overloaded_leader() {
    let leader = Node::start(Act::Serve);
    let follower = Node::start(Act::Follow(Some(leader.endpoint.to_string())));
    let client = client([follower.endpoint.clone()]);
    client.create_project(CreateProjectRequest::default()).await.unwrap();
    leader.will(Act::Say(limited("LIMIT_PRESSURE", SHORT)));
    let begun = Instant::now();
    tokio::join!(client.create_project(CreateProjectRequest::default()), leader.serve_after(2)).0.unwrap();
    assert!(begun.elapsed() >= SHORT);
    assert_eq!(leader.asked().len(), 3, "{:?}", leader.asked());
}

#[tokio::test(start_paused = true)]
async fn watch_honours_retry_after() {
    for reason in ["LIMIT_STREAMS", "LIMIT_KEY"] {
        let (first, second, client) = pair(Act::Say(limited(reason, LONG)));
        second.pushes(&[1]);
        let mut watch = client.watch("shop", "live", 0);
        let Event::Disconnected { retry_in, .. } = watch.next().await.unwrap() else { panic!("connected") };
        assert!(retry_in < SHORT, "{reason}: {retry_in:?}");
        assert!(matches!(watch.next().await, Ok(Event::Connected { .. })));
        assert_eq!(first.asked().len(), 1);
    }
    // Without another node, the watch waits too.
    let node = Node::start(Act::Say(limited("LIMIT_STREAMS", LONG)));
    let mut watch = client([node.endpoint.clone()]).watch("shop", "live", 0);
    watch.next().await.unwrap();
    let Event::Disconnected { retry_in, .. } = watch.next().await.unwrap() else { panic!("connected") };
    assert!(retry_in > LONG / 2, "{retry_in:?}");
    assert_eq!(node.asked().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn subscription_keeps_serving_while_paused() {
    let node = Node::start(Act::Serve);
    let stream = node.pushes(&[1]);
    let client = Client::new(Options {
        deadline: Duration::from_millis(300),
        ..Options::new([node.endpoint.clone()])
    })
    .unwrap();
    let (config, source) = client.subscribe("shop", "live").poll_every(SHORT / 4).init().await;
    assert_eq!(source, Source::Live);

    node.will(Act::Say(limited("LIMIT_KEY", LONG)));
    let asked = node.asked().len();
    stream.send(Err(Status::unavailable("draining"))).await.unwrap();
    let is_told = || config.status().problem.is_some_and(|why| why.contains("LIMIT_KEY"));
    eventually("it says why", is_told).await;
    // Polling begins a second after the stream is lost.
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    assert_eq!(config.get_or("version", 0), 1);
    assert_eq!(node.asked().len(), asked + 1, "{:?}", node.asked());
}

#[tokio::test(start_paused = true)]
async fn aged_stream_reopens_at_same_node() {
    let (first, second, client) = pair(Act::Serve);
    let (stream, rest) = (first.next_stream(), first.next_stream());
    stream.send(pushed(1)).await.unwrap();
    let reason = ErrorDetails::with_error_info("STREAM_AGE", "meridian", []);
    let aged = Status::with_error_details(Code::Unavailable, "this stream has reached its age", reason);
    stream.send(Err(aged)).await.unwrap();
    rest.send(pushed(2)).await.unwrap();
    let mut watch = client.watch("shop", "live", 0);
    let mut events = Vec::new();
    while events.last() != Some(&2) {
        match watch.next().await.unwrap() {
            Event::Config(config) => events.push(config.release.version),
            Event::Disconnected { retry_in, .. } => assert!(retry_in <= SHORT, "{retry_in:?}"),
            Event::Connected { .. } => {}
        }
    }
    assert_eq!((first.since(), second.since()), (vec![0, 1], vec![]));
    assert!(client.nodes().iter().all(|node| node.last_failure.is_none()));
}
