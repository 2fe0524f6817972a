//! `meridian audit`: reads and verifies the audit log.
//!
//! This command is not in `meridian-ctl`, because it also reads the data directory of a stopped node.

pub(super) mod tail;
mod verify;

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use futures::future::BoxFuture;
use meridian_client::Error;
use meridian_ctl::{Global, OutputFormat, exit};
use meridian_replication::offline::audit;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show the newest records, oldest first
    #[command(after_help = "Example:\n  \
        meridian audit tail --project shop --limit 50\n  \
        meridian audit tail --project shop --limit 0 --follow --cursor shop.cursor --run ./post.sh")]
    Tail(Tail),
    /// Verify the audit log on the disk of every node
    ///
    /// Each node rereads its records and checks their hash chain. The chains must be equal on all nodes.
    /// Exits with 10 if a record was changed, and with 7 if a node could not be checked.
    #[command(after_help = "Example:\n  \
        meridian audit verify")]
    Verify(Verify),
}

#[derive(Debug, Args)]
pub struct Tail {
    /// Number of records. With a saved cursor, all later ones follow instead
    #[arg(long, default_value_t = 20, value_name = "N", value_parser = clap::value_parser!(u32).range(0..=1_000))]
    limit: u32,

    /// Keep printing new records until interrupted
    #[arg(long, short)]
    follow: bool,

    /// Show only the records of this project
    #[arg(long, value_name = "PROJECT")]
    project: Option<String>,

    /// Keep the position in this file, and continue from there after a restart
    #[arg(long, value_name = "FILE")]
    cursor: Option<PathBuf>,

    /// Run this shell command for each change, in order. It gets the record as JSON on stdin, and {text} is replaced by
    /// a message. The cursor advances when the command exits with 0. With --follow, a failed command is retried
    #[arg(long, value_name = "CMD", requires = "cursor", value_parser = meridian_ctl::script::command)]
    run: Option<String>,

    /// Kill the command of --run if it takes longer than this
    #[arg(long, value_name = "TIME", default_value = "1m", requires = "run", value_parser = meridian_ctl::up_to_an_hour)]
    run_timeout: Duration,
}

#[derive(Debug, Args)]
pub struct Verify {
    /// Check the snapshot and log in the data directory of a stopped node instead
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
}

#[derive(Debug, thiserror::Error)]
enum AuditError {
    #[error(transparent)]
    Cluster(#[from] Error),
    #[error(transparent)]
    Output(#[from] io::Error),
    /// Of the cursor or the script.
    #[error("{0}")]
    Local(String),
}

/// Prints the result and returns a code of [`meridian_ctl::exit`]. Fails only if output cannot be written.
pub fn run(global: Global, command: Command) -> BoxFuture<'static, io::Result<ExitCode>> {
    Box::pin(execute(global, command))
}

async fn execute(global: Global, command: Command) -> io::Result<ExitCode> {
    let format = global.output;
    let ended = match command {
        Command::Tail(tail) => tail::run(&global, tail).await,
        Command::Verify(Verify { data_dir: None }) => verify::run(&global).await,
        Command::Verify(Verify { data_dir: Some(data_dir) }) => return verify_stopped(&data_dir, format),
    };
    match ended {
        Ok(code) => Ok(code.into()),
        Err(AuditError::Cluster(error)) => Ok(meridian_ctl::tell(error, format)),
        Err(AuditError::Local(message)) => Ok(meridian_ctl::tell_failure(&message, format)),
        // A consumer such as `head` has read enough.
        Err(AuditError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => Ok(ExitCode::SUCCESS),
        Err(AuditError::Output(error)) => Err(error),
    }
}

fn verify_stopped(data_dir: &std::path::Path, format: OutputFormat) -> io::Result<ExitCode> {
    let report = match tokio::task::block_in_place(|| audit::verify_stopped(data_dir)) {
        Ok(report) => report,
        Err(error) => {
            writeln!(io::stderr(), "error: {error}")?;
            return Ok(exit::FAILED.into());
        }
    };
    let (text, holds) = verify::stopped(&report, format);
    show(&text)?;
    Ok(if holds { exit::OK } else { exit::UNHEALTHY }.into())
}

fn show(text: &str) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    writeln!(stdout, "{text}")?;
    stdout.flush()
}
