//! The hosts of a run. Each step checks the invariants.

use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use meridian_chaos::random::Random;
use meridian_replication::simulation;
use meridian_serve::observability::telemetry::with_causes;
use turmoil::Sim;

use crate::crashes::points::Side;
use crate::faults::{Crash, Fault, Faults};
use crate::history::History;
use crate::invariants::Invariants;
use crate::plan::Plan;
use crate::{disk, nodes};

/// How long a node is down after a crash point: less or more than the lease of the profile `lan`.
const DOWN_MS: std::ops::Range<u64> = 10..200;

pub(crate) struct Cluster<'a> {
    pub(crate) plan: Arc<Plan>,
    pub(super) sim: Sim<'a>,
    pub(super) invariants: Invariants,
    history: History,
    faults: Faults,
    random: Random,
}

impl<'a> Cluster<'a> {
    pub(super) fn new(sim: Sim<'a>, plan: Arc<Plan>, history: History) -> Self {
        let random = Random(!plan.seed);
        Self { plan, sim, invariants: Invariants::default(), history, faults: Faults::default(), random }
    }

    pub(crate) fn now(&self) -> Duration {
        self.sim.elapsed()
    }

    /// The nodes as they were last seen.
    pub(crate) fn summary(&self) -> &str {
        self.invariants.last()
    }

    pub(crate) fn inject(&mut self, fault: &Fault) -> anyhow::Result<()> {
        self.history.note(self.now(), &format!("{fault:?}"));
        Ok(self.faults.inject(&mut self.sim, &self.plan, fault)?)
    }

    /// Crashes a node, which stays down until [`Self::start_all`].
    pub(crate) fn stop(&mut self, node: usize) -> anyhow::Result<()> {
        self.history.note(self.now(), &format!("node {} stops", nodes::id(node)));
        Ok(self.faults.crash(&mut self.sim, &self.plan, node, Crash::PowerCut, Duration::MAX)?)
    }

    pub(crate) fn start_all(&mut self) {
        self.faults.restart_all(&mut self.sim);
    }

    pub(super) fn end_faults(&mut self) {
        self.faults.end(&mut self.sim, &self.plan);
    }

    pub(crate) fn wait(&mut self, time: Duration) -> anyhow::Result<()> {
        let end = self.now() + time;
        while self.now() < end {
            self.step()?;
        }
        Ok(())
    }

    pub(super) fn step(&mut self) -> anyhow::Result<()> {
        self.faults.restart(&mut self.sim);
        if self.plan.scene.is_some() {
            (0..self.plan.nodes()).for_each(|node| disk::set_role(node, simulation::role(nodes::id(node))));
        }
        self.faults.filters.deliver(&self.sim);
        self.sim.step().map_err(|error| anyhow!("a host ended: {}", with_causes(&*error)))?;
        self.stop_crashed_nodes()?;
        disk::check_listed()?;
        self.invariants.check(self.now(), &self.plan, &self.history)
    }

    fn stop_crashed_nodes(&mut self) -> anyhow::Result<()> {
        for node in 0..self.plan.nodes() {
            let Some(point) = disk::crashed_at(node) else { continue };
            self.history.note(self.now(), &format!("node {} crashes {point}", nodes::id(node)));
            let until = self.now() + Duration::from_millis(self.random.within(DOWN_MS));
            let crash = if point.side == Side::Before { Crash::PowerCut } else { Crash::Kill };
            self.faults.crash(&mut self.sim, &self.plan, node, crash, until)?;
            if crash == Crash::PowerCut {
                simulation::lose_unsynced(nodes::id(node));
            }
        }
        Ok(())
    }
}
