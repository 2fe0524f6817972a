#![allow(clippy::unwrap_used)]

use meridian_model::Version;
use meridian_proto::relay::absence::Cause;
use meridian_proto::relay::{KeyCounts, KeyTraffic, NodeTraffic, TrialQuestion};
use serde_json::json;

use super::*;
use crate::events::batch::Batch;

const SHOP: &str = "shop/live";
const BLOG: &str = "blog/live";

const OLD: Delivery = Delivery { version: 1, rollout: None, from: 0 };
const NEW: Delivery = Delivery { version: 2, rollout: Some(2), from: 1 };

/// Its clients read [`SHOP`], with key 7 unless they say otherwise.
#[derive(Default)]
struct Node(Arc<Clients>);

async fn pass(seconds: u64) {
    tokio::time::advance(Duration::from_secs(seconds)).await;
}

impl Node {
    fn open(&self, id: u64, delivery: Delivery) -> TrackedStream {
        let key = Counted { at: &parse(SHOP).unwrap(), id: 7, is_canary: false };
        let stream = self.0.open(key, None, ClientId { id, ..ClientId::default() });
        stream.sent(delivery, true);
        if delivery.rollout.is_none() {
            self.0.report(7, id, Report::Applied(delivery.version));
        }
        stream
    }

    fn poll_as(&self, key: u64, session: u64, has_session_id: bool, delivery: Delivery) {
        let at = &parse(SHOP).unwrap();
        let poll = Poll {
            session,
            has_session_id,
            holds: Holds::Current,
            address: None,
            is_cross_region: false,
            version: delivery.version,
        };
        self.0.poll(at, key, || Some(Counted { at, id: key, is_canary: false }), poll, || delivery);
    }

    fn reject(&self, id: u64, version: Version, reason: &str, old_too: bool) {
        self.0.report(7, id, Report::Rejected { version, reason, old_too });
    }

    fn progress(&self, version: Version) -> VersionUptake {
        self.0.progress(&parse(SHOP).unwrap(), version)
    }

    /// With a proof time of a minute.
    fn count_for(&self, rollout: Version, taken_back: Vec<Version>) -> KeyCounts {
        let asked = TrialQuestion { rollout, stage: 1, proof_ms: 60_000, taken_back };
        self.0
            .canary_analysis(&parse(SHOP).unwrap(), rollout, &asked, Exposed::All, 0, |_| true)
            .keys
            .pop()
            .unwrap_or_default()
    }

    /// Before, failed, present, settled and short.
    fn count(&self) -> [u32; 5] {
        let counts = self.count_for(2, Vec::new());
        let baseline = counts.baseline.unwrap_or_default();
        [baseline.before, baseline.failed, counts.present, counts.settled, counts.short]
    }
}

#[tokio::test(start_paused = true)]
async fn stream_fails_only_if_it_ends_by_itself_soon_after_its_payload_changed() {
    let node = Node::default();
    let [sudden, mut cut, late, lasting, spared] = [0; 5].map(|id| node.open(id, OLD));
    assert_eq!(node.count_for(2, Vec::new()).awaited, 5);
    [&sudden, &cut, &late, &lasting].iter().for_each(|stream| _ = stream.sent(NEW, true));
    spared.unchanged(2);
    cut.is_ended_by_node = true;
    drop((sudden, cut, spared, node.open(0, NEW)));
    pass(16).await;
    drop(late);
    assert_eq!(node.count(), [4, 1, 1, 0, 1]);
    // A switch restarts no clock.
    lasting.sent(Delivery { version: 4, from: 3, ..NEW }, true);
    pass(44).await;
    assert_eq!(node.count(), [4, 1, 1, 1, 1]);
}

