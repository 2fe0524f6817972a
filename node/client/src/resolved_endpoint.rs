//! A configured endpoint and its nodes: one for an IP address, or one for each address of a host name.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::dial::Dialer;
use crate::peer::Peer;
use crate::sync::lock;
use crate::{Endpoint, Resolver};

/// Bounds the connections for one name.
const MAX_ADDRESSES: usize = 16;

const LOOKUP_INTERVAL: Duration = Duration::from_secs(30);

/// Applies after a lookup or one of the name's nodes has failed.
const LOOKUP_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Calls wait this long for the first lookup, and then use other endpoints. The lookup continues.
const FIRST_LOOKUP_TIMEOUT: Duration = Duration::from_millis(1_500);

pub(crate) struct ResolvedEndpoint {
    pub(crate) endpoint: Endpoint,
    rank: usize,
    dialer: Arc<Dialer>,
    peers: Mutex<Vec<Arc<Peer>>>,
    name: Option<Name>,
}

/// A host that is not an address.
struct Name {
    resolver: Resolver,
    lookups: watch::Sender<u64>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Only one lookup runs at a time, so that a hanging resolver cannot pile up threads.
    is_under_way: bool,
    began_at: Option<Instant>,
    ended_at: Option<Instant>,
    failure: Option<String>,
}

impl ResolvedEndpoint {
    pub(crate) fn new(endpoint: Endpoint, rank: usize, dialer: Arc<Dialer>, resolver: &Resolver) -> Self {
        let (peers, name) = if endpoint.address().is_some() {
            (vec![Arc::new(Peer::new(endpoint.clone(), None, rank, dialer.clone()))], None)
        } else {
            let name =
                Name { resolver: resolver.clone(), lookups: watch::Sender::new(0), state: Mutex::default() };
            (Vec::new(), Some(name))
        };
        Self { endpoint, rank, dialer, peers: Mutex::new(peers), name }
    }

    pub(crate) fn peers(&self) -> Vec<Arc<Peer>> {
        lock(&self.peers).clone()
    }

    /// Why no node is known; `None` if some are.
    pub(crate) fn problem(&self) -> Option<String> {
        let name = self.name.as_ref()?;
        if !lock(&self.peers).is_empty() {
            return None;
        }
        let failure = lock(&name.state).failure.clone();
        Some(failure.unwrap_or_else(|| "its name has not been looked up yet".to_owned()))
    }

    /// Looks the name up in the background, if that is due.
    pub(crate) fn refresh(self: &Arc<Self>) {
        let Some(name) = &self.name else { return };
        let now = Instant::now();
        let is_in_doubt = || {
            let peers = lock(&self.peers);
            peers.is_empty() || peers.iter().any(|peer| !peer.is_healthy(now))
        };
        {
            let mut state = lock(&name.state);
            let is_due = state.ended_at.map(|at| now.duration_since(at)).is_none_or(|age| {
                age >= LOOKUP_INTERVAL
                    || age >= LOOKUP_RETRY_INTERVAL && (state.failure.is_some() || is_in_doubt())
            });
            if state.is_under_way || !is_due {
                return;
            }
            state.is_under_way = true;
            state.began_at.get_or_insert(now);
        }
        let resolved = self.clone();
        tokio::spawn(async move { resolved.look_up().await });
    }

    /// Waits for the end of the first look-up, if that has just begun; not past `deadline`.
    pub(crate) async fn first_look_up(&self, deadline: Instant) {
        let Some(name) = &self.name else { return };
        let Some(began_at) = lock(&name.state).began_at else { return };
        let until = deadline.min(began_at + FIRST_LOOKUP_TIMEOUT);
        let _ = timeout_at(until, name.lookups.subscribe().wait_for(|count| *count > 0)).await;
    }

    async fn look_up(&self) {
        let Some(name) = &self.name else { return };
        let (host, port) = self.endpoint.host_and_port();
        let found = match name.resolver.lookup(host, port).await {
            Ok(addresses) if addresses.is_empty() => Err("its name has no address".to_owned()),
            Ok(addresses) => Ok(addresses),
            Err(error) => Err(format!("cannot look its name up: {error}")),
        };
        let failure = found.map(|addresses| self.take(addresses)).err();
        if let Some(why) = &failure {
            // The addresses from earlier lookups stay in use.
            tracing::debug!(endpoint = %self.endpoint, why, "look-up failed");
        }
        {
            let mut state = lock(&name.state);
            state.is_under_way = false;
            state.ended_at = Some(Instant::now());
            state.failure = failure;
        }
        name.lookups.send_modify(|count| *count += 1);
    }

    /// Keeps nodes whose address remains, with their connections. Adds new ones in random order.
    fn take(&self, mut addresses: Vec<SocketAddr>) {
        addresses.sort_unstable();
        addresses.dedup();
        fastrand::shuffle(&mut addresses);
        let mut peers = lock(&self.peers);
        peers.retain(|peer| peer.address.is_some_and(|address| addresses.contains(&address)));
        for address in addresses {
            if peers.len() < MAX_ADDRESSES && !peers.iter().any(|peer| peer.address == Some(address)) {
                let peer = Peer::new(self.endpoint.clone(), Some(address), self.rank, self.dialer.clone());
                peers.push(Arc::new(peer));
            }
        }
    }
}
