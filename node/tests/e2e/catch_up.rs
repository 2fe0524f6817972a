//! A node that catches up over a slow link shows its old state and then the present one.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::Duration;

use meridian_proto::flagd::FetchAllFlagsRequest;
use meridian_proto::flagd::flag_sync_service_client::FlagSyncServiceClient;
use meridian_testing::Timers;
use rustix::process::Signal;
use serde_json::json;
use tonic::{Code, Status};

use crate::support::{ManualCluster, Node, bearer, channel, file, http_post_with, signal, until};

/// Heartbeats and votes stay below this on their connection, and documents exceed it.
const FREE_BYTES: usize = 64 << 10;

/// Stands before a peer port. Documents pass only as far as the test allows.
#[derive(Default)]
struct Link {
    allowance: Mutex<usize>,
    raised: Condvar,
}

impl Link {
    fn between(front: SocketAddr, back: SocketAddr) -> Arc<Self> {
        let (link, listener) = (Arc::<Self>::default(), TcpListener::bind(front).unwrap());
        let shared = link.clone();
        thread::spawn(move || {
            for near in listener.incoming().flatten() {
                let Ok(far) = TcpStream::connect(back) else { continue };
                let (mut answers, mut caller) = (far.try_clone().unwrap(), near.try_clone().unwrap());
                thread::spawn(move || {
                    let _ = io::copy(&mut answers, &mut caller);
                    caller.shutdown(Shutdown::Both)
                });
                let link = shared.clone();
                thread::spawn(move || link.carry(near, far));
            }
        });
        link
    }

    fn carry(&self, mut near: TcpStream, mut far: TcpStream) -> io::Result<()> {
        let (mut buffer, mut carried) = ([0; 4_096], 0);
        while let Ok(count @ 1..) = near.read(&mut buffer) {
            carried += count;
            if carried > FREE_BYTES {
                *self.raised.wait_while(self.allowance.lock().unwrap(), |left| *left < count).unwrap() -=
                    count;
            }
            far.write_all(&buffer[..count])?;
        }
        far.shutdown(Shutdown::Both)
    }

    fn allow(&self, bytes: usize) {
        *self.allowance.lock().unwrap() = bytes;
        self.raised.notify_all();
    }
}

/// Text that compresses badly.
fn filler(bytes: usize) -> String {
    std::iter::repeat_with(fastrand::alphanumeric).take(bytes).collect()
}

