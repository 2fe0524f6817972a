//! Orders the known nodes: healthy before silent before failed, and then by region preference.
//!
//! Failed nodes stay in the list, because they may be the only ones. Nodes in a retry-after pause are left
//! out.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use futures::future::join_all;
use tokio::time::Instant;

use crate::backpressure::Pause;
use crate::dial::Dialer;
use crate::health::Circuit;
use crate::peer::Peer;
use crate::resolved_endpoint::ResolvedEndpoint;
use crate::sync::lock;
use crate::{Endpoint, Resolver};

/// Bounds the nodes known only from leader hints. It exceeds the number of voters in a cluster.
const MAX_HINTED_PEERS: usize = 16;

pub(crate) struct Pool {
    /// In order of rank.
    endpoints: Vec<Arc<ResolvedEndpoint>>,
    pub(crate) dialer: Arc<Dialer>,
    /// Newest last.
    hinted: Mutex<VecDeque<Arc<Peer>>>,
    /// The node that took this client's last change: the leader, or a member that forwarded it. At first, the nearest member.
    leader: Mutex<Option<Arc<Peer>>>,
    /// The nodes that have an earlier history than another one.
    superseded: Mutex<Vec<Arc<Peer>>>,
}

/// Each usable node once, in the order to try them.
pub(crate) struct Round {
    pub(crate) peers: VecDeque<Arc<Peer>>,
    /// Endpoints without a known address, and the reason.
    pub(crate) unresolved: Vec<(Endpoint, String)>,
    /// The retry-after pause that ends first.
    pub(crate) limited: Option<Pause>,
}

impl Pool {
    pub(crate) fn new(
        endpoints: Vec<Endpoint>,
        region: Option<&str>,
        dialer: Dialer,
        resolver: &Resolver,
    ) -> Self {
        let dialer = Arc::new(dialer);
        let endpoints = ranked(endpoints, region)
            .into_iter()
            .map(|(endpoint, rank)| Arc::new(ResolvedEndpoint::new(endpoint, rank, dialer.clone(), resolver)))
            .collect();
        Self {
            endpoints,
            dialer,
            hinted: Mutex::default(),
            leader: Mutex::default(),
            superseded: Mutex::default(),
        }
    }

    /// Orders the nodes, after a short wait for first DNS lookups. A preferred node that is due for a trial
    /// comes first.
    pub(crate) async fn round(&self, deadline: Instant) -> Round {
        self.look_up(deadline).await;
        // The order matters: a lookup may finish in between, and an endpoint must not miss both lists.
        let unresolved = self.unresolved();
        let (peers, limited) = self.order(Instant::now());
        Round { peers, unresolved, limited }
    }

    pub(crate) async fn look_up(&self, deadline: Instant) {
        self.endpoints.iter().for_each(ResolvedEndpoint::refresh);
        join_all(self.endpoints.iter().map(|resolved| resolved.first_look_up(deadline))).await;
    }

    /// Leaves these nodes out of each round. A leader that is known only from a hint may be theirs, so it is forgotten.
    pub(crate) fn set_superseded(&self, peers: Vec<Arc<Peer>>) {
        if !peers.is_empty() {
            self.set_leader(None);
        }
        *lock(&self.superseded) = peers;
    }

