//! Publishes and rollbacks that empty a document, or change nothing.

use std::time::Duration;

use meridian_proto::admin::PublishRequest;
use meridian_proto::config::Format;
use meridian_testing::DEADLINE;
use tonic::Code;

use crate::admin::ID;
use crate::client::*;
use crate::daemon::Cluster;
use crate::node::{Node, accepting_all, operator, publish, refusal, rollback};

#[tokio::test]
async fn emptied_document_must_be_accepted() {
    let node = Node::start().await;
    let mut admin = node.admin();
    let first = || operator(PublishRequest { request_id: ID.to_owned(), ..publish(Format::Json, "{}") });
    admin.publish(first()).await.unwrap();
    node.publish(Format::Json, "[1]").await;
    for (document, validate_only) in [("null", false), ("{ }", false), ("[]", true)] {
        let request = PublishRequest { validate_only, ..publish(Format::Json, document) };
        let refused = admin.publish(operator(request)).await.unwrap_err();
        assert_eq!(refusal(&refused).findings[0].rule, "change/emptied");
    }
    assert_eq!(admin.publish(first()).await.unwrap().into_inner().release.unwrap().version, 1, "a repeat");
    let refused = node.submit(rollback(1)).await.unwrap_err();
    assert_refused(&refused, Code::FailedPrecondition, "becomes empty");
    let accepted = node.submit(accepting_all(rollback(1))).await.unwrap();
    assert_eq!(accepted.release.unwrap().version, 3);
    node.stop().await;
}

#[tokio::test]
async fn served_document_makes_no_version_and_its_repeat_undoes_nothing() {
    let node = Node::serving("1").await;
    let mut admin = node.admin();
    let same = || PublishRequest { request_id: ID.to_owned(), ..publish(Format::Json, "1") };
    for validate_only in [true, false, false] {
        let answer =
            admin.publish(operator(PublishRequest { validate_only, ..same() })).await.unwrap().into_inner();
        assert_eq!((answer.release.unwrap().version, &*answer.warnings[0].rule), (1, "change/none"));
    }
    assert_eq!(node.submit(rollback(1)).await.unwrap().release.unwrap().version, 1);
    let outdated = PublishRequest { expect_version: Some(0), ..publish(Format::Json, "1") };
    assert_eq!(refusal(&admin.publish(operator(outdated)).await.unwrap_err()).reason, "version-conflict");

    node.publish(Format::Json, "2").await;
    assert_eq!(refusal(&admin.publish(operator(same())).await.unwrap_err()).reason, "abandoned");
    assert_eq!(node.version().await, 2);
    node.stop().await;
}

#[tokio::test]
async fn publish_repeated_after_state_version_rose_gets_first_outcome() {
    let node = Node::upgraded().await;
    let first = || operator(PublishRequest { request_id: ID.to_owned(), ..publish(Format::Json, "1") });
    let made = node.admin().publish(first()).await.unwrap().into_inner();
    node.handle.raise_state_version(DEADLINE).await.unwrap();
    let again = node.admin().publish(first()).await.unwrap().into_inner();
    assert_eq!((again.release, again.warnings), (made.release, Vec::new()));
    node.stop().await;
}

/// The other nodes may have a newer release.
#[tokio::test]
async fn leader_without_quorum_does_not_call_document_served() {
    let mut cluster = Cluster::start(&["a", "b", "c"], &[]).await;
    cluster.publish(Format::Json, "1").await;
    let leader = cluster.leader().await;
    let others = cluster.nodes.iter_mut().enumerate().filter(|(index, _)| *index != leader);
    futures::future::join_all(others.map(|(_, node)| node.stop())).await;
    let mut request = operator(publish(Format::Json, "1"));
    request.set_timeout(Duration::from_secs(1));
    let code = cluster.nodes[leader].admin().publish(request).await.unwrap_err().code();
    assert!([Code::Unavailable, Code::DeadlineExceeded, Code::Cancelled].contains(&code), "{code}");
    cluster.stop().await;
}
