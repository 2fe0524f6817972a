//! `meridian member`: lists and changes the membership.

use std::io::{self, Write};

use clap::{Args, Subcommand};
use meridian_api::views::Node;
use meridian_client::proto::admin::change_members_request::Change;
use meridian_client::proto::admin::{
    AddMember, ChangeMembersRequest, ChangeMembersResponse, NodeSet, ReplaceMember,
};
use meridian_client::{Client, with_details};
use serde::Serialize;

use super::status::{CHANGED_MEMBER_COLUMNS, MEMBER_COLUMNS};
use crate::error::CommandError;
use crate::exit::examples;
use crate::flags::node_id;
use crate::output::{Exit, Output};
use crate::table::write_table;
use crate::text::{clean, node_list};
use crate::view::{View, list};

#[derive(Clone, Debug, Subcommand)]
pub enum MemberCommand {
    /// List the members with their roles and addresses
    #[command(after_help = examples!("meridian member list"))]
    List,

    /// Add a node as a learner, without a join token
    ///
    /// The node must be running and reachable at this address (`listen.peer` in its configuration). It
    /// reports its own id and region. A learner receives the log and serves reads, but has no vote until it
    /// is promoted.
    #[command(after_help = examples!("meridian member add 10.1.0.9:7401"))]
    Add {
        /// The host:port of the node's peer listener
        #[arg(value_name = "PEER_ADDRESS", value_parser = host_and_port)]
        peer_address: String,
        #[command(flatten)]
        checks: Checks,
    },

    /// Promote learners to voters. They must have caught up
    ///
    /// Promote two at once to keep the number of voters odd. A learner needs the leader's Raft timers and token
    /// hashes.
    #[command(after_help = examples!("meridian member promote 4 5"))]
    Promote(NodeArgs),

    /// Demote voters to learners, which keep serving reads
    #[command(after_help = examples!("meridian member demote 4 5"))]
    Demote(NodeArgs),

    /// Remove nodes from the cluster permanently
    ///
    /// A removed node stops when it learns of its removal. Its id cannot be reused: to bring the machine
    /// back, follow `meridian help replace-a-lost-node`. A voter that does not answer may leave an even number of
    /// voters behind. The node's clients leave the count, even if they have not moved to another node. With --force it also retires an id that has a certificate, but never joined.
    #[command(after_help = examples!("meridian member remove 6", "meridian member remove 4 5 --dry-run"))]
    Remove(NodeArgs),

    /// Promote a learner and permanently remove a voter, in one step
    #[command(after_help = examples!("meridian member replace 2 6"))]
    Replace {
        /// The voter that leaves
        #[arg(value_parser = node_id())]
        old: u64,
        /// The learner that takes its place; it must have caught up
        #[arg(value_parser = node_id())]
        new: u64,
        #[command(flatten)]
        checks: Checks,
    },
}

#[derive(Clone, Debug, Args)]
pub struct NodeArgs {
    /// Node ids, from `member list`
    #[arg(value_name = "NODE", required = true, value_parser = node_id())]
    pub nodes: Vec<u64>,
    #[command(flatten)]
    pub checks: Checks,
}

#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Checks {
    /// Allow an even number of voters, a majority in one region, an unreachable majority, or a voter with
    /// other settings. The output lists each overridden rule
    #[arg(long)]
    pub force: bool,
    /// Check only, and change nothing
    #[arg(long, alias = "validate-only")]
    pub dry_run: bool,
}

/// Checks only the syntax. The cluster checks that the node is reachable.
fn host_and_port(text: &str) -> Result<String, String> {
    let is_port = |port: &str| port.parse::<u16>().is_ok_and(|port| port > 0);
    let is_host = |host: &str| {
        !host.is_empty() && host.len() <= 255 && !host.contains(|c: char| c.is_whitespace() || c == '/')
    };
    match text.rsplit_once(':') {
        Some((host, port)) if is_host(host) && is_port(port) => Ok(text.to_owned()),
        _ => Err("write host:port of its peer listener, e.g. 10.1.0.9:7401".to_owned()),
    }
}

