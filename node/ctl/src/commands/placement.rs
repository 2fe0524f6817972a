//! `meridian leader` and `meridian placement`: where the leader is, and where it should be.

use std::io::{self, Write};
use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use meridian_client::proto::admin::{self, Placement, SetPlacementRequest};
use meridian_client::proto::reason;
use meridian_client::{Client, Error};
use serde::Serialize;

use crate::error::{CommandError, Kind};
use crate::exit::examples;
use crate::flags::{node_id, up_to_a_day};
use crate::names::Name;
use crate::output::{Exit, Output};
use crate::text::{clean, millis, span};
use crate::view::{View, line};

#[derive(Clone, Debug, Subcommand)]
pub enum LeaderCommand {
    /// Show the leader and its term
    #[command(after_help = examples!("meridian leader show"))]
    Show,

    /// Transfer leadership to another voter, and wait until it leads
    ///
    /// If a placement is set, leadership later returns to a preferred region. To prevent that, drain the
    /// region or change the placement.
    #[command(after_help = examples!("meridian leader transfer", "meridian leader transfer --to 3"))]
    Transfer {
        /// The new leader [default: the voter that the placement prefers]
        #[arg(long, value_name = "NODE", value_parser = node_id())]
        to: Option<u64>,
    },
}

#[derive(Clone, Debug, Subcommand)]
pub enum PlacementCommand {
    /// Show the preferred regions for the leader, and whether lost voters are replaced
    #[command(after_help = examples!("meridian placement show"))]
    Show,

    /// Set the preferred regions for the leader, and whether lost voters are replaced
    ///
    /// Omitted settings keep their values. The change is refused if someone else changes the placement at the same
    /// time.
    #[command(after_help = examples!(
        "meridian placement set us-east,eu-west,ap-south",
        "meridian placement set us-east,eu-west,ap-south,sa-east --force",
        "meridian placement set --repair-after 5m",
        "meridian placement set --anywhere --no-repair"
    ))]
    Set(SetPlacement),
}

#[derive(Clone, Debug, Args)]
#[group(skip)]
#[command(group(
    ArgGroup::new("what")
        .required(true)
        .multiple(true)
        .args(["regions", "anywhere", "repair_after", "no_repair"])
))]
pub struct SetPlacement {
    /// Regions for the leader, most preferred first
    #[arg(value_name = "REGION,…", value_delimiter = ',', conflicts_with = "anywhere")]
    pub regions: Vec<Name>,
    /// Let the leader be in any region
    #[arg(long)]
    pub anywhere: bool,
    /// Replace a voter with a caught-up learner after it is unreachable for this long, e.g. 5m
    #[arg(long, value_name = "TIME", value_parser = up_to_a_day, conflicts_with = "no_repair")]
    pub repair_after: Option<Duration>,
    /// Do not replace lost voters, as in a new cluster
    #[arg(long)]
    pub no_repair: bool,
    /// Accept a region that has no member yet, so that its first node can join
    #[arg(long)]
    pub force: bool,
    /// Require this placement version; 0 means never set [default: the current version]
    #[arg(long, value_name = "N")]
    pub expect_version: Option<u64>,
}

pub(crate) async fn leader(client: &Client, command: LeaderCommand, output: Output) -> Result<(), Exit> {
    if let LeaderCommand::Transfer { to } = command {
        let leader = client.transfer_leader(to.unwrap_or_default()).await?;
        output.note(&format!("node {leader} leads now"));
    }
    let nodes = client.cluster_status().await?.nodes;
    let leader = find_leader(&nodes).ok_or_else(|| {
        CommandError::new(Kind::Unhealthy, "no node leads, as far as the node that answered knows")
            .hint("`meridian status` says which voters answer; meanwhile reads continue and changes wait")
    })?;
    output.show(&leading(leader.clone()))
}

/// The highest term wins, because a partitioned node may still claim to lead.
pub(super) fn find_leader(nodes: &[admin::Node]) -> Option<&admin::Node> {
    nodes.iter().filter(|node| node.is_leader).max_by_key(|node| node.term)
}

