//! Turns a fleet into processes, and those into what the nodes see.

use std::ops::Range;

use fastrand::Rng;

use super::fleets::{Fleet, Harm, Restart, healthy};
use super::pollers::Route;

pub(super) const NEIGHBOUR_KEY: u64 = u64::MAX;

/// What nodes remember.
const HISTORY: f64 = 3_600.0;

const NEVER: f64 = f64::INFINITY;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reaction {
    Accepts,
    Rejects,
    Silent,
    /// It rejects every version.
    Sick,
}

/// A stream, or a session that polls.
pub(super) struct Connection {
    pub(super) node: usize,
    /// Unique among all regions.
    pub(super) host: u64,
    pub(super) key: u64,
    pub(super) id: u64,
    pub(super) is_reconnect: bool,
    pub(super) reaction: Reaction,
}

#[derive(Clone, Copy)]
pub(super) enum Event {
    Open(usize),
    Close { number: usize, is_cut: bool },
    Poll(usize),
    Sweep,
    Arrive,
    RestartLeader,
}

#[derive(Default)]
pub(super) struct Traffic {
    pub(super) connections: Vec<Connection>,
    /// In the order of their times.
    pub(super) events: Vec<(f64, Event)>,
}

struct Process {
    host: usize,
    life: Range<f64>,
    reaction: Reaction,
}

/// Where a service runs.
#[derive(Clone, Copy)]
struct Site {
    first_node: usize,
    key: u64,
    /// When the first node ends its streams for good.
    cut: f64,
    uptime: f64,
}

impl Traffic {
    pub(super) fn new(fleet: &Fleet, seed: u64) -> Self {
        let rng = &mut Rng::with_seed(seed);
        let mut traffic = Self::default();
        let cut = fleet.cut.clone().map_or(NEVER, |span| within(rng, span));
        let here = Site { first_node: 0, key: 0, cut, uptime: fleet.uptime };
        let plan = rng.fork();
        traffic.connect(fleet, processes(fleet, &mut plan.clone()), here, rng);

        let like = |size| Fleet { until: fleet.until, ..healthy("", size) };
        let (old, mut old_plan) = if fleet.is_everywhere {
            (Fleet { hit: 0, flaps: None, ..fleet.clone() }, plan)
        } else {
            let Fleet { poll_interval, poller, life, is_autoscaled, .. } = *fleet;
            (
                Fleet {
                    poll_interval,
                    poller,
                    life,
                    is_autoscaled,
                    ..like(if fleet.is_last_stage { 0 } else { fleet.size.min(10) })
                },
                rng.fork(),
            )
        };
        traffic.connect(
            &old,
            processes(&old, &mut old_plan),
            Site { first_node: 2, cut: NEVER, ..here },
            rng,
        );

        for key in 1..=fleet.other_keys {
            let other = match rng.u32(..100) {
                0..53 => like(1),
                53..98 => like(3),
                98.. => Fleet { is_autoscaled: true, deployments: vec![-HISTORY..HISTORY], ..like(5) },
            };
            traffic.connect(&other, processes(&other, rng), Site { key, ..here }, rng);
        }
        if fleet.flaps.is_some() || fleet.cut.is_some() || fleet.harm == Harm::CrashOnce {
            let beside = Fleet { flaps: fleet.flaps.clone(), ..like(fleet.neighbours) };
            traffic.connect(&beside, processes(&beside, rng), Site { key: NEIGHBOUR_KEY, ..here }, rng);
        }
        if fleet.poll_interval.is_some() {
            traffic.events.extend((1..120).map(|number| (f64::from(number) * -30.0, Event::Sweep)));
        }
        traffic.events.push((0.0, Event::Arrive));
        if fleet.restarts_leader {
            traffic.events.push((cut, Event::RestartLeader));
        }
        traffic.events.sort_by(|one, other| one.0.total_cmp(&other.0));
        traffic
    }

    fn connect(&mut self, fleet: &Fleet, processes: Vec<Process>, site: Site, rng: &mut Rng) {
        let reports = fleet.has_ids || matches!(fleet.harm, Harm::Rejects | Harm::NeverConfirms);
        for Process { host, life, reaction } in processes.into_iter().filter(|it| it.life.end > -HISTORY) {
            let id = if reports { rng.u64(1..) } else { 0 };
            let end = life.end.min(fleet.until);
            let mut at = life.start.max(-site.uptime);
            let is_behind_agent = fleet.poll_interval.is_some() && fleet.poller.route == Route::Agent;
            while at < end {
                let number = self.connections.len();
                let is_second = at >= site.cut || if is_behind_agent { host % 2 == 1 } else { rng.bool() };
                let node = site.first_node + usize::from(is_second);
                let host = (4 * host + site.first_node) as u64;
                let is_reconnect = fleet.has_ids && at > life.start;
                self.connections.push(Connection { node, host, key: site.key, id, is_reconnect, reaction });
                if let Some(interval) = fleet.poll_interval {
                    // Polls long before the version change no count.
                    let skipped = ((-HISTORY - 700.0 - at) / interval).max(0.0) as u32;
                    let polls =
                        (skipped..).map(|poll| at + f64::from(poll) * interval).take_while(|at| *at < end);
                    let woken = Some(0.01).filter(|woken| fleet.poller.is_long && life.contains(woken));
                    self.events.extend(polls.chain(woken).map(|at| (at, Event::Poll(number))));
                    break;
                }
                let aged = at + within(rng, 5_400.0..7_200.0);
                let by_node = if node == site.first_node { aged.min(site.cut) } else { aged };
                let stop = life.end.min(by_node).min(next_flap(fleet, at));
                let is_cut = stop == by_node;
                self.events.extend([(at, Event::Open(number)), (stop, Event::Close { number, is_cut })]);
                at = stop + if is_cut { 0.2 } else { within(rng, 3.0..8.0) };
            }
        }
    }
}

