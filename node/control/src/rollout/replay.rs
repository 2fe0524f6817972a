//! Replays simulated fleets against the real counters and the real judge, on a clock that the test moves.
//!
//! The stage and the other region have two nodes each. Times are seconds, and the version arrives at 0. The leader
//! asks less often than once a second, to keep the test short.

#![allow(clippy::unwrap_used, clippy::print_stdout)]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use meridian_model::rollout::{Rollout, Step};
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Version};
use meridian_proto::relay::{NodeUptake, VersionUptake};
use meridian_serve::adoption::{
    self, Baselines, ClientId, Clients, Counted, Delivery, Exposed, Holds, Poll, Report, TrackedStream,
};

use super::judge::tests::{record_loss, rollout};
use super::judge::{Decision, Evidence, Seen};
use super::survey::{Node, Survey, question};

mod fleets;
mod held_out;
mod pollers;
mod traffic;

use fleets::{End, Fleet};
use pollers::{Memory, Poller, Route, Session};
use traffic::{Connection, Event, NEIGHBOUR_KEY, Reaction, Traffic};

const OLD: Delivery = Delivery { version: 41, rollout: None, from: 0 };
const NEW: Delivery = Delivery { version: 42, rollout: Some(42), from: 41 };

/// The nodes start this long before the version.
const UPTIME_S: f64 = 12_000.0;

struct World {
    now_ms: Arc<AtomicU64>,
    shop: EnvironmentRef,
    blog: EnvironmentRef,
    /// Each with the number of its run. Nodes 0 and 1 are in the stage.
    nodes: Vec<(Arc<Clients>, u64)>,
    streams: BTreeMap<usize, TrackedStream>,
    poller: Poller,
    /// The version in the memory of each process, and on the disk of each host.
    memories: BTreeMap<usize, Version>,
    disks: BTreeMap<u64, Version>,
    /// By host.
    agents: BTreeMap<u64, Arc<Clients>>,
    has_arrived: bool,
    rollout: Rollout,
    kept: Baselines,
    seen: Seen,
}

impl World {
    fn new(fleet: &Fleet) -> Self {
        let mut world = Self {
            now_ms: Arc::default(),
            shop: adoption::parse("shop/live").unwrap(),
            blog: adoption::parse("blog/live").unwrap(),
            nodes: Vec::new(),
            streams: BTreeMap::new(),
            poller: fleet.poller,
            memories: BTreeMap::new(),
            disks: BTreeMap::new(),
            agents: BTreeMap::new(),
            has_arrived: false,
            rollout: rollout(fleet.bake as u64),
            kept: Baselines::default(),
            seen: Seen::default(),
        };
        world.nodes = (0..4).map(|_| (world.start_node(), 1)).collect();
        world
    }

    fn start_node(&self) -> Arc<Clients> {
        let (now_ms, started_ms) = (self.now_ms.clone(), self.now_ms.load(Relaxed));
        Arc::new(Clients::new(move || now_ms.load(Relaxed) - started_ms))
    }

    fn set_time(&self, at: f64) {
        self.now_ms.store(((UPTIME_S + at) * 1_000.0) as u64, Relaxed);
    }

