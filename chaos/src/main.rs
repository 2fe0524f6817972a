//! `meridian-chaos`: the command line.

use std::io::Write as _;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use meridian_chaos::{doctor, report, run};
use tokio::runtime::Runtime;

/// Injects faults into real Meridian processes and checks their guarantees
#[derive(Debug, Parser)]
#[command(
    name = "meridian-chaos",
    version,
    after_help = "Exit codes: 0 every promise was kept, or SKIPPED was printed; 1 a promise was broken; 2 no verdict: the \
                  run did not do what it was to do."
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Run(run::Args),
    Doctor(doctor::Args),
    Check(report::Args),
}

/// There is no verdict.
const INCONCLUSIVE: u8 = 2;

fn main() -> ExitCode {
    let command = Cli::parse().command;
    let ended = Runtime::new().map_err(Into::into).and_then(|runtime| {
        runtime.block_on(async {
            match command {
                Command::Run(args) => run::run(args).await,
                Command::Doctor(args) => doctor::run(args).await,
                Command::Check(args) => report::run(&args).map(|verdict| verdict.exit_code()),
            }
        })
    });
    let code = ended.unwrap_or_else(|error: anyhow::Error| {
        let _ = writeln!(std::io::stderr(), "error: {error:#}");
        INCONCLUSIVE
    });
    code.into()
}
