//! The command line of `meridian`.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};
use meridian::config::edge::NO_FILE;
use meridian_ctl::Global;

use crate::manual;

/// Replicates project configs between regions and serves them to SDKs
///
/// Regional nodes agree on versioned configs (feature gates, experiments,
/// dynamic configs) through Raft, keep them in memory and serve them over gRPC
/// and HTTP. A region may vanish and nobody who reads a config notices.
///
/// To try it:      meridian dev
/// To begin one:   meridian init --help
/// To run a node:  meridian check-config node.toml
///                 meridian serve --config node.toml
/// To add readers: meridian edge --help
/// To publish:     meridian publish shop/live config.json --format json
/// If in doubt:    meridian doctor
#[derive(Debug, Parser)]
#[command(
    name = "meridian",
    version,
    long_version = manual::version(),
    verbatim_doc_comment,
    after_help = "Exit codes of init, serve, edge, check-config, token, cert, bundle and dev: 0 done, 1 failed, 2 wrong usage or configuration. \
                  The operator commands list theirs in their own help."
)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,

    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Make the files of a new cluster: configurations, certificates, the first operator token
    ///
    /// One directory per founder, complete: copy it to its machine and start the node. The tokens are printed once and
    /// kept nowhere; the configurations hold their hashes. What works and is seldom meant is said as a warning.
    #[command(after_help = "Examples:\n  \
        meridian init ./cluster --cluster-id prod --node 1=us-east/a@10.0.0.1 --node 2=eu-west/a@10.1.0.1 \
        --node 3=ap-south/a@10.2.0.1\n  \
        meridian init ./try --cluster-id try --node 1=a/a@127.0.0.1:7400 --node 2=b/a@127.0.0.1:7410 \
        --node 3=c/a@127.0.0.1:7420")]
    Init(meridian::commands::init::Init),

    /// Run a node
    ///
    /// Runs until SIGTERM or SIGINT, then hands leadership over, finishes what it is answering and exits with 0; a
    /// second signal ends it at once. SIGUSR1 is for a learner that does not come back, such as one of a group that shrinks:
    /// it leaves the cluster for good before it exits. Logs go to stderr.
    Serve(Serve),

    /// Run an edge: serve readers what the cluster serves, without being a part of it
    ///
    /// It follows one node, or another edge, over one stream, keeps a copy in memory and on its disk, and speaks all that nodes
    /// speak with SDKs and proxies. There may be any number of edges, they come and go as they like, and nobody has to be told:
    /// they are what a group that scales by itself runs. One whose upstreams are all gone serves on, and says how old what it
    /// has may be.
    ///
    /// It is configured like a node: by a file, by MERIDIAN_* variables, by flags. Runs until SIGTERM or SIGINT.
    #[command(after_help = "Examples:\n  \
        meridian operator create edges --role edge > edge.token\n  \
        meridian edge --upstream us-east=https://10.0.0.1:7400,eu-west=https://10.1.0.1:7400 \\\n    \
        --set cluster_id=acme --set region=us-east --set data_dir=/var/lib/meridian-edge \\\n    \
        --set upstream.token_file=edge.token\n  \
        meridian edge --config edge.toml --check")]
    Edge(Edge),

    /// Check a configuration and show what would be in force, and why
    ///
    /// Prints each setting with its origin, and warnings about what works but is seldom meant. Nothing is started.
    CheckConfig(CheckConfig),

    /// Look at everything that goes wrong in clusters, and say what to do
    ///
    /// Asks whichever node answers how all of them are: quorum and votes, clocks, configurations, certificates, disks, the
    /// way between voters, limits. Each finding has what was seen, what to do, and where to read more.
    ///
    /// With --config it looks at this machine instead, for a node that does not run or does not start: the configuration as
    /// `check-config` does, whether its addresses are free, its certificates, its disk, and what the machine allows it.
    #[command(after_help = "Examples:\n  \
        meridian doctor\n  \
        meridian doctor --output json | jq '.diagnoses[] | select(.severity != \"ok\")'\n  \
        meridian doctor --config /etc/meridian/node.toml\n\n\
        Exit codes: 0 nothing that needs a human, though there may be warnings; 10 something does; 6 the token may not ask; 7 \
        no node answered")]
    Doctor(Doctor),

    /// Make an operator token, and its hash for auth.operator_token_sha256
    ///
    /// The token is shown once and kept nowhere.
    Token,

    /// Make certificates
    #[command(subcommand)]
    Cert(meridian::commands::cert::Command),

    /// Run a whole cluster on this machine, to try things on
    Dev(meridian::commands::dev::Args),

    /// Measure a cluster
    #[command(subcommand)]
    Bench(meridian::commands::bench::Command),

    /// Copy everything the cluster holds to a file or an object store, and verify the copy
    ///
    /// Taken from whichever node answers, beside its traffic, and of one instant. A local file is replaced whole or not
    /// at all.
    Backup(meridian::backup::Backup),

    /// Make keys for signed configs, and check the files that applications start from without a node
    #[command(subcommand)]
    Bundle(meridian::commands::bundle::Command),

    /// Read the record of who did what, and check that nobody changed it
    #[command(subcommand)]
    Audit(meridian::commands::audit::Command),

    /// Begin a cluster with a backup: put it into the empty data directory of a stopped node
    ///
    /// The node then starts as the only voter, and others join it. Everything is verified before anything is written.
    Restore(Restore),

    /// Bring a cluster back that lost a majority of its voters, from the survivor that holds most
    ///
    /// Stop what is left, run `meridian recover inspect --output json` on each survivor, then this on the one whose log
    /// reaches furthest. What nobody holds any more is lost: it is said what that may be, and nothing happens before you
    /// agree. With a majority of the voters left, start them instead.
    Recover(meridian::commands::recover::Recover),

    /// Print what a shell needs to complete this command line
    #[command(after_help = "Examples:\n  \
        source <(meridian completions bash)\n  \
        meridian completions zsh > ~/.zfunc/_meridian\n  \
        meridian completions fish > ~/.config/fish/completions/meridian.fish")]
    Completions {
        /// Which shell
        shell: clap_complete::Shell,
    },

    /// Write the manual: a page for each command
    #[command(hide = true)]
    Man {
        /// Where to; it must exist
        directory: PathBuf,
    },

    /// Print all that programs may rest on: later releases still have it
    #[command(hide = true)]
    Interface {
        /// Only what nodes can be told in tables, with the values they take, as JSON
        #[arg(long)]
        settings: bool,
    },

    #[command(flatten)]
    Operate(meridian_ctl::Command),
}

