//! Derives a run's cluster, network and fault schedule from its seed.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use meridian_chaos::random::Random;

use crate::crashes::scenes::Scene;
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
    /// Takes the place of the random faults.
    pub(crate) scene: Option<Scene>,
    /// Lasting faults follow the random ones, and spare a majority.
    pub(crate) tests_liveness: bool,
    /// Holds the nodes' configurations and data.
    pub(crate) directory: PathBuf,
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
    pub(crate) fn draw(seed: u64, directory: &Path) -> Self {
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
        // Only some runs compact, because snapshots hide from the checks which entry a log held.
        let mut at = WARM_UP;
        while seed.is_multiple_of(3) && at < heal_at {
            faults.push((at, Fault::Compact { nodes: 0..homes.len() }));
            at += Duration::from_millis(random.within(200..2_000));
        }
        faults.sort_by_key(|(at, _)| *at);
        let directory = directory.to_owned();
        Self {
            seed,
            scene: None,
            tests_liveness: false,
            directory,
            homes,
            founders,
            profile,
            latency_ms,
            faults,
            heal_at,
        }
    }

    /// A few random faults come first, so that the lasting ones meet a cluster with a past. All nodes vote from the start,
    /// because the majority must stay the same.
    pub(crate) fn for_liveness(seed: u64, directory: &Path) -> Self {
        let plan = Self::draw(seed, directory);
        let heal_at = WARM_UP + Duration::from_secs(seed % 4);
        Self { tests_liveness: true, founders: plan.nodes(), heal_at, ..plan }
    }

    /// The last node stays a learner, because the number of voters must be odd.
    pub(crate) fn for_scene(seed: u64, scene: Scene, directory: &Path) -> Self {
        let homes = if scene == Scene::Minority { vec![0, 0, 1, 1, 2, 2] } else { vec![0, 1, 2, 0] };
        Self {
            seed,
            scene: Some(scene),
            tests_liveness: false,
            directory: directory.to_owned(),
            founders: homes.len() - 1,
            homes,
            profile: "lan",
            latency_ms: 1..4,
            faults: Vec::new(),
            heal_at: Duration::ZERO,
        }
    }

    /// One node in each region.
    pub(crate) fn for_writes(seed: u64, directory: &Path) -> Self {
        Self {
            seed,
            scene: None,
            tests_liveness: false,
            directory: directory.to_owned(),
            homes: vec![0, 1, 2],
            founders: 3,
            profile: "lan",
            latency_ms: 1..4,
            faults: Vec::new(),
            heal_at: Duration::ZERO,
        }
    }

    pub(crate) fn data_dir(&self, node: usize) -> PathBuf {
        self.directory.join(format!("node-{}", node + 1))
    }

    pub(crate) fn snapshot_dir(&self, node: usize) -> PathBuf {
        self.data_dir(node).join("group-1/snapshots")
    }

    pub(crate) fn has_rollouts(&self) -> bool {
        self.seed % 2 == 1
    }

    /// Whether all `Uptake` calls are lost.
    pub(crate) fn loses_adoption_calls(&self) -> bool {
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
