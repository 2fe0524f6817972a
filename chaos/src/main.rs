//! `meridian-chaos`: the command line.

use std::io::Write as _;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use meridian_chaos::{Verdict, doctor, report, run};
use tokio::runtime::Runtime;

/// Injects faults into real Meridian processes and checks their guarantees
#[derive(Debug, Parser)]
#[command(
    name = "meridian-chaos",
    version,
    after_help = "Exit codes: 0 pass; 1 a guarantee was violated; 2 inconclusive or skipped."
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
        Verdict::Inconclusive.exit_code()
    });
    code.into()
}
