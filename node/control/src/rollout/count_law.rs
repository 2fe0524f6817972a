//! Generates fleets and faults against the real counters and the real survey, on a clock that the test moves.
//!
//! The test knows what each client holds. It fails on a false "all", and on a doubt that outlasts the faults.

#![allow(clippy::unwrap_used, clippy::print_stdout)]

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use fastrand::Rng;
use meridian_api::views::ClientCount;
use meridian_model::{EnvironmentRef, Version};
use meridian_proto::relay::{NodeUptake, UptakeQuestion, VersionUptake};
use meridian_serve::uptake::{
    self, ClientId, Clients, Counted, Delivery, Holds, MISSING_MS, Poll, Refused, Report, SavedRosters,
    TrackedAgent, TrackedStream, UNKNOWN_VERSION,
};

use super::ended_keys::KeyState;
use super::survey::{Node, Survey};

/// The number of seeds, and the first one.
const SEEDS: &str = "COUNT_SEEDS";
const FIRST_SEED: &str = "CI_SEED";

const NODES: usize = 3;
const EDGE: usize = NODES - 1;
const KEY: u64 = 7;
const EXPIRED_KEY: u64 = 8;
const REVOKED_KEY: u64 = 9;

/// The lead of another history. No run publishes as many versions.
const JUMP: Version = 1_000;

/// A node gives up a silent connection after one of these times. Few faults outlast the longer one.
const NOTICE_S: [u64; 2] = [45, 10];

/// The count must be complete this long after the last fault.
const CALM_S: u64 = 8;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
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
enum Fault {
    Hangs,
    Rejects,
    Away,
    Refused,
}

/// Each withholds one fact from the count.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Bug {
    SentAwayHasLeft,
    SilentHasLeft,
    SentIsApplied,
    NoSightings,
    RestartLosesRoster,
    FirstStartMissesRoster,
    RestartChangesName,
    EndedStillRejects,
    ClientAheadHas,
    AgentAheadHas,
    EdgeAheadHas,
    SilentNodeHasNoClients,
    ExpiredIsRevoked,
    ExpiredIsValid,
}

#[derive(Debug, PartialEq)]
enum Breach {
    FalseAll,
    NeedlessDoubt,
}

/// A node or an agent.
struct Server {
    clients: Arc<Clients>,
    serves: Version,
}

/// A node that gets no new version, and goes on serving.
#[derive(Clone, Copy)]
struct CutOff {
    node: usize,
    answers: bool,
}

#[derive(Clone, Copy, Debug)]
struct Client {
    kind: Kind,
    /// Only the name outlasts a restart.
    id: u64,
    name: u64,
    /// The server of its agent.
    agent: Option<usize>,
    holds: Version,
    /// The newest version of which a count may say "sent to".
    excused: Version,
    fault: Option<Fault>,
    fault_until_s: u64,
    has_ended: bool,
}

struct Connection {
    client: usize,
    server: usize,
    tracked: Tracked,
    /// What the client held at the start.
    since: Version,
    sent: Version,
    has_reported: bool,
    /// Only the server still holds it.
    dead_since_s: Option<u64>,
}

enum Tracked {
    Stream(TrackedStream),
    Agent(Box<TrackedAgent>),
}

impl Tracked {
    fn send_away(mut self) {
        match &mut self {
            Self::Stream(stream) => stream.is_ended_by_node = true,
            Self::Agent(agent) => agent.cut(),
        }
    }
}

struct World {
    random: Rng,
    bug: Option<Bug>,
    notice_s: u64,
    now_s: Arc<AtomicU64>,
    at: EnvironmentRef,
    version: Version,
    cut_off: Option<CutOff>,
    servers: Vec<Server>,
    clients: Vec<Client>,
    connections: Vec<Connection>,
    /// Those that [`Bug::EndedStillRejects`] keeps until the next version.
    kept: Vec<Connection>,
}

