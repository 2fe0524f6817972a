//! What a node remembers about the way to a peer: the addresses of its name, and how long a handshake takes.
//!
//! A name is looked up in the background, and its last addresses stay in use. So a name server that is slow or dead
//! costs no connection to a known peer, and delays the first one only by its own answer.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

/// Beyond this, routes that no channel uses are forgotten. Joining nodes bring new addresses for ever.
const MAX_ROUTES: usize = 1_024;

/// Connections to a dead peer are tried many times a second, and must not flood the name server.
const LOOKUP_INTERVAL: Duration = Duration::from_millis(500);

/// How often a name without connections is looked up. It is sooner while the name has no address.
const IDLE_LOOKUP_INTERVAL: Duration = Duration::from_secs(30);
const IDLE_RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// How long a connection waits for a lookup, from its start. A known name waits a little, because its peer may have
/// moved.
const KNOWN_NAME_WAIT: Duration = Duration::from_millis(100);
const NEW_NAME_WAIT: Duration = Duration::from_secs(1);

/// A handshake takes two round trips. Its timeout doubles each time that it expires.
const MIN_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(8);

/// How often the log repeats that a peer cannot be reached.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

type Resolve = fn(String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>>;

/// The routes by `host:port`. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Routes(Arc<Mutex<HashMap<String, Arc<Route>>>>);

impl Routes {
    pub(crate) fn to(&self, address: &str) -> Arc<Route> {
        let address = address.to_ascii_lowercase();
        let mut routes = self.0.lock();
        if routes.len() >= MAX_ROUTES {
            routes.retain(|_, route| Arc::strong_count(route) > 1);
        }
        let resolve: Resolve = |name| Box::pin(async { Ok(tokio::net::lookup_host(name).await?.collect()) });
        routes.entry(address).or_insert_with_key(|address| Arc::new(Route::new(address, resolve))).clone()
    }
}

#[derive(Debug)]
pub(crate) struct Route {
    pub(super) address: String,
    resolve: Resolve,
    name: watch::Sender<Name>,
    handshake_timeout: Mutex<Duration>,
    /// When the log last told of a failure. `None` while connections succeed.
    logged_at: Mutex<Option<Instant>>,
}

#[derive(Debug, Default)]
struct Name {
    /// From the newest lookup that found any.
    addresses: Vec<SocketAddr>,
    /// Why the newest finished lookup failed.
    failure: Option<String>,
    began: Option<Instant>,
    /// Only one lookup runs at a time, because each holds a thread while the name server hangs.
    is_under_way: bool,
}

#[derive(Debug, thiserror::Error)]
#[error("DNS gives no address for {name}: {why}")]
pub(crate) struct NameError {
    name: String,
    why: String,
}

impl Route {
    fn new(address: &str, resolve: Resolve) -> Self {
        Self {
            address: address.to_owned(),
            resolve,
            name: watch::Sender::default(),
            handshake_timeout: Mutex::new(MIN_HANDSHAKE_TIMEOUT),
            logged_at: Mutex::default(),
        }
    }

    /// Returns the newest known addresses, and looks the name up again if that is due.
    pub(crate) async fn addresses(self: &Arc<Self>) -> Result<Vec<SocketAddr>, NameError> {
        if let Ok(address) = self.address.parse() {
            return Ok(vec![address]);
        }
        let deadline = self.refresh(LOOKUP_INTERVAL);
        let mut changes = self.name.subscribe();
        let _ = timeout_at(deadline, changes.wait_for(|name| !name.is_under_way)).await;
        let name = self.name.borrow();
        if !name.addresses.is_empty() {
            return Ok(name.addresses.clone());
        }
        let why = name.failure.clone().unwrap_or_else(|| "the name servers have not answered yet".to_owned());
        Err(NameError { name: self.address.clone(), why })
    }

    /// Looks the name up if that is due, so that its addresses are known before a connection needs them.
    pub(super) fn keep_known(self: &Arc<Self>) {
        if self.address.parse::<SocketAddr>().is_err() {
            let is_known = !self.name.borrow().addresses.is_empty();
            self.refresh(if is_known { IDLE_LOOKUP_INTERVAL } else { IDLE_RETRY_INTERVAL });
        }
    }

    /// Begins a lookup unless one has begun within `interval`. Returns the end of the wait for the newest one.
    fn refresh(self: &Arc<Self>, interval: Duration) -> Instant {
        let mut deadline = Instant::now();
        self.name.send_modify(|name| {
            if !name.is_under_way && name.began.is_none_or(|began| began.elapsed() >= interval) {
                name.began = Some(Instant::now());
                name.is_under_way = true;
                tokio::spawn(self.clone().look_up());
            }
            let wait = if name.addresses.is_empty() { NEW_NAME_WAIT } else { KNOWN_NAME_WAIT };
            deadline = name.began.unwrap_or(deadline) + wait;
        });
        deadline
    }

    async fn look_up(self: Arc<Self>) {
        let found = match (self.resolve)(self.address.clone()).await {
            Ok(addresses) if addresses.is_empty() => Err("the name has none".to_owned()),
            found => found.map_err(|error| error.to_string()),
        };
        self.name.send_modify(|name| {
            name.is_under_way = false;
            let was_failing = name.failure.take().is_some();
            match found {
                Ok(addresses) => name.addresses = addresses,
                Err(why) => {
                    if !was_failing && !name.addresses.is_empty() {
                        tracing::warn!(
                            peer = self.address,
                            why,
                            "DNS fails, so a peer keeps its last address"
                        );
                    }
                    name.failure = Some(why);
                }
            }
        });
    }

    /// Runs a handshake within a timeout that grows, because a slow link would otherwise fail in the same way for ever.
    pub(super) async fn handshake<T>(&self, handshake: impl Future<Output = T>) -> io::Result<T> {
        let allowed = *self.handshake_timeout.lock();
        let began = Instant::now();
        let ended = timeout(allowed, handshake).await;
        *self.handshake_timeout.lock() =
            (began.elapsed() * 2).clamp(MIN_HANDSHAKE_TIMEOUT, MAX_HANDSHAKE_TIMEOUT);
        ended.map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "the handshake takes too long"))
    }

    /// Logs why the peer cannot be reached, and when it is reached again.
    pub(super) fn note(&self, failure: Option<String>) {
        let mut logged_at = self.logged_at.lock();
        match failure {
            Some(why) if logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) => {
                *logged_at = Some(Instant::now());
                tracing::info!(peer = self.address, why, "this node cannot connect to a peer");
            }
            None if logged_at.take().is_some() => {
                tracing::info!(peer = self.address, "this node has connected to a peer");
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::cell::{Cell, RefCell};

    use tokio::time::sleep;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    thread_local! {
        /// The delay of the name server, and its answer.
        static SERVER: RefCell<(Duration, Option<&'static str>)> = RefCell::default();
        static LOOKUPS: Cell<u32> = Cell::default();
    }

    fn route() -> Arc<Route> {
        Arc::new(Route::new("node-2.test:7401", |_| {
            let (delay, answer) = SERVER.with_borrow(Clone::clone);
            LOOKUPS.set(LOOKUPS.get() + 1);
            Box::pin(async move {
                sleep(delay).await;
                answer.map(|it| vec![it.parse().unwrap()]).ok_or_else(|| io::Error::other("server failure"))
            })
        }))
    }

    async fn address(route: &Arc<Route>) -> String {
        route.addresses().await.map_or_else(|error| error.to_string(), |found| found[0].to_string())
    }

    #[tokio::test(start_paused = true)]
    async fn slow_lookup_outlives_the_connections_that_wait_for_it() {
        SERVER.set((5 * SECOND, Some("192.0.2.1:7401")));
        let route = route();
        for _ in 0..3 {
            let expected =
                "DNS gives no address for node-2.test:7401: the name servers have not answered yet";
            assert_eq!(address(&route).await, expected);
            sleep(SECOND).await;
        }
        assert_eq!(LOOKUPS.get(), 1);
        sleep(2 * SECOND).await;
        assert_eq!(address(&route).await, "192.0.2.1:7401");
    }

    #[tokio::test(start_paused = true)]
    async fn last_address_stays_until_a_lookup_finds_another() {
        let route = route();
        for (delay, answer, expected) in [
            (Duration::ZERO, None, "DNS gives no address for node-2.test:7401: server failure"),
            (Duration::ZERO, Some("192.0.2.1:7401"), "192.0.2.1:7401"),
            (Duration::ZERO, None, "192.0.2.1:7401"),
            (Duration::ZERO, Some("192.0.2.2:7401"), "192.0.2.2:7401"),
            (5 * SECOND, Some("192.0.2.3:7401"), "192.0.2.2:7401"),
            (3_600 * SECOND, None, "192.0.2.3:7401"),
        ] {
            SERVER.set((delay, answer));
            let began = Instant::now();
            assert_eq!(address(&route).await, expected);
            assert!(began.elapsed() <= KNOWN_NAME_WAIT);
            sleep(6 * SECOND).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn name_without_connections_is_known_when_dns_fails() {
        let route = route();
        for (answer, seconds) in [(None, 3), (Some("192.0.2.1:7401"), 10), (Some("192.0.2.2:7401"), 40)] {
            SERVER.set((Duration::ZERO, answer));
            for _ in 0..seconds {
                route.keep_known();
                sleep(SECOND).await;
            }
        }
        assert_eq!(LOOKUPS.get(), 3);
        SERVER.set((3_600 * SECOND, None));
        assert_eq!(address(&route).await, "192.0.2.2:7401");
    }

    #[tokio::test(start_paused = true)]
    async fn handshake_timeout_grows_after_it_expires() {
        let route = route();
        let mut passed = Vec::new();
        for seconds in [3, 3, 3, 3, 0, 3, 60, 60, 60, 60] {
            passed.push(route.handshake(sleep(seconds * SECOND)).await.is_ok());
        }
        assert_eq!(passed, [false, false, true, true, true, false, false, false, false, false]);
        assert_eq!(*route.handshake_timeout.lock(), MAX_HANDSHAKE_TIMEOUT);
    }
}
