//! `ConfigService`.

use meridian_proto::config::config_service_client::ConfigServiceClient;
use meridian_proto::config::{Format, GetConfigRequest, WatchConfigRequest};
use tonic::Code;
use tonic::transport::Endpoint;

use crate::client::*;
use crate::node::{KEY, Node, OPERATOR, bearing, is_silent, next, refusal};

fn get(project: &str, environment: &str, since_version: u64) -> GetConfigRequest {
    let (project, environment) = (project.to_owned(), environment.to_owned());
    GetConfigRequest { project, environment, since_version, ..Default::default() }
}

#[tokio::test]
async fn fetch_returns_document_then_not_modified() {
    let node = Node::start().await;
    let mut client = node.config();
    let nothing = client.get_config(bearing(get("", "", 0), KEY)).await.unwrap_err();
    assert_eq!((nothing.code(), refusal(&nothing).reason.as_str()), (Code::NotFound, "nothing-published"));

    let published = node.publish(Format::Json, r#"{"a":1}"#).await;
    for (credential, request) in
        [(KEY, get("", "", 0)), (KEY, get("shop", "live", 0)), (OPERATOR, get("shop", "live", 0))]
    {
        let answer = client.get_config(bearing(request, credential)).await.unwrap().into_inner();
        assert_eq!(answer.release.as_ref(), Some(&published));
        assert_eq!((answer.not_modified, answer.document.as_ref()), (false, &br#"{"a":1}"#[..]));
        let freshness = answer.freshness.unwrap();
        assert_eq!((freshness.node, freshness.region.as_str()), (1, "here"));
        assert!(freshness.revision > 0);
    }
    for since_version in [1, 2, u64::MAX] {
        let answer = client.get_config(bearing(get("", "", since_version), KEY)).await.unwrap().into_inner();
        assert_eq!((answer.not_modified, answer.document.len()), (true, 0), "since {since_version}");
    }
    node.stop().await;
}

#[tokio::test]
async fn unauthorized_read_gets_reason() {
    let node = Node::start().await;
    let mut client = node.config();
    let none = client.get_config(get("shop", "live", 0)).await.unwrap_err();
    assert_eq!(none.code(), Code::Unauthenticated);
    for (credential, project, environment, code) in [
        ("secret-nobody-knows", "", "", Code::PermissionDenied),
        (KEY, "shop", "test", Code::PermissionDenied),
        (KEY, "blog", "", Code::PermissionDenied),
        (OPERATOR, "", "", Code::InvalidArgument),
        (OPERATOR, "shop", "nul\0", Code::InvalidArgument),
        (OPERATOR, "blog", "live", Code::NotFound),
        (OPERATOR, "shop", "test", Code::NotFound),
    ] {
        let fetch = client.get_config(bearing(get(project, environment, 0), credential)).await.unwrap_err();
        assert_eq!(fetch.code(), code, "{project:?}/{environment:?}: {fetch}");
        let request = WatchConfigRequest {
            project: project.to_owned(),
            environment: environment.to_owned(),
            ..Default::default()
        };
        let watch = client.watch_config(bearing(request, credential)).await.unwrap_err();
        assert_eq!((watch.code(), watch.message()), (code, fetch.message()));
    }
    node.stop().await;
}

#[tokio::test]
async fn watch_pushes_only_newer_releases() {
    let node = Node::start().await;
    let mut client = node.config();
    let watch = |since_version| bearing(WatchConfigRequest { since_version, ..Default::default() }, KEY);

    let mut early = client.watch_config(watch(0)).await.unwrap().into_inner();
    let first = next(&mut early).await.unwrap();
    assert_eq!((first.not_modified, first.release), (true, None));
    for version in 1..=3 {
        let document = format!("{{\"version\":{version}}}");
        node.publish(Format::Json, &document).await;
        let pushed = next(&mut early).await.unwrap();
        assert_eq!((pushed.not_modified, pushed.release.unwrap().version), (false, version));
        assert_eq!(pushed.document, document);
    }

    let mut late = client.watch_config(watch(2)).await.unwrap().into_inner();
    assert_eq!(next(&mut late).await.unwrap().release.unwrap().version, 3);
    let mut ahead = client.watch_config(watch(4)).await.unwrap().into_inner();
    let first = next(&mut ahead).await.unwrap();
    assert!(first.not_modified && first.document.is_empty());
    node.publish(Format::Json, "4").await;
    assert_eq!(next(&mut late).await.unwrap().release.unwrap().version, 4);
    assert!(is_silent(&mut ahead).await, "it holds version 4");
    node.publish(Format::Json, "5").await;
    assert_eq!(next(&mut ahead).await.unwrap().release.unwrap().version, 5);
    node.stop().await;
}

#[tokio::test]
async fn slow_watcher_skips_intermediate_releases() {
    const PUBLISHES: u64 = 50;
    const DOCUMENT_BYTES: usize = 50_000;
    /// The client's flow control window.
    const WINDOW_BYTES: u32 = 65_535;
    /// Two messages in the window, two in the node's send buffer, one that waits, and the newest.
    const MAX_MESSAGES: usize = 2 + 2 + 1 + 1;
    let node = Node::start().await;
    let watch = async || {
        let client = Endpoint::from_shared(format!("http://{}", node.address)).unwrap();
        let client = client.initial_stream_window_size(WINDOW_BYTES);
        let mut client = ConfigServiceClient::new(client.connect_lazy());
        let mut stream =
            client.watch_config(bearing(WatchConfigRequest::default(), KEY)).await.unwrap().into_inner();
        assert!(next(&mut stream).await.unwrap().not_modified);
        stream
    };
    let (mut fast, mut slow) = (watch().await, watch().await);
    // Each publish waits until the fast watcher has the previous one.
    for version in 1..=PUBLISHES {
        node.publish(Format::Json, &format!("\"{version}{}\"", "x".repeat(DOCUMENT_BYTES))).await;
        assert_eq!(next(&mut fast).await.unwrap().release.unwrap().version, version);
    }
    let mut seen = Vec::new();
    while seen.last() != Some(&PUBLISHES) {
        let pushed = next(&mut slow).await.unwrap();
        let version = pushed.release.unwrap().version;
        assert!(pushed.document.starts_with(format!("\"{version}x").as_bytes()));
        seen.push(version);
    }
    assert!(seen.is_sorted_by(|a, b| a < b) && seen.len() <= MAX_MESSAGES, "{seen:?}");
    assert!(is_silent(&mut slow).await && is_silent(&mut fast).await, "nothing comes behind the newest");
    node.stop().await;
}

#[tokio::test]
async fn revoking_a_key_ends_its_streams_only() {
    const OTHER: &str = "secret-of-another-service";
    let node = Node::start().await;
    node.add_key(new_key(OTHER, None)).await;
    let mut client = node.config();
    let mut streams = Vec::new();
    for credential in [KEY, OTHER] {
        let request = bearing(WatchConfigRequest::default(), credential);
        streams.push(past_first(client.watch_config(request).await).await);
    }

    node.revoke(OTHER).await;
    assert_eq!(next(&mut streams[1]).await.unwrap_err().code(), Code::PermissionDenied);
    assert!(is_silent(&mut streams[0]).await);
    node.publish(Format::Json, "1").await;
    assert_eq!(next(&mut streams[0]).await.unwrap().document, "1");
    node.stop().await;
}
