//! Reads go on to the next node until one gives a definite answer.

use std::time::Duration;

use meridian_client::proto::config::{Demand, GetConfigRequest};
use meridian_client::{Endpoint, Error, Fetched};
use tokio::time::Instant;
use tonic::{Code, Status};

use super::support::{Act, Node, client, closed_port, document, dying, listen, stale};

/// A read over this endpoint and then a healthy node; says how often the healthy one was asked.
async fn read_with_first(first: Endpoint) -> usize {
    let healthy = Node::start(Act::Serve);
    let client = client([first, healthy.endpoint.clone()]);
    assert_eq!(client.projects().await.unwrap().len(), 1);
    healthy.asked().len()
}

#[tokio::test(start_paused = true)]
async fn read_fails_over_to_next_node() {
    assert_eq!(read_with_first(closed_port()).await, 1, "the port is closed");
    assert_eq!(read_with_first(dying()).await, 1, "the connection breaks");
    let (silent, address) = listen();
    assert_eq!(read_with_first(address.into()).await, 1, "the process is stopped");
    drop(silent);
    for act in
        [Act::Hang, Act::Follow(None), Act::Say(Status::internal("")), Act::Say(Status::unimplemented(""))]
    {
        let node = Node::start(act);
        assert_eq!(read_with_first(node.endpoint.clone()).await, 1);
        assert_eq!(node.asked().len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn read_stops_at_definite_response() {
    for (code, check) in [
        (Code::NotFound, (|e| matches!(e, Error::NotFound { .. })) as fn(&Error) -> bool),
        (Code::InvalidArgument, |e| matches!(e, Error::Invalid { .. })),
        (Code::PermissionDenied, |e| matches!(e, Error::PermissionDenied { .. })),
        (Code::Unauthenticated, |e| matches!(e, Error::Unauthenticated { .. })),
        (Code::ResourceExhausted, |e| matches!(e, Error::Busy { .. })),
    ] {
        let first = Node::start(Act::Say(Status::new(code, "said so")));
        let second = Node::start(Act::Serve);
        let error = client([first.endpoint.clone(), second.endpoint.clone()]).projects().await.unwrap_err();
        assert!(check(&error), "{code:?} became {error:?}");
        assert!(second.asked().is_empty(), "{code:?} went on");
    }
}

#[tokio::test(start_paused = true)]
async fn read_tries_failed_node_last() {
    let hanging = Node::start(Act::Hang);
    let healthy = Node::start(Act::Serve);
    let client = client([hanging.endpoint.clone(), healthy.endpoint.clone()]);
    for _ in 0..3 {
        client.projects().await.unwrap();
    }
    assert_eq!(hanging.asked().len(), 1);
    assert_eq!(healthy.asked().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn read_retries_unready_node() {
    let node = Node::start(Act::Follow(None));
    let client = client([node.endpoint.clone()]);
    let (answer, ()) = tokio::join!(client.projects(), node.serve_after(2));
    assert_eq!(answer.unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn read_without_listeners_fails_at_once() {
    let endpoints = [closed_port(), closed_port()];
    let began = Instant::now();
    let error = client(endpoints.clone()).projects().await.unwrap_err();
    assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
    let Error::Unavailable { message } = error else { panic!("{error:?}") };
    for endpoint in endpoints {
        assert!(message.contains(&format!("{endpoint}: cannot connect: ")), "{message}");
    }
}

#[tokio::test(start_paused = true)]
async fn read_ends_at_deadline() {
    let nodes = [Node::start(Act::Hang), Node::start(Act::Hang)];
    let began = Instant::now();
    let error = client(nodes.iter().map(|node| node.endpoint.clone())).projects().await.unwrap_err();
    assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
    assert!(began.elapsed() <= Duration::from_millis(1_500), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn read_sends_token_and_takes_large_document() {
    let node = Node::start(Act::Serve);
    // Larger than the 4 MB at which gRPC libraries stop by default.
    node.serves(1, vec![b'x'; 5 << 20]);
    let fetched = client([node.endpoint.clone()]).get_config(GetConfigRequest::default()).await.unwrap();
    let Fetched::Config(config) = fetched else { panic!("{fetched:?}") };
    assert_eq!(config.document.len(), 5 << 20);
    assert_eq!(node.asked()[0].authorization.as_deref(), Some("Bearer operator-token"));
}

#[tokio::test(start_paused = true)]
async fn consistent_read_tries_next_node_after_denial() {
    let demanding = GetConfigRequest { demand: Some(Demand::default()), ..GetConfigRequest::default() };
    for code in [Code::NotFound, Code::PermissionDenied, Code::Unauthenticated] {
        let behind = Node::start(Act::Say(Status::new(code, "never heard of it")));
        let second = Node::start(Act::Serve);
        // A client of its own each time: it remembers who failed.
        let client = || client([behind.endpoint.clone(), second.endpoint.clone()]);
        assert!(client().get_config(demanding.clone()).await.is_ok(), "{code:?}");
        let bare = client().get_config(GetConfigRequest::default()).await;
        assert!(bare.is_err(), "{code:?} without a demand: {bare:?}");

        second.will(Act::Follow(None));
        let error = client().get_config(demanding.clone()).await.unwrap_err();
        assert_eq!(error.to_string(), "never heard of it", "{code:?}: no other node knows it");
        second.will(Act::Say(stale(7)));
        let error = client().get_config(demanding.clone()).await.unwrap_err();
        assert!(matches!(error, Error::Stale { version: 7, .. }), "{code:?}: {error:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn read_with_bad_patch_fetches_whole_document() {
    let node = Node::start(Act::Serve);
    let client = client([node.endpoint.clone()]);
    let reader = client.reader("shop", "live");
    reader.read().await.unwrap();
    for (version, patch) in [(2, &b"no frame"[..]), (3, b"\x28\xb5\x2f\xfd\x20\x01\x09\x00\x00x")] {
        node.serves(version, document(version));
        node.sends_patch(patch);
        assert_eq!(reader.read().await.unwrap().document, document(version));
    }
    assert_eq!((client.counts().patches, client.counts().misfits), (0, 2));
    assert_eq!(node.asked().len(), 1 + 2 * 2);
}
