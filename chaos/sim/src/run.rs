//! One run: faults under load, then recovery.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fmt, panic};

use anyhow::{Context as _, anyhow};
use clap::ValueEnum as _;
use meridian_chaos::actor::Record as _;
use meridian_chaos::check;
use meridian_chaos::recording::{Breakdown, End, Event, Recording};
use meridian_replication::failpoint;
use turmoil::Sim;

pub(crate) use self::cluster::Cluster;
use crate::applications::{self, Workload};
use crate::crashes::scenes::Scene;
use crate::history::History;
use crate::plan::Plan;
use crate::trace::Trace;
use crate::{Args, crashes, disk, machine, nodes, writes};

mod cluster;
mod liveness;
mod recovery;

/// Hosts take turns in steps of this length.
const TICK: Duration = Duration::from_millis(1);

/// The deadline for recovery after the last fault.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// The TCP buffer, in segments. openraft sends bursts, and a full simulated connection breaks.
const TCP_SEGMENTS: usize = 65_536;

/// Set by the panic hook, because a panic in a tokio task ends only that task.
static PANICKED: AtomicBool = AtomicBool::new(false);

/// What decides a run.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct Run {
    /// Determines the cluster, the network, the faults and the workload
    #[arg(long)]
    pub(crate) seed: u64,

    /// Lead nodes to the crash points of this scene, instead of drawing faults
    #[arg(long)]
    pub(crate) scene: Option<Scene>,

    /// Let two operators write at random, and compare the cluster with a reference model
    #[arg(long, conflicts_with = "scene")]
    pub(crate) writes: bool,

    /// Leave faults on all but a majority, which must still take changes
    #[arg(long, conflicts_with_all = ["scene", "writes"])]
    pub(crate) liveness: bool,
}

/// The arguments that repeat the run.
impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "--seed {}", self.seed)?;
        if self.writes {
            write!(f, " --writes")?;
        }
        if self.liveness {
            write!(f, " --liveness")?;
        }
        let scene = self.scene.and_then(|scene| scene.to_possible_value());
        scene.map_or(Ok(()), |scene| write!(f, " --scene {}", scene.get_name()))
    }
}

/// Whether all checks passed.
pub(crate) fn run(args: Args) -> anyhow::Result<bool> {
    if let Some(filter) = &args.log {
        let filter = tracing_subscriber::EnvFilter::try_new(filter)?;
        tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).init();
    }
    let usual = panic::take_hook();
    panic::set_hook(Box::new(move |panicked| {
        PANICKED.store(true, Ordering::Relaxed);
        usual(panicked);
    }));
    // Created before the seed takes over, because parallel runs would otherwise collide and draw again.
    let directory = tempfile::Builder::new().prefix("meridian-sim-").tempdir()?;
    machine::begin(args.run.seed);
    disk::install();
    // A new thread has no random state from before the seed.
    let simulate = if args.run.writes { writes::simulate } else { simulate };
    let run = std::thread::spawn(move || simulate(&args, directory.path()));
    run.join().map_err(|_| anyhow!("the simulation panicked"))?
}

pub(crate) fn has_panicked() -> bool {
    PANICKED.load(Ordering::Relaxed)
}

fn simulate(args: &Args, directory: &Path) -> anyhow::Result<bool> {
    let Run { seed, scene, liveness, .. } = args.run;
    let plan = Arc::new(match scene {
        Some(scene) => Plan::for_scene(seed, scene, directory),
        None if liveness => Plan::for_liveness(seed, directory),
        None => Plan::draw(seed, directory),
    });
    let trace = Trace::new(args.trace.as_deref()).context("cannot write the trace")?;
    let history = History::new(Recording::default(), trace);
    let workload = Workload::new(plan.clone(), history.clone());
    failpoint::LOSE_ADOPTION_CALLS.store(plan.loses_adoption_calls(), Ordering::Relaxed);
    let mut sim = network(&plan);
    for node in 0..plan.nodes() {
        let file = nodes::configure(&plan, node)?;
        machine::make_host(node, Duration::ZERO);
        sim.host(nodes::address(node), move || nodes::run(node, file.clone()));
    }
    for region in 0..plan.regions().len() {
        let host = plan.host_of_applications(region);
        let workload = workload.clone();
        machine::make_host(host, Duration::ZERO);
        sim.host(nodes::address(host), move || applications::run(workload.clone(), region));
    }

    let mut cluster = Cluster::new(sim, plan.clone(), history.clone());
    let broken = run_phases(&mut cluster, &workload).err();
    let at_us = u64::try_from(cluster.now().as_micros())?;
    // The directory's random name must not reach the trace.
    let directory = format!("{}/", directory.display());
    let mut broken: Vec<String> =
        broken.into_iter().map(|error| format!("{error:#}").replace(&directory, "")).collect();
    for why in &broken {
        history.record(Breakdown { at_us, why: why.clone() }.into());
    }
    if broken.is_empty() {
        // After a violation the history has no end, because publishes in flight are missing from it.
        history.record(Event::End(End { at_us, dropped: 0 }));
    }
    if has_panicked() {
        broken.push("something panicked".to_owned());
    }
    broken.extend(history.read(check::broken));
    let counts = history.read(|recording| {
        format!(
            "{} reads, {} publishes, {} deliveries, {} baked stages",
            recording.reads.len(),
            recording.publishes.len(),
            recording.deliveries.len(),
            cluster.invariants.baked_stages()
        )
    });
    let (digest, elapsed) = (history.digest(), cluster.now().as_secs_f64());
    let scene_name = scene.map(|scene| format!(" of {scene:?}")).unwrap_or_default();
    println!("seed {seed}{scene_name}: {} nodes, {elapsed:.1} s, {counts}, trace {digest}", plan.nodes());
    for why in &broken {
        println!("BROKEN {why}");
    }
    Ok(broken.is_empty() && scene.is_none_or(crashes::report))
}

pub(crate) fn network(plan: &Plan) -> Sim<'static> {
    turmoil::Builder::new()
        .rng_seed(plan.seed)
        .tick_duration(TICK)
        .simulation_duration(Duration::from_secs(3_600))
        .min_message_latency(Duration::from_millis(plan.latency_ms.start))
        .max_message_latency(Duration::from_millis(plan.latency_ms.end))
        .tcp_capacity(TCP_SEGMENTS)
        .enable_random_order()
        .build()
}

/// Runs the faults and the recovery. Fails with the first violation.
fn run_phases(cluster: &mut Cluster<'_>, workload: &Workload) -> anyhow::Result<()> {
    let plan = &workload.plan;
    if let Some(scene) = plan.scene {
        scene.play(cluster)?;
    }
    let mut planned = plan.faults.iter().peekable();
    while cluster.now() < plan.heal_at {
        while let Some((_, fault)) = planned.next_if(|(at, _)| *at <= cluster.now()) {
            cluster.inject(fault)?;
        }
        cluster.step()?;
    }
    cluster.end_faults();
    if plan.tests_liveness {
        println!("the longest wait for a change: {:?}", liveness::check(cluster, workload)?);
        cluster.end_faults();
    }
    workload.heal();
    workload.history.note(cluster.now(), "everything is healed");
    let deadline = cluster.now() + RECOVERY_TIMEOUT;
    let recovery = recovery::begin(&mut cluster.sim, workload);
    while let Some(missing) = recovery.get() {
        if cluster.now() > deadline {
            let nodes = cluster.summary();
            return Err(anyhow!(
                "{RECOVERY_TIMEOUT:?} after everything was healed there is not yet {missing}; {nodes}"
            ));
        }
        cluster.step()?;
    }
    Ok(())
}
