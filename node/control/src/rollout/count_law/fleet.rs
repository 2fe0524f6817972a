//! The clients, agents and nodes of a fleet, and what they do in each second.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use fastrand::Rng;
use meridian_model::{EnvironmentRef, Version};
use meridian_proto::relay::denial::Asker;
use meridian_serve::adoption::{
    self, ClientId, Clients, Counted, Delivery, DeniedClient, Holds, Poll, REFUSED_MS, Refused, Report,
    SavedRegistries, TrackedAgent, TrackedStream, UNKNOWN_VERSION,
};

use super::bugs::Bug;
use super::keys::{Keys, SHARED_KEY};
use crate::rollout::ended_keys::KeyState;

pub(super) const NODES: usize = 3;
pub(super) const EDGE: usize = NODES - 1;

/// A node gives up a silent connection after one of these times. Few faults outlast the longer one.
const NOTICE_S: [u64; 2] = [45, 10];

/// A denied client asks again after this time.
const RETRY_S: u64 = 5;

/// A poller holds a wait for at least this long after a poll.
const POLL_DUE_S: u64 = 60;

/// That of a slow poller. The others poll each second.
pub(super) const POLL_INTERVAL_S: u64 = 15;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Kind {
    Reporter,
    /// It reports, but does not promise that.
    Released,
    /// It has an id, and ignores the requests for reports.
    Mute,
    Session,
    Nameless,
    /// All of them have one address. They start together, and their connections do not fall silent.
    BehindNat,
    Poller,
    /// With the index of its server.
    Agent(usize),
}

const KINDS: [Kind; 6] =
    [Kind::Reporter, Kind::Released, Kind::Mute, Kind::Session, Kind::Nameless, Kind::Poller];

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Fault {
    Hangs,
    Rejects,
    Away,
    Refused,
    /// Its key has ended or is lost, and it goes on asking.
    Denied,
    /// An agent ignores its upstream, and holds another release with the same number.
    OtherFounding,
}

/// A node or an agent.
pub(super) struct Server {
    pub(super) clients: Arc<Clients>,
    pub(super) serves: Version,
}

