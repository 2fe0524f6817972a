//! A cluster of real members, and waiting with a deadline.

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpListener;
use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;

use futures::FutureExt as _;
use meridian_model::{Digest, Document, EnvironmentRef, Format, Mutation, Outcome, RequestId};
use meridian_replication::{
    FatalError, Founder, Handle, Join, NodeReport, NodeStatus, Options, PeerTls, Timing, start,
};
use meridian_testing::{DEADLINE, Port, Timers};
use tempfile::TempDir;
use uuid::Uuid;

pub const REGIONS: [&str; 3] = ["us-east", "eu-west", "ap-south"];

/// Founders with their disks and addresses, and nodes that come later; any of them may be down.
pub struct Cluster {
    pub disks: Vec<TempDir>,
    pub founders: BTreeMap<u64, Founder>,
    pub guests: BTreeMap<u64, Joiner>,
    pub up: BTreeMap<u64, Handle>,
    /// Nodes without an entry use plaintext.
    pub tls: BTreeMap<u64, PeerTls>,
    /// The failure of any other node ends each wait.
    pub may_fail: BTreeSet<u64>,
    /// For each node that starts from now on.
    pub timers: Timers,
}

/// A node that is not a founder.
pub struct Joiner {
    pub disk: TempDir,
    pub own: Founder,
    pub join: Join,
    pub cluster_id: String,
}

impl Cluster {
    pub fn new(size: u64) -> Self {
        // `RUST_LOG=info` shows what the members say.
        let filter = tracing_subscriber::EnvFilter::from_default_env();
        let _ = tracing_subscriber::fmt().with_env_filter(filter).with_test_writer().try_init();
        let founders = (1..=size).map(|id| {
            let founder = Founder {
                region: region_of(id).to_owned(),
                zone: "a".to_owned(),
                peer_address: free_address(),
                grpc_address: format!("grpc-of-{id}"),
            };
            (id, founder)
        });
        let founders = founders.collect();
        let disks = (0..size).map(|_| TempDir::new().unwrap()).collect();
        Self {
            disks,
            founders,
            guests: BTreeMap::new(),
            up: BTreeMap::new(),
            tls: BTreeMap::new(),
            may_fail: BTreeSet::new(),
            timers: Timers::NO_ELECTIONS,
        }
    }

    pub fn disk(&self, id: u64) -> &Path {
        match self.guests.get(&id) {
            Some(guest) => guest.disk.path(),
            None => self.disks[id as usize - 1].path(),
        }
    }

    /// Prepares a node that joins through the founders once it is started.
    pub fn invite(&mut self, id: u64, region: &str, token: Option<&str>, wants_vote: bool) {
        let own = Founder {
            region: region.to_owned(),
            zone: "a".to_owned(),
            peer_address: free_address(),
            grpc_address: format!("grpc-of-{id}:1"),
        };
        let seeds = self.founders.values().map(|founder| founder.peer_address.clone()).collect();
        let join = Join { seeds, token: token.map(str::to_owned), wants_vote, ..members_join() };
        let disk = TempDir::new().unwrap();
        self.guests.insert(id, Joiner { disk, own, join, cluster_id: "test".to_owned() });
    }

    pub async fn join(&mut self, id: u64, region: &str, token: Option<&str>, wants_vote: bool) {
        self.invite(id, region, token, wants_vote);
        self.start(id).await;
    }

    pub fn options(&self, id: u64) -> Options {
        let (cluster_id, own, join) = match self.guests.get(&id) {
            Some(guest) => (guest.cluster_id.clone(), guest.own.clone(), guest.join.clone()),
            None => ("test".to_owned(), self.founders[&id].clone(), members_join()),
        };
        Options {
            cluster_id,
            node_id: id,
            own,
            founders: self.founders.clone(),
            join,
            data_dir: self.disk(id).to_owned(),
            timing: Timing {
                heartbeat_interval_ms: self.timers.heartbeat_interval_ms,
                election_timeout_min_ms: self.timers.election_timeout_min_ms,
                election_timeout_max_ms: self.timers.election_timeout_max_ms,
            },
            operator_token_sha256: Vec::new(),
            software_version: "test".to_owned(),
            max_state_version: meridian_proto::formats::STATE,
            tls: self.tls.get(&id).cloned(),
            admits: None,
        }
    }