pub(crate) async fn run(client: &Client, command: MemberCommand, output: Output) -> Result<(), Exit> {
    let of_nodes = |change: fn(NodeSet) -> Change, verb, NodeArgs { nodes, checks }| {
        let names = node_list(&nodes);
        (change(NodeSet { nodes }), format!("{verb} {names}"), format!("{names} can be {verb}"), checks)
    };
    let (change, mut done, can, Checks { force, dry_run }) = match command {
        MemberCommand::List => {
            let status = client.cluster_status().await?;
            if let Some(own) = status.nodes.iter().find(|node| node.id == status.answered_by && !node.healthy)
            {
                output.warn(&format!(
                    "the list may be out of date, because it is that of node {}: {}",
                    own.id, own.problem
                ));
            }
            let members = status.nodes.into_iter().map(Node::from).collect();
            return output.show(&list("members", members, MEMBER_COLUMNS));
        }
        MemberCommand::Add { peer_address, checks } => (
            Change::Add(AddMember { peer_address: peer_address.clone() }),
            format!("the node at {peer_address} is a learner now"),
            format!("the node at {peer_address} can be let in"),
            checks,
        ),
        MemberCommand::Promote(args) => of_nodes(Change::Promote, "promoted", args),
        MemberCommand::Demote(args) => of_nodes(Change::Demote, "demoted", args),
        MemberCommand::Remove(args) => of_nodes(Change::Remove, "removed", args),
        MemberCommand::Replace { old, new, checks } => (
            Change::Replace(ReplaceMember { old, new }),
            format!("node {new} votes in the place of node {old}, which has left"),
            format!("node {new} can take the place of node {old}"),
            checks,
        ),
    };
    let request = ChangeMembersRequest { change: Some(change.clone()), force, validate_only: dry_run };
    let response = with_details(client.change_members(request)).await;
    let response = response.map_err(|failed| CommandError::of_call(failed.error, failed.advice))?;
    let mut warnings = Vec::new();
    let voters: Vec<_> = response.members.iter().filter(|node| node.role == "voter").collect();
    match &change {
        Change::Add(AddMember { peer_address })
            if voters.iter().any(|it| it.peer_address == *peer_address) =>
        {
            done = format!("the node at {peer_address} is a voter already");
        }
        Change::Remove(_) if voters.len().is_multiple_of(2) && response.overridden.is_empty() => {
            warnings.push(format!(
                "{} voters remain, an even number: add one, as `meridian help replace-a-lost-node` shows",
                voters.len()
            ));
        }
        _ => {}
    }
    output.show(&ChangedMembers {
        warnings,
        ..ChangedMembers::new(if dry_run { can } else { done }, dry_run, response)
    })
}

#[derive(Serialize)]
pub(crate) struct ChangedMembers {
    /// The headline of the text form.
    #[serde(skip)]
    done: String,
    validate_only: bool,
    /// The rules that `--force` overrode.
    overridden: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    members: Vec<Node>,
}

impl ChangedMembers {
    pub(crate) fn new(done: String, validate_only: bool, response: ChangeMembersResponse) -> Self {
        let ChangeMembersResponse { members, overridden } = response;
        Self {
            done,
            validate_only,
            overridden,
            warnings: Vec::new(),
            members: members.into_iter().map(Node::from).collect(),
        }
    }
}

impl View for ChangedMembers {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        if self.validate_only {
            writeln!(to, "valid: {}; nothing was changed. The members would be:", self.done)?
        } else {
            writeln!(to, "{}", self.done)?
        }
        for rule in &self.overridden {
            writeln!(to, "warning: overridden by --force: {}", clean(rule))?;
        }
        self.warnings.iter().try_for_each(|warning| writeln!(to, "warning: {warning}"))?;
        write_table(CHANGED_MEMBER_COLUMNS, &self.members, now_ms, to)
    }
}

#[cfg(test)]
mod tests {
    use meridian_client::proto::admin;

    use super::*;
    use crate::view::golden::check;

    #[test]
    fn member_change_forced_lists_overrides() {
        let node = admin::Node { id: 4, region: "a".into(), role: "voter".into(), ..Default::default() };
        let response = || ChangeMembersResponse {
            members: vec![node.clone()],
            overridden: vec!["4 voters: an even number".into()],
        };
        let json = |validate_only: bool| {
            format!(
                r#"{{"validate_only":{validate_only},"overridden":["4 voters: an even number"],"members":[{{"id":4,"region":"a","zone":"","role":"voter","is_leader":false,"term":null,"applied_index":null,"lag":null,"fresh_as_of":null,"healthy":false,"pid":null,"problem":"","grpc_address":"","state_digest":"","state_index":null,"software_version":"","staleness_ms":null,"service":null,"streams":null,"peer_address":"","wants_vote":false,"answers":null,"drill":null,"vitals":null,"clock_ahead_ms":null}}]}}"#
            )
        };
        let rest = "warning: overridden by --force: 4 voters: an even number\n\
                    ID  REGION  ZONE  ROLE   PEERS  CLIENTS\n\
                    4   a             voter\n";
        check(
            &ChangedMembers::new("promoted node 4".into(), false, response()),
            &format!("promoted node 4\n{rest}"),
            &json(false),
        );
        check(
            &ChangedMembers::new("node 4 can be promoted".into(), true, response()),
            &format!("valid: node 4 can be promoted; nothing was changed. The members would be:\n{rest}"),
            &json(true),
        );
    }
}
