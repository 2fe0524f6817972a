//! The arguments of `meridian drill`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};

use crate::exit::examples;
use crate::flags::{node_id, up_to_five_minutes};
use crate::names::{EnvironmentName, Name};

#[derive(Clone, Debug, Subcommand)]
pub enum DrillCommand {
    /// Transfer leadership and report client errors
    ///
    /// If a placement is set, leadership later returns to a preferred region.
    #[command(after_help = examples!(
        "meridian drill leader-transfer --publish shop/drill",
        "meridian drill leader-transfer --to 3 --yes"
    ))]
    LeaderTransfer {
        /// The new leader [default: the voter that the placement prefers]
        #[arg(long, value_name = "NODE", value_parser = node_id())]
        to: Option<u64>,
        #[command(flatten)]
        args: DrillOptions,
    },

    /// Drain a region temporarily and report client errors
    ///
    /// Its nodes keep their votes. The command undrains them at the end or on Ctrl-C. If the command dies,
    /// the cluster undrains them.
    #[command(after_help = examples!("meridian drill region-drain us-east --for 60s --publish shop/drill"))]
    RegionDrain {
        /// The region to drain
        region: Name,
        /// How long the region stays fully drained
        #[arg(long = "for", value_name = "TIME", default_value = "60s", value_parser = up_to_five_minutes)]
        lasts: Duration,
        #[command(flatten)]
        args: DrillOptions,
    },

    /// Partition a node from its peers temporarily and report client errors
    ///
    /// The node's own transport blocks peer traffic in both directions. The node keeps serving reads. If the
    /// command dies, the partition ends within six seconds.
    #[command(after_help = examples!(
        "meridian drill peer-cut 2 --for 30s --publish shop/drill",
        "meridian drill peer-cut 2 --from eu-west"
    ))]
    PeerCut {
        /// The node to partition
        #[arg(value_parser = node_id())]
        node: u64,
        /// The regions or node ids to cut it off from [default: all peers]
        #[arg(long, value_name = "REGION|NODE,…", value_delimiter = ',')]
        from: Vec<Name>,
        /// How long the partition lasts
        #[arg(long = "for", value_name = "TIME", default_value = "30s", value_parser = up_to_five_minutes)]
        lasts: Duration,
        #[command(flatten)]
        args: DrillOptions,
    },
}

#[derive(Clone, Debug, Args)]
pub struct DrillOptions {
    /// Also test publishing, to this environment. It must be empty or hold only versions from drills
    #[arg(long, value_name = "PROJECT/ENV")]
    pub publish: Option<EnvironmentName>,
    /// The environment to read in every region [default: that of --publish, or the first that has a version]
    #[arg(long, value_name = "PROJECT/ENV")]
    pub read: Option<EnvironmentName>,
    /// Start even if the cluster has problems or its error budget is low
    #[arg(long)]
    pub force: bool,
    /// Skip the confirmation prompt
    #[arg(long, short)]
    pub yes: bool,
    /// Write the report to this file, too, as JSON
    #[arg(long, value_name = "FILE")]
    pub report: Option<PathBuf>,
}