#[tokio::test(start_paused = true)]
async fn rounds_count_lives_in_a_row_and_reverted_version_excuses_nothing() {
    let node = Node::default();
    for _ in 0..3 {
        drop([0; 4].map(|id| node.open(id, NEW)));
        pass(20).await;
    }
    let counts = node.count_for(2, Vec::new());
    assert_eq!((counts.short, counts.rounds), (12, 3));
    let _next = node.open(0, Delivery { version: 4, rollout: Some(4), from: 3 });
    let short_before = |taken_back| node.count_for(4, taken_back).baseline.unwrap().short.first().copied();
    assert_eq!((short_before(vec![]), short_before(vec![2])), (Some(120), None), "12 in the only minute");
}

#[tokio::test(start_paused = true)]
async fn rejection_turns_only_client_that_accepted_old_version() {
    let node = Node::default();
    let streams = [1, 2, 3, 4].map(|id| node.open(id, OLD));
    node.reject(1, 1, "no program", false);
    streams.iter().for_each(|stream| _ = stream.sent(NEW, true));
    let _young = node.open(5, NEW);
    for (id, old_too) in [(1, false), (2, true), (3, false), (5, false)] {
        node.reject(id, 2, "no", old_too);
    }
    node.0.report(7, 4, Report::Obstacle("disk full"));
    let counts = node.count_for(2, Vec::new());
    assert_eq!((counts.rejected_by, counts.turned), (vec![3, 5], vec![3]));
    assert_eq!((counts.baseline.unwrap().before, counts.unconfirmed, &*counts.obstacle), (2, 1, "disk full"));
    node.0.report(7, 4, Report::Applied(2));
    assert_eq!(node.count_for(2, Vec::new()).unconfirmed, 0);
}