    pub async fn start(&mut self, id: u64) {
        self.start_with(self.options(id)).await;
    }

    pub async fn start_with(&mut self, options: Options) {
        let listener = TcpListener::bind(&options.own.peer_address).unwrap();
        self.up.insert(options.node_id, start(options, listener).unwrap());
    }

    pub async fn started(size: u64) -> Self {
        Self::new(size).start_founders().await
    }

    async fn start_founders(mut self) -> Self {
        for id in 1..=self.founders.len() as u64 {
            self.start(id).await;
        }
        self
    }

    /// Starts a cluster, and creates an environment in it.
    pub async fn with_environment(size: u64) -> (Self, EnvironmentRef) {
        let cluster = Self::started(size).await;
        cluster.create(&web()).await;
        (cluster, web())
    }

    /// Like [`Self::with_environment`], for a test that waits for an election or for the end of a lease.
    pub async fn with_elections(size: u64) -> (Self, EnvironmentRef) {
        let cluster = Self { timers: Timers::ELECTIONS, ..Self::new(size) }.start_founders().await;
        cluster.create(&web()).await;
        (cluster, web())
    }

    pub async fn stop(&mut self, id: u64) {
        self.up.remove(&id).unwrap().stop().await;
    }

    /// Stops the leader last, because it would wait for a successor that lacks a majority.
    pub async fn stop_all(&mut self) {
        let mut handles: Vec<_> = std::mem::take(&mut self.up).into_values().collect();
        handles.sort_by_cached_key(|handle| handle.leader() == Some(handle.node_id()));
        for handle in handles {
            handle.stop().await;
        }
    }

    /// Stops the other founders, and returns the leader. Begins again if an election comes in between.
    pub async fn isolate_leader(&mut self) -> u64 {
        loop {
            let leader = self.leader().await;
            let others: Vec<_> = self.founders.keys().copied().filter(|id| *id != leader).collect();
            let handles: Vec<_> = others.iter().map(|id| self.up.remove(id).unwrap()).collect();
            futures::future::join_all(handles.iter().map(Handle::stop)).await;
            drop(handles);
            if self.up[&leader].status().quorum_age_ms.is_some() {
                return leader;
            }
            for id in others {
                self.start(id).await;
            }
        }
    }

    /// Retries a proposal with the same id until a leader decides it, as a client would.
    pub async fn propose(&self, mutation: Mutation) -> (u64, Outcome) {
        self.propose_as(fresh_id(), mutation).await
    }

    pub async fn propose_as(&self, id: RequestId, mutation: Mutation) -> (u64, Outcome) {
        self.eventually("a leader decides", async || {
            for handle in self.up.values() {
                let proposed =
                    handle.propose(id, "test".into(), String::new(), mutation.clone(), DEADLINE).await;
                if let Ok(committed) = proposed {
                    return Some((committed.revision, committed.outcome));
                }
            }
            None
        })
        .await
    }

    pub async fn publish(&self, at: &EnvironmentRef, text: &str) -> u64 {
        let document = Document::seal(Format::Json, text.to_owned().into());
        let (revision, outcome) = self.propose(publish(at, document)).await;
        assert!(matches!(outcome, Outcome::Published { .. }), "{outcome:?}");
        revision
    }

    pub async fn create(&self, at: &EnvironmentRef) {
        self.propose(Mutation::CreateProject { project: at.project.clone() }).await;
        self.propose(Mutation::CreateEnvironment { environment: at.clone() }).await;
    }

    /// Waits until a node serves this text.
    pub async fn served(&self, id: u64, at: &EnvironmentRef, text: &str) {
        self.eventually(&format!("node {id} serves {text}"), async || {
            let view = self.up[&id].catalog().view();
            let served = view.served(at)?;
            (served.document.open().unwrap() == text.as_bytes()).then_some(())
        })
        .await;
    }

