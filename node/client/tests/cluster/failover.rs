//! A reader leaves a stale node for a fresh one, and only for that.

use std::time::Duration;

use meridian_client::{Event, Watch};
use meridian_proto::config::{Freshness, WatchConfigResponse};
use tokio::time::timeout;

use super::proxy::Proxy;
use super::support::{Act, Node, Push, client, eventually, pushed, stale, stamp};

const PATIENCE: Duration = Duration::from_secs(20);

fn degraded() -> Push {
    let freshness = Freshness { degraded: "has heard from no leader".into(), ..Freshness::default() };
    Ok(WatchConfigResponse { freshness: Some(freshness), not_modified: true, ..Default::default() })
}

async fn next(watch: &mut Watch) -> String {
    match timeout(PATIENCE, watch.next()).await.unwrap().unwrap() {
        Event::Config(config) => config.release.version.to_string(),
        Event::Connected { endpoint } => endpoint.to_string(),
        Event::Disconnected { why, .. } => why,
    }
}

#[tokio::test(start_paused = true)]
async fn watch_at_stale_node_moves_to_fresh_one_without_going_back() {
    let own = Node::start(Act::Serve);
    let also_stale = Node::start(Act::Say(stale(5)));
    let frozen = Node::start(Act::Hang);
    let fresh = Node::start(Act::Serve);
    let (stream, _rest) = (own.pushes(&[5]), fresh.pushes(&[4, 6]));
    let endpoints = [&own, &also_stale, &frozen, &fresh].map(|node| node.endpoint.clone());
    let mut watch = client(endpoints).watch("shop", "live", 0);
    assert_eq!([next(&mut watch).await, next(&mut watch).await], [own.endpoint.to_string(), "5".into()]);

    own.will(Act::Say(stale(5)));
    stream.send(degraded()).await.unwrap();
    assert_eq!([next(&mut watch).await, next(&mut watch).await], [fresh.endpoint.to_string(), "6".into()]);
    assert_eq!((also_stale.since(), fresh.since()), (vec![], vec![5]));
    assert_eq!(watch.stale_alarm().current(), None);
}

#[tokio::test(start_paused = true)]
async fn watch_with_recovered_history_takes_an_earlier_one_for_stale() {
    let at = |revision| {
        let freshness = Freshness { revision, ..Freshness::default() };
        Ok(WatchConfigResponse { freshness: Some(freshness), not_modified: true, ..Default::default() })
    };
    let node = Node::start(Act::Serve);
    let stream = node.pushes(&[1]);
    let (config, _) = client([node.endpoint.clone()]).subscribe("shop", "live").wait(PATIENCE).init().await;
    let mut alarm = config.stale_alarm();
    node.will(Act::Say(stale(1)));
    stream.send(at(180_000_000_000_000)).await.unwrap();
    stream.send(at(90)).await.unwrap();
    assert!(timeout(PATIENCE, alarm.changed()).await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn watch_behind_balancer_dials_anew_to_leave_stale_node() {
    let (own, fresh) = (Node::start(Act::Serve), Node::start(Act::Serve));
    let (stream, _rest) = (own.pushes(&[5]), fresh.pushes(&[6]));
    let balancer = Proxy::balancing(vec![own.address, fresh.address]);
    let mut watch = client([balancer.address.into()]).watch("shop", "live", 0);
    while next(&mut watch).await != "5" {}

    own.will(Act::Say(stale(5)));
    stream.send(degraded()).await.unwrap();
    while next(&mut watch).await != "6" {}
    assert_eq!((own.since(), fresh.since()), (vec![0], vec![5]));
}

#[tokio::test(start_paused = true)]
async fn subscription_without_fresh_node_stays_and_raises_alarm() {
    let (own, other) = (Node::start(Act::Serve), Node::start(Act::Say(stale(1))));
    let stream = own.pushes(&[1]);
    let client = client([own.endpoint.clone(), other.endpoint.clone()]);
    let (config, _) = client.subscribe("shop", "live").wait(PATIENCE).init().await;
    let mut alarm = config.stale_alarm();

    own.will(Act::Say(stale(1)));
    stream.send(degraded()).await.unwrap();
    let raised = timeout(PATIENCE, alarm.changed()).await.unwrap().unwrap();
    assert_eq!(raised.endpoint, own.endpoint);
    assert!(raised.why.contains(&format!("{}: only at 1", other.endpoint)), "{raised:?}");
    eventually("it asks again", || other.asked().len() > 1).await;
    stream.send(pushed(2)).await.unwrap();
    eventually("the stream still delivers", || config.status().version == 2).await;

    stream.send(stamp(0)).await.unwrap();
    assert_eq!(timeout(PATIENCE, alarm.changed()).await.unwrap(), None);
    assert!(other.asked().iter().all(|asked| asked.call == "get_config"));
    assert_eq!(own.since(), [0]);
}
