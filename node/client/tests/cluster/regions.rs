//! Failover between regions, and failback.

use std::time::Duration;

use futures::future::join_all;
use meridian_client::proto::config::{Demand, GetConfigRequest};
use meridian_client::{Circuit, Client, Config, Endpoint, Error, Event, Fetched, Options, Resolver};
use tokio::time::Instant;

use super::proxy::Proxy;
use super::support::{Act, Node, client, closed_port, cut_off, dying, eventually, listen, stale};

fn client_in(region: &str, endpoints: impl IntoIterator<Item = Endpoint>) -> Client {
    Client::new(Options { region: Some(region.to_owned()), ..Options::new(endpoints) }).unwrap()
}

async fn read(client: &Client) -> Result<Config, Error> {
    match client.get_config(GetConfigRequest::default()).await? {
        Fetched::Config(config) => Ok(config),
        Fetched::NotModified(freshness) => panic!("not modified: {freshness:?}"),
    }
}

async fn region(client: &Client) -> String {
    read(client).await.unwrap().freshness.region
}

/// Reads until this region answers.
async fn until_region(client: &Client, wanted: &str) {
    let deadline = Instant::now() + Duration::from_secs(20);
    while region(client).await != wanted {
        assert!(Instant::now() < deadline, "{wanted} never answers: {:?}", client.nodes());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn reads_fail_over_and_back_to_own_region() {
    let (a, mut b, c) = (Node::start(Act::Serve), Node::start(Act::Serve), Node::start(Act::Serve));
    let client = client_in("b", [a.in_region("a"), b.in_region("b"), c.in_region("c")]);
    for _ in 0..20 {
        client.projects().await.unwrap();
    }
    assert_eq!((a.asked().len(), b.asked().len(), c.asked().len()), (0, 20, 0));
    b.kill();
    for _ in 0..20 {
        client.projects().await.unwrap();
    }
    assert_eq!((a.asked().len(), c.asked().len()), (20, 0), "the next one given");

    let b = Node::start_at(b.address, Act::Serve);
    let deadline = Instant::now() + Duration::from_secs(20);
    while b.asked().is_empty() {
        assert!(Instant::now() < deadline, "it is never asked again: {:?}", client.nodes());
        client.projects().await.unwrap();
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let before = a.asked().len();
    client.projects().await.unwrap();
    assert_eq!((a.asked().len(), b.asked().len()), (before, 2), "all goes home");
}

#[tokio::test(start_paused = true)]
async fn circuit_opens_on_failure_and_closes_on_recovery() {
    let (a, b) = (Node::start(Act::Follow(None)), Node::start(Act::Serve));
    let client = client_in("a", [a.in_region("a"), b.in_region("b")]);
    let began = Instant::now();
    for _ in 0..100 {
        assert_eq!(region(&client).await, "b");
    }
    // The first pause is at least 250 ms, and no later one is shorter.
    let most = 1 + began.elapsed().as_millis() / 250;
    assert!(a.asked().len() as u128 <= most, "asked {} times, {most} allowed", a.asked().len());
    let nodes = client.nodes();
    assert_ne!(nodes[0].circuit, Circuit::Closed);
    assert_eq!(nodes[0].last_failure.as_deref(), Some("this node does not lead"));
    assert_eq!(nodes[1].circuit, Circuit::Closed);

    a.will(Act::Serve);
    until_region(&client, "a").await;
    assert_eq!(client.nodes()[0].circuit, Circuit::Closed);
}

#[tokio::test(start_paused = true)]
async fn silent_region_fails_no_read() {
    let (a, b) = (Node::start(Act::Serve), Node::start(Act::Serve));
    a.in_region("a");
    let proxy = Proxy::to(a.address);
    let far = format!("a={}", proxy.address).parse().unwrap();
    let client = client_in("a", [far, b.in_region("b")]);
    until_region(&client, "a").await;

    proxy.silence();
    let read_later = async |number: u64| {
        tokio::time::sleep(Duration::from_millis(5 * number)).await;
        region(&client).await
    };
    assert_eq!(join_all((0..200).map(read_later)).await, ["b"; 200]);
    let counts = client.counts();
    assert!(counts.hedges as f64 <= 10.0 + counts.reads as f64 / 10.0, "{counts:?}");

    proxy.heal();
    until_region(&client, "a").await;
}

/// There are more reads than hedges, and a read has no time to try each node of its own region.
#[tokio::test(start_paused = true)]
async fn silent_region_with_many_nodes_fails_no_read() {
    const READS: usize = 100;
    let lost = [(); 4].map(|()| Node::start(Act::Hang));
    let far = Node::start(Act::Serve);
    let client = client_in("a", lost.iter().map(|node| node.in_region("a")).chain([far.in_region("b")]));
    assert_eq!(join_all((0..READS).map(|_| region(&client))).await, ["b"; READS]);
}

#[tokio::test(start_paused = true)]
async fn node_is_silent_while_its_connection_hangs() {
    // The listener accepts no connection, so a TLS handshake gets no answer.
    let (_listener, address) = listen();
    let client = Client::new(Options::new([format!("https://{address}").parse().unwrap()])).unwrap();
    tokio::select! {
        () = eventually("it is silent", || client.nodes()[0].is_silent) => {}
        ended = read(&client) => panic!("the read ends first: {ended:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn watch_detects_silent_partition() {
    let (a, b) = (Node::start(Act::Serve), Node::start(Act::Serve));
    let proxy = Proxy::to(a.address);
    let (_stream, _rest) = (a.pushes(&[1]), b.next_stream());
    let mut watch = client([proxy.address.into(), b.endpoint.clone()]).watch("shop", "live", 0);
    while !matches!(watch.next().await.unwrap(), Event::Config(_)) {}

    proxy.silence();
    let began = Instant::now();
    let Event::Disconnected { why, .. } = watch.next().await.unwrap() else { panic!("not noticed") };
    assert!(began.elapsed() <= Duration::from_millis(900), "after {:?}: {why}", began.elapsed());
    assert!(matches!(watch.next().await.unwrap(), Event::Connected { endpoint } if endpoint == b.endpoint));
}

#[tokio::test(start_paused = true)]
async fn watch_detects_silence_after_read_drops_connection() {
    let node = Node::start(Act::Serve);
    let proxy = Proxy::to(node.address);
    let _stream = node.pushes(&[1]);
    let client = client([proxy.address.into()]);
    let mut watch = client.watch("shop", "live", 0);
    while !matches!(watch.next().await.unwrap(), Event::Config(_)) {}

    proxy.silence();
    read(&client).await.unwrap_err();
    let noticed = tokio::time::timeout(Duration::from_secs(20), watch.next()).await;
    assert!(matches!(noticed.expect("it is noticed").unwrap(), Event::Disconnected { .. }));
}

#[tokio::test(start_paused = true)]
async fn live_events_detect_silence() {
    let node = Node::start(Act::Serve);
    let proxy = Proxy::to(node.address);
    let client = client([proxy.address.into()]);
    let mut events = client.live_events("quiet");
    events.next().await.unwrap();

    proxy.silence();
    read(&client).await.unwrap_err();
    let noticed = tokio::time::timeout(Duration::from_secs(20), events.next()).await;
    assert!(noticed.expect("it is noticed").unwrap_err().is_retryable());
}

#[tokio::test(start_paused = true)]
async fn unavailable_error_names_each_endpoint() {
    let wrong = [closed_port(), dying(), "no-such-host.invalid:7400".parse().unwrap()];
    let resolver = Resolver::new(|_, _| async { Err(std::io::Error::other("no such name")) });
    let options = Options { resolver, deadline: Duration::from_millis(1_500), ..Options::new(wrong.clone()) };
    let error = read(&Client::new(options).unwrap()).await.unwrap_err();
    let Error::Unavailable { message } = error else { panic!("{error:?}") };
    for (endpoint, why) in wrong.iter().zip(["cannot connect: ", "", "cannot look its name up: "]) {
        let reported = message.split("; ").find(|reported| reported.starts_with(&format!("{endpoint}: ")));
        assert!(reported.is_some_and(|reported| reported.contains(why)), "{endpoint} in {message}");
    }
}

#[tokio::test(start_paused = true)]
async fn consistent_read_skips_stale_node() {
    let (a, b) = (Node::start(Act::Say(stale(3))), Node::start(Act::Serve));
    let client = client([a.endpoint.clone(), b.endpoint.clone()]);
    let demand = Demand { max_staleness_ms: Some(500), at_least_version: 4, linearizable: true };
    let message = GetConfigRequest { demand: Some(demand), ..GetConfigRequest::default() };
    assert!(client.get_config(message.clone()).await.is_ok());
    assert_eq!((a.demands(), b.demands()), (vec![demand], vec![demand]));
    assert_eq!(client.nodes()[0].circuit, Circuit::Closed, "it serves those who demand less");

    b.will(Act::Say(stale(5)));
    let error = client.get_config(message).await.unwrap_err();
    assert!(error.is_retryable());
    let Error::Stale { message, version, freshness } = error else { panic!("{error:?}") };
    assert_eq!((version, freshness.fresh_as_of_ms), (5, 5_000), "the best one seen");
    assert_eq!(message, format!("{}: only at 3; {}: only at 5", a.endpoint, b.endpoint));
}

#[tokio::test(start_paused = true)]
async fn reads_beyond_the_retry_budget_pass_a_cut_off_node() {
    let (own, other) = (Node::start(Act::Say(cut_off(6_000))), Node::start(Act::Serve));
    let client = client([own.endpoint.clone(), other.endpoint.clone()]);
    let read = |max_staleness_ms| {
        let demand = Demand { max_staleness_ms: Some(max_staleness_ms), ..Demand::default() };
        client.get_config(GetConfigRequest { demand: Some(demand), ..GetConfigRequest::default() })
    };
    for _ in 0..500 {
        read(5_000).await.unwrap();
    }
    assert_eq!(client.counts().held_back, 0, "{:?}", client.counts());

    own.will(Act::Serve);
    read(60_000).await.unwrap();
    let accepts_its_staleness = |demand: &Demand| demand.max_staleness_ms == Some(60_000);
    eventually("a read that accepts it asks the node", || own.demands().iter().any(accepts_its_staleness))
        .await;
}

#[tokio::test(start_paused = true)]
async fn reads_that_demand_freshness_leave_plain_reads_their_retries() {
    let own = Node::start(Act::Say(cut_off(6_000)));
    let other = Node::start(Act::Say(cut_off(6_000)));
    let client = client([own.endpoint.clone(), other.endpoint.clone()]);
    let demand = Some(Demand { max_staleness_ms: Some(5_000), ..Demand::default() });
    let in_vain =
        (0..300).map(|_| client.get_config(GetConfigRequest { demand, ..GetConfigRequest::default() }));
    assert!(futures::future::join_all(in_vain).await.iter().all(Result::is_err));
    let held_back = client.counts().held_back;
    assert!(held_back > 0);

    // The own node still refuses, so each plain read needs a retry.
    other.will(Act::Serve);
    for _ in 0..50 {
        read(&client).await.unwrap();
    }
    assert_eq!(client.counts().held_back, held_back);
}

#[tokio::test(start_paused = true)]
async fn consistent_watch_skips_stale_node() {
    let (a, b) = (Node::start(Act::Say(stale(3))), Node::start(Act::Serve));
    b.pushes(&[4]);
    let demand = Demand { max_staleness_ms: Some(500), ..Demand::default() };
    let mut watch =
        client([a.endpoint.clone(), b.endpoint.clone()]).watch("shop", "live", 0).consistency(demand);
    let Event::Disconnected { why, .. } = watch.next().await.unwrap() else { panic!("it was taken") };
    assert_eq!(why, "only at 3");
    while !matches!(watch.next().await.unwrap(), Event::Config(_)) {}
    assert_eq!(b.demands(), [demand]);
}

#[tokio::test(start_paused = true)]
async fn reader_version_never_decreases() {
    let (mut a, b) = (Node::start(Act::Serve), Node::start(Act::Serve));
    a.serves(5, "five");
    b.serves(3, "three");
    let reader = client([a.endpoint.clone(), b.endpoint.clone()]).reader("shop", "live");
    assert_eq!(reader.read().await.unwrap().document, "five");
    a.kill();
    assert_eq!(reader.read().await.unwrap().document, "five", "the node that is left has only version 3");
    b.serves(6, "six");
    assert_eq!(reader.read().await.unwrap().document, "six");
    assert_eq!(reader.version(), 6);
    eventually("the first node is dead", || a.asked().len() == 1).await;
}
