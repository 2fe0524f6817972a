//! Checks that a sound majority takes changes while faults on all other nodes and links last (invariant I24).

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use anyhow::ensure;
use meridian_chaos::random::Random;
use meridian_client::Client;
use meridian_client::proto::admin::{CreateEnvironmentRequest, SetPlacementRequest};
use meridian_client::proto::admin_v2::WriteRequest;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::documents::Format;
use meridian_replication::simulation::{self, DiskFault, Role};
use tokio::time::sleep;

use super::Cluster;
use crate::applications::{PROJECT, Workload, exists};
use crate::faults::Fault;
use crate::filters::Filter;
use crate::{machine, nodes};

/// The law's bound. The bytes of a change take no time on a sound link of the simulation.
const MAX_WAIT: Duration = Duration::from_secs(15);

/// Includes two attempts of the placement to give the lead back.
const FAULT_TIME: Duration = Duration::from_secs(26);

const ENVIRONMENT: &str = "liveness";

/// A document needs several packets, also when it is compressed.
const RANDOM_BYTES: usize = 4_000;

/// What the operator has got so far.
#[derive(Default)]
struct Answers {
    acknowledged: u64,
    last_error: String,
}

/// Returns the longest wait for a change.
pub(super) fn check(cluster: &mut Cluster<'_>, workload: &Workload) -> anyhow::Result<Duration> {
    let plan = cluster.plan.clone();
    let mut random = Random(plan.seed.rotate_left(16));
    let mut sound: Vec<_> = (0..plan.nodes()).collect();
    let leader = sound.iter().position(|node| simulation::role(nodes::id(*node)) == Role::Leader);
    // Most runs hit the leader, because the faults of followers seldom matter.
    let first = match leader {
        Some(leader) if !random.one_in(8) => leader,
        _ => random.below(sound.len()),
    };
    let mut faulty = vec![sound.remove(first)];
    while sound.len() > plan.nodes() / 2 + 1 {
        faulty.push(sound.remove(random.below(sound.len())));
    }

    // The operator knows only the sound nodes, and may lack a route to the others.
    let answers = Rc::new(RefCell::new(Answers::default()));
    let host = plan.hosts() + 1;
    let preferred_region = random.one_in(2).then(|| plan.region_of(first));
    machine::make_host(host, cluster.now());
    cluster.sim.client(
        nodes::address(host),
        operate(workload.clone(), sound.clone(), preferred_region, answers.clone()),
    );
    let began = cluster.now();
    while answers.borrow().acknowledged == 0 {
        ensure!(
            cluster.now() < began + MAX_WAIT,
            "a sound cluster takes no change: {}",
            answers.borrow().last_error
        );
        cluster.step()?;
    }
    let mut faults = Vec::new();
    for node in faulty {
        let peers = (0..plan.nodes()).filter(|other| *other != node).chain([host]);
        faults.extend(draw_faults(&mut random, node, peers.collect()));
    }
    faults.iter().try_for_each(|fault| cluster.inject(fault))?;

    let began = cluster.now();
    let mut longest = Duration::ZERO;
    let mut waiting_since = began;
    let mut settled_term = None;
    while cluster.now() < began + FAULT_TIME {
        let acknowledged = answers.borrow().acknowledged;
        cluster.step()?;
        if answers.borrow().acknowledged > acknowledged {
            waiting_since = cluster.now();
        }
        longest = longest.max(cluster.now() - waiting_since);
        ensure!(
            longest <= MAX_WAIT,
            "the sound majority takes no change for {MAX_WAIT:?} under {faults:?}: {}; {}",
            answers.borrow().last_error,
            cluster.summary()
        );
        if cluster.now() > began + MAX_WAIT {
            settled_term.get_or_insert_with(|| newest_term(&sound));
        }
    }
    ensure!(
        settled_term == Some(newest_term(&sound)) || faults.iter().any(is_gradual),
        "the lead still moves {MAX_WAIT:?} after {faults:?}; {}",
        cluster.summary()
    );
    Ok(longest)
}

