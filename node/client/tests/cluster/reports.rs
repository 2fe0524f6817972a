//! Watches and subscriptions report what the application makes of a version.

use std::time::Duration;

use meridian_client::proto::config::WatchConfigResponse;
use meridian_client::{Event, Watch};

use crate::fake::{Act, Node, Push, client, pushed};

fn rolled_out(version: u64, document: &'static str) -> Push {
    Ok(WatchConfigResponse { report_within_ms: 1, document: document.into(), ..pushed(version)? })
}

async fn next_config(watch: &mut Watch) {
    while !matches!(watch.next().await.unwrap(), Event::Config(_)) {}
}

/// Waits for these reports: versions, and whether they are rejected.
async fn expect(node: &Node, expected: &[(u64, bool)]) {
    let arrived = async {
        while node.reports().len() < expected.len() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), arrived).await.expect("the reports arrive");
    assert_eq!(
        Vec::from_iter(node.reports().iter().map(|(version, why)| (*version, why.is_some()))),
        expected
    );
}

#[tokio::test]
async fn watch_reports_applied_only_when_asked() {
    let node = Node::start(Act::Serve).await;
    let stream = node.pushes(&[1]);
    let mut watch = client([node.endpoint.clone()]).watch("shop", "live", 0);
    next_config(&mut watch).await;
    stream.send(rolled_out(2, "{}")).await.unwrap();
    next_config(&mut watch).await;
    expect(&node, &[(2, false)]).await;
}

#[tokio::test]
async fn manual_rejection_is_repeated_on_next_stream() {
    let node = Node::start(Act::Serve).await;
    let (first, second) = (node.next_stream(), node.next_stream());
    let mut watch = client([node.endpoint.clone()]).watch("shop", "live", 0);
    let reporter = watch.manual_reports();
    first.send(rolled_out(1, "{}")).await.unwrap();
    next_config(&mut watch).await;
    reporter.rejected(1, "no port");
    reporter.applied(1);
    expect(&node, &[(1, true)]).await;
    drop(first);
    second
        .send(rolled_out(1, "").map(|same| WatchConfigResponse { not_modified: true, ..same }))
        .await
        .unwrap();
    tokio::spawn(async move { next_config(&mut watch).await });
    expect(&node, &[(1, true), (1, true)]).await;
}

#[tokio::test]
async fn subscription_rejects_new_mismatch_and_broken_document() {
    let node = Node::start(Act::Serve).await;
    let stream = node.next_stream();
    stream.send(rolled_out(1, r#"{"port":"x"}"#)).await.unwrap();
    let (config, _) = client([node.endpoint.clone()]).subscribe("shop", "live").init().await;
    let reports = [(1, false), (1, true), (2, false), (2, true), (3, true)];
    expect(&node, &reports[..1]).await;
    assert_eq!(config.get_or("port", 80), 80);
    expect(&node, &reports[..2]).await;
    stream.send(rolled_out(2, r#"{"port":"x","more":1}"#)).await.unwrap();
    expect(&node, &reports[..3]).await;
    assert_eq!(config.get_or("port", 80), 80);
    config.reject("too much");
    expect(&node, &reports[..4]).await;
    assert_eq!(
        node.reports()[3].1.as_deref(),
        Some("too much"),
        "the old mismatch does not reject version 2"
    );
    stream.send(rolled_out(3, "{")).await.unwrap();
    expect(&node, &reports).await;
}