pub(crate) async fn placement(
    client: &Client,
    command: PlacementCommand,
    output: Output,
) -> Result<(), Exit> {
    match command {
        PlacementCommand::Show => output.show(&client.placement().await?),
        PlacementCommand::Set(set) => output.show(&set_placement(client, set).await?),
    }
}

/// Fills omitted settings from the current placement. The version check catches concurrent changes.
async fn set_placement(client: &Client, set: SetPlacement) -> Result<admin::Placement, CommandError> {
    let SetPlacement { regions, anywhere, repair_after, no_repair, force, expect_version } = set;
    let current = client.placement().await?;
    let regions: Vec<String> = match (regions.is_empty(), anywhere) {
        (false, _) => regions.iter().map(ToString::to_string).collect(),
        (true, true) => Vec::new(),
        (true, false) => current.regions,
    };
    let repair_after_ms = match repair_after {
        Some(after) => Some(millis(after)),
        None if no_repair => None,
        None => current.repair_after_ms,
    };
    let mut forced = format!("meridian placement set {} --force", regions.join(","));
    forced.extend(repair_after.map(|after| format!(" --repair-after {}ms", millis(after))));
    forced.extend(no_repair.then_some(" --no-repair"));
    let request = SetPlacementRequest {
        regions,
        repair_after_ms,
        expect_version: Some(expect_version.unwrap_or(current.version)),
        request_id: String::new(),
    };
    let placed = if force { client.force_placement(request) } else { client.set_placement(request) };
    placed.await.map_err(|error| match &error {
        Error::Refused { reason, .. } if reason == reason::UNKNOWN_REGION => {
            CommandError::from(error).hint(format!("check the spelling; for a new region, run `{forced}`"))
        }
        Error::Unknown { request_id, .. } => {
            let hint = format!(
                "it may have been set: `meridian placement show` shows what is in force, `meridian outcome \
                 {request_id}` what became of this request"
            );
            CommandError::from(error).hint(hint)
        }
        _ => error.into(),
    })
}

#[derive(Serialize)]
struct Leader {
    leader: u64,
    region: String,
    term: u64,
    grpc_address: String,
}

fn leading(admin::Node { id, region, term, grpc_address, .. }: admin::Node) -> impl View {
    line(
        Leader { leader: id, region, term, grpc_address },
        |Leader { leader, region, term, grpc_address }, _| {
            format!("node {leader} in {region} leads term {term}, at {grpc_address}")
        },
    )
}

impl View for Placement {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let leader = match self.regions.as_slice() {
            [] => "the leader may be anywhere".to_owned(),
            regions => format!("the leader belongs in {}", regions.join(", else ")),
        };
        let repair = match self.repair_after_ms {
            None => "lost voters are not replaced".to_owned(),
            Some(ms) => format!("voters lost for {} are replaced", span(ms)),
        };
        let version = match self.version {
            0 => "no placement was set".to_owned(),
            version => format!("placement {version}"),
        };
        writeln!(to, "{version}: {}; {repair}", clean(&leader))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::golden::check;

    #[test]
    fn placement_matches_golden() {
        check(
            &Placement::default(),
            "no placement was set: the leader may be anywhere; lost voters are not replaced\n",
            r#"{"version":0,"regions":[],"repair_after_ms":null}"#,
        );
        let regions = vec!["us-east".into(), "eu-west".into()];
        check(
            &Placement { version: 3, regions, repair_after_ms: Some(300_000) },
            "placement 3: the leader belongs in us-east, else eu-west; voters lost for 5m are replaced\n",
            r#"{"version":3,"regions":["us-east","eu-west"],"repair_after_ms":300000}"#,
        );
    }

    #[test]
    fn leader_matches_golden() {
        let node = admin::Node {
            id: 2,
            region: "eu-west".into(),
            term: 7,
            grpc_address: "10.0.0.2:7400".into(),
            ..Default::default()
        };
        check(
            &leading(node),
            "node 2 in eu-west leads term 7, at 10.0.0.2:7400\n",
            r#"{"leader":2,"region":"eu-west","term":7,"grpc_address":"10.0.0.2:7400"}"#,
        );
    }
}
