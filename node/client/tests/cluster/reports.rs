//! Watches and subscriptions report what the application makes of a version.

use std::time::Duration;

use meridian_client::proto::config::WatchConfigResponse;
use meridian_client::{Event, Watch};
use tonic::Code;

use super::support::{Act, Node, Push, client, pushed};

fn release(version: u64, document: &'static str) -> Push {
    Ok(WatchConfigResponse { document: document.into(), ..pushed(version)? })
}

async fn next_config(watch: &mut Watch) {
    while !matches!(watch.next().await.unwrap(), Event::Config(_)) {}
}

/// Waits for the rejections of these versions. The node asks for no other report.
async fn expect(node: &Node, expected: &[u64]) {
    let arrived = async {
        while node.reports().len() < expected.len() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), arrived).await.expect("the reports arrive");
    let (versions, reasons): (Vec<_>, Vec<_>) = node.reports().into_iter().unzip();
    assert_eq!(versions, expected);
    assert!(reasons.iter().all(Option::is_some), "{reasons:?}");
}

#[tokio::test(start_paused = true)]
async fn manual_rejection_is_repeated_on_next_stream() {
    let node = Node::start(Act::Serve);
    let (first, second) = (node.next_stream(), node.next_stream());
    let mut watch = client([node.endpoint.clone()]).watch("shop", "live", 0);
    let reporter = watch.manual_reports();
    first.send(release(1, "{}")).await.unwrap();
    next_config(&mut watch).await;
    reporter.rejected(1, "no port");
    reporter.applied(1);
    expect(&node, &[1]).await;
    drop(first);
    second.send(release(1, "").map(|same| WatchConfigResponse { not_modified: true, ..same })).await.unwrap();
    tokio::spawn(async move { next_config(&mut watch).await });
    expect(&node, &[1, 1]).await;
}

#[tokio::test(start_paused = true)]
async fn subscription_rejects_new_mismatch_and_broken_document() {
    let node = Node::start(Act::Serve);
    let stream = node.next_stream();
    stream.send(release(1, r#"{"port":"x"}"#)).await.unwrap();
    let (config, _) = client([node.endpoint.clone()]).subscribe("shop", "live").init().await;
    assert_eq!(config.get_or("port", 80), 80);
    expect(&node, &[1]).await;
    let mut changes = config.changes();
    stream.send(release(2, r#"{"port":"x","more":1}"#)).await.unwrap();
    changes.next().await.unwrap();
    assert_eq!(config.get_or("port", 80), 80);
    config.reject("too much");
    expect(&node, &[1, 2]).await;
    assert_eq!(
        node.reports()[1].1.as_deref(),
        Some("too much"),
        "the old mismatch does not reject version 2"
    );
    stream.send(release(3, "{")).await.unwrap();
    expect(&node, &[1, 2, 3]).await;
}

#[tokio::test(start_paused = true)]
async fn report_is_repeated_until_it_is_counted() {
    for (faults, within_s) in [(vec![Code::Ok; 10], 7), (vec![Code::Unavailable; 6], 175)] {
        let node = Node::start(Act::Serve);
        let stream = node.next_stream();
        let mut watch = client([node.endpoint.clone()]).watch("shop", "live", 0);
        let reporter = watch.manual_reports();
        stream.send(release(1, "{}")).await.unwrap();
        next_config(&mut watch).await;
        node.loses_reports(faults);
        reporter.rejected_like_old(1, "down");
        tokio::time::sleep(Duration::from_secs(within_s)).await;
        reporter.recovered(1);
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(node.reports(), [(1, Some("down".to_owned())), (1, None)]);
    }
}