    /// Returns the usable nodes, and the pause that ends first among the others.
    fn order(&self, now: Instant) -> (VecDeque<Arc<Peer>>, Option<Pause>) {
        let mut limited: Option<Pause> = None;
        let mut peers = Vec::new();
        let superseded = lock(&self.superseded).clone();
        let is_superseded = |peer: &Arc<Peer>| superseded.iter().any(|it| Arc::ptr_eq(it, peer));
        // A name may have lost its other addresses since.
        let takes_all = superseded.is_empty() || self.peers().all(|peer| is_superseded(&peer));
        for peer in self.peers().filter(|peer| takes_all || !is_superseded(peer)) {
            match peer.throttle.pause(now) {
                None => peers.push((health_order(&peer, now), peer)),
                Some(pause) if limited.as_ref().is_none_or(|first| pause.until < first.until) => {
                    limited = Some(pause);
                }
                Some(_) => {}
            }
        }
        // The sort is stable, so nodes of equal health stay in rank order.
        peers.sort_by_key(|(health_order, _)| *health_order);
        let best = peers.first().filter(|(health_order, _)| health_order.0 == 0).map(|(_, peer)| peer.rank);
        let mut peers: VecDeque<_> = peers.into_iter().map(|(_, peer)| peer).collect();
        let is_preferred = |peer: &Peer| best.is_none_or(|best| peer.rank < best);
        if let Some(at) = peers.iter().position(|peer| is_preferred(peer) && peer.health().try_again(now))
            && let Some(peer) = peers.remove(at)
        {
            peers.push_front(peer);
        }
        (peers, limited)
    }

    /// Finds a node of a better rank that is healthy or due for a trial.
    pub(crate) fn better_than(&self, rank: usize) -> Option<Arc<Peer>> {
        let now = Instant::now();
        self.peers()
            .take_while(|peer| peer.rank < rank)
            .find(|peer| peer.is_healthy(now) || peer.throttle.is_open(now) && peer.health().try_again(now))
    }

    /// Returns the node at this endpoint, and adds it if it is known only from a hint.
    pub(crate) fn at(&self, endpoint: Endpoint) -> Arc<Peer> {
        let is_there = |peer: &Arc<Peer>| {
            peer.endpoint.authority() == endpoint.authority()
                || peer.address.is_some() && peer.address == endpoint.address()
        };
        if let Some(known) = self.peers().find(is_there) {
            return known;
        }
        let mut hinted = lock(&self.hinted);
        if let Some(known) = hinted.iter().find(|peer| is_there(peer)) {
            return known.clone();
        }
        if hinted.len() == MAX_HINTED_PEERS {
            hinted.pop_front();
        }
        let peer = Arc::new(Peer::new(endpoint, None, usize::MAX, self.dialer.clone()));
        hinted.push_back(peer.clone());
        peer
    }

    pub(crate) fn leader(&self) -> Option<Arc<Peer>> {
        lock(&self.leader).clone()
    }

    pub(crate) fn set_leader(&self, leader: Option<Arc<Peer>>) {
        *lock(&self.leader) = leader;
    }

    /// Keeps another node, because a concurrent call has found that one.
    pub(crate) fn forget_leader(&self, failed: &Arc<Peer>) {
        lock(&self.leader).take_if(|leader| Arc::ptr_eq(leader, failed));
    }

    /// The nodes behind the endpoints given, in order of rank.
    pub(crate) fn peers(&self) -> impl Iterator<Item = Arc<Peer>> {
        self.endpoints.iter().flat_map(|resolved| resolved.peers())
    }

    /// The endpoints given, without their regions.
    pub(crate) fn urls(&self) -> Vec<String> {
        let url = |endpoint: &Endpoint| Endpoint::clone(endpoint).with(self.dialer.scheme).url();
        self.endpoints.iter().map(|resolved| url(&resolved.endpoint)).collect()
    }

    /// Endpoints without a known address, and the reason.
    pub(crate) fn unresolved(&self) -> Vec<(Endpoint, String)> {
        let unresolved =
            |resolved: &Arc<ResolvedEndpoint>| Some((resolved.endpoint.clone(), resolved.problem()?));
        self.endpoints.iter().filter_map(unresolved).collect()
    }
}

/// Lower keys come first.
fn health_order(peer: &Peer, now: Instant) -> (u8, Option<Instant>) {
    let health = peer.health();
    match health.circuit(now) {
        Circuit::Closed if health.is_silent(now) => (1, None),
        Circuit::Closed => (0, None),
        // A node that failed longer ago is likelier to be back.
        Circuit::HalfOpen => (2, health.failed_at()),
        Circuit::Open => (3, health.failed_at()),
    }
}