/// A node that gets no new version, and goes on serving.
#[derive(Clone, Copy)]
pub(super) struct CutOff {
    pub(super) node: usize,
    pub(super) answers: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Client {
    pub(super) kind: Kind,
    /// Only the name outlasts a restart.
    pub(super) id: u64,
    pub(super) name: u64,
    pub(super) key: u64,
    /// Until when a registry may list its address as refused.
    refused_until_s: u64,
    /// Until when a node expects its next poll.
    pub(super) poll_due_s: u64,
    /// The server of its agent.
    pub(super) agent: Option<usize>,
    pub(super) holds: Version,
    /// The newest version of which a count may say "sent to".
    pub(super) excused: Version,
    pub(super) fault: Option<Fault>,
    pub(super) fault_until_s: u64,
    pub(super) has_ended: bool,
}

pub(super) struct Connection {
    pub(super) client: usize,
    pub(super) server: usize,
    pub(super) tracked: Tracked,
    /// What the client held at the start.
    since: Version,
    sent: Version,
    has_reported: bool,
    /// Only the server still holds it.
    pub(super) dead_since_s: Option<u64>,
}

pub(super) enum Tracked {
    Stream(TrackedStream),
    Agent(Box<TrackedAgent>),
}

impl Tracked {
    pub(super) fn send_away(mut self) {
        match &mut self {
            Self::Stream(stream) => stream.is_ended_by_node = true,
            Self::Agent(agent) => agent.cut(),
        }
    }
}

pub(super) struct World {
    pub(super) random: Rng,
    pub(super) bug: Option<Bug>,
    notice_s: u64,
    pub(super) now_s: Arc<AtomicU64>,
    pub(super) at: EnvironmentRef,
    /// The environment from which an operator has moved some keys.
    former: EnvironmentRef,
    pub(super) version: Version,
    pub(super) keys: Keys,
    /// The revoked and invented keys with which hosts go on asking.
    pub(super) unwanted: Vec<u64>,
    /// Until when the count may wait for the client of the last revoked key.
    pub(super) given_up_at_s: u64,
    pub(super) cut_off: Option<CutOff>,
    pub(super) servers: Vec<Server>,
    pub(super) clients: Vec<Client>,
    pub(super) connections: Vec<Connection>,
    /// Those that [`Bug::EndedStillRejects`] keeps until the next version.
    pub(super) kept: Vec<Connection>,
}

impl World {
    pub(super) fn new(seed: u64, bug: Option<Bug>) -> Self {
        let at = adoption::parse("shop/live").unwrap();
        let (now_s, servers, clients, connections, kept) = Default::default();
        let mut world = Self {
            random: Rng::with_seed(seed),
            bug,
            notice_s: NOTICE_S[seed as usize % 2],
            now_s,
            keys: Keys::new(&at, bug),
            unwanted: Vec::new(),
            given_up_at_s: 0,
            at,
            former: adoption::parse("shop/old").unwrap(),
            version: 1,
            cut_off: None,
            servers,
            clients,
            connections,
            kept,
        };
        for server in 0..NODES + world.random.usize(..3) {
            let clients = world.boot();
            if bug == Some(Bug::FirstStartMissesRoster) {
                clients.restore(SavedRegistries::lost(), 0);
            }
            world.servers.push(Server { clients, serves: 1 });
            if server >= NODES {
                world.start(Kind::Agent(server), None);
                // An agent lists 16 streams.
                for _ in 0..world.random.choice([0, 0, 1, 1, 1, 2, 3, 24]).unwrap() {
                    world.start_any(Some(server));
                }
            }
        }
        (0..world.random.usize(..4)).for_each(|_| world.start(Kind::BehindNat, None));
        (0..world.random.usize(1..6)).for_each(|_| world.start_any(None));
        world.pass(2);
        world
    }

    /// The counters of a server that starts now.
    pub(super) fn boot(&self) -> Arc<Clients> {
        let now_s = self.now_s.clone();
        let started_s = now_s.load(Relaxed);
        Arc::new(Clients::new(move || (now_s.load(Relaxed) - started_s) * 1_000))
    }

    pub(super) fn start_any(&mut self, agent: Option<usize>) {
        let kind = self.random.choice(KINDS).unwrap();
        self.start(kind, agent);
    }

    fn start(&mut self, kind: Kind, agent: Option<usize>) {
        let id = self.random.u64(1..);
        let has_own_key = agent.is_none() && kind != Kind::BehindNat && self.random.bool();
        let key = if has_own_key { self.keys.create(id) } else { SHARED_KEY };
        if has_moved(key) {
            let counted = Counted { at: &self.former, id: key, is_canary: false };
            for node in &self.servers[..NODES] {
                drop(node.clients.open(counted, None, ClientId::default()));
            }
        }
        self.clients.push(Client {
            key,
            refused_until_s: 0,
            poll_due_s: 0,
            kind,
            id,
            name: id,
            agent,
            holds: 0,
            excused: 0,
            fault: None,
            fault_until_s: 0,
            has_ended: false,
        });
    }

    pub(super) fn publish(&mut self) {
        self.version += 1;
        self.kept.clear();
        self.replicate();
    }

    pub(super) fn replicate(&mut self) {
        for (node, server) in self.servers[..NODES].iter_mut().enumerate() {
            if self.cut_off.is_none_or(|it| it.node != node) {
                server.serves = server.serves.max(self.version);
            }
        }
    }

    pub(super) fn connection_of(&self, client: usize) -> Option<usize> {
        self.connections.iter().position(|it| it.client == client && it.dead_since_s.is_none())
    }