fn within(rng: &mut Rng, span: Range<f64>) -> f64 {
    span.start + rng.f64() * (span.end - span.start)
}

fn exponential(rng: &mut Rng, mean: f64) -> f64 {
    -mean * (1.0 - rng.f64()).ln()
}

fn next_flap(fleet: &Fleet, after: f64) -> f64 {
    let Some(flaps) = &fleet.flaps else { return NEVER };
    let next = flaps.start + 20.0 * (((after - flaps.start) / 20.0).floor() + 1.0).max(0.0);
    if next < flaps.end { next } else { NEVER }
}

/// When each host is added and removed. An autoscaler removes the newest.
fn hosts(fleet: &Fleet, rng: &mut Rng) -> Vec<Range<f64>> {
    let old = |_| (-HISTORY - within(rng, 0.0..6_300.0)).max(-fleet.age)..NEVER;
    let mut hosts: Vec<_> = (0..fleet.size).map(old).collect();
    let mut changes = Vec::from_iter(fleet.scale.clone().map(|(span, factor)| (within(rng, span), factor)));
    let mut at = -HISTORY;
    while fleet.is_autoscaled && at < fleet.until {
        at += 300.0 + exponential(rng, 300.0);
        changes.push((at, within(rng, 0.8..1.2)));
    }
    let mut running: Vec<_> = (0..fleet.size).collect();
    for (at, factor) in changes {
        let size = (fleet.size as f64 * factor).round().max(1.0) as usize;
        for removed in running.split_off(size.min(running.len())) {
            hosts[removed].end = at + within(rng, 0.0..5.0);
        }
        while running.len() < size {
            running.push(hosts.len());
            hosts.push(at + within(rng, 0.0..20.0)..NEVER);
        }
    }
    hosts
}

fn processes(fleet: &Fleet, rng: &mut Rng) -> Vec<Process> {
    let deployments: Vec<_> = fleet.deployments.iter().map(|span| within(rng, span.clone())).collect();
    let mut processes = Vec::new();
    for (number, host) in hosts(fleet, rng).into_iter().enumerate() {
        let is_hit = number < fleet.hit || fleet.hit == fleet.size;
        let is_sick = (fleet.size - fleet.sick..fleet.size).contains(&number);
        let reaction = match fleet.harm {
            Harm::Rejects if is_sick => Reaction::Sick,
            Harm::Rejects if is_hit => Reaction::Rejects,
            Harm::NeverConfirms if is_hit => Reaction::Silent,
            _ => Reaction::Accepts,
        };
        let turns: Vec<_> = deployments.iter().map(|at| at + within(rng, 0.0..180.0)).collect();
        let mut start = host.start;
        let mut crashes = 0;
        while start < host.end.min(fleet.until) {
            let turn = turns.iter().copied().filter(|turn| *turn > start + 21.0).fold(NEVER, f64::min);
            let end = (start + exponential(rng, fleet.life)).min(turn).min(host.end);
            let crash = crash(fleet, start, is_hit, is_sick, rng);
            processes.push(Process { host: number, life: start..end.min(crash), reaction });
            if crash >= end {
                // A deployment starts the successor first.
                start = if end == turn { end - 20.0 } else { end + within(rng, 3.0..30.0) };
                continue;
            }
            crashes = if crash - start > 600.0 { 1 } else { crashes + 1 };
            let back_off = if crashes > 1 { (2.5 * 2_f64.powi(crashes.min(7))).min(300.0) } else { 0.0 };
            start = match fleet.restart {
                Restart::BackOff => crash + back_off + within(rng, 1.0..5.0),
                Restart::AtOnce => crash + 1.0,
                Restart::Never => NEVER,
            };
            if let Some(outage) = fleet.outage.as_ref().filter(|outage| crash < outage.end) {
                start = start.min(outage.end + within(rng, 0.0..5.0));
            }
        }
    }
    if let Some(jobs) = &fleet.jobs {
        let first = within(rng, jobs.first.clone());
        for start in (0..jobs.runs).map(|run| first + f64::from(run) * jobs.period) {
            let life = start..start + jobs.length * within(rng, 0.7..1.3);
            processes.push(Process { host: 0, life, reaction: Reaction::Accepts });
        }
    }
    processes
}

/// When a process that starts at this time crashes.
fn crash(fleet: &Fleet, start: f64, is_hit: bool, is_sick: bool, rng: &mut Rng) -> f64 {
    let interval = if fleet.poller.is_long { None } else { fleet.poll_interval };
    let got = if start >= 0.0 { start } else { interval.map_or(0.0, |it| start.rem_euclid(it)) };
    match (fleet.harm, &fleet.outage) {
        (Harm::Rejects | Harm::NeverConfirms, _) => NEVER,
        _ if is_sick => start + 2.0,
        (_, Some(outage)) if start < outage.end => start.max(outage.start) + 2.0,
        _ if !is_hit => NEVER,
        (Harm::CrashAtStart, _) if start < 0.0 => NEVER,
        (Harm::CrashOnce, _) if start >= 0.0 => NEVER,
        (Harm::RandomCrash, _) => got + exponential(rng, fleet.after),
        (Harm::Crash | Harm::CrashAtStart | Harm::CrashOnce, _) => got + fleet.after * within(rng, 1.0..1.05),
    }
}
