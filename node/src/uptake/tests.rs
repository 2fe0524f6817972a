#![allow(clippy::unwrap_used)]

use meridian_model::{KeyHash, Version};
use meridian_proto::config::ReportConfigRequest;
use serde_json::json;

use super::clients::Clients;
use super::*;
use crate::auth::Holder;
use crate::events::batch::Batch;

const SHOP: &str = "shop/live";
const BLOG: &str = "blog/live";

#[derive(Default)]
struct Node(Arc<Clients>);

fn key(environment: &str) -> Holder {
    Holder::Key(KeyHash::of(environment))
}

async fn pass(seconds: u64) {
    tokio::time::advance(Duration::from_secs(seconds)).await;
}

impl Node {
    /// Each credential has its own host.
    fn open_as(&self, environment: &str, holder: Holder, id: ClientId) -> TrackedStream {
        let host = Some([10, 0, holder.hash().0[0], holder.hash().0[1]].into());
        let stream = self.0.open(&parse(environment).unwrap(), holder, host, id, 1);
        stream.sent(1, true, || false);
        stream
    }

    fn open(&self, environment: &str, id: u64) -> TrackedStream {
        self.open_as(environment, key(environment), ClientId { id, is_reconnect: false })
    }

    fn report(&self, client_id: u64, version: Version, rejected: Option<&str>) {
        let rejected = rejected.map(str::to_owned);
        let report = ReportConfigRequest { client_id, version, rejected, ..Default::default() };
        self.0.report(&parse(SHOP).unwrap(), key(SHOP), &report);
    }

    fn count(&self, version: Version) -> VersionUptake {
        self.0.count(&parse(SHOP).unwrap(), version)
    }

    /// Opened, ended early, interrupted, flapping.
    async fn churn(&self) -> (u32, u32, u32, bool) {
        pass(3).await;
        let [counts] = self.count(1).streams[..] else { panic!("one key has opened streams") };
        (counts.opened, counts.ended_early, counts.interrupted, counts.flapping)
    }
}

#[tokio::test(start_paused = true)]
async fn early_end_counts_only_if_sdk_client_leaves_its_first_version() {
    let node = Node::default();
    let lasting = node.open(SHOP, 0);
    drop(node.open(SHOP, 0));
    node.open(SHOP, 0).is_ended_by_node = true;
    node.open(SHOP, 0).sent(2, true, || true);
    drop(node.open_as(SHOP, Holder::Operator(KeyHash::of("ann")), ClientId::default()));
    pass(10).await;
    drop(lasting);
    assert_eq!(node.churn().await, (2, 1, 0, false));
    pass(3_600).await;
    assert_eq!(node.count(1).streams, []);
}

#[tokio::test(start_paused = true)]
async fn ended_stream_of_operator_leaves_environment_without_streams() {
    let node = Node::default();
    drop(node.open_as(SHOP, Holder::Operator(KeyHash::of("ann")), ClientId::default()));
    assert_eq!(node.count(2).idle_ms, None);
    drop(node.open(SHOP, 0));
    assert_eq!(node.count(2).idle_ms, Some(0));
}

#[tokio::test(start_paused = true)]
async fn early_end_beside_other_environment_or_after_reconnect_is_interruption() {
    let node = Node::default();
    drop(node.open(SHOP, 0));
    pass(1).await;
    drop(node.open(BLOG, 0));
    assert_eq!(node.churn().await, (1, 0, 1, true));
    drop(node.open_as(SHOP, key(SHOP), ClientId { id: 7, is_reconnect: true }));
    assert_eq!(node.churn().await, (2, 0, 2, true));
    pass(15).await;
    drop(node.open(SHOP, 0));
    assert_eq!(node.churn().await, (3, 1, 2, false));
}

#[tokio::test(start_paused = true)]
async fn early_end_of_new_process_or_of_service_with_two_environments_is_not_excused() {
    let node = Node::default();
    drop((node.open(SHOP, 7), node.open(BLOG, 0)));
    assert_eq!(node.churn().await, (1, 1, 0, false));
    drop((node.open(SHOP, 0), node.open(BLOG, 8)));
    assert_eq!(node.churn().await, (2, 2, 0, false));
    drop((node.open(SHOP, 0), node.open_as(BLOG, key(SHOP), ClientId::default())));
    assert_eq!(node.churn().await, (3, 3, 0, false));
}

