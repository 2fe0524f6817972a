//! Tests the simulation itself: it must detect each planted bug.

use std::path::Path;
use std::process::Output;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Context as _;

use crate::crashes::scenes::Scene;
use crate::run::Run;
use crate::soak;

/// Names the bug that nodes and clients enable.
const VARIABLE: &str = "MERIDIAN_PLANTED";

const BUGS: [Bug; 16] = [
    bug("ack-before-quorum", 1, "a leader takes entries for written that no follower was sent"),
    bug("skip-fsync", 1, "the log says that entries are durable before they are"),
    bug("ignore-failed-sync", 1, "a failed sync counts as a durable one"),
    bug("forget-votes", 1, "a node forgets at its start what it voted for"),
    bug("apply-repeats", 6, "a publish that is repeated under its request id is done again"),
    bug("local-is-linearizable", 1, "linearizable reads are answered from whatever a node holds"),
    bug("hand-out-older", 3, "a reader is given an older version after it changed nodes"),
    bug("drop-wake-ups", 1, "watches are not told of every release"),
    bug("ignore-limits", 1, "quotas are not enforced"),
    bug("advance-unbaked", 1, "a stage ends before its bake time"),
    bug("advance-unseen", 3, "a stage ends although its nodes are silent"),
    bug("revert-by-pointer", 1, "a revert moves the pointer back to the old version"),
    bug("publish-clears-regions", 1, "a publish during a rollout goes to all regions"),
    Bug {
        scene: Some(Scene::Deposed),
        ..bug("skip-log-alignment", 1, "a start leaves a log that contradicts the snapshot")
    },
    Bug { liveness: true, ..bug("blocked-leader-stays", 4, "a leader ignores that probes fail") },
    Bug {
        liveness: true,
        ..bug("lead-returns", 1, "the placement gives the lead back while its fault lasts")
    },
];

#[derive(Clone, Copy)]
struct Bug {
    name: &'static str,
    /// Tried first, because it has detected the bug before. Others follow, because each build has other runs.
    seed: u64,
    meaning: &'static str,
    scene: Option<Scene>,
    /// The test of liveness detects it.
    liveness: bool,
}

const fn bug(name: &'static str, seed: u64, meaning: &'static str) -> Bug {
    Bug { name, seed, meaning, scene: None, liveness: false }
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Args {
    /// Only this bug
    #[arg(long, value_parser = BUGS.map(|bug| bug.name))]
    only: Option<String>,

    /// The maximum number of seeds per bug
    #[arg(long, default_value_t = 40)]
    seeds: u64,
}

/// Whether all bugs were detected.
pub(crate) fn run(args: &Args) -> anyhow::Result<bool> {
    let program = std::env::current_exe().context("cannot find this program")?;
    let wanted = |bug: &str| args.only.as_deref().is_none_or(|only| only == bug);
    let bugs: Vec<_> = BUGS.into_iter().filter(|bug| wanted(bug.name)).collect();
    let missed = AtomicUsize::new(0);
    soak::in_parallel(&bugs, |bug| {
        let Bug { name, meaning, .. } = bug;
        match first_violation(&program, bug, args.seeds)? {
            Some((seed, violation)) => println!("noticed  {name} ({meaning}), by seed {seed}: {violation}"),
            None => {
                missed.fetch_add(1, Ordering::Relaxed);
                println!("MISSED   {name} ({meaning}), by {} seeds", args.seeds);
            }
        }
        Ok(())
    })?;
    Ok(missed.into_inner() == 0)
}

/// The first seed that detects a bug, with its first violation.
fn first_violation(program: &Path, bug: &Bug, seeds: u64) -> anyhow::Result<Option<(u64, String)>> {
    let others = (1..=seeds).filter(|seed| *seed != bug.seed);
    for seed in std::iter::once(bug.seed).chain(others).take(usize::try_from(seeds)?) {
        let mut run =
            soak::command(program, Run { seed, scene: bug.scene, writes: false, liveness: bug.liveness });
        let Output { status, stdout, .. } =
            run.env(VARIABLE, bug.name).output().context("cannot start a run")?;
        let output = String::from_utf8_lossy(&stdout);
        // A crash point that the bug has put out of reach is not a violation.
        if !status.success() && !output.contains("\nNEVER ") {
            let violation =
                output.lines().find_map(|line| line.strip_prefix("BROKEN ")).unwrap_or("it crashed");
            return Ok(Some((seed, violation.chars().take(200).collect())));
        }
    }
    Ok(None)
}