/// A node under such a fault may lead well enough at times, so the lead may return to it.
fn is_gradual(fault: &Fault) -> bool {
    matches!(
        fault,
        Fault::Slow { .. }
            | Fault::Filter { filter: Filter::Thin { .. }, .. }
            | Fault::Disks { fault: DiskFault::Slow, .. }
    )
}

fn newest_term(among: &[usize]) -> u64 {
    let statuses = simulation::nodes().into_iter().map(|seen| seen.status);
    let statuses = statuses.filter(|status| among.iter().any(|node| nodes::id(*node) == status.node_id));
    statuses.map(|status| status.term).max().unwrap_or(0)
}

/// A fault of the node itself, one kind of fault on all its links, or a draw for each link.
fn draw_faults(random: &mut Random, node: usize, peers: Vec<usize>) -> Vec<Fault> {
    match random.below(12) {
        0 => vec![Fault::Crash { node, down_ms: u32::MAX.into() }],
        1 => {
            let fault = [DiskFault::Full, DiskFault::Failing, DiskFault::Slow][random.below(3)];
            vec![Fault::Disks { nodes: node..node + 1, fault }]
        }
        2..=7 => {
            let seed = random.next_u64();
            peers.into_iter().flat_map(|peer| draw_link_faults(&mut Random(seed), node, peer)).collect()
        }
        _ => {
            let mut hit = Vec::new();
            for peer in peers {
                if !random.one_in(4) {
                    hit.push(peer);
                }
            }
            hit.into_iter().flat_map(|peer| draw_link_faults(random, node, peer)).collect()
        }
    }
}

fn draw_link_faults(random: &mut Random, node: usize, peer: usize) -> Vec<Fault> {
    let inward = |filter| Fault::Filter { from: peer, to: node, filter };
    let outward = |filter| Fault::Filter { from: node, to: peer, filter };
    match random.below(10) {
        0 => vec![inward(Filter::LargePacketsLost), outward(Filter::LargePacketsLost)],
        1 => vec![inward(Filter::LargePacketsLost)],
        2 => vec![outward(Filter::LargePacketsLost)],
        3..=4 => vec![inward(Filter::InboundDropped)],
        5 => vec![outward(Filter::InboundDropped)],
        6 => {
            let thin = Filter::Thin { bytes_per_second: 2_000 << random.below(5) };
            vec![inward(thin), outward(thin)]
        }
        7 => vec![Fault::OneWay { from: node, to: peer }],
        8 => vec![Fault::OneWay { from: peer, to: node }],
        _ => vec![Fault::Slow { one: node, other: peer, latency_ms: random.within(30..400) }],
    }
}

/// Publishes one change after the other, each by a new client, as the command does.
async fn operate(
    workload: Workload,
    sound: Vec<usize>,
    preferred_region: Option<&'static str>,
    answers: Rc<RefCell<Answers>>,
) -> turmoil::Result {
    let mut random = Random(workload.plan.seed);
    while let Err(error) = prepare(&workload.operator(&sound, MAX_WAIT), preferred_region).await {
        answers.borrow_mut().last_error = error.to_string();
        sleep(Duration::from_millis(50)).await;
    }
    loop {
        let noise: Vec<_> = (0..RANDOM_BYTES).map(|_| random.next_u64() as u8).collect();
        let document = format!("{{\"noise\":\"{}\"}}", hex::encode(noise));
        let message = WriteRequest::new(PROJECT, ENVIRONMENT, What::document(Format::Json, document));
        match workload.operator(&sound, MAX_WAIT).write(message).await {
            Ok(_) => answers.borrow_mut().acknowledged += 1,
            Err(error) => answers.borrow_mut().last_error = error.to_string(),
        }
        sleep(Duration::from_millis(500)).await;
    }
}

async fn prepare(client: &Client, preferred_region: Option<&str>) -> Result<(), meridian_client::Error> {
    let regions = preferred_region.into_iter().map(str::to_owned).collect();
    client.set_placement(SetPlacementRequest { regions, ..Default::default() }).await?;
    let message = CreateEnvironmentRequest {
        project: PROJECT.to_owned(),
        environment: ENVIRONMENT.to_owned(),
        ..Default::default()
    };
    match client.create_environment(message).await {
        Err(error) if !exists(&error) => Err(error),
        _ => Ok(()),
    }
}