#[derive(Debug, Args)]
pub(crate) struct Serve {
    /// Configuration, TOML or JSON
    #[arg(long, value_name = "FILE", env = "MERIDIAN_CONFIG")]
    pub(crate) config: PathBuf,

    #[command(flatten)]
    pub(crate) overrides: Overrides,

    /// Stop when stdin closes, so that a node does not outlive the program that started it
    #[arg(long, hide = true)]
    pub(crate) until_stdin_closes: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Edge {
    /// Whom to follow, separated by commas: gRPC listeners of nodes or of other edges, best in several regions
    ///
    /// Those of the edge's own region are preferred where each says its own, as in us-east=https://10.0.0.1:7400. The same as
    /// --set upstream.endpoints=…
    #[arg(long, value_name = "ENDPOINTS")]
    pub(crate) upstream: Option<String>,

    /// Configuration, TOML or JSON; without it the environment and flags say everything
    #[arg(long, value_name = "FILE", env = "MERIDIAN_CONFIG", default_value = NO_FILE, hide_default_value = true)]
    pub(crate) config: PathBuf,

    #[command(flatten)]
    pub(crate) overrides: Overrides,

    /// Only check the configuration, and show what would be in force, and why
    #[arg(long)]
    pub(crate) check: bool,

    /// Stop when stdin closes, so that an edge does not outlive the program that started it
    #[arg(long, hide = true)]
    pub(crate) until_stdin_closes: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Restore {
    #[command(flatten)]
    pub(crate) source: meridian::commands::restore::Source,

    /// Configuration of the node that is to be the first one
    #[arg(long, value_name = "FILE", env = "MERIDIAN_CONFIG")]
    pub(crate) config: PathBuf,

    #[command(flatten)]
    pub(crate) overrides: Overrides,
}

#[derive(Debug, Args)]
pub(crate) struct CheckConfig {
    /// Configuration, TOML or JSON
    #[arg(value_name = "FILE", env = "MERIDIAN_CONFIG")]
    pub(crate) config: PathBuf,

    #[command(flatten)]
    pub(crate) overrides: Overrides,
}

#[derive(Debug, Args)]
pub(crate) struct Doctor {
    /// Configuration of a node that does not run: look at it, and at this machine
    // Not from the environment: there it is set for the node, and would hide the cluster.
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,

    /// Set one key of it, as `serve` takes it
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting, requires = "config")]
    pub(crate) set: Vec<(String, String)>,
}

#[derive(Debug, Args)]
pub(crate) struct Overrides {
    /// Set one key, e.g. --set listen.grpc=127.0.0.1:0
    ///
    /// Wins over the environment, where the same key is MERIDIAN_LISTEN__GRPC, and that over the file.
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting)]
    pub(crate) set: Vec<(String, String)>,
}

fn setting(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("write key=value")?;
    Ok((key.trim().to_owned(), value.to_owned()))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }
}