#[tokio::test(start_paused = true)]
async fn poller_settles_only_by_polling_and_ends_after_three_intervals() {
    let node = Node::default();
    (1..=2).for_each(|session| node.poll_as(7, session, true, OLD));
    node.poll_as(7, 3, false, OLD);
    pass(30).await;
    (1..=2).for_each(|session| node.poll_as(7, session, true, NEW));
    for expected in [[2, 0, 2, 0, 0], [2, 0, 2, 1, 0], [2, 1, 1, 1, 0]] {
        pass(30).await;
        node.poll_as(7, 1, true, NEW);
        assert_eq!(node.count(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn slow_poller_counts_from_its_second_poll() {
    let node = Node::default();
    for delivery in [OLD, OLD, NEW, NEW] {
        pass(120).await;
        node.0.sweep(|_| Some(2));
        node.poll_as(7, 1, false, delivery);
    }
    assert_eq!(node.count(), [1, 0, 1, 1, 0]);
}

#[tokio::test(start_paused = true)]
async fn changing_session_ids_are_bounded_and_forgotten() {
    let node = Node::default();
    for key in 0..110 {
        (0..1_100).for_each(|session| node.poll_as(key, session, true, NEW));
    }
    assert_eq!(node.progress(2).clients as usize, clients::MAX_POLLERS);
    assert!(node.count_for(2, Vec::new()).is_crowded);
    pass(3_700).await;
    node.0.sweep(|_| None);
    node.poll_as(200, 1, true, NEW);
    assert_eq!(node.progress(2).clients, 1);
}

#[tokio::test(start_paused = true)]
async fn client_has_version_when_sent_spared_or_reported() {
    let node = Node::default();
    let [foreign, good, hung, bad, spared] = [0, 1, 2, 3, 4].map(|id| node.open(id, OLD));
    assert_eq!([&foreign, &good, &hung, &bad].map(|stream| stream.sent(NEW, true)), [0, 10, 10, 10]);
    spared.unchanged(2);
    node.reject(0, 2, "has no id", false);
    node.0.report(7, 1, Report::Applied(2));
    node.0.report(7, 2, Report::Applied(1));
    node.0.report(8, 2, Report::Applied(2));
    node.reject(3, 2, &"ä".repeat(500), false);
    pass(30).await;
    drop((hung, bad));
    let counts = node.progress(2);
    assert_eq!((counts.clients, counts.updated), (5, 3));
    let laggards = counts.laggards.iter().map(|it| (it.has, it.unreported_ms, it.rejected.clone()));
    assert_eq!(laggards.collect::<Vec<_>>(), [(1, None, Some("ä".repeat(64))), (1, Some(30_000), None)]);
    assert_eq!(node.progress(3).clients, 3, "a departed client does not lag behind later versions");
    pass(600).await;
    node.0.sweep(|_| Some(2));
    assert_eq!(node.progress(2).clients, 3);
}

#[test]
fn node_asks_all_clients_for_a_thousand_reports_a_second() {
    let node = Node::default();
    let streams: Vec<_> = (1..=1_200).map(|id| node.open(id, OLD)).collect();
    assert!(streams.iter().all(|it| it.sent(Delivery { version: 2, ..OLD }, true) == 1_200));
    assert_eq!((node.progress(2).updated, node.progress(2).laggards.len()), (0, 5));
}

#[test]
fn rejection_displaces_a_laggard_from_a_full_sample() {
    let node = Node::default();
    let streams: Vec<_> = (1..=9).map(|id| node.open(id, OLD)).collect();
    for stream in &streams {
        stream.sent(NEW, true);
    }
    node.reject(8, 2, "eighth", false);
    node.reject(9, 2, "ninth", false);
    let laggards = node.progress(2).laggards;
    let reasons: Vec<_> = laggards.iter().map(|laggard| laggard.rejected.as_deref()).collect();
    assert_eq!(reasons, [Some("eighth"), Some("ninth"), None, None, None]);
}

/// The causes of the missing clients.
fn missing(node: &Node, version: Version) -> Vec<Cause> {
    let mut counts = node.0.progress_with_registry(&parse(SHOP).unwrap(), version);
    roll_call(&mut [(0, &mut counts)], version).iter().map(|it| it.absence.cause()).collect()
}

#[tokio::test(start_paused = true)]
async fn client_is_missing_for_the_stated_time_and_a_poller_holds_no_wait() {
    let node = Node::default();
    let key = Counted { at: &parse(SHOP).unwrap(), id: 7, is_canary: false };
    node.poll_as(7, 9, true, OLD);
    node.open(0, OLD).is_lost = true;
    node.0.refused(key, [10, 0, 0, 1].into(), Refused::Request);
    for (seconds, expected, awaited) in [
        (89, &[Cause::NoPoll, Cause::Silent, Cause::Refused][..], 2),
        (1, &[Cause::NoPoll, Cause::Silent], 1),
        (809, &[Cause::Silent], 1),
        (1, &[], 0),
    ] {
        pass(seconds).await;
        node.0.sweep(|_| None);
        let mut counts = node.0.progress_with_registry(key.at, 2);
        roll_call(&mut [(0, &mut counts)], 2);
        assert_eq!((&missing(&node, 2)[..], counts.clients), (expected, awaited));
        let restarted = Node::default();
        restarted.0.restore(node.0.save(), 0);
        assert_eq!(missing(&restarted, 2), expected);
    }
    assert!(!node.0.may_have_refused(7));
}

#[test]
fn address_that_is_refused_after_it_got_the_version_stays_in_doubt() {
    let node = Node(Arc::new(Clients::new(|| 0)));
    let key = Counted { at: &parse(SHOP).unwrap(), id: 7, is_canary: false };
    let address = [10, 0, 0, 1].into();
    for expected in [&[][..], &[Cause::PartlyRefused]] {
        node.0.refused(key, address, Refused::Request);
        node.0.admitted(7, address, 2);
        assert_eq!((&missing(&node, 2)[..], node.progress(2).updated), (expected, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn registry_leaves_capacity_for_other_projects_and_tells_of_its_overflow() {
    let clients = Arc::new(Clients::default());
    let [shop, blog] = [SHOP, BLOG].map(|name| parse(name).unwrap());
    let listed = |at| {
        let registry = clients.progress_with_registry(at, 2).roster.unwrap();
        (
            registry.keys.iter().map(|it| it.absences.len()).sum::<usize>(),
            registry.has_overflowed,
            registry.is_crowded,
        )
    };
    let of_blog = Counted { at: &blog, id: 8, is_canary: false };
    for number in 0..2_000 {
        clients.refused(of_blog, std::net::Ipv4Addr::from_bits(number).into(), Refused::Request);
    }
    assert_eq!(listed(&blog), (registry::MAX_REFUSED_PER_KEY, false, true));
    pass(90).await;
    clients.sweep(|_| None);

    let lose = |key| clients.open(key, None, ClientId::default()).is_lost = true;
    (0..=registry::MAX_ENTRIES / 2).for_each(|_| lose(Counted { at: &shop, id: 7, is_canary: false }));
    lose(of_blog);
    assert_eq!([listed(&shop), listed(&blog)], [(registry::MAX_ENTRIES / 2, true, false), (1, false, false)]);

    let mut answer = clients.progress_with_registry(&blog, 2);
    progress::fit_registry(&mut answer, &mut 0);
    assert!(answer.roster.is_some_and(|registry| registry.has_overflowed && registry.keys.is_empty()));
}

#[test]
fn denied_client_over_the_quota_overflows_the_registry_of_its_key() {
    let shop = parse(SHOP).unwrap();
    let other = parse(&format!("{}/other", shop.project)).unwrap();
    let key = Counted { at: &shop, id: 7, is_canary: false };
    for (was_served, is_known) in [(true, true), (true, false), (false, true)] {
        let clients = Arc::new(Clients::new(|| 0));
        if was_served {
            drop(clients.open(key, None, ClientId::default()));
        }
        let deny =
            |key, known| clients.denied(DeniedClient { key, name: 1, ..DeniedClient::default() }, known);
        let has_overflowed = || clients.progress_with_registry(&shop, 2).roster.unwrap().has_overflowed;
        (100..2_000).for_each(|id| deny(id, Some(Counted { at: &other, id, ..key })));
        assert!(!has_overflowed());
        deny(key.id, is_known.then_some(key));
        clients.sweep(|_| None);
        assert!(has_overflowed(), "served {was_served}, known {is_known}");
    }
}

#[test]
fn counting_fits_into_32_mb() {
    // No time passes, so that no poller ends.
    let node = Node(Arc::new(Clients::new(|| 0)));
    let (at, mut sessions) = (&parse(SHOP).unwrap(), fastrand::Rng::with_seed(1));
    let measured = allocation_counter::measure(|| {
        let key = |number: u64| Counted { at, id: number % 500, is_canary: false };
        let open = |number| node.0.open(key(number), None, ClientId::default());
        let _streams: Vec<_> = (0..50_000).map(open).collect();
        (0..100_000).for_each(|number| node.poll_as(key(number).id, sessions.u64(..), true, OLD));
        assert_eq!(node.progress(1).clients, 150_000);
    });
    assert!(measured.bytes_max <= 32_000_000, "{} bytes", measured.bytes_max);
}

#[tokio::test(start_paused = true)]
async fn names_keep_misses_for_an_hour() {
    let names = names::Names::default();
    let events = json!({"events": [
        {"eventName": "statsig::gate_exposure", "metadata": {"gate": "a", "reason": "Network:Unrecognized", "lcut": "70"}},
        {"eventName": "statsig::layer_exposure", "metadata": {"config": "b", "reason": "Network:Recognized", "lcut": "70"}},
        {"eventName": "bought", "metadata": {"gate": "c"}},
    ]});
    for session in ["one", "two", "one"] {
        names.received(SHOP, None, &Batch::read(events.to_string().as_bytes()).unwrap(), Some(session));
    }
    let ids = ["gate/a", "layer/b", "gate/c"].map(str::to_owned);
    let misses =
        |environment| names.missed(environment, &ids).iter().map(|it| it.misses.len()).collect::<Vec<_>>();
    assert_eq!((misses(SHOP), misses(BLOG)), (vec![2], vec![]));
    names.restore_changed(names.take_changed(500));
    assert_eq!((names.take_changed(500).len(), names.take_changed(500).len()), (2, 0));
    pass(3_600).await;
    assert!(misses(SHOP).is_empty());
}

#[test]
fn traffic_of_an_edge_stays_in_its_scope() {
    let traffic = |environments: &[&str]| {
        let key = |name: &&str| KeyTraffic { environment: (*name).to_owned(), ..Default::default() };
        Some(NodeTraffic { span_ms: 5_000, keys: environments.iter().map(key).collect() })
    };
    let edge = NodeUptake { region: "a".into(), traffic: traffic(&[SHOP, BLOG, ""]), ..Default::default() };
    let mut edges = edges::Edges::default();
    edges.report(vec![edge], "::1", &["shop".into()]);
    assert_eq!(edges.ask(&[])[0].traffic, traffic(&[SHOP, ""]));
}

#[tokio::test(start_paused = true)]
async fn edges_stay_in_scope_and_last_of_region_is_remembered() {
    let mut edges = edges::Edges::default();
    let questions =
        [SHOP, BLOG].map(|it| UptakeQuestion { environment: it.to_owned(), version: 2, trial: None });
    let edge = |id, age_ms| NodeUptake { id, age_ms, region: "canary".into(), ..Default::default() };
    let foreign = NodeUptake { projects: vec!["blog".into()], ..edge(3, 0) };
    edges.ask(&questions);
    assert_eq!(
        edges.report(vec![edge(1, 500), edge(2, 0), foreign], "::1", &["shop".into()]),
        questions[..1]
    );
    assert_eq!(edges.ask(&[]).iter().map(|edge| edge.id).collect::<Vec<_>>(), [2, 1]);
    pass(80_000).await;
    assert_eq!(edges.ask(&[]).len(), 2, "a silent edge may still serve");
    pass(10_000).await;
    let last = NodeUptake { address: "::1".into(), projects: vec!["shop".into()], ..edge(2, 90_000_000) };
    assert_eq!(edges.ask(&[]), [last]);
    assert_eq!(edges.report(Vec::new(), "::1", &[]), []);
}

#[tokio::test(start_paused = true)]
async fn silent_edge_stays_until_it_is_replaced_or_crowded_out() {
    let mut edges = edges::Edges::default();
    let edge = |id, host: &str, uptime_ms| NodeUptake {
        id,
        host: host.to_owned(),
        uptime_ms,
        region: "canary".into(),
        ..Default::default()
    };
    let ids = |edges: &mut edges::Edges| edges.ask(&[]).iter().map(|edge| edge.id).collect::<Vec<_>>();
    edges.report(vec![edge(1, "a", 5)], "::1", &[]);
    pass(90).await;
    edges.report(vec![edge(2, "a", 100_000), edge(3, "b", 5)], "::1", &[]);
    assert_eq!(ids(&mut edges), [2, 3, 1], "one ran beside it, and one runs elsewhere");
    edges.report(vec![edge(4, "a", 5)], "::1", &[]);
    assert_eq!(ids(&mut edges), [2, 3, 4]);

    edges.report(vec![NodeUptake { has_stopped: true, ..edge(4, "a", 5) }], "::1", &[]);
    edges.report(vec![NodeUptake { age_ms: 9_000, ..edge(4, "a", 5) }], "::2", &[]);
    assert!(edges.ask(&[]).iter().any(|edge| edge.has_stopped), "its former upstream does not revive it");

    pass(1).await;
    edges.report((100..400).map(|id| edge(id, "c", 5_000)).collect(), "::1", &[]);
    pass(90).await;
    assert_eq!(ids(&mut edges), (100..356).collect::<Vec<_>>());
}