    fn counted(&self, key: u64) -> Counted<'_> {
        Counted { at: if key == NEIGHBOUR_KEY { &self.blog } else { &self.shop }, id: key, is_canary: false }
    }

    fn delivery(&self, connection: &Connection) -> Delivery {
        if self.has_arrived && connection.node < 2 && connection.key != NEIGHBOUR_KEY { NEW } else { OLD }
    }

    /// Sends what the node serves, and lets the client answer.
    fn push(&self, connection: &Connection, stream: &TrackedStream) {
        let delivery = self.delivery(connection);
        stream.sent(delivery, true);
        let version = delivery.version;
        let report = match (connection.reaction, delivery.rollout) {
            (Reaction::Sick, _) => Report::Rejected { version, reason: "no program", old_too: true },
            (Reaction::Rejects, Some(_)) => Report::Rejected { version, reason: "no", old_too: false },
            (Reaction::Silent, Some(_)) => return,
            (Reaction::Accepts, _) | (_, None) => Report::Applied(version),
        };
        self.nodes[connection.node].0.report(connection.key, connection.id, report);
    }

    fn poll(&mut self, number: usize, connection: &Connection) {
        let Poller { session, memory, route, .. } = self.poller;
        let host = connection.host;
        let delivery = self.delivery(connection);
        let version = delivery.version;
        let in_memory = self.memories.insert(number, version);
        self.disks.extend(in_memory.map(|version| (host, version)));
        let held = match memory {
            Memory::None => None,
            Memory::Process => in_memory,
            Memory::Disk => self.disks.get(&host).copied(),
        };
        let mut poll = Poll {
            is_cross_region: false,
            session: match session {
                Session::OfProcess => number as u64,
                Session::OfRequest => self.now_ms.load(Relaxed) << 20 | number as u64,
                Session::None if route == Route::Direct => host,
                Session::None => 0,
            },
            has_session_id: session != Session::None,
            holds: Holds::of(held.is_some(), held != Some(version)),
            address: None,
            version,
        };
        if route == Route::Agent {
            let agent = self.agents.get(&host).cloned().unwrap_or_else(|| self.start_node());
            let counted = self.counted(connection.key);
            agent.sweep(|_| None);
            agent.poll(counted.at, counted.id, || Some(counted), poll, || delivery);
            let report = agent.local(agent.uptime_ms().saturating_sub(1), host << 48);
            self.agents.insert(host, agent);
            let Some(local) = report.polls.last() else { return };
            poll = Poll::of_agent(local, None);
        }
        let counted = self.counted(connection.key);
        self.nodes[connection.node].0.poll(counted.at, counted.id, || Some(counted), poll, || delivery);
    }

    fn apply(&mut self, event: Event, connections: &[Connection]) {
        match event {
            Event::Open(number) => {
                let connection = &connections[number];
                let id = ClientId {
                    id: connection.id,
                    is_reconnect: connection.is_reconnect,
                    ..ClientId::default()
                };
                let stream = self.nodes[connection.node].0.open(self.counted(connection.key), None, id);
                self.push(connection, &stream);
                self.streams.insert(number, stream);
            }
            Event::Close { number, is_cut } => {
                self.streams.remove(&number).unwrap().is_ended_by_node = is_cut
            }
            Event::Poll(number) => self.poll(number, &connections[number]),
            Event::Sweep => self.nodes.iter().for_each(|(node, _)| node.sweep(|_| None)),
            Event::Arrive => {
                self.has_arrived = true;
                for (number, stream) in &self.streams {
                    if self.delivery(&connections[*number]).rollout.is_some() {
                        self.push(&connections[*number], stream);
                    }
                }
            }
            Event::RestartLeader => {
                self.nodes[0] = (self.start_node(), 2);
                self.seen = Seen::default();
            }
        }
    }

    /// One round of the leader.
    fn judge(&mut self, at_s: f64) -> Option<End> {
        let (at, rollout, ticks) = (&self.shop, &self.rollout, at_s as u64);
        let asked = question(&Directory::default(), at, rollout);
        let mut survey = Survey { kept: std::mem::take(&mut self.kept), ..Survey::default() };
        for (id, (clients, boot)) in (0..).zip(&self.nodes) {
            let (region, exposed, serves) =
                if id < 2 { ("canary", Exposed::All, 42) } else { ("rest", Exposed::None, 41) };
            let neighbours = clients.neighbours(|other| other == at);
            let analysis = Some(clients.canary_analysis(
                at,
                42,
                asked.trial.as_ref().unwrap(),
                exposed,
                neighbours,
                |other| other == at,
            ));
            let versions = vec![VersionUptake {
                question: Some(asked.clone()),
                serves,
                trial: analysis,
                ..Default::default()
            }];
            let answer =
                NodeUptake { boot: *boot, uptime_ms: clients.uptime_ms(), versions, ..Default::default() };
            survey.nodes.push(Node::new(id, region.parse().unwrap(), answer));
        }
        survey.keep(at, rollout, ticks);
        let evidence = Evidence { at, rollout, ticks, survey: &survey, levels: &[] };
        let decision = evidence.judge(&mut self.seen, self.now_ms.load(Relaxed));
        self.kept = survey.kept;
        match decision {
            Decision::Propose(Step::Revert(_), _) => Some(End::Reverted),
            Decision::Propose(Step::Lost(loss), _) => {
                record_loss(&mut self.rollout, loss);
                None
            }
            Decision::Propose(_, result) if result.starts_with("good") => Some(End::Good),
            Decision::Propose(_, result) if result.starts_with("tested nothing") => Some(End::Untested),
            Decision::Propose(step, reason) => panic!("{step:?}: {reason}"),
            Decision::Hold(_) | Decision::Wait => None,
        }
    }
}

