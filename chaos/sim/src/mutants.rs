//! Tests the simulation itself: it must detect each planted bug.

use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Context as _;

use crate::soak;

/// Names the bug that nodes and clients enable.
const VARIABLE: &str = "MERIDIAN_PLANTED";

const BUGS: [(&str, &str); 14] = [
    ("ack-before-quorum", "a leader takes entries for written that no follower was sent"),
    ("skip-fsync", "the log says that entries are durable before they are"),
    ("ignore-failed-sync", "a failed sync counts as a durable one"),
    ("forget-votes", "a node forgets at its start what it voted for"),
    ("apply-repeats", "a publish that is repeated under its request id is done again"),
    ("local-is-linearizable", "linearizable reads are answered from whatever a node holds"),
    ("hand-out-older", "a reader is given an older version after it changed nodes"),
    ("drop-wake-ups", "watches are not told of every release"),
    ("expire-on-jump", "a tick that jumps ends the credentials that expire within the jump"),
    ("ignore-limits", "quotas are not enforced"),
    ("advance-unbaked", "a stage ends before its bake time"),
    ("advance-unseen", "a stage ends although its nodes are silent"),
    ("revert-by-pointer", "a revert moves the pointer back to the old version"),
    ("publish-clears-regions", "a publish during a rollout goes to all regions"),
];

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Args {
    /// Only this bug
    #[arg(long, value_parser = BUGS.map(|(bug, _)| bug))]
    only: Option<String>,

    /// The maximum number of seeds per bug
    #[arg(long, default_value_t = 40)]
    seeds: u64,
}

/// Whether all bugs were detected.
pub(crate) fn run(args: &Args) -> anyhow::Result<bool> {
    let program = std::env::current_exe().context("cannot find this program")?;
    let wanted = |bug: &str| args.only.as_deref().is_none_or(|only| only == bug);
    let bugs: Vec<_> = BUGS.into_iter().filter(|(bug, _)| wanted(bug)).collect();
    let missed = AtomicUsize::new(0);
    soak::in_parallel(&bugs, |(bug, meaning)| {
        match first_violation(&program, bug, args.seeds)? {
            Some((seed, violation)) => println!("noticed  {bug} ({meaning}), by seed {seed}: {violation}"),
            None => {
                missed.fetch_add(1, Ordering::Relaxed);
                println!("MISSED   {bug} ({meaning}), by {} seeds", args.seeds);
            }
        }
        Ok(())
    })?;
    Ok(missed.into_inner() == 0)
}

/// The first seed that detects a bug, with its first violation.
fn first_violation(program: &Path, bug: &str, seeds: u64) -> anyhow::Result<Option<(u64, String)>> {
    for seed in 1..=seeds {
        let mut run = Command::new(program);
        run.args(["run", "--seed", &seed.to_string()]).env(VARIABLE, bug).stdin(Stdio::null());
        let Output { status, stdout, .. } = run.output().context("cannot start a run")?;
        if !status.success() {
            let output = String::from_utf8_lossy(&stdout);
            let violation =
                output.lines().find_map(|line| line.strip_prefix("BROKEN ")).unwrap_or("it crashed");
            return Ok(Some((seed, violation.chars().take(200).collect())));
        }
    }
    Ok(None)
}