#[tokio::test(start_paused = true)]
async fn early_end_is_not_excused_by_short_jobs_or_by_one_of_many_environments() {
    let node = Node::default();
    (0..5).for_each(|_| drop(node.open(BLOG, 0)));
    pass(1_800).await;
    drop((node.open(SHOP, 0), node.open(BLOG, 0)));
    assert_eq!(node.churn().await, (1, 1, 0, false));
    let _calm: Vec<_> = (0..20).map(|n| node.open(&format!("calm/e{n}"), 0)).collect();
    drop((node.open(SHOP, 0), node.open("wiki/live", 0)));
    assert_eq!(node.churn().await, (2, 2, 0, false));
}

#[tokio::test(start_paused = true)]
async fn client_has_version_when_sent_spared_or_reported() {
    let node = Node::default();
    let [foreign, good, hung, bad, spared] = [0, 1, 2, 3, 4].map(|id| node.open(SHOP, id));
    assert_eq!([&foreign, &good, &hung, &bad].map(|stream| stream.sent(2, true, || true)), [0, 10, 20, 30]);
    spared.unchanged(2);
    node.report(0, 2, Some("has no id"));
    node.report(1, 2, None);
    node.report(2, 1, None);
    node.report(3, 2, Some(&"ä".repeat(500)));
    pass(30).await;
    drop((hung, bad));
    let counts = node.count(2);
    assert_eq!((counts.clients, counts.updated, counts.rejected_by), (5, 3, vec![3]));
    let laggards = counts.laggards.iter().map(|it| (it.has, it.unreported_ms, it.rejected.clone()));
    assert_eq!(Vec::from_iter(laggards), [(1, None, Some("ä".repeat(64))), (1, Some(30_000), None)]);
    assert_eq!(node.count(3).clients, 3, "a departed client does not lag behind later versions");
    pass(600).await;
    assert_eq!(node.count(2).clients, 3);
}

#[test]
fn node_asks_thousand_clients_within_ten_seconds() {
    let node = Node::default();
    let streams: Vec<_> = (1..1_200).map(|id| node.open(SHOP, id)).collect();
    let asked: Vec<_> = streams.iter().map(|it| it.sent(2, true, || true)).filter(|ms| *ms > 0).collect();
    assert_eq!((asked.len(), asked.last()), (1_000, Some(&10_000)));
    assert_eq!((node.count(2).updated, node.count(2).laggards.len()), (199, 5));
}

#[tokio::test(start_paused = true)]
async fn names_keep_misses_for_an_hour_and_uses_for_a_day() {
    let names = names::Names::default();
    let events = json!({"events": [
        {"eventName": "statsig::gate_exposure", "metadata": {"gate": "a", "reason": "Network:Unrecognized", "lcut": "70"}},
        {"eventName": "statsig::layer_exposure", "metadata": {"config": "b", "reason": "Network:Recognized", "lcut": "70"}},
        {"eventName": "bought", "metadata": {"gate": "c"}},
    ]});
    for session in ["one", "two", "one"] {
        names.received(SHOP, &Batch::read(events.to_string().as_bytes()).unwrap(), Some(session));
    }
    let ids = ["gate/a", "layer/b", "gate/c"].map(str::to_owned);
    let misses = |environment| Vec::from_iter(names.used(environment, &ids).iter().map(|it| it.misses.len()));
    assert_eq!((misses(SHOP), misses(BLOG)), (vec![2, 0], vec![]));
    names.restore_changed(names.take_changed());
    assert_eq!((names.take_changed().len(), names.take_changed().len()), (2, 0));
    pass(3_600).await;
    assert_eq!(misses(SHOP), [0, 0]);
    pass(86_400).await;
    assert!(misses(SHOP).is_empty());
}

#[tokio::test(start_paused = true)]
async fn edges_stay_in_scope_and_last_of_region_is_remembered() {
    let mut edges = edges::Edges::default();
    let questions = [SHOP, BLOG].map(|it| UptakeQuestion { environment: it.to_owned(), version: 2 });
    let edge = |id, age_ms| NodeUptake { id, age_ms, region: "canary".into(), ..Default::default() };
    let foreign = NodeUptake { projects: vec!["blog".into()], ..edge(3, 0) };
    edges.ask(&questions);
    assert_eq!(
        edges.report(vec![edge(1, 500), edge(2, 0), foreign], "::1", &["shop".into()]),
        questions[..1]
    );
    assert_eq!(Vec::from_iter(edges.ask(&[]).iter().map(|edge| edge.id)), [2, 1]);
    pass(90).await;
    let last = NodeUptake { address: "::1".into(), projects: vec!["shop".into()], ..edge(2, 90_000) };
    assert_eq!(edges.ask(&[]), [last]);
    assert_eq!(edges.report(Vec::new(), "::1", &[]), []);
}
