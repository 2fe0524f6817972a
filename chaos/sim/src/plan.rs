//! Derives a run's cluster, network and fault schedule from its seed.

use std::ops::Range;
use std::time::Duration;

use meridian_chaos::random::Random;

use crate::faults::Fault;

/// The length of the fault phase.
const FAULT_PHASE_S: Range<u64> = 12..25;

/// Time for bootstrap and set-up before the first fault.
const WARM_UP: Duration = Duration::from_secs(4);

const REGIONS: [&str; 3] = ["us-east", "eu-west", "ap-south"];

/// A run, before it begins.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    /// Each node's region, as an index.
    homes: Vec<usize>,
    /// The number of founders. The other nodes join as voters.
    pub(crate) founders: usize,
    /// `raft.profile`.
    pub(crate) profile: &'static str,
    /// One way, between any two hosts.
    pub(crate) latency_ms: Range<u64>,
    /// Each with its time since the start, in order.
    pub(crate) faults: Vec<(Duration, Fault)>,
    /// When all faults are healed.
    pub(crate) heal_at: Duration,
}

impl Plan {
    pub(crate) fn draw(seed: u64) -> Self {
        let mut random = Random(seed);
        let (homes, founders) = match random.below(4) {
            0 => (vec![0, 1, 2, 0, 1], 3),
            1 => (vec![0, 0, 1, 1, 2], 5),
            _ => (vec![0, 1, 2], 3),
        };
        let (profile, latency_ms) = match random.below(3) {
            0 => ("lan", 1..4),
            1 => ("default", 2..30),
            _ => ("wan", 10..90),
        };
        let heal_at = WARM_UP
            + Duration::from_millis(random.within(FAULT_PHASE_S.start * 1_000..FAULT_PHASE_S.end * 1_000));
        let mut faults = Vec::new();
        let mut at = WARM_UP;
        while at < heal_at {
            faults.push((at, Fault::draw(&mut random, homes.len())));
            at += Duration::from_millis(random.within(100..3_000));
        }
        Self { seed, homes, founders, profile, latency_ms, faults, heal_at }
    }

    /// The other runs begin their faults in state version 1, which has its own rules for expiry.
    pub(crate) fn has_rollouts(&self) -> bool {
        self.seed % 2 == 1
    }

    /// Whether all `Uptake` calls are lost.
    pub(crate) fn loses_uptake(&self) -> bool {
        self.seed % 8 == 3
    }

    pub(crate) fn nodes(&self) -> usize {
        self.homes.len()
    }

    pub(crate) fn region_of(&self, node: usize) -> &'static str {
        REGIONS[self.homes[node]]
    }

    pub(crate) fn regions(&self) -> &'static [&'static str] {
        &REGIONS
    }

    /// Application hosts are numbered after the nodes.
    pub(crate) fn host_of_applications(&self, region: usize) -> usize {
        self.nodes() + region
    }

    pub(crate) fn hosts(&self) -> usize {
        self.nodes() + REGIONS.len()
    }
}