/// Deduplicates the endpoints and ranks them by region, the client's own first. The order within a region is
/// random. An endpoint without a region gets a rank of its own.
fn ranked(endpoints: Vec<Endpoint>, own: Option<&str>) -> Vec<(Endpoint, usize)> {
    let mut regions: Vec<Vec<Endpoint>> = Vec::new();
    for endpoint in endpoints {
        if regions.iter().flatten().any(|known| known.authority() == endpoint.authority()) {
            continue;
        }
        let shares_region = |region: &&mut Vec<Endpoint>| {
            endpoint.region().is_some() && region.first().and_then(Endpoint::region) == endpoint.region()
        };
        match regions.iter_mut().find(shares_region) {
            Some(region) => region.push(endpoint),
            None => regions.push(vec![endpoint]),
        }
    }
    regions.sort_by_key(|region| own.is_none() || region.first().and_then(Endpoint::region) != own);
    let mut ranked = Vec::new();
    for (rank, mut region) in regions.into_iter().enumerate() {
        fastrand::shuffle(&mut region);
        ranked.extend(region.into_iter().map(|endpoint| (endpoint, rank)));
    }
    ranked
}

/// Cycles through the nodes, and orders them by health for each round.
#[derive(Default)]
pub(crate) struct Rotation {
    round: VecDeque<Arc<Peer>>,
}

impl Rotation {
    /// Tries this node before the first round.
    pub(crate) fn of(first: Option<Arc<Peer>>) -> Self {
        Self { round: first.into_iter().collect() }
    }

    /// Returns the next node that is not in a pause. The error is an empty round, with the reasons.
    pub(crate) async fn next(&mut self, pool: &Pool, deadline: Instant) -> Result<Arc<Peer>, Round> {
        self.round.retain(|peer| peer.pause().is_none());
        if let Some(peer) = self.round.pop_front() {
            return Ok(peer);
        }
        let mut round = pool.round(deadline).await;
        let Some(first) = round.peers.pop_front() else { return Err(round) };
        self.round = round.peers;
        Ok(first)
    }