impl World {
    fn new(seed: u64, bug: Option<Bug>) -> Self {
        let at = uptake::parse("shop/live").unwrap();
        let (now_s, servers, clients, connections, kept) = Default::default();
        let mut world = Self {
            random: Rng::with_seed(seed),
            bug,
            notice_s: NOTICE_S[seed as usize % 2],
            now_s,
            at,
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
                clients.restore(SavedRosters::lost(), 0);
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
    fn boot(&self) -> Arc<Clients> {
        let now_s = self.now_s.clone();
        let started_s = now_s.load(Relaxed);
        Arc::new(Clients::new(move || (now_s.load(Relaxed) - started_s) * 1_000))
    }

    fn start_any(&mut self, agent: Option<usize>) {
        let kind = self.random.choice(KINDS).unwrap();
        self.start(kind, agent);
    }

    fn start(&mut self, kind: Kind, agent: Option<usize>) {
        let id = self.random.u64(1..);
        self.clients.push(Client {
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

    fn publish(&mut self) {
        self.version += 1;
        self.kept.clear();
        self.replicate();
    }

    fn replicate(&mut self) {
        for (node, server) in self.servers[..NODES].iter_mut().enumerate() {
            if self.cut_off.is_none_or(|it| it.node != node) {
                server.serves = server.serves.max(self.version);
            }
        }
    }

    /// The edge, or a client that was sent away, takes a version of another history. This history then publishes.
    fn visit_other_history(&mut self) {
        let number = self.random.usize(..self.clients.len());
        if self.random.u8(..4) == 0 {
            self.servers[EDGE].serves = self.version + JUMP;
        } else if let Client { fault: None, has_ended: false, .. } = self.clients[number] {
            if let Some(index) = self.connection_of(number) {
                self.connections.remove(index).tracked.send_away();
            }
            self.clients[number].holds = self.version + JUMP;
        }
        self.publish();
    }

    /// All nodes reach the highest version that any reader holds, so they have only lagged.
    fn catch_up(&mut self) {
        let held = self.clients.iter().map(|client| client.holds).chain([self.servers[EDGE].serves]);
        self.version = held.fold(self.version, Version::max);
        self.cut_off = None;
        self.replicate();
    }

    fn connection_of(&self, client: usize) -> Option<usize> {
        self.connections.iter().position(|it| it.client == client && it.dead_since_s.is_none())
    }

    /// A node crashes or stops in order, and starts with what it has saved. A hung client does not notice that.
    fn restart_node(&mut self) {
        let node = self.random.usize(..NODES);
        let is_crash = self.random.bool();
        let mut open = Vec::new();
        for connection in self.connections.extract_if(.., |it| it.server == node) {
            let is_alive = connection.dead_since_s.is_none();
            let client = &mut self.clients[connection.client];
            if is_alive && client.fault == Some(Fault::Hangs) {
                client.fault = Some(Fault::Away);
            }
            if is_alive && !is_crash { connection.tracked.send_away() } else { open.push(connection) }
        }
        let saved = match self.bug {
            Some(Bug::RestartLosesRoster) => SavedRosters::lost(),
            _ => self.servers[node].clients.save(),
        };
        drop(open);
        let down_s = self.random.u64(..4);
        self.now_s.fetch_add(down_s, Relaxed);
        self.servers[node].clients = self.boot();
        self.servers[node].clients.restore(saved, down_s * 1_000);
    }

    /// An operator ends a faulty client. An agent or `follow` starts again in the same place.
    fn kill_faulty_client(&mut self) {
        let faulty = (0..self.clients.len()).filter(|number| self.clients[*number].fault.is_some());
        let Some(number) = self.random.choice(Vec::from_iter(faulty)) else { return };
        let Client { kind, agent, fault, .. } = self.clients[number];
        match kind {
            Kind::Agent(own) => {
                // The count cannot know the applications that do not return to a restarted agent.
                self.clients.iter_mut().filter(|it| it.agent == Some(own)).for_each(|it| it.fault = None);
                self.connections.retain(|it| it.server != own);
                self.servers[own].clients = self.boot();
            }
            Kind::Reporter => {}
            _ if self.connection_of(number).is_some() => self.clients[number].has_ended = true,
            _ => return,
        }
        // An agent is on the same host, so it sees each connection close.
        let closes =
            |it: &mut Connection| it.client == number && (it.dead_since_s.is_none() || agent.is_some());
        let closed = Vec::from_iter(self.connections.extract_if(.., closes));
        if self.bug == Some(Bug::EndedStillRejects) && fault == Some(Fault::Rejects) {
            self.kept.extend(closed);
        }
        let client = &mut self.clients[number];
        client.fault = None;
        client.id = self.random.u64(1..);
        if self.bug == Some(Bug::RestartChangesName) {
            client.name = client.id;
        }
    }

    /// A node sends a client away because its key has ended. The client takes the valid key at once or later.
    fn end_key(&mut self) {
        let key = self.random.choice([EXPIRED_KEY, EXPIRED_KEY, REVOKED_KEY]).unwrap();
        self.start(Kind::Reporter, None);
        let client = self.clients.last_mut().unwrap();
        let node = &self.servers[self.random.usize(..NODES)];
        let counted = Counted { at: &self.at, id: key, is_canary: false };
        let id = ClientId { id: client.id, name: client.name, ..ClientId::default() };
        Tracked::Stream(node.clients.open(counted, None, id, node.serves)).send_away();
        if key == REVOKED_KEY {
            client.has_ended = true;
        } else {
            client.fault = Some(Fault::Away);
            client.fault_until_s = self.now_s.load(Relaxed) + self.random.choice([1, 20]).unwrap();
        }
    }

    /// Lets one thing happen to a healthy client.
    fn disturb(&mut self) {
        let now_s = self.now_s.load(Relaxed);
        let number = self.random.usize(..self.clients.len());
        let Client { kind, fault: None, has_ended: false, .. } = self.clients[number] else { return };
        let absence = self.random.choice([Fault::Away, Fault::Refused]).unwrap();
        let fault = match (self.random.u8(..6), self.connection_of(number)) {
            (_, None) => absence,
            (0, _) => Fault::Hangs,
            (1, _) if matches!(kind, Kind::Reporter | Kind::Released) => Fault::Rejects,
            (2, Some(index)) if kind != Kind::BehindNat => {
                self.connections[index].dead_since_s = Some(now_s);
                absence
            }
            (3, Some(index)) if !matches!(kind, Kind::Agent(_)) => {
                self.connections.remove(index);
                // An agent sees its dead connections close too.
                self.connections.retain(|it| it.client != number || it.server < NODES);
                self.clients[number].has_ended = true;
                return self.start_any(None);
            }
            (_, Some(index)) => {
                let connection = self.connections.remove(index);
                if self.bug != Some(Bug::SentAwayHasLeft) {
                    connection.tracked.send_away();
                }
                absence
            }
        };
        self.clients[number].fault = Some(fault);
        self.clients[number].fault_until_s = now_s + self.random.choice([1, 2, 5, 20, 100]).unwrap();
    }

    fn pass(&mut self, seconds: u64) {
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
            }
            for number in 0..self.clients.len() {
                let client = &mut self.clients[number];
                client.fault = client.fault.filter(|_| now_s < client.fault_until_s);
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
        let client = &mut self.clients[number];
        let server = client.agent.unwrap_or_else(|| self.random.usize(..NODES));
        let Server { clients, serves: version } = &self.servers[server];
        let counted = Counted { at: &self.at, id: KEY, is_canary: false };
        let Client { id, name, .. } = *client;
        let address = IpAddr::from(Ipv4Addr::from_bits(if client.kind == Kind::BehindNat {
            0
        } else {
            number as u32 + 1
        }));
        if client.fault == Some(Fault::Refused) {
            return clients.refused(counted, address, Refused::Request);
        }
        clients.admitted(KEY, address, *version);
        let open = |id| Tracked::Stream(clients.open(counted, Some(address), id, *version));
        let named = ClientId { name, ..ClientId::default() };
        let tracked = match client.kind {
            Kind::Poller => {
                let holds = Holds::of(client.holds > 0, client.holds < *version);
                let poll = Poll {
                    session: name,
                    has_session_id: true,
                    holds,
                    address: Some(address),
                    version: counted_version(*version, client.holds, self.bug),
                };
                client.holds = client.holds.max(*version);
                return clients.poll(KEY, || Some(counted), poll, || delivery(poll.version));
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
        let id = client.id;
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
                server.report(KEY, id, Report::Applied(version));
            }
        }
        if connection.dead_since_s.is_some() || client.fault == Some(Fault::Hangs) {
            return;
        }
        if client.fault == Some(Fault::Rejects) && client.holds < version {
            server.report(KEY, id, Report::Rejected { version, reason: "no", old_too: false });
            return;
        }
        client.holds = client.holds.max(version);
        if let (Kind::Agent(own), Tracked::Agent(agent)) = (client.kind, &mut connection.tracked) {
            self.servers[own].serves = client.holds;
            let local = &self.servers[own].clients;
            let report = local.local_with(&self.at, client.holds, local.uptime_ms(), own as u64);
            let counted = Counted { at: &self.at, id: KEY, is_canary: false };
            let head = if self.bug == Some(Bug::AgentAheadHas) { Version::MAX } else { version };
            agent.take_report(&report, counted, head, &delivery, &|| Some(Box::new(|| false)));
            connection.has_reported = true;
        } else if reports {
            connection.has_reported = server.report(KEY, id, Report::Recovered(client.holds));
        }
    }

    /// The count, and whether a wait for all clients would end.
    fn count(&mut self) -> (ClientCount, bool) {
        let mut survey = Survey::default();
        for (id, node) in self.servers[..NODES].iter().enumerate() {
            let question =
                UptakeQuestion { environment: self.at.to_string(), version: self.version, trial: None };
            let mut counts = node.clients.roster(&self.at, self.version);
            if self.bug == Some(Bug::NoSightings) {
                counts.roster.iter_mut().flat_map(|it| &mut it.keys).for_each(|it| it.sightings.clear());
            }
            let versions = vec![VersionUptake { question: Some(question), serves: node.serves, ..counts }];
            // The question does not reach all nodes at once.
            let answer =
                NodeUptake { boot: 1, versions, age_ms: self.random.u64(..300), ..NodeUptake::default() };
            let mut node = Node::new(id as u64, "a".parse().unwrap(), answer);
            node.edge = (id == EDGE && self.bug != Some(Bug::EdgeAheadHas)).then(|| "::1".to_owned());
            if self.cut_off.is_some_and(|it| it.node == id && !it.answers) {
                node.silent_ms =
                    Some(if self.bug == Some(Bug::SilentNodeHasNoClients) { MISSING_MS } else { 0 });
                node.versions.clear();
            }
            survey.nodes.push(node);
        }
        survey.call_rolls(|_, key| match (key, self.bug) {
            (KEY, _) | (EXPIRED_KEY, Some(Bug::ExpiredIsValid)) => KeyState::Valid,
            (REVOKED_KEY, _) | (_, Some(Bug::ExpiredIsRevoked)) => KeyState::Revoked,
            _ => KeyState::Expired,
        });
        let progress = survey.progress(&self.at, self.version, None);
        let additions = survey.additions(&self.at, self.version);
        let is_complete = progress.in_all_regions
            && progress.updated_clients >= progress.clients
            && !additions.has_silent_node;
        (ClientCount::new(&progress, Some(&additions)), is_complete)
    }

    /// Returns whether a wait for all clients would end.
    fn judge(&mut self) -> Result<bool, Breach> {
        let (count, is_complete) = self.count();
        let says_all_have = count.is_certain() && count.reported_clients == Some(count.clients);
        let is_overlooked = |client: &&Client| match client.kind {
            _ if client.has_ended || client.holds == self.version => false,
            Kind::Poller => count.is_certain(),
            // Its applications count instead.
            Kind::Agent(own) if self.clients.iter().any(|it| it.agent == Some(own)) => false,
            _ => says_all_have || client.excused != self.version,
        };
        match self.clients.iter().find(is_overlooked).filter(|_| is_complete) {
            Some(client) => Err(self.breach(Breach::FalseAll, &count, Some(client))),
            None => Ok(is_complete),
        }
    }

    /// Whether `status` names a rejection. A node cannot know better while it holds a dead connection.
    fn has_rejections(&self) -> bool {
        self.connections.iter().all(|it| it.dead_since_s.is_none())
            && self.servers[..NODES]
                .iter()
                .any(|node| !node.clients.rejections(|_| Some(self.version)).is_empty())
    }

    fn breach(&self, breach: Breach, count: &ClientCount, client: Option<&Client>) -> Breach {
        println!(
            "at {:?} s: {:?}; {client:?}",
            self.now_s,
            count.sentence(&format!("version {}", self.version))
        );
        breach
    }
}

/// What the handler of a stream or a poll tells the counters.
fn counted_version(served: Version, held: Version, bug: Option<Bug>) -> Version {
    if held > served && bug != Some(Bug::ClientAheadHas) { UNKNOWN_VERSION } else { served }
}

fn delivery(version: Version) -> Delivery {
    Delivery { version, ..Delivery::default() }
}

/// Returns the number of counts that said "all".
fn run(seed: u64, bug: Option<Bug>) -> Result<usize, Breach> {
    let mut world = World::new(seed, bug);
    let (count, _) = world.count();
    if !count.is_certain() {
        return Err(world.breach(Breach::NeedlessDoubt, &count, None));
    }
    let mut complete = 0;
    for _ in 0..3 {
        let rarity = world.random.u32(4..40);
        for _ in 0..world.random.u32(20..120) {
            if world.random.u32(..rarity) == 0 {
                world.disturb();
            }
            match world.random.u32(..100) {
                0 => world.restart_node(),
                1..4 => world.kill_faulty_client(),
                4 => world.visit_other_history(),
                5 => {
                    world.cut_off =
                        Some(CutOff { node: world.random.usize(..NODES), answers: world.random.bool() })
                }
                6..14 => world.catch_up(),
                99 => world.end_key(),
                _ => {}
            }
            if world.random.u32(..12) == 0 {
                world.publish();
            }
            world.pass(1);
            complete += usize::from(world.judge()?);
        }
        world.kill_faulty_client();
        world.clients.iter_mut().for_each(|client| client.fault = None);
        world.catch_up();
        // A new version would hide what the nodes still hold against this one.
        if world.random.bool() {
            world.publish();
        }
        world.pass(CALM_S);
        if !world.judge()? || world.has_rejections() {
            let (count, _) = world.count();
            return Err(world.breach(Breach::NeedlessDoubt, &count, None));
        }
    }
    Ok(complete)
}

#[test]
fn count_says_all_only_if_no_client_lacks_the_version_and_soon_after_that() {
    let number = |name: &str, default: u64| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first = number(FIRST_SEED, 0);
    let mut complete = 0;
    let mut breaches = Vec::new();
    for seed in first..first + number(SEEDS, 30) {
        match run(seed, None) {
            Ok(counts) => complete += counts,
            Err(breach) => breaches.push((seed, breach)),
        }
    }
    println!("{complete} counts said all");
    assert_eq!(breaches, []);
}

#[test]
fn planted_bugs_of_the_count_are_noticed() {
    for (bug, breach) in [
        (Bug::SentAwayHasLeft, Breach::FalseAll),
        (Bug::SilentHasLeft, Breach::FalseAll),
        (Bug::SentIsApplied, Breach::FalseAll),
        (Bug::NoSightings, Breach::NeedlessDoubt),
        (Bug::RestartLosesRoster, Breach::FalseAll),
        (Bug::FirstStartMissesRoster, Breach::NeedlessDoubt),
        (Bug::RestartChangesName, Breach::NeedlessDoubt),
        (Bug::EndedStillRejects, Breach::NeedlessDoubt),
        (Bug::ClientAheadHas, Breach::FalseAll),
        (Bug::AgentAheadHas, Breach::FalseAll),
        (Bug::EdgeAheadHas, Breach::FalseAll),
        (Bug::SilentNodeHasNoClients, Breach::FalseAll),
        (Bug::ExpiredIsRevoked, Breach::FalseAll),
        (Bug::ExpiredIsValid, Breach::NeedlessDoubt),
    ] {
        let expected = Err(breach);
        assert!((0..300).any(|seed| run(seed, Some(bug)) == expected && run(seed, None).is_ok()), "{bug:?}");
    }
}
