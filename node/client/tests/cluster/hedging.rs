//! Hedges and retries: their targets and budgets.

use std::time::Duration;

use futures::future::join_all;
use meridian_client::proto::config::GetConfigRequest;
use meridian_client::{Circuit, Client, Options};
use tokio::time::Instant;

use super::support::{Act, Node, client, eventually, listen};

async fn read_at_once(client: &Client, count: usize) -> Vec<bool> {
    let reads = (0..count).map(|_| client.get_config(GetConfigRequest::default()));
    join_all(reads).await.iter().map(Result::is_ok).collect()
}

#[tokio::test(start_paused = true)]
async fn slow_read_hedges_to_other_region() {
    let slow = Node::start(Act::Late(Duration::from_millis(1_500)));
    let (neighbour, far) = (Node::start(Act::Serve), Node::start(Act::Serve));
    let endpoints = [slow.in_region("a"), neighbour.in_region("b"), far.in_region("c")];
    let options = Options { region: Some("a".to_owned()), ..Options::new(endpoints) };
    let client = Client::new(options).unwrap();
    assert_eq!(read_at_once(&client, 1).await, [true]);
    assert_eq!((slow.asked().len(), neighbour.asked().len(), far.asked().len()), (1, 1, 0));
    assert_eq!((slow.connections(), neighbour.connections()), (1, 1), "each on its own connection");
    let counts = client.counts();
    assert_eq!((counts.reads, counts.attempts, counts.hedges, counts.retries), (1, 2, 1, 0));
}

#[tokio::test(start_paused = true)]
async fn hedge_target_is_connected_ahead() {
    let (near, far) = (Node::start(Act::Serve), Node::start(Act::Serve));
    let client = Client::new(Options::new([near.endpoint.clone(), far.endpoint.clone()])).unwrap();
    assert_eq!(read_at_once(&client, 1).await, [true]);
    eventually("it connects", || far.connections() == 1).await;
    read_at_once(&client, 20).await;
    assert_eq!(far.connections(), 1);
}

