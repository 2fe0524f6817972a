//! The model test of writes: two operators and a mirror take random steps, and a reference model judges each answer and what
//! each region serves.
//!
//! Every fourth seed runs the model test of stops instead, in each format in turn. Each seed goes on with those of
//! mitigations and of approvals. It ends with that of pending changes or with a month of work, which both move the clocks.
//!
//! To add a writer, give it a method in `operators.rs` that draws its writes. If it needs a new kind of write, add
//! that to `words.rs`. The compiler then asks for its request in `calls.rs`, and for its rules in `model.rs`.

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use futures::FutureExt as _;
use meridian_replication::offline::recovery::{self, Restore};
use meridian_replication::simulation;
use meridian_serve::config::{self, Sources};
use meridian_serve::observability::telemetry::with_causes;
use turmoil::Sim;

use self::journal::Journal;
use crate::faults::{Crash, Faults};
use crate::plan::Plan;
use crate::trace::Trace;
use crate::{Args, machine, nodes, run};

mod approvals;
mod calls;
mod driver;
mod exposure;
mod flags;
mod journal;
mod mirror;
mod mitigations;
mod model;
mod month;
mod operators;
mod pending;
mod pins;
mod reviews;
mod shop;
mod stops;
mod unstopped;
mod words;

/// Long enough for the other nodes to elect a leader.
const LEADER_DOWN: Duration = Duration::from_secs(1);

/// What the driver cannot do from its host, and leaves to the loop of the simulation.
enum Order {
    CrashLeader,
    /// Replaces the cluster by one that begins with this backup.
    Restore(PathBuf),
}

/// Waits until the loop has replaced the cluster by one that begins with the last backup.
async fn order_restore(orders: &RefCell<Vec<Order>>, plan: &Plan) {
    orders.borrow_mut().push(Order::Restore(backup_path(plan)));
    while !orders.borrow().is_empty() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

fn backup_path(plan: &Plan) -> PathBuf {
    plan.directory.join("backup")
}

/// Whether the cluster kept to the model.
pub(crate) fn simulate(args: &Args, directory: &Path) -> anyhow::Result<bool> {
    let seed = args.run.seed;
    let trace = Trace::new(args.trace.as_deref()).context("cannot write the trace")?;
    let journal = Rc::new(RefCell::new(Journal::new(trace)));
    let broken = play(Plan::for_writes(seed, directory), journal.clone()).err();
    let journal = journal.borrow();
    if broken.is_some() {
        println!("{}", journal.lines().join("\n"));
    }
    println!("seed {seed} of writes: {}", journal.summary());
    let broken = broken.map(|error| format!("{error:#}"));
    let broken = broken.or_else(|| run::has_panicked().then(|| "something panicked".to_owned()));
    if let Some(why) = &broken {
        println!("BROKEN {why}");
    }
    Ok(broken.is_none())
}

fn play(plan: Plan, journal: Rc<RefCell<Journal>>) -> anyhow::Result<()> {
    let mut sim = run::network(&plan);
    let orders = Rc::new(RefCell::new(Vec::new()));
    let host = plan.host_of_applications(0);
    let mitigations = mitigations::run(plan.clone(), journal.clone());
    let approvals = approvals::run(plan.clone(), journal.clone());
    let last = match plan.seed % 2 {
        0 => month::run(plan.clone(), journal.clone()).boxed_local(),
        _ => pending::run(plan.clone(), orders.clone(), journal.clone()).boxed_local(),
    };
    let driver = match plan.seed % 4 {
        3 => stops::run(plan.clone(), orders.clone(), journal).boxed_local(),
        _ => driver::run(plan.clone(), orders.clone(), journal).boxed_local(),
    };
    let plan = Rc::new(RefCell::new(plan));
    for node in 0..plan.borrow().nodes() {
        let plan = plan.clone();
        machine::make_host(node, Duration::ZERO);
        sim.host(nodes::address(node), move || {
            let file = nodes::configure(&plan.borrow(), node);
            async move { nodes::run(node, file?).await }
        });
    }
    machine::make_host(host, Duration::ZERO);
    sim.client(nodes::address(host), async move {
        driver.await?;
        mitigations.await?;
        approvals.await?;
        Ok(last.await?)
    });

    let mut faults = Faults::default();
    while !sim.step().map_err(|error| anyhow!("{}", with_causes(&*error)))? {
        for order in orders.take() {
            match order {
                Order::CrashLeader => crash_leader(&mut sim, &mut faults, &plan.borrow())?,
                Order::Restore(backup) => restore(&mut sim, &mut faults, &mut plan.borrow_mut(), &backup)?,
            }
        }
        faults.restart(&mut sim);
    }
    Ok(())
}

fn crash_leader(sim: &mut Sim<'_>, faults: &mut Faults, plan: &Plan) -> anyhow::Result<()> {
    let leader = simulation::nodes().iter().find(|node| node.leads).map(|node| node.status.node_id);
    if let Some(node) = (0..plan.nodes()).find(|node| Some(nodes::id(*node)) == leader) {
        let until = sim.elapsed() + LEADER_DOWN;
        faults.crash(sim, plan, node, Crash::Kill, until)?;
    }
    Ok(())
}

/// Does what the manual says: all nodes get empty data directories, the first gets the backup, and the others join.
fn restore(sim: &mut Sim<'_>, faults: &mut Faults, plan: &mut Plan, backup: &Path) -> anyhow::Result<()> {
    let now = sim.elapsed();
    for node in 0..plan.nodes() {
        faults.crash(sim, plan, node, Crash::Kill, now)?;
    }
    plan.directory.push("restored");
    plan.founders = 1;
    std::fs::create_dir(&plan.directory)?;
    let file = nodes::configure(plan, 0)?;
    let loaded = config::load(Sources { file, environment: Vec::new(), flags: Vec::new() })?;
    let options = loaded.config.replication();
    let restore = Restore {
        cluster_id: options.cluster_id,
        from_cluster: None,
        node_id: options.node_id,
        own: options.own,
        data_dir: options.data_dir,
        min_version: 0,
    };
    machine::make_host(0, now);
    recovery::restore(&recovery::verify(backup)?, &restore)?;
    Ok(())
}
