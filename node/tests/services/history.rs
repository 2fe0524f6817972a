//! What histories and lists cost, in indexed documents, and that a release's record changes none of their answers.

use std::sync::Arc;

use meridian_model::bounds::MAX_CHANGED_IDS;
use meridian_model::{Document, EnvironmentRef, Mutation, Release, RequestId, Version};
use meridian_proto::admin::ListObjectsRequest;
use meridian_proto::admin_v2::admin_service_client::AdminServiceClient;
use meridian_proto::admin_v2::{DescribeObjectsRequest, HistoryEntry, HistoryRequest};
use meridian_proto::config::Format;
use meridian_testing::DEADLINE;
use serde_json::{Map, Value, json};

use crate::client::*;
use crate::node::{Node, operator};

/// They make a document of 25 KB.
const FLAGS: usize = 300;

/// More than one page compares.
const RELEASES: usize = 30;

fn flag(variant: &str) -> Value {
    json!({"state": "ENABLED", "variants": {"yes": true, "nay": false}, "defaultVariant": variant})
}

/// Version 1 has all flags, and each later one changes `f{version}`. Versions 5 to 8 also change `cart`.
/// Version 9 changes more flags than a record holds.
fn documents() -> Vec<String> {
    let mut documents = Vec::new();
    let mut flags: Map<_, _> = (0..FLAGS).map(|number| (format!("f{number}"), flag("nay"))).collect();
    for version in 1..=RELEASES {
        flags.insert(format!("f{version}"), flag("yes"));
        match version {
            5 => drop(flags.insert("cart".to_owned(), flag("nay"))),
            6 => flags["cart"] = flag("yes"),
            7 => flags["cart"]["state"] = json!("DISABLED"),
            8 => drop(flags.remove("cart")),
            9 => flags.extend((200..FLAGS).map(|number| (format!("f{number}"), flag("yes")))),
            _ => {}
        }
        documents.push(json!({"flags": flags}).to_string());
    }
    documents
}

async fn publish_releases(node: &Node) {
    for document in documents() {
        node.publish(Format::Flagd, &document).await;
    }
}

/// Makes the same releases without records, as the oldest stored data has them.
async fn propose_releases(node: &Node) {
    for document in documents() {
        let publish = Mutation::Publish {
            environment: environment(),
            document: Document::seal(meridian_model::Format::Flagd, document.into()),
            expect_version: None,
            message: String::new(),
            keep_format: false,
            settled: None,
            pace: Default::default(),
            overrides: Default::default(),
        };
        let id = RequestId(uuid::Uuid::new_v4().into_bytes());
        node.handle.propose(id, String::new(), String::new(), publish, DEADLINE).await.unwrap();
    }
}

fn environment() -> EnvironmentRef {
    EnvironmentRef { project: shop().parse().unwrap(), environment: live().parse().unwrap() }
}

fn releases(node: &Node) -> Vec<Arc<Release>> {
    node.handle.catalog().view().directory.releases(&environment(), 0..Version::MAX).cloned().collect()
}

/// The number of ids in the record of each release.
fn recorded(node: &Node) -> Vec<Option<usize>> {
    releases(node).iter().map(|release| Some(release.provenance.changed.as_ref()?.first.len())).collect()
}

fn indexed(node: &Node) -> usize {
    node.scraped("meridian_object_index_seconds_count").unwrap() as usize
}

/// The documents that a question indexes if the node has no index, as when they do not fit into its cache.
async fn cost(node: &Node, question: impl Future) -> usize {
    releases(node).iter().for_each(|release| node.access.objects.forget_index(release));
    let before = indexed(node);
    question.await;
    indexed(node) - before
}

fn line(entry: &HistoryEntry) -> String {
    format!("{} {}", entry.release.as_ref().unwrap().version, entry.change)
}

async fn history(node: &Node, object: &str) -> Vec<HistoryEntry> {
    let mut request = HistoryRequest::default();
    request.project = shop();
    request.environment = live();
    request.object = object.to_owned();
    request.with_words = true;
    let mut entries = Vec::new();
    loop {
        let mut admin = AdminServiceClient::new(node.channel());
        let page = admin.history(operator(request.clone())).await.unwrap().into_inner();
        entries.extend(page.entries);
        if page.next_before_version == 0 {
            return entries;
        }
        request.before_version = page.next_before_version;
    }
}

