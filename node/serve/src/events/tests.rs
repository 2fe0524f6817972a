#![allow(clippy::unwrap_used)]

use prometheus_client::registry::Registry;
use serde_json::json;

use super::*;

fn events() -> Events {
    Events::new(1, Metrics::register(&mut Registry::default()))
}

fn at(project: &str) -> EnvironmentRef {
    EnvironmentRef::parse(project, "live").unwrap()
}

/// Events of these names, as one SDK would send them.
fn send(events: &Events, project: &str, names: impl Iterator<Item = String>) {
    let sent: Vec<_> = names.map(|name| json!({ "eventName": name, "user": { "userID": name } })).collect();
    let sent = json!({ "events": sent }).to_string();
    events.received(&at(project), &Batch::read(sent.as_bytes()).unwrap(), Some("sdk"));
}

fn ask(events: &Events, project: &str) -> ActivityResponse {
    events.answer(&ActivityRequest { project: project.to_owned(), with_counts: true, ..Default::default() })
}

#[test]
fn events_are_listed_in_order() {
    let events = events();
    let from = Some("[::ffff:192.0.2.1]:4711".parse().unwrap());
    events.connected(&at("shop"), from);
    send(&events, "shop", ["bought".to_owned(), "statsig::diagnostics".to_owned()].into_iter());
    for _ in 0..3 {
        events.rejected(&at("shop"), from, &"too many requests");
    }
    let answer = ask(&events, "shop");
    let shown: Vec<_> = answer
        .events
        .iter()
        .map(|event| (event.kind(), event.name.as_str(), event.who.as_str(), event.detail.as_str()))
        .collect();
    assert_eq!(
        shown,
        [
            (Kind::Connect, "stream", "192.0.2.1", ""),
            (Kind::Custom, "bought", "bought", ""),
            (Kind::Reject, "client", "192.0.2.1", "too many requests"),
        ]
    );
    let counts = merge([(1, answer.counts)]);
    assert_eq!((counts.names.len(), counts.users, counts.sdk_instances), (2, 2, 1));
    assert_eq!(ask(&events, "blog"), ActivityResponse::default());
    assert_eq!(ask(&events, "no/name"), ActivityResponse::default());
}

#[test]
fn million_event_names_take_bounded_memory() {
    let events = events();
    for batch in 0..200 {
        send(&events, "shop", (0..5_000).map(|n| format!("order {}", batch * 5_000 + n)));
    }
    let answer = ask(&events, "shop");
    assert_eq!((answer.next, answer.events.len()), (1_000_000, MAX_EVENTS));
    let counts = merge([(1, answer.counts)]);
    let named: u64 = counts.names.iter().map(|named| named.count).sum();
    assert_eq!(named + counts.others, 1_000_000);
    assert!(counts.names.len() <= 200, "{} names", counts.names.len());
    assert!(counts.users.abs_diff(1_000_000) <= 20_000, "{} users", counts.users);
    let weight = events.0.projects.weight();
    assert!(weight <= 128 << 10, "{weight} bytes for one project");
}

#[test]
fn many_projects_stay_within_capacity() {
    const CAPACITY: u64 = 1 << 20;
    let events = Events::within(CAPACITY, 1, Metrics::default());
    for project in 0..20_000 {
        send(&events, &format!("p{project}"), ["bought".to_owned()].into_iter());
        // An active project outlasts the projects that are seen once.
        events.connected(&at("shop"), None);
        assert!(events.0.projects.weight() <= CAPACITY);
    }
    assert!(events.0.projects.len() >= 100);
    assert_eq!(ask(&events, "shop").next, 20_000);
}

#[test]
fn truncate_keeps_character_boundaries() {
    let long = "ä".repeat(MAX_TEXT_BYTES);
    assert_eq!(truncate(&long), "ä".repeat(MAX_TEXT_BYTES / 2));
    assert_eq!(truncate(&format!("x{long}")).len(), MAX_TEXT_BYTES - 1);
    assert_eq!(truncate("short"), "short");
}

#[test]
fn restored_events_merge_with_new_ones_until_project_is_gone() {
    let (before, after) = (events(), events());
    send(&before, "shop", (0..10_000).map(|n| n.to_string()));
    let (row, revisions) = (before.encode("shop").unwrap(), before.revisions());
    // A reader sees this event, and then a crash loses it.
    before.connected(&at("shop"), None);
    assert_ne!(before.revisions(), revisions);
    let ActivityResponse { memory, next, .. } = ask(&before, "shop");

    send(&after, "shop", ["7".to_owned()].into_iter());
    after.restore("shop", &row).unwrap();
    let all = ask(&after, "shop");
    assert_eq!((all.events.len(), &*all.events[0].name, &*all.events[49].name), (50, "9951", "7"));
    let resumed =
        after.answer(&ActivityRequest { project: "shop".to_owned(), memory, next, ..Default::default() });
    assert_eq!(resumed.events, all.events[49..]);
    send(&after, "shop", (5_000..15_000).map(|n| n.to_string()));
    let counts = merge([(1, ask(&after, "shop").counts)]);
    assert_eq!((counts.names[0].count, counts.others, counts.sdk_instances), (2, 19_800, 1));
    assert!(counts.users.abs_diff(15_000) <= 300, "{} users", counts.users);

    assert!(after.prune("shop", &Directory::default()));
    assert_eq!(ask(&after, "shop"), ActivityResponse::default());
}
