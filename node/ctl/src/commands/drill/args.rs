//! `meridian drill …`: which fault, for how long, and who watches meanwhile.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};

use crate::exit::examples;
use crate::flags::{node_id, up_to_five_minutes};
use crate::names::{EnvironmentName, Name};

#[derive(Clone, Debug, Subcommand)]
pub enum DrillCommand {
    /// Let another voter lead, and see who notices
    ///
    /// With a placement in force the leader goes back by itself after a while.
    #[command(after_help = examples!(
        "meridian drill leader-transfer --publish shop/drill",
        "meridian drill leader-transfer --to 3 --yes"
    ))]
    LeaderTransfer {
        /// Which voter [default: the one that the placement prefers]
        #[arg(long, value_name = "NODE", value_parser = node_id())]
        to: Option<u64>,
        #[command(flatten)]
        manner: Manner,
    },

    /// Take a region out of service for a while, and see who notices
    ///
    /// Its nodes keep their votes. They are put back at the end, after Ctrl-C, and by the cluster itself if this command
    /// is gone.
    #[command(after_help = examples!("meridian drill region-drain us-east --for 60s --publish shop/drill"))]
    RegionDrain {
        /// Which region
        region: Name,
        /// How long it stays out, once it serves nobody any more
        #[arg(long = "for", value_name = "TIME", default_value = "60s", value_parser = up_to_five_minutes)]
        lasts: Duration,
        #[command(flatten)]
        manner: Manner,
    },

    /// Cut a node off from its peers for a while, and see who notices
    ///
    /// In the node's own transport: it neither speaks to them nor hears them, and serves its readers from what it holds. The
    /// cut ends by itself within six seconds when this command is gone.
    #[command(after_help = examples!(
        "meridian drill peer-cut 2 --for 30s --publish shop/drill",
        "meridian drill peer-cut 2 --from eu-west"
    ))]
    PeerCut {
        /// Which node
        #[arg(value_parser = node_id())]
        node: u64,
        /// From whom: regions, or ids of nodes [default: everybody]
        #[arg(long, value_name = "REGION|NODE,…", value_delimiter = ',')]
        from: Vec<Name>,
        /// How long
        #[arg(long = "for", value_name = "TIME", default_value = "30s", value_parser = up_to_five_minutes)]
        lasts: Duration,
        #[command(flatten)]
        manner: Manner,
    },
}

#[derive(Clone, Debug, Args)]
pub struct Manner {
    /// Publish all the while to this environment, which must be empty or hold nothing but what drills published. Without
    /// it nothing is said about publishing
    #[arg(long, value_name = "PROJECT/ENV")]
    pub publish: Option<EnvironmentName>,
    /// Read this environment in every region [default: the one that is published to, else the first with a release]
    #[arg(long, value_name = "PROJECT/ENV")]
    pub read: Option<EnvironmentName>,
    /// Do it although the cluster has problems, or little is left of its error budget
    #[arg(long)]
    pub force: bool,
    /// Begin without being asked again
    #[arg(long, short)]
    pub yes: bool,
    /// Write the report to this file, too, as JSON
    #[arg(long, value_name = "FILE")]
    pub report: Option<PathBuf>,
}
