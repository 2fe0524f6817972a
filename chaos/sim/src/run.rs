//! One run: a cluster is hurt while applications use it; then everything is healed, and it must work again.

use std::panic;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use meridian::observability::telemetry::with_causes;
use meridian_chaos::check;
use meridian_chaos::recording::{Breakdown, End, Event, Recording};
use turmoil::Sim;

use crate::applications::{self, Everybody};
use crate::faults::Faults;
use crate::history::History;
use crate::invariants::Invariants;
use crate::plan::Plan;
use crate::trace::Trace;
use crate::{Args, machine, nodes};

mod recovery;

/// Hosts run one after the other, so long each.
const TICK: Duration = Duration::from_millis(1);

/// Time in which a healed cluster must have shown that it works.
const RECOVERY: Duration = Duration::from_secs(60);

/// openraft sends much at once, and a connection that is full breaks.
const SEGMENTS: usize = 65_536;

/// Somebody panicked: a task of tokio that does takes nothing else with it.
static PANICKED: AtomicBool = AtomicBool::new(false);

/// Whether every promise was kept.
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
    // Its name is drawn while there is real chance. Runs beside each other would else draw the same one, and draw again.
    let directory = tempfile::Builder::new().prefix("meridian-sim-").tempdir()?;
    machine::begin(args.seed);
    // What each thread draws by chance, it draws from its beginning on.
    let run = std::thread::spawn(move || simulate(&args, directory.path()));
    run.join().map_err(|_| anyhow!("the simulation panicked"))?
}

fn simulate(args: &Args, directory: &Path) -> anyhow::Result<bool> {
    let plan = Arc::new(Plan::draw(args.seed));
    let trace = Trace::new(args.trace.as_deref()).context("cannot write the trace")?;
    let history = History::new(Recording::default(), trace);
    let everybody = Everybody::new(plan.clone(), history.clone());
    let mut sim = network(&plan);
    for node in 0..plan.nodes() {
        let file = nodes::configure(&plan, node, directory)?;
        machine::make_host(node, Duration::ZERO);
        sim.host(nodes::address(node), move || nodes::run(file.clone()));
    }
    for region in 0..plan.regions().len() {
        let host = plan.host_of_applications(region);
        let everybody = everybody.clone();
        machine::make_host(host, Duration::ZERO);
        sim.host(nodes::address(host), move || applications::run(everybody.clone(), region));
    }

    let mut invariants = Invariants::default();
    let broken = live(&mut sim, &plan, &everybody, &mut invariants).err();
    let at_us = u64::try_from(sim.elapsed().as_micros())?;
    // Its name differs each time.
    let directory = format!("{}/", directory.display());
    let mut broken: Vec<String> =
        broken.into_iter().map(|error| format!("{error:#}").replace(&directory, "")).collect();
    for why in &broken {
        history.record(Breakdown { at_us, why: why.clone() });
    }
    if broken.is_empty() {
        // Otherwise publishes were under way, and are missing in the recording.
        history.record(Event::End(End { at_us, dropped: 0 }));
    }
    if PANICKED.load(Ordering::Relaxed) {
        broken.push("something panicked".to_owned());
    }
    broken.extend(history.read(check::broken));
    let counts = history.read(|recording| {
        format!(
            "{} reads, {} publishes, {} deliveries",
            recording.reads.len(),
            recording.publishes.len(),
            recording.deliveries.len()
        )
    });
    let (seed, digest, elapsed) = (args.seed, history.digest(), sim.elapsed().as_secs_f64());
    println!("seed {seed}: {} nodes, {elapsed:.1} s, {counts}, trace {digest}", plan.nodes());
    for why in &broken {
        println!("BROKEN {why}");
    }
    Ok(broken.is_empty())
}

fn network(plan: &Plan) -> Sim<'static> {
    turmoil::Builder::new()
        .rng_seed(plan.seed)
        .tick_duration(TICK)
        .simulation_duration(Duration::from_secs(3_600))
        .min_message_latency(Duration::from_millis(plan.latency_ms.start))
        .max_message_latency(Duration::from_millis(plan.latency_ms.end))
        .tcp_capacity(SEGMENTS)
        .enable_random_order()
        .build()
}

/// Faults, and then recovery. The error is the first promise that was seen broken.
fn live(
    sim: &mut Sim<'_>,
    plan: &Arc<Plan>,
    everybody: &Everybody,
    invariants: &mut Invariants,
) -> anyhow::Result<()> {
    let mut faults = Faults::default();
    let mut planned = plan.faults.iter().peekable();
    while sim.elapsed() < plan.heal_at {
        while let Some((_, fault)) = planned.next_if(|(at, _)| *at <= sim.elapsed()) {
            everybody.history.note(sim.elapsed(), &format!("{fault:?}"));
            faults.inflict(sim, plan, fault);
        }
        faults.restart(sim);
        step(sim, everybody, invariants)?;
    }
    faults.end(sim, plan);
    everybody.heal();
    everybody.history.note(sim.elapsed(), "everything is healed");
    let recovery = recovery::begin(sim, everybody);
    while let Some(missing) = recovery.told() {
        if sim.elapsed() > plan.heal_at + RECOVERY {
            let nodes = invariants.last();
            return Err(anyhow!(
                "{RECOVERY:?} after everything was healed there is not yet {missing}; {nodes}"
            ));
        }
        step(sim, everybody, invariants)?;
    }
    Ok(())
}

fn step(sim: &mut Sim<'_>, everybody: &Everybody, invariants: &mut Invariants) -> anyhow::Result<()> {
    sim.step().map_err(|error| anyhow!("a host ended: {}", with_causes(&*error)))?;
    invariants.look(sim.elapsed(), &everybody.history)
}