    pub async fn ready(&self, id: u64) {
        self.eventually("the node is ready", async || self.up[&id].readiness().is_ready().then_some(()))
            .await;
    }

    pub async fn follower(&self) -> u64 {
        let leader = self.leader().await;
        (1..=3).find(|id| *id != leader).unwrap()
    }

    pub async fn failed(&mut self, id: u64) -> FatalError {
        self.may_fail.insert(id);
        tokio::time::timeout(DEADLINE, self.up[&id].failed()).await.unwrap()
    }

    pub async fn leader(&self) -> u64 {
        self.eventually("a node leads", async || {
            let leaders: Vec<_> = self.up.values().map(|handle| handle.leader()).collect();
            leaders[0]
                .filter(|leader| leaders.iter().all(|l| *l == Some(*leader)) && self.up.contains_key(leader))
        })
        .await
    }

    /// What this node reports of all nodes, once each of them has answered it in time.
    pub async fn reports(&self, id: u64) -> Vec<NodeReport> {
        self.eventually("all nodes answer", async || {
            Some(self.up[&id].cluster().await).filter(|reports| reports.iter().all(|it| it.status.is_ok()))
        })
        .await
    }

    /// I3: equal index, equal tally.
    pub async fn agree(&self) {
        self.eventually("all nodes have the same tally at the same index", async || {
            let statuses: Vec<_> = self.up.values().map(Handle::status).collect();
            let first = &statuses[0];
            let same_index = statuses.iter().all(|status| status.state_index == first.state_index);
            (same_index && first.state_index > 0).then(|| {
                let tally = |status: &NodeStatus| (status.state_digest.clone(), status.state_rows);
                assert!(statuses.iter().all(|status| tally(status) == tally(first)), "{statuses:#?}");
            })
        })
        .await;
    }

    /// Polls until the probe finds something. Fails at once if a node has failed.
    pub async fn eventually<T>(&self, what: &str, mut probe: impl AsyncFnMut() -> Option<T>) -> T {
        let polling = async {
            loop {
                if let Some(found) = probe().await {
                    return found;
                }
                for (id, handle) in self.up.iter().filter(|(id, _)| !self.may_fail.contains(id)) {
                    if let Some(fatal) = handle.failed().now_or_never() {
                        panic!("node {id} has failed before {what}: {fatal}");
                    }
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(DEADLINE, polling)
            .await
            .unwrap_or_else(|_| panic!("not within {DEADLINE:?}: {what}"))
    }

    pub async fn until(&self, what: &str, mut holds: impl AsyncFnMut() -> bool) {
        self.eventually(what, async || holds().await.then_some(())).await;
    }
}

/// The join token that the founders accept.
pub const TOKEN: &str = "let me in";

fn members_join() -> Join {
    Join { token_sha256: vec![Digest::of(TOKEN.as_bytes()).0], ..Join::default() }
}

/// Returns an address without a listener, which no other test gets.
pub fn free_address() -> String {
    static RESERVED: Mutex<Vec<Port>> = Mutex::new(Vec::new());
    let port = Port::reserve();
    let address = port.address().to_string();
    RESERVED.lock().unwrap().push(port);
    address
}

pub fn region_of(id: u64) -> &'static str {
    REGIONS[(id as usize - 1) % REGIONS.len()]
}

pub fn fresh_id() -> RequestId {
    RequestId(Uuid::new_v4().into_bytes())
}

pub fn publish(at: &EnvironmentRef, document: Document) -> Mutation {
    Mutation::Publish {
        environment: at.clone(),
        document,
        expect_version: None,
        message: String::new(),
        keep_format: false,
        settled: None,
        pace: Default::default(),
        overrides: Default::default(),
    }
}

/// Returns 4 MB that do not compress.
pub fn large_document() -> Document {
    let mut bytes = vec![0; 4_000_000];
    fastrand::fill(&mut bytes);
    Document::seal(Format::Json, bytes.into())
}

pub fn web() -> EnvironmentRef {
    EnvironmentRef::parse("web", "prod").unwrap()
}
