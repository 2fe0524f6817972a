//! Watches reconnect, and their versions only rise.

use std::time::Duration;

use meridian_client::{Error, Event, Watch};
use tonic::Status;

use super::support::{Act, Node, client, closed_port, document, pushed};

/// Versions handed out until this one, and the connections and losses on the way.
async fn until(watch: &mut Watch, version: u64) -> (Vec<u64>, Vec<&'static str>) {
    let (mut versions, mut links) = (Vec::new(), Vec::new());
    let watching = async {
        while versions.last() != Some(&version) {
            match watch.next().await.unwrap() {
                Event::Config(config) => {
                    assert_eq!(config.document, document(config.release.version));
                    versions.push(config.release.version);
                }
                Event::Connected { .. } => links.push("up"),
                Event::Disconnected { .. } => links.push("down"),
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(20), watching).await.expect("the watch goes on");
    (versions, links)
}

#[tokio::test(start_paused = true)]
async fn watch_resumes_at_next_node() {
    let (first, second) = (Node::start(Act::Serve), Node::start(Act::Serve));
    let (stream, _rest) = (first.pushes(&[1, 2]), second.pushes(&[3]));
    stream.send(Err(Status::unavailable("draining"))).await.unwrap();

    let endpoints = [closed_port(), first.endpoint.clone(), second.endpoint.clone()];
    let mut watch = client(endpoints).watch("shop", "live", 0);
    let (versions, links) = until(&mut watch, 3).await;
    assert_eq!(versions, [1, 2, 3]);
    assert_eq!(links, ["down", "up", "down", "up"]);
    assert_eq!((first.since(), second.since()), (vec![0], vec![2]));
}

#[tokio::test(start_paused = true)]
async fn watch_version_never_decreases() {
    let node = Node::start(Act::Serve);
    node.pushes(&[6, 5, 7, 7, 6, 8]);
    // The node that takes over is behind, and sends what it was not asked for.
    let _behind = node.pushes(&[4, 8, 9]);
    let mut watch = client([node.endpoint.clone()]).watch("shop", "live", 5);
    // As applications do it: in a task of its own.
    let (versions, _) = tokio::spawn(async move { until(&mut watch, 9).await }).await.unwrap();
    assert_eq!(versions, [6, 7, 8, 9]);
    assert_eq!(node.since(), [5, 8]);
}

#[tokio::test(start_paused = true)]
async fn watch_survives_node_death() {
    let (mut first, second) = (Node::start(Act::Serve), Node::start(Act::Serve));
    let (_stream, rest) = (first.pushes(&[1]), second.next_stream());
    let mut watch = client([first.endpoint.clone(), second.endpoint.clone()]).watch("shop", "live", 0);
    until(&mut watch, 1).await;
    first.kill();
    rest.send(pushed(2)).await.unwrap();
    let (versions, _) = until(&mut watch, 2).await;
    assert_eq!(versions, [2]);
}

#[tokio::test(start_paused = true)]
async fn watch_next_is_cancel_safe() {
    let node = Node::start(Act::Serve);
    let stream = node.next_stream();
    let mut watch = client([node.endpoint.clone()]).watch("shop", "live", 0);
    assert!(matches!(watch.next().await, Ok(Event::Connected { .. })));
    for version in 1..=20 {
        // Cancels the wait before each message.
        let waited = tokio::time::timeout(Duration::ZERO, watch.next()).await;
        assert!(waited.is_err(), "nothing was sent yet: {waited:?}");
        stream.send(pushed(version)).await.unwrap();
        let (versions, _) = until(&mut watch, version).await;
        assert_eq!(versions, [version]);
    }
}

#[tokio::test(start_paused = true)]
async fn watch_continues_after_definite_error() {
    let node = Node::start(Act::Say(Status::not_found("no such environment")));
    let mut watch = client([node.endpoint.clone()]).watch("shop", "live", 0);
    for _ in 0..2 {
        assert!(matches!(watch.next().await, Err(Error::NotFound { .. })));
    }
    node.will(Act::Serve);
    node.pushes(&[1]);
    let (versions, _) = until(&mut watch, 1).await;
    assert_eq!(versions, [1]);
}
