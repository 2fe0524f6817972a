//! The command line of `meridian`.

use std::path::PathBuf;
use std::sync::LazyLock;

use clap::{Args, Parser, Subcommand};
use meridian_ctl::Global;
use meridian_proto::formats;
use meridian_serve::config::edge::NO_FILE;

mod help;
mod parse;
mod tips;

pub(crate) use help::hide_unused_options;
pub(crate) use parse::parse;

/// Replicates feature flags and configs between regions and serves them to SDKs
///
/// Nodes in several regions agree on each version of your flags through Raft,
/// and serve it over gRPC and HTTP. Applications keep getting their flags
/// when a region fails.
///
/// Try it:            meridian dev
/// Create a cluster:  meridian init --help
/// Run a node:        meridian check-config node.toml
///                    meridian serve --config node.toml
/// Serve one app:     meridian agent --help
/// Scale reads:       meridian edge --help
/// Publish:           meridian publish shop/live config.json --format json
/// Find problems:     meridian doctor
#[derive(Debug, Parser)]
#[command(
    name = "meridian",
    version,
    long_version = version(),
    verbatim_doc_comment,
    mut_arg("output", |output| output.short('o')),
    after_help = "`meridian help COMMAND` explains a command. `meridian help TOPIC` prints a page of the manual; `meridian help topics` lists them.\n\n\
                  Exit codes of init, serve, edge, agent, check-config, token, cert, bundle and dev: 0 done, 1 failed, 2 wrong usage or configuration. \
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
    /// Create the files of a new cluster: configurations, certificates and the first operator token
    ///
    /// Writes one directory for each initial member: copy it to its machine and start the node. The tokens are printed
    /// once, and the configurations hold only their hashes. Likely mistakes are reported as warnings. With --add,
    /// writes the directory of one more node or edge.
    #[command(after_help = "Examples:\n  \
        meridian init ./cluster --cluster-id prod --node 1=us-east/a@10.0.0.1 \\\n    \
        --node 2=eu-west/a@10.1.0.1 --node 3=ap-south/a@10.2.0.1\n  \
        meridian init ./try --cluster-id try --node 1=a/a@127.0.0.1:7400 \\\n    \
        --node 2=b/a@127.0.0.1:7410 --node 3=c/a@127.0.0.1:7420\n  \
        meridian init ./cluster --add 4=sa-east/a@10.3.0.1")]
    Init(meridian::commands::init::Init),

    /// Run a node
    ///
    /// On SIGTERM or SIGINT the node hands over leadership, finishes its requests and exits with 0. A second signal
    /// ends it immediately. On SIGUSR1 a learner first leaves the cluster permanently, for example when an autoscaling
    /// group shrinks. Logs go to stderr.
    #[command(after_help = "Example:\n  \
        meridian serve --config /etc/meridian/node.toml")]
    Serve(Serve),

    /// Run an edge: a read-only replica that is not a member of the cluster
    ///
    /// An edge follows a node or another edge over one stream, keeps a copy in memory and on disk, and serves
    /// all read protocols of a node. Edges start and stop without membership changes, so they suit
    /// autoscaling groups. An edge that loses all upstreams keeps serving and reports its staleness.
    ///
    /// It is configured like a node: by a file, MERIDIAN_* variables and flags. It runs until SIGTERM or
    /// SIGINT.
    #[command(after_help = "Examples:\n  \
        meridian operator create edges --role edge > edge.token\n  \
        meridian edge --upstream us-east=https://10.0.0.1:7400,eu-west=https://10.1.0.1:7400 \\\n    \
        --set cluster_id=acme --set region=us-east --set data_dir=/var/lib/meridian-edge \\\n    \
        --set upstream.token_file=edge.token\n  \
        meridian edge --config edge.toml --check")]
    Edge(Edge),

    /// Run beside an application, and give any SDK failover and a cache on disk
    ///
    /// The agent follows the environment of one SDK key, and serves it on loopback with the same protocols as a node.
    /// Applications use the same key. The agent fails over when its node is down or stale, never goes back to an older
    /// version, and starts from its cache if no node is reachable. Rollout guards watch its clients like any others.
    #[command(after_help = "Examples:\n  \
        export MERIDIAN_ENDPOINTS=https://10.0.0.1:7400,https://10.1.0.1:7400\n  \
        export MERIDIAN_SDK_KEY=$(meridian key create shop/live)\n  \
        meridian agent --cache-dir /var/cache/meridian-agent\n  \
        meridian agent --cache-dir ./cache --base-port 7500")]
    Agent(Agent),

    /// Check a configuration and show the effective settings
    ///
    /// Prints each setting with its origin, and warns about likely mistakes. Does not start a node.
    #[command(after_help = "Example:\n  \
        meridian check-config /etc/meridian/node.toml")]
    CheckConfig(CheckConfig),

    /// Diagnose a cluster and suggest fixes
    ///
    /// Checks quorum, votes, clocks, configurations, certificates, disks, latency between voters, and limits.
    /// Each finding has an observation, advice, and a runbook that `meridian help` prints.
    ///
    /// With --config it diagnoses a stopped node on this machine: its configuration, listen addresses,
    /// certificates, disk and resource limits.
    #[command(after_help = "Examples:\n  \
        meridian doctor\n  \
        meridian doctor --output json | jq '.diagnoses[] | select(.severity != \"ok\")'\n  \
        meridian doctor --config /etc/meridian/node.toml\n\n\
        Exit codes: 0 healthy or only warnings, 10 an operator must act, 6 not allowed, 7 no node answered")]
    Doctor(Doctor),

    /// Probe one node or edge without a token, for Docker, Compose and ECS
    ///
    /// Use `live` where a failed probe ends the container, because a drained node is not ready and must keep
    /// running. Without --admin, the command asks the gRPC health service of the first endpoint of --endpoints or the context.
    /// If only MERIDIAN_ENDPOINTS names endpoints, as beside an agent, it asks the agent or node at 127.0.0.1:7403.
    #[command(after_help = "Examples:\n  \
        meridian health live --admin 127.0.0.1:7403\n  \
        meridian health --endpoints https://10.0.0.1:7400 --ca ca.pem\n\n\
        Exit codes: 0 yes, 1 no or no response, 2 usage")]
    Health(meridian::commands::health::Args),

    /// Generate an operator token and its hash for auth.operator_token_sha256
    ///
    /// The token is printed once and is not stored.
    #[command(after_help = "Example:\n  \
        meridian token")]
    Token,

    /// Generate certificates
    #[command(subcommand)]
    Cert(meridian::commands::cert::Command),

    /// Run a development cluster on this machine
    ///
    /// Starts a node for each region, and publishes sample flags to demo/production. The data directory also
    /// holds one-more.toml, with which `meridian serve --config` starts a node that joins the cluster.
    #[command(after_help = "Examples:\n  \
        meridian dev\n  \
        meridian dev --regions us-east,eu-west --data-dir ./dev")]
    Dev(meridian::commands::dev::Args),

    /// Measure a cluster
    #[command(subcommand)]
    Bench(meridian::commands::bench::Command),

    /// Back up the cluster to a file or an object store, and verify the copy
    ///
    /// Any node can supply the backup, which is a consistent snapshot taken while the node serves. A local
    /// file is replaced atomically.
    #[command(after_help = "Examples:\n  \
        meridian backup prod.backup\n  \
        meridian backup s3://backups/prod.backup --overwrite")]
    Backup(meridian::commands::backup::Backup),

    /// Manage signing keys and verify bundles, the signed configs from which applications start offline
    #[command(subcommand)]
    Bundle(meridian::commands::bundle::Command),

    /// Read and verify the audit log
    #[command(subcommand)]
    Audit(meridian::commands::audit::Command),

    /// Restore a backup into the empty data directory of a stopped node
    ///
    /// The node then starts as the only voter, and other nodes join it. The backup is verified before any
    /// file is written.
    #[command(after_help = "Example:\n  \
        meridian restore prod.backup --config /etc/meridian/node.toml")]
    Restore(Restore),

    /// Recover a cluster that lost a majority of its voters
    ///
    /// Stop the survivors and run `meridian recover inspect --output json` on each. Then run this command on
    /// the survivor with the longest log. Changes that no survivor holds are lost, so the command explains
    /// the risk and asks for confirmation. If a majority of the voters survives, start them instead.
    #[command(after_help = "Example:\n  \
        meridian recover --data-dir /var/lib/meridian --survivor node-2.json")]
    Recover(meridian::commands::recover::Recover),

    /// Print a shell completion script
    #[command(after_help = "Examples:\n  \
        source <(meridian completions bash)\n  \
        meridian completions zsh > ~/.zfunc/_meridian\n  \
        meridian completions fish > ~/.config/fish/completions/meridian.fish")]
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },

    /// Print the version, as --version does
    #[command(hide = true)]
    Version,

    /// Write a man page for each command
    #[command(hide = true)]
    Man {
        /// An existing output directory
        directory: PathBuf,
    },

    /// Print the stable interface, which later releases keep
    #[command(hide = true)]
    Interface {
        /// Print only the node settings inside tables, with their allowed values, as JSON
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
    /// Comma-separated gRPC endpoints of nodes or other edges to follow, ideally in several regions
    ///
    /// The edge prefers endpoints labelled with its own region, as in us-east=https://10.0.0.1:7400. Same as
    /// --set upstream.endpoints=…
    #[arg(long, value_name = "ENDPOINTS")]
    pub(crate) upstream: Option<String>,

    /// Configuration, TOML or JSON; optional if variables and flags supply all settings
    #[arg(long, value_name = "FILE", env = "MERIDIAN_CONFIG", default_value = NO_FILE, hide_default_value = true)]
    pub(crate) config: PathBuf,

    #[command(flatten)]
    pub(crate) overrides: Overrides,

    /// Only check the configuration and show the effective settings
    #[arg(long)]
    pub(crate) check: bool,

    /// Stop when stdin closes, so that an edge does not outlive the program that started it
    #[arg(long, hide = true)]
    pub(crate) until_stdin_closes: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Agent {
    #[command(flatten)]
    pub(crate) args: meridian::commands::agent::Args,

    #[command(flatten)]
    pub(crate) overrides: Overrides,

    /// Stop when stdin closes, so that an agent does not outlive the program that started it
    #[arg(long, hide = true)]
    pub(crate) until_stdin_closes: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Restore {
    #[command(flatten)]
    pub(crate) source: meridian::commands::restore::Source,

    /// Configuration of the node that becomes the first voter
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
    /// Diagnose the stopped node with this configuration, and this machine
    // Ignores MERIDIAN_CONFIG, because on a node's machine it would hide the diagnosis of the cluster.
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,

    /// Override one key, as for `serve`
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting, requires = "config")]
    pub(crate) set: Vec<(String, String)>,

    /// Print why this user cannot use a path. Root runs this as the node's user
    #[arg(long, hide = true)]
    pub(crate) try_access: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct Overrides {
    /// Set one key, e.g. --set listen.grpc=127.0.0.1:0
    ///
    /// Overrides the environment, where this key is MERIDIAN_LISTEN__GRPC, and the file.
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting)]
    pub(crate) set: Vec<(String, String)>,
}

fn setting(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("write key=value")?;
    Ok((key.trim().to_owned(), value.to_owned()))
}

/// The text of `--version`. The format versions are the columns in `docs/operations/upgrading.md`.
pub(crate) fn version() -> &'static str {
    static VERSION: LazyLock<String> = LazyLock::new(|| {
        format!(
            "{}\ncommit {}\nformats: data directory {}, snapshots and backups {}, state {}, inspections {}, client caches {}",
            env!("CARGO_PKG_VERSION"),
            env!("MERIDIAN_COMMIT"),
            formats::DATA_DIRECTORY,
            formats::SNAPSHOT,
            formats::STATE,
            formats::INSPECTION,
            formats::CONFIG_CACHE
        )
    });
    &VERSION
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn cli_definition_is_consistent() {
        Cli::command().debug_assert();
    }
}
