//! `meridian dev`: runs a whole cluster on this machine, for trying things out.
//!
//! Each region is a `meridian serve` child process with its own data directory and four loopback ports. This
//! process publishes a sample project and shows a status board, over gRPC like any operator. No child
//! outlives it.

use std::io::{self, IsTerminal as _, Write as _};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use futures::future::BoxFuture;
use meridian_ctl::OutputFormat;
use serde::{Deserialize, Serialize};

mod banner;
mod board;
mod data_dir;
mod ports;
mod processes;
mod regions;
mod seed;

pub use ports::Ports;
pub use regions::Regions;

use crate::server::asked_to_stop;
use board::{Board, Poller};
use data_dir::DataDir;
use processes::Nodes;

const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default, clap::Args)]
pub struct Args {
    /// Keep the cluster here and resume it at the next start [default: a temporary directory, removed on
    /// exit]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,

    /// Region number i listens on N+10*i and the next three ports; 0 picks free ports [default: as stored,
    /// else 7400]
    #[arg(long, value_name = "N")]
    pub base_port: Option<u16>,

    /// Up to nine regions with one node each; the first ones vote (an odd number, up to five), the rest are
    /// learners [default: as stored, else us-east,eu-west,ap-south]
    #[arg(long, value_name = "A,B,C")]
    pub regions: Option<Regions>,

    /// TLS between clients and nodes; certificates are generated and their paths printed [default: as stored,
    /// else none]
    #[arg(long, value_enum, value_name = "HOW")]
    pub tls: Option<Encryption>,

    /// Restart a node when it dies
    #[arg(long)]
    pub restart: bool,

    /// Stop when stdin closes, so that a script that dies leaves nothing running
    #[arg(long)]
    pub until_stdin_closes: bool,
}

/// TLS towards clients. Nodes use mutual TLS among themselves unless it is `none`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Encryption {
    /// Plaintext, on loopback
    #[default]
    None,
    /// Nodes present a certificate
    Server,
    /// Nodes present a certificate and require one from clients
    Mutual,
}

/// Runs a cluster until the process is asked to stop. No child is running when it returns.
///
/// Text output is a board on a terminal and a line per change elsewhere. JSON output is a single line.
pub fn run(args: Args, output: OutputFormat) -> BoxFuture<'static, anyhow::Result<()>> {
    Box::pin(async move {
        let stop = asked_to_stop(args.until_stdin_closes).context("cannot catch signals")?;
        let dir = DataDir::open(&args)?;
        Ports::new(dir.record.base_port, dir.sites.len())?.check_free()?;
        let mut nodes = Nodes::start(&dir)?;
        let result = tokio::select! {
            _ = stop => Ok(()),
            result = supervise(&mut nodes, &dir, args.restart, output) => result,
        };
        nodes.stop().await;
        result
    })
}

/// Returns only with an error.
async fn supervise(
    nodes: &mut Nodes,
    dir: &DataDir,
    restart: bool,
    output: OutputFormat,
) -> anyhow::Result<()> {
    tokio::select! {
        ready = seed::until_ready(dir) => {
            ready.with_context(|| format!("the cluster did not become ready: {}", dir.way_to_logs()))?;
        }
        exit = nodes.first_exit() => return Err(exit),
    }
    let banner = banner::text(dir);
    let mut out = io::stdout();
    let on_terminal = out.is_terminal();
    match output {
        OutputFormat::Json => writeln!(out, "{}", banner::json(dir, &nodes.processes()))?,
        OutputFormat::Text if !on_terminal => writeln!(out, "{banner}")?,
        OutputFormat::Text => {}
    }

    let mut poller = Poller::new(dir)?;
    let mut previous = Board::default();
    let mut ticks = meridian_serve::ticks(REFRESH_INTERVAL);
    loop {
        out.flush()?;
        ticks.tick().await;
        nodes.reap();
        if restart {
            nodes.restart_exited()?;
        }
        if output == OutputFormat::Json {
            continue;
        }
        let board = poller.poll(nodes.processes()).await;
        if on_terminal {
            write!(out, "{}", board.screen(&banner)?)?;
        } else {
            board.changes_since(&previous).iter().try_for_each(|line| writeln!(out, "{line}"))?;
        }
        previous = board;
    }
}