    pub(super) fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            let now_s = self.now_s.fetch_add(1, Relaxed) + 1;
            let is_noticed =
                |it: &mut Connection| it.dead_since_s.is_some_and(|since| now_s >= since + self.notice_s);
            for mut connection in self.connections.extract_if(.., is_noticed) {
                match &mut connection.tracked {
                    _ if self.bug == Some(Bug::SilentHasLeft) => {}
                    Tracked::Stream(stream) => stream.is_lost = true,
                    Tracked::Agent(agent) => agent.is_lost = true,
                }
            }
            if now_s.is_multiple_of(30) {
                self.servers.iter().for_each(|server| server.clients.sweep(|_| None));
                for key in &self.unwanted {
                    let client = DeniedClient {
                        key: *key,
                        address: Some([192, 0, 2, 1].into()),
                        ..DeniedClient::default()
                    };
                    self.servers[self.random.usize(..NODES)].clients.denied(client, None);
                }
            }
            for number in 0..self.clients.len() {
                let client = &mut self.clients[number];
                if now_s >= client.fault_until_s {
                    client.fault = None;
                }
                if !client.has_ended
                    && client.fault != Some(Fault::Away)
                    && self.connection_of(number).is_none()
                {
                    self.call(number);
                }
            }
            (0..self.connections.len()).for_each(|index| self.exchange(index));
        }
    }

    /// A client polls or opens a stream, at any node.
    fn call(&mut self, number: usize) {
        // The clients of a revoked key leave the count, and an agent reports its pollers under the new key only when they poll.
        if let Client { kind: Kind::Agent(own), key, .. } = self.clients[number]
            && self.keys.state(key) == KeyState::Revoked
        {
            let pollers =
                self.clients.iter_mut().filter(|it| it.agent == Some(own) && it.kind == Kind::Poller);
            pollers.for_each(|poller| poller.fault = None);
        }
        let client = &mut self.clients[number];
        let now_s = self.now_s.load(Relaxed);
        if client.fault != Some(Fault::Denied) && self.keys.state(client.key) != KeyState::Valid {
            // Only a name shows that a client has changed its key, and a refusal has none.
            let is_traceable =
                matches!(client.kind, Kind::Reporter | Kind::Agent(_)) && now_s > client.refused_until_s;
            let key = if is_traceable && self.random.bool() { self.random.u64(1..) } else { client.key };
            client.key = self.keys.create(key);
        }
        let Client { id, name, key, .. } = *client;
        // Only one node knows a poller without a balancer.
        let only_node = (client.kind == Kind::Poller && id.is_multiple_of(2)).then_some(id as usize % NODES);
        let server = client.agent.or(only_node).unwrap_or_else(|| self.random.usize(..NODES));
        let Server { clients, serves: version } = &self.servers[server];
        let is_misfiled = has_moved(key) && self.bug == Some(Bug::KeyKeepsEnvironment);
        let at = if is_misfiled { &self.former } else { &self.at };
        let counted = Counted { at, id: key, is_canary: false };
        let address = IpAddr::from(Ipv4Addr::from_bits(if client.kind == Kind::BehindNat {
            0
        } else {
            number as u32 + 1
        }));
        if client.fault == Some(Fault::Denied) {
            let hiding = if self.keys.state(key) == KeyState::Lost {
                Bug::LostKeyAsksUnseen
            } else {
                Bug::ExpiredKeyAsksUnseen
            };
            if now_s.is_multiple_of(RETRY_S) && self.bug != Some(hiding) {
                let name = if client.kind == Kind::Nameless { 0 } else { name };
                let asker = match client.kind {
                    Kind::Agent(_) if self.bug != Some(Bug::AgentAsksAsClient) => Asker::Agent,
                    _ => Asker::Client,
                };
                clients.denied(DeniedClient { key, name, address: Some(address), asker }, None);
            }
            return;
        }
        if client.fault == Some(Fault::Refused) {
            client.refused_until_s = now_s + REFUSED_MS / 1_000;
            return clients.refused(counted, address, Refused::Request);
        }
        clients.admitted(key, address, *version);
        let open = |id| Tracked::Stream(clients.open(counted, Some(address), id));
        let named = ClientId { name, ..ClientId::default() };
        let tracked = match client.kind {
            Kind::Poller => {
                let holds = Holds::of(client.holds > 0, client.holds < *version);
                let poll = Poll {
                    is_cross_region: false,
                    session: name,
                    has_session_id: true,
                    holds,
                    address: Some(address),
                    version: counted_version(*version, client.holds, self.bug),
                };
                if client.agent.is_none() {
                    client.poll_due_s = now_s + POLL_DUE_S;
                }
                if client.holds == 0 && client.agent.is_none() && self.random.bool() {
                    client.fault = Some(Fault::Away);
                    client.fault_until_s = now_s + POLL_INTERVAL_S;
                }
                client.holds = client.holds.max(*version);
                return clients.poll(at, key, || Some(counted), poll, || delivery(poll.version));
            }
            Kind::Agent(_) => Tracked::Agent(Box::new(TrackedAgent::new(clients, counted, name, address))),
            Kind::Reporter => open(ClientId { id, promises_reports: true, ..named }),
            Kind::Released | Kind::Mute => open(ClientId { id, ..named }),
            Kind::Session => open(named),
            Kind::Nameless | Kind::BehindNat => open(ClientId::default()),
        };
        self.connections.push(Connection {
            client: number,
            server,
            tracked,
            since: client.holds,
            sent: 0,
            has_reported: false,
            dead_since_s: None,
        });
    }

    /// The server sends what it serves, and the client answers.
    fn exchange(&mut self, index: usize) {
        let connection = &mut self.connections[index];
        let client = &mut self.clients[connection.client];
        let version = self.servers[connection.server].serves;
        let server = self.servers[connection.server].clients.clone();
        let Client { id, key, .. } = *client;
        let reports = matches!(client.kind, Kind::Reporter | Kind::Released);
        if std::mem::replace(&mut connection.sent, version) < version {
            match &mut connection.tracked {
                Tracked::Stream(stream) => {
                    stream.sent(delivery(counted_version(version, connection.since, self.bug)), true);
                }
                Tracked::Agent(agent) => agent.sent(version),
            }
            if client.kind != Kind::Reporter && !connection.has_reported {
                client.excused = version;
            }
            if self.bug == Some(Bug::SentIsApplied) && reports {
                server.report(key, id, Report::Applied(version));
            }
        }
        if connection.dead_since_s.is_some() || client.fault == Some(Fault::Hangs) {
            return;
        }
        if client.fault == Some(Fault::Rejects) && client.holds < version {
            server.report(key, id, Report::Rejected { version, reason: "no", old_too: false });
            return;
        }
        client.holds = client.holds.max(version);
        if let (Kind::Agent(own), Tracked::Agent(agent)) = (client.kind, &mut connection.tracked) {
            self.servers[own].serves = client.holds;
            let local = &self.servers[own].clients;
            let ignores = client.fault == Some(Fault::OtherFounding);
            local.set_ignores_upstream(ignores && self.bug != Some(Bug::AgentOfOtherFoundingHas));
            let report = local.local_with(&self.at, client.holds, local.uptime_ms(), own as u64);
            let counted = Counted { at: &self.at, id: key, is_canary: false };
            let head = if self.bug == Some(Bug::AgentAheadHas) { Version::MAX } else { version };
            agent.take_report(&report, counted, head, &delivery, &|| Some(Box::new(|| false)));
            connection.has_reported = true;
        } else if reports {
            connection.has_reported = server.report(key, id, Report::Recovered(client.holds));
        }
    }
}

/// What the handler of a stream or a poll tells the counters.
fn counted_version(served: Version, held: Version, bug: Option<Bug>) -> Version {
    if held > served && bug != Some(Bug::ClientAheadHas) { UNKNOWN_VERSION } else { served }
}

fn has_moved(key: u64) -> bool {
    key != SHARED_KEY && key.is_multiple_of(2)
}

fn delivery(version: Version) -> Delivery {
    Delivery { version, ..Delivery::default() }
}