/// The document exceeds [`FREE_BYTES`].
fn publish(cluster: &ManualCluster, value: &str) {
    let flag = |value| json!({"state": "ENABLED", "variants": {"only": value}, "defaultVariant": "only"});
    let switch = json!({"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "on"});
    let flags = json!({"checkout": flag(value), "pay": switch, "filler": flag(&filler(150_000))});
    let document = file(json!({"flags": flags}).to_string());
    cluster.meridian(&["publish", "shop/live", document.path().to_str().unwrap(), "--format", "flagd"]).ok();
}

/// `None` while the server is not ready.
fn value(server: &Node, key: &str) -> Option<String> {
    let (address, authorization) = (server.listen.http.to_string(), format!("authorization: Bearer {key}"));
    let path = "/ofrep/v1/evaluate/flags/checkout";
    let (_, body) = http_post_with(&address, path, &[&authorization], r#"{"context":{}}"#)?;
    Some(serde_json::from_str::<serde_json::Value>(&body).ok()?["value"].as_str()?.to_owned())
}

#[tokio::main(flavor = "current_thread")]
async fn fetch_as_flagd(node: &Node, key: &str) -> Result<(), Status> {
    let mut client = FlagSyncServiceClient::new(channel(&node.listen.grpc.to_string()).await);
    client.fetch_all_flags(bearer(key, FetchAllFlagsRequest::default())).await.map(drop)
}

/// Three voters that serve `old`. Node 1 leads, and node 3 is behind the link.
struct Fixture {
    cluster: ManualCluster,
    link: Arc<Link>,
    key: String,
    /// The variables of node 3.
    behind_link: [(&'static str, String); 2],
}

fn fixture(timers_of_node_3: Timers) -> Fixture {
    let mut cluster = ManualCluster::new(3);
    cluster.nodes[2].timers = timers_of_node_3;
    let back = cluster.joiner(1, "r1", "learner", "none").listen.peer;
    let link = Link::between(cluster.nodes[2].listen.peer, back);
    link.allow(usize::MAX);
    let (back, front) = (back.to_string(), cluster.nodes[2].listen.peer.to_string());
    let behind_link = [("MERIDIAN_LISTEN__PEER", back), ("MERIDIAN_ADVERTISE__PEER", front)];
    cluster.nodes[..2].iter_mut().for_each(Node::start);
    cluster.nodes[2].start_with(&behind_link.each_ref().map(|(name, value)| (*name, value.as_str())));
    cluster.nodes.iter().for_each(Node::wait_ready);
    cluster.meridian(&["project", "create", "shop"]).ok();
    cluster.meridian(&["env", "create", "shop/live"]).ok();
    let key = cluster.meridian(&["key", "create", "shop/live"]).ok().trim().to_owned();
    publish(&cluster, "old");
    until("node 3 has the flag", || value(&cluster.nodes[2], &key).as_deref() == Some("old"));
    Fixture { cluster, link, key, behind_link }
}

#[test]
fn returning_or_starting_node_never_serves_the_steps_that_it_missed() {
    let Fixture { mut cluster, link, key, behind_link } = fixture(Timers::NO_ELECTIONS);
    let mut agent = cluster.agent(0, &cluster.nodes[2].listen.grpc.to_string(), &key);
    agent.start();
    until("the agent has the flag", || value(&agent, &key).as_deref() == Some("old"));

    link.allow(0);
    ["launched", "launched", "launched", "stopped"].iter().for_each(|value| publish(&cluster, value));
    let node = &cluster.nodes[2];
    until("the node sends flagd's providers elsewhere", || {
        fetch_as_flagd(node, &key)
            .is_err_and(|it| it.code() == Code::Unavailable && it.message().contains("catching up"))
    });
    // The node may have asked for the commit index before the last publish. It asks again if the round takes over a second.
    #[expect(clippy::disallowed_methods, reason = "the condition is the time itself")]
    thread::sleep(Duration::from_secs(1));
    until("the node and its agent have the stop", || {
        link.allow(FREE_BYTES);
        let values = [node, &agent].map(|server| value(server, &key).expect("it stays ready"));
        assert!(values.iter().all(|value| value != "launched"), "{values:?}");
        values == ["stopped"; 2]
    });
    link.allow(usize::MAX);
    until("flagd's providers are served", || fetch_as_flagd(node, &key).is_ok());

    cluster.nodes[2].kill();
    link.allow(0);
    ["launched", "stopped again"].iter().for_each(|value| publish(&cluster, value));
    cluster.nodes[2].start_with(&behind_link.each_ref().map(|(name, value)| (*name, value.as_str())));
    cluster.nodes[2].wait_unready("catching up: applied");
    link.allow(usize::MAX);
    cluster.nodes[2].wait_ready();
    assert_eq!(value(&cluster.nodes[2], &key).as_deref(), Some("stopped again"));
}

/// How far a node has come while it catches up. Its metrics have only the index that it serves.
fn hidden_index(node: &Node, key: &str) -> Option<f64> {
    let refusal = fetch_as_flagd(node, key).err()?;
    let (_, step) = refusal.message().split_once("catching up: applied ")?;
    step.split(' ').next()?.parse().ok()
}

/// Lets node 3 apply `step`, but not the publish after it, and then ends the other voters.
fn lose_leader_after(step: impl FnOnce(&ManualCluster)) -> Fixture {
    // Node 3 soon gives up on a lost leader. It causes no election, because the others refuse their votes.
    let mut fixture = fixture(Timers::ELECTIONS);
    let Fixture { cluster, link, key, .. } = &mut fixture;
    cluster.meridian(&["env", "create", "shop/test"]).ok();
    // It is too large to share an append with the step.
    let large = file(json!({"filler": filler(3_000_000)}).to_string());
    link.allow(0);
    // A running node gives up after 30 s without progress, and a slow machine needs longer for these publishes.
    signal(cluster.nodes[2].pid(), Signal::STOP);
    step(cluster);
    let step_index = cluster.nodes[0].metric("meridian_raft_applied_index").unwrap();
    cluster.meridian(&["publish", "shop/test", large.path().to_str().unwrap(), "--format", "json"]).ok();
    signal(cluster.nodes[2].pid(), Signal::CONT);
    until("node 3 knows what it lacks", || hidden_index(&cluster.nodes[2], key).is_some());
    until("node 3 has the step", || {
        link.allow(FREE_BYTES);
        hidden_index(&cluster.nodes[2], key).is_some_and(|index| index >= step_index)
    });
    cluster.nodes[..2].iter_mut().for_each(Node::kill);
    fixture
}

#[test]
fn node_that_loses_its_leader_on_the_way_keeps_its_old_state() {
    let Fixture { mut cluster, link, key, .. } = lose_leader_after(|cluster| publish(cluster, "launched"));
    cluster.nodes[2].wait_says("this node keeps its old state, because it hears no leader");
    until("flagd's providers are served", || fetch_as_flagd(&cluster.nodes[2], &key).is_ok());
    assert_eq!(value(&cluster.nodes[2], &key).as_deref(), Some("old"));

    link.allow(usize::MAX);
    cluster.nodes[0].timers = Timers::ELECTIONS;
    cluster.nodes[0].start();
    until("node 3 has the present state", || value(&cluster.nodes[2], &key).as_deref() == Some("launched"));
}

#[test]
fn node_that_loses_its_leader_on_the_way_shows_a_step_with_a_stop() {
    let Fixture { cluster, key, .. } = lose_leader_after(|cluster| {
        publish(cluster, "new");
        cluster.meridian(&["flag", "disable", "shop/live", "pay", "--now", "--reason", "INC-1"]).ok();
    });
    until("node 3 shows the step", || value(&cluster.nodes[2], &key).as_deref() == Some("new"));
}
