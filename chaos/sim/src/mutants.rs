//! Plants one bug after the other, and expects each to be noticed. A simulation that stays green with a bug in it would not
//! have found it either.

use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Context as _;

use crate::soak;

/// What nodes and clients look for: see `replication/src/failpoint.rs`.
const VARIABLE: &str = "MERIDIAN_PLANTED";

/// Each bug with what it does.
const BUGS: [(&str, &str); 8] = [
    ("ack-before-quorum", "a leader takes entries for written that no follower was sent"),
    ("skip-fsync", "the log says that entries are durable before they are"),
    ("forget-votes", "a node forgets at its start what it voted for"),
    ("apply-repeats", "a publish that is repeated under its request id is done again"),
    ("local-is-linearizable", "linearizable reads are answered from whatever a node holds"),
    ("hand-out-older", "a reader is given an older version after it changed nodes"),
    ("drop-wake-ups", "watches are not told of every release"),
    ("ignore-limits", "nobody's quota counts"),
];

/// One bug after the other is planted, and must be noticed
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Args {
    /// Only this bug
    #[arg(long, value_parser = BUGS.map(|(bug, _)| bug))]
    only: Option<String>,

    /// Seeds that a bug may need until it shows
    #[arg(long, default_value_t = 40)]
    seeds: u64,
}

/// Whether all of them were noticed.
pub(crate) fn run(args: &Args) -> anyhow::Result<bool> {
    let program = std::env::current_exe().context("cannot find this program")?;
    let wanted = |bug: &str| args.only.as_deref().is_none_or(|only| only == bug);
    let bugs: Vec<_> = BUGS.into_iter().filter(|(bug, _)| wanted(bug)).collect();
    let missed = AtomicUsize::new(0);
    soak::at_once(&bugs, |(bug, meaning)| {
        match first_breach(&program, bug, args.seeds)? {
            Some((seed, breach)) => println!("noticed  {bug} ({meaning}), by seed {seed}: {breach}"),
            None => {
                missed.fetch_add(1, Ordering::Relaxed);
                println!("MISSED   {bug} ({meaning}), by {} seeds", args.seeds);
            }
        }
        Ok(())
    })?;
    Ok(missed.into_inner() == 0)
}

/// The first seed that notices a bug, and the first thing that it says.
fn first_breach(program: &Path, bug: &str, seeds: u64) -> anyhow::Result<Option<(u64, String)>> {
    for seed in 1..=seeds {
        let mut run = Command::new(program);
        run.args(["run", "--seed", &seed.to_string()]).env(VARIABLE, bug).stdin(Stdio::null());
        let Output { status, stdout, .. } = run.output().context("cannot start a run")?;
        if !status.success() {
            let told = String::from_utf8_lossy(&stdout);
            let breach = told.lines().find_map(|line| line.strip_prefix("BROKEN ")).unwrap_or("it crashed");
            return Ok(Some((seed, breach.chars().take(200).collect())));
        }
    }
    Ok(None)
}