    pub(crate) fn is_round_over(&self) -> bool {
        self.round.is_empty()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::time::Duration;

    use super::*;
    use crate::Keepalive;
    use crate::endpoint::Scheme;

    fn endpoint(text: &str) -> Endpoint {
        text.parse().unwrap()
    }

    fn pool(endpoints: &[&str], own: Option<&str>) -> Pool {
        let endpoints = endpoints.iter().map(|text| endpoint(text)).collect();
        let dialer = Dialer { keepalive: Keepalive::default(), tls: None, scheme: Scheme::Unspecified };
        Pool::new(endpoints, own, dialer, &Resolver::default())
    }

    fn ports(pool: &Pool, now: Instant) -> Vec<u16> {
        pool.order(now).0.iter().map(|peer| peer.endpoint.host_and_port().1).collect()
    }

    #[test]
    fn ranking_puts_own_region_first() {
        let given = ["b=h:1", "a=h:2", "h:3", "c=h:4", "h:5", "a=h:6", "b=h:1"];
        for (own, regions) in [
            (None, "b a a - c -"),
            (Some("a"), "a a b - c -"),
            (Some("c"), "c b a a - -"),
            (Some("nowhere"), "b a a - c -"),
        ] {
            let ranked = ranked(given.map(endpoint).into(), own);
            let found: Vec<_> = ranked.iter().map(|(e, _)| e.region().unwrap_or("-")).collect();
            assert_eq!(found.join(" "), regions, "own region {own:?}");
            let unnamed: Vec<_> =
                ranked.iter().filter(|(e, _)| e.region().is_none()).map(|(e, _)| e.authority()).collect();
            assert_eq!(unnamed, ["h:3", "h:5"], "no region: as given");
        }
    }

    #[test]
    fn ranking_shuffles_within_region() {
        let given: Vec<_> = (1..=8).map(|port| endpoint(&format!("a=h:{port}"))).collect();
        let firsts: std::collections::HashSet<_> =
            (0..200).map(|_| ranked(given.clone(), None)[0].0.clone()).collect();
        assert!(firsts.len() > 4, "{firsts:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn order_puts_failed_nodes_last_until_trial() {
        let pool = pool(&["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"], None);
        let peers: Vec<_> = pool.peers().collect();
        let start = Instant::now();
        let after = |ms| start + Duration::from_millis(ms);
        assert_eq!(ports(&pool, start), [1, 2, 3]);

        peers[0].health().failed(after(0), "down", 1.0);
        peers[1].health().failed(after(100), "down", 1.0);
        assert_eq!(ports(&pool, after(100)), [3, 1, 2], "longest ago first");
        assert_eq!(ports(&pool, after(550)), [1, 3, 2], "its pause is over");
        assert_eq!(ports(&pool, after(560)), [3, 1, 2], "by one call only");
        assert_eq!(ports(&pool, after(650)), [2, 3, 1], "the next one's too");

        peers[0].health().served(after(700));
        assert_eq!(ports(&pool, after(700)), [1, 3, 2]);
        assert_eq!(ports(&pool, after(60_000)), [1, 3, 2], "a better one serves: no reason to try");
    }

    #[tokio::test(start_paused = true)]
    async fn order_puts_silent_node_after_healthy() {
        let pool = pool(&["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"], None);
        let peers: Vec<_> = pool.peers().collect();
        let start = Instant::now();
        peers[0].health().asked(start);
        peers[2].health().failed(start, "down", 1.0);
        let later = start + Duration::from_millis(400);
        assert_eq!(ports(&pool, later), [2, 1, 3]);
        peers[0].health().heard(later);
        assert_eq!(ports(&pool, later), [1, 2, 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn order_omits_paused_nodes() {
        let pool = pool(&["127.0.0.1:1", "127.0.0.1:2"], None);
        let peers: Vec<_> = pool.peers().collect();
        let start = Instant::now();
        let after = |ms| start + Duration::from_millis(ms);
        for (peer, ms) in [(&peers[0], 200), (&peers[1], 100)] {
            let (endpoint, label) = (peer.endpoint.clone(), peer.label.clone());
            peer.throttle.extend(Pause { until: after(ms), endpoint, label, why: "full".to_owned() });
        }
        let (asked, limited) = pool.order(start);
        assert!(asked.is_empty());
        assert_eq!(limited.map(|pause| pause.until), Some(after(100)), "the first that may be asked");
        assert_eq!(ports(&pool, after(100)), [2]);
        assert_eq!(ports(&pool, after(200)), [1, 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn failback_finds_healthy_preferred_node() {
        let pool = pool(&["a=127.0.0.1:1", "b=127.0.0.1:2", "b=127.0.0.1:3"], None);
        let home = pool.peers().next().unwrap();
        let better = |rank| pool.better_than(rank).map(|peer| peer.endpoint.to_string());
        assert_eq!(better(1).as_deref(), Some("a=127.0.0.1:1"));
        assert_eq!(better(0), None, "it is home");
        home.health().failed(Instant::now(), "down", 1.0);
        assert_eq!(better(1), None, "it failed just now");
        let long_ago = Instant::now().checked_sub(Duration::from_secs(5)).unwrap();
        home.health().served(long_ago);
        home.health().failed(long_ago, "down", 1.0);
        assert_eq!(better(1).as_deref(), Some("a=127.0.0.1:1"), "due to be tried again");
        assert_eq!(better(1), None, "by one watch");
    }

    #[test]
    fn hinted_nodes_are_bounded_and_found_again() {
        let pool = pool(&["a=127.0.0.1:1"], None);
        for port in 1..200 {
            let endpoint = endpoint(&format!("127.0.0.1:{port}"));
            let peer = pool.at(endpoint.clone());
            assert!(Arc::ptr_eq(&peer, &pool.at(endpoint)));
        }
        assert_eq!(lock(&pool.hinted).len(), MAX_HINTED_PEERS);
        assert_eq!(ports(&pool, Instant::now()), [1], "the one given has a region, and is the same node");
    }
}