/// How the stage ends, and when.
fn run(fleet: &Fleet, seed: u64) -> (End, f64) {
    let Traffic { connections, events } = Traffic::new(fleet, seed);
    let mut events = events.into_iter().peekable();
    let mut world = World::new(fleet);
    let mut round = 0.5;
    while round < fleet.until {
        while let Some((at, event)) = events.next_if(|(at, _)| *at <= round) {
            world.set_time(at);
            world.apply(event, &connections);
        }
        world.set_time(round);
        if let Some(end) = world.judge(round) {
            return (end, round);
        }
        round += if round < 30.0 {
            2.0
        } else if round < 900.0 {
            10.0
        } else {
            20.0
        };
    }
    (End::Held, fleet.until)
}

/// Prints a table, and returns the ends of each fleet's runs.
fn replay(fleets: &[Fleet], seeds: u64) -> Vec<Vec<End>> {
    let next = AtomicUsize::new(0);
    let work = || {
        let numbers =
            std::iter::repeat_with(|| next.fetch_add(1, Relaxed)).take_while(|it| *it < fleets.len());
        let runs =
            |number: usize| (0..seeds).map(|seed| run(&fleets[number], seed << 8 | number as u64)).collect();
        numbers.map(|number| (number, runs(number))).collect::<Vec<(_, Vec<_>)>>()
    };
    let done: BTreeMap<_, _> = std::thread::scope(|scope| {
        let threads = std::thread::available_parallelism().map_or(1, usize::from);
        let threads: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    println!("{:48}    good untested     held reverted median s", "fleet");
    let row = |(fleet, mut runs): (&Fleet, Vec<(End, f64)>)| {
        runs.sort_by(|one, other| one.1.total_cmp(&other.1));
        let [good, untested, held, reverted] = [End::Good, End::Untested, End::Held, End::Reverted]
            .map(|end| runs.iter().filter(|run| run.0 == end).count());
        println!("{:47}{good:9}{untested:9}{held:9}{reverted:9}{:9.0}", fleet.name, runs[runs.len() / 2].1);
        runs.into_iter().map(|(end, _)| end).collect()
    };
    fleets.iter().zip(done.into_values()).map(row).collect()
}

fn check(fleets: &[Fleet], seeds: u64) {
    let (mut healthy, mut bad) = (Vec::new(), Vec::new());
    for (fleet, ends) in fleets.iter().zip(replay(fleets, seeds)) {
        let unexpected = ends.iter().filter(|end| !fleet.expected.contains(end)).count() as u64;
        assert!(
            unexpected <= seeds.div_ceil(20),
            "{}: {unexpected} of {seeds} runs end otherwise",
            fleet.name
        );
        let is_unseen = fleet.expected.contains(&End::Untested);
        assert!(fleet.hit == 0 || is_unseen || !ends.iter().any(End::passes), "{} passes", fleet.name);
        if fleet.hit == 0 { &mut healthy } else { &mut bad }.extend(ends);
    }
    let passing = |ends: &[End]| ends.iter().filter(|end| end.passes()).count();
    let reverted = healthy.iter().filter(|end| **end == End::Reverted).count();
    println!("bad: {} of {} runs pass untested", passing(&bad), bad.len());
    println!("healthy: {} of {} runs pass, {reverted} are reverted", passing(&healthy), healthy.len());
    assert!(!bad.contains(&End::Good));
    assert!(passing(&healthy) * 100 >= healthy.len() * 99 && reverted * 500 <= healthy.len());
}

#[test]
fn bad_fleets_never_pass_and_healthy_ones_do() {
    check(&fleets::all(), 10);
}

#[test]
fn bad_pollers_are_never_good_and_healthy_ones_pass() {
    check(&pollers::fleets(), 2);
}

#[test]
#[ignore = "takes minutes: `just guards-replay`"]
fn bad_fleets_never_pass_and_healthy_ones_do_with_200_seeds() {
    check(&fleets::all(), 200);
}

#[test]
#[ignore = "takes minutes: `just guards-replay`"]
fn bad_pollers_are_never_good_and_healthy_ones_pass_with_50_seeds() {
    check(&pollers::fleets(), 50);
}

#[test]
#[ignore = "takes a minute: `just guards-replay`"]
fn held_out_fleets_end_as_expected() {
    check(&held_out::fleets(), 200);
}

/// The manual lists these as what the guards cannot tell apart.
#[test]
#[ignore = "takes a minute: `just guards-replay`"]
fn look_alikes_end_as_the_manual_says() {
    let fleets = fleets::look_alikes();
    for (fleet, ends) in fleets.iter().zip(replay(&fleets, 200)) {
        assert!(ends.iter().filter(|end| fleet.expected.contains(end)).count() >= 180, "{}", fleet.name);
    }
}
