//! `meridian-sim`: real nodes on a simulated network. One seed is one run, and the same run each time.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

mod applications;
mod crashes;
mod disk;
mod faults;
mod filters;
mod history;
mod invariants;
mod machine;
mod mutants;
mod nodes;
mod plan;
mod run;
mod soak;
mod trace;
mod writes;

/// Runs clusters of real nodes on a simulated network, deterministically by seed
#[derive(Debug, Parser)]
#[command(
    name = "meridian-sim",
    after_help = "Exit codes: 0 every promise was kept; 1 one was broken, or a crash point was not reached."
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run one seed
    Run(Args),
    /// Run many seeds, each in its own process
    Soak(soak::Args),
    /// Crash nodes before and after each rename, sync and truncation, in each role
    Crashes(crashes::Args),
    /// Enable each planted bug, and check that the simulation detects it
    Mutants(mutants::Args),
}

#[derive(Clone, Debug, clap::Args)]
struct Args {
    #[command(flatten)]
    run: run::Run,

    /// Write all events to this file, one per line
    #[arg(long, value_name = "FILE")]
    trace: Option<PathBuf>,

    /// Show the nodes' logs, e.g. `warn,openraft=info`
    #[arg(long, value_name = "FILTER")]
    log: Option<String>,
}

fn main() -> ExitCode {
    let ended = match Cli::parse().command {
        Command::Run(args) => run::run(args),
        Command::Soak(args) => soak::run(&args),
        Command::Crashes(args) => crashes::run(&args),
        Command::Mutants(args) => mutants::run(&args),
    };
    match ended {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