/// Each region has been gone once, and then the own one falls silent.
#[tokio::test(start_paused = true)]
async fn hedge_uses_recovered_node() {
    const READS: usize = 5;
    let near = Node::start(Act::Serve);
    let (_, far) = listen();
    let endpoints = [near.in_region("a"), format!("b={far}").parse().unwrap()];
    let client = Client::new(Options { region: Some("a".to_owned()), ..Options::new(endpoints) }).unwrap();
    assert_eq!(read_at_once(&client, 1).await, [true]);
    eventually("it is seen to be gone", || client.nodes()[1].last_failure.is_some()).await;

    let far = Node::start_at(far, Act::Serve);
    let deadline = Instant::now() + Duration::from_secs(20);
    while far.connections() == 0 {
        assert!(Instant::now() < deadline, "the client never reconnects");
        assert_eq!(read_at_once(&client, 1).await, [true]);
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    near.will(Act::Hang);
    assert_eq!(read_at_once(&client, READS).await, [true; READS]);
    let counts = client.counts();
    assert_eq!((counts.hedges, counts.retries), (READS as u64, 0), "{counts:?}");
}

#[tokio::test(start_paused = true)]
async fn hedge_failure_leaves_first_attempt_running() {
    for failure in [Act::Follow(None), Act::Say(tonic::Status::not_found("no such environment"))] {
        let slow = Node::start(Act::Late(Duration::from_millis(500)));
        let other = Node::start(failure);
        let client = Client::new(Options::new([slow.endpoint.clone(), other.endpoint.clone()])).unwrap();
        assert_eq!(read_at_once(&client, 1).await, [true]);
        assert_eq!((slow.asked().len(), other.asked().len()), (1, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn hedge_failure_is_replaced_while_first_is_silent() {
    let silent = Node::start(Act::Hang);
    let (failing, serving) = (Node::start(Act::Follow(None)), Node::start(Act::Serve));
    let endpoints = [silent.in_region("a"), failing.in_region("b"), serving.in_region("c")];
    let options = Options { region: Some("a".to_owned()), ..Options::new(endpoints) };
    // The silent attempt never times out, so only a replacement can answer.
    let client = Client::new(Options { attempt_timeout: options.deadline, ..options }).unwrap();
    assert_eq!(read_at_once(&client, 1).await, [true]);
    assert_eq!((silent.asked().len(), failing.asked().len(), serving.asked().len()), (1, 1, 1));
    let counts = client.counts();
    assert_eq!((counts.hedges, counts.retries), (1, 1), "{counts:?}");
}

#[tokio::test(start_paused = true)]
async fn read_outlives_any_two_silent_nodes_of_five() {
    for silent in (0..5).flat_map(|one| (0..one).map(move |other| [one, other])) {
        let act = |index| if silent.contains(&index) { Act::Hang } else { Act::Serve };
        let nodes = [0, 1, 2, 3, 4].map(|index| Node::start(act(index)));
        let endpoints =
            nodes.iter().zip(["a", "a", "b", "b", "c"]).map(|(node, region)| node.in_region(region));
        let options = Options { region: Some("a".to_owned()), ..Options::new(endpoints.collect::<Vec<_>>()) };
        let client = Client::new(Options { deadline: Duration::from_secs(1), ..options }).unwrap();
        assert_eq!(read_at_once(&client, 1).await, [true], "{silent:?} are silent");
    }
}

/// One read has to find out whether a node that failed serves again.
#[tokio::test(start_paused = true)]
async fn trial_read_hedges_without_hedge_budget() {
    let near = Node::start(Act::Late(Duration::from_millis(200)));
    let far = Node::start(Act::Serve);
    let endpoints = [near.in_region("a"), far.in_region("b")];
    let options = Options { region: Some("a".to_owned()), ..Options::new(endpoints) };
    let client = Client::new(Options { attempt_timeout: options.deadline, ..options }).unwrap();
    let mut hedges = 0;
    loop {
        assert_eq!(read_at_once(&client, 1).await, [true]);
        if std::mem::replace(&mut hedges, client.counts().hedges) == client.counts().hedges {
            break;
        }
    }
    near.will(Act::Follow(None));
    assert_eq!(read_at_once(&client, 1).await, [true]);
    near.will(Act::Hang);
    eventually("it may be tried again", || client.nodes()[0].circuit == Circuit::HalfOpen).await;
    let asked = near.asked().len();
    assert_eq!(read_at_once(&client, 1).await, [true]);
    assert_eq!(near.asked().len(), asked + 1, "{:?}", client.counts());
}

#[tokio::test(start_paused = true)]
async fn hedges_stay_within_a_tenth_of_the_reads() {
    // Longer than the hedge delay, and shorter than the silence threshold.
    let slow = Node::start(Act::Late(Duration::from_millis(200)));
    let other = Node::start(Act::Serve);
    let client = Client::new(Options::new([slow.endpoint.clone(), other.endpoint.clone()])).unwrap();
    for _ in 0..10 {
        assert!(read_at_once(&client, 50).await.into_iter().all(|answered| answered));
        let counts = client.counts();
        assert!(counts.hedges > 0, "{counts:?}");
        assert!(counts.hedges <= 10 + counts.reads / 10, "{counts:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn retries_in_outage_stay_within_budget() {
    let nodes = [Node::start(Act::Follow(None)), Node::start(Act::Follow(None))];
    let client = client(nodes.iter().map(|node| node.endpoint.clone()));
    let began = Instant::now();
    assert!(read_at_once(&client, 300).await.into_iter().all(|answered| !answered));
    let counts = client.counts();
    let allowed = 200 + 300 / 5 + 10 * (began.elapsed().as_secs() + 1);
    assert!(counts.retries <= allowed, "{counts:?}, {allowed} allowed");
    assert!(counts.held_back > 0, "{counts:?}");
    assert!(counts.attempts <= 300 + counts.retries, "{counts:?}");
}