/// Each flag with its last change.
async fn list(node: &Node) -> Vec<String> {
    let mut request = DescribeObjectsRequest::default();
    request.base =
        Some(ListObjectsRequest { project: shop(), environment: live(), limit: 1_000, ..Default::default() });
    loop {
        let mut admin = AdminServiceClient::new(node.channel());
        let page = admin.describe_objects(operator(request.clone())).await.unwrap().into_inner();
        if !page.last_changes_pending {
            let changes = page.additions.iter().map(|it| (&it.name, line(it.last_change.as_ref().unwrap())));
            return changes.map(|(name, change)| format!("{name} {change}")).collect();
        }
    }
}

#[tokio::test]
async fn answers_are_equal_with_and_without_records() {
    let with = Node::start().await;
    let without = Node::start().await;
    publish_releases(&with).await;
    propose_releases(&without).await;
    assert!(recorded(&with)[1..].iter().all(Option::is_some));
    assert_eq!(recorded(&with)[8], Some(MAX_CHANGED_IDS));
    assert_eq!(recorded(&without), [None; RELEASES]);

    let details = |entry: HistoryEntry| (entry.previous_version, entry.before, entry.after);
    for (object, expected) in [
        ("f0", &["1 added"][..]),
        ("flag/f20", &["20 set", "1 added"]),
        ("cart", &["8 deleted", "7 off", "6 set", "5 added"]),
        // The record of version 9 names the first, and has no space for the second.
        ("f200", &["9 set", "1 added"]),
        ("f299", &["9 set", "1 added"]),
        ("absent", &[]),
    ] {
        let answers = [history(&with, object).await, history(&without, object).await];
        for entries in &answers {
            assert_eq!(entries.iter().map(line).collect::<Vec<_>>(), expected, "{object}");
            assert!(entries.iter().all(|entry| entry.before != entry.after), "{entries:?}");
        }
        let [recorded, compared] =
            answers.map(|entries| entries.into_iter().map(details).collect::<Vec<_>>());
        assert_eq!(recorded, compared, "{object}");
    }
    let listed = list(&with).await;
    assert!(listed.contains(&"f299 9 set".to_owned()), "{listed:?}");
    assert_eq!(listed, list(&without).await);
    with.stop().await;
    without.stop().await;
}

#[tokio::test]
async fn first_history_indexes_only_what_records_leave_open() {
    let node = Node::start().await;
    publish_releases(&node).await;
    assert_eq!(indexed(&node), RELEASES, "a publish indexes only its own document");
    assert_eq!(cost(&node, history(&node, "f0")).await, 4, "the newest, versions 9 and 8, and the first");
    assert_eq!(cost(&node, list(&node)).await, 1, "the newest");
    node.stop().await;
}

#[tokio::test]
async fn history_and_list_compare_a_release_without_a_record_once() {
    let node = Node::start().await;
    propose_releases(&node).await;
    assert_eq!(cost(&node, list(&node)).await, RELEASES);
    assert_eq!(
        cost(&node, history(&node, "f20")).await,
        4,
        "the newest, and versions 20, 19 and 1 for words"
    );
    assert_eq!(cost(&node, history(&node, "f20")).await, 1, "the newest");
    let before = indexed(&node);
    history(&node, "f20").await;
    assert_eq!(indexed(&node), before);
    node.stop().await;
}

#[tokio::test]
async fn small_publish_keeps_no_index_and_records_nothing() {
    let node = Node::serving(r#"{"rest":1,"price":10}"#).await;
    node.publish(Format::Json, r#"{"rest":2,"price":10}"#).await;
    assert_eq!(indexed(&node), 0);
    node.publish(Format::Json, &json!({"rest": 2, "price": 10, "title": "long ".repeat(2_000)}).to_string())
        .await;
    assert_eq!(recorded(&node), [None, None, Some(1)]);
    assert_eq!(history(&node, "entry/rest").await.iter().map(line).collect::<Vec<_>>(), ["2 set", "1 added"]);
    assert!(
        history(&node, "rest").await.iter().all(|entry| line(entry) != "2 set"),
        "`rest` is an id of its own"
    );
    node.stop().await;
}
