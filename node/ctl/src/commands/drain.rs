//! `meridian drain` and `meridian undrain`.

use std::time::Duration;

use clap::Args;
use meridian_client::proto::admin::node::Service;
use meridian_client::proto::admin::{self, DrainRequest};
use meridian_client::{Client, Error};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::status::POLL_INTERVAL;
use crate::error::{CommandError, Kind};
use crate::flags::{Retry, node_id, or_empty, up_to_an_hour};
use crate::names::Name;
use crate::output::{Exit, Output};
use crate::text::{clean, node_list};
use crate::view::{View, line};

#[derive(Clone, Debug, Args)]
pub struct DrainArgs {
    /// Node ids, from `member list`
    #[arg(value_name = "NODE", required_unless_present = "region", value_parser = node_id())]
    pub nodes: Vec<u64>,
    /// All nodes of one region, and those that join it later. A drain does not wait for a region that is down
    #[arg(long, conflicts_with = "nodes")]
    pub region: Option<Name>,
    /// How long to wait for the nodes
    #[arg(
        long,
        value_name = "TIME",
        default_value = "2m",
        value_parser = up_to_an_hour,
        conflicts_with = "no_wait"
    )]
    pub timeout: Duration,
    /// Return when the request is committed; `meridian status` shows the progress
    #[arg(long)]
    pub no_wait: bool,
    #[command(flatten)]
    pub retry: Retry,
}

pub(crate) async fn run(
    client: &Client,
    change: DrainArgs,
    goal: Goal,
    force: bool,
    output: Output,
) -> Result<(), Exit> {
    let DrainArgs { nodes, region, timeout, no_wait, retry } = change;
    let drains_region = region.is_some() && goal == Goal::Drained;
    let request = DrainRequest {
        nodes,
        region: or_empty(region),
        undrain: goal == Goal::Serving,
        force,
        request_id: retry.id(),
    };
    let targets = client.drain(request).await?.nodes;
    if no_wait {
        return output.show(&progress(goal, targets, false));
    }
    if drains_region && stays_silent(client, &targets).await {
        return output.show(&silent_region(targets));
    }
    let Awaited { missing, nodes } =
        goal.wait(client, &targets, timeout, |progress| output.note(progress)).await?;
    if !missing.is_empty() {
        return Err(goal.not_in_time(&missing).into());
    }
    if goal == Goal::Drained && Votes::without(&targets, &nodes).are_too_few() {
        // The leader has checked this, but someone may have forced another drain since.
        if !force {
            let message = format!("{} drained, but the other voters are no majority", node_list(&targets));
            return Err(CommandError::local(message)
                .hint("do not stop them; `meridian undrain` ends the drain")
                .into());
        }
        return output.show(&needed_for_majority(targets));
    }
    output.show(&progress(goal, targets, true))
}

/// The end of a wait.
pub(super) struct Awaited {
    /// Empty if the goal is reached.
    pub(super) missing: Vec<String>,
    /// As the last status has shown them.
    nodes: Vec<admin::Node>,
}

/// The voters that remain when some nodes stop.
struct Votes<'a> {
    remaining: Vec<&'a admin::Node>,
    all: usize,
}

impl<'a> Votes<'a> {
    fn without(targets: &[u64], nodes: &'a [admin::Node]) -> Self {
        let voters = || nodes.iter().filter(|node| node.role == "voter");
        // A voter that is drained already may stop at any time.
        let has_voter = voters().any(|node| targets.contains(&node.id));
        let stops = |node: &admin::Node| {
            targets.contains(&node.id) || (has_voter && node.service() == Service::Drained)
        };
        Self { remaining: voters().filter(|node| !stops(node)).collect(), all: voters().count() }
    }

    /// Whether they are no majority even if all of them are current, so that waiting cannot help.
    fn are_too_few(&self) -> bool {
        self.remaining.len() < self.all && 2 * self.remaining.len() <= self.all
    }

    /// Describes each voter that the majority would need, but that is silent or stale.
    fn missing(&self) -> Vec<String> {
        let unhealthy: Vec<_> = self.remaining.iter().filter(|node| !node.healthy).collect();
        let keeps_majority = 2 * (self.remaining.len() - unhealthy.len()) > self.all;
        if self.remaining.len() == self.all || self.are_too_few() || keeps_majority {
            return Vec::new();
        }
        unhealthy
            .iter()
            .map(|node| format!("the majority needs node {}, which {}", node.id, condition(node)))
            .collect()
    }
}

/// Leaves out the node's own problem, because that changes every second and a wait reports each new step.
fn condition(unhealthy: &admin::Node) -> &'static str {
    if unhealthy.service() == Service::Unspecified { "does not answer" } else { "is not current" }
}

/// Whether none of these nodes answers, twice in a row, because one probe may get lost.
async fn stays_silent(client: &Client, targets: &[u64]) -> bool {
    for pause in [Duration::ZERO, POLL_INTERVAL] {
        sleep(pause).await;
        if !client.cluster_status().await.is_ok_and(|status| are_silent(targets, &status.nodes)) {
            return false;
        }
    }
    true
}

/// A status without a leader proves nothing, because the node that gave it may itself be cut off.
fn are_silent(targets: &[u64], nodes: &[admin::Node]) -> bool {
    let mut targets = nodes.iter().filter(|node| targets.contains(&node.id));
    nodes.iter().any(|node| node.is_leader) && targets.all(|node| node.service() == Service::Unspecified)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Goal {
    Drained,
    Serving,
}

impl Goal {
    /// Polls until the nodes reach this state or the timeout ends.
    /// Reports each missing step when it first appears.
    pub(super) async fn wait(
        self,
        client: &Client,
        targets: &[u64],
        timeout: Duration,
        report: impl Fn(&str),
    ) -> Result<Awaited, Error> {
        let deadline = Instant::now() + timeout;
        let mut reported = Vec::new();
        loop {
            let awaited = match client.cluster_status().await {
                Ok(status) => Awaited { missing: self.missing(targets, &status.nodes), nodes: status.nodes },
                Err(error) if error.is_retryable() => {
                    Awaited { missing: vec![error.to_string()], nodes: Vec::new() }
                }
                Err(error) => return Err(error),
            };
            awaited.missing.iter().filter(|step| !reported.contains(*step)).for_each(|step| report(step));
            if awaited.missing.is_empty() || Instant::now() + POLL_INTERVAL >= deadline {
                return Ok(awaited);
            }
            reported = awaited.missing;
            sleep(POLL_INTERVAL).await;
        }
    }

    fn not_in_time(self, missing: &[String]) -> CommandError {
        let (what, still, way_back) = match self {
            Goal::Drained => (
                "safe to stop",
                "the nodes that have heard of the drain continue with it",
                ". `meridian undrain` puts them back into service",
            ),
            Goal::Serving => ("back in service", "the nodes continue to return to service", ""),
        };
        let request = format!("not {what} in time: {}", missing.join("; "));
        let hint =
            format!("{still}: wait for them with the same command, or look with `meridian status`{way_back}");
        CommandError::new(Kind::NotInTime, request).hint(hint)
    }

    /// Describes each node that has not reached this state. An unreachable node counts as not having reached
    /// it. A drained voter is safe to stop only if a majority is current without it.
    fn missing(self, targets: &[u64], nodes: &[admin::Node]) -> Vec<String> {
        let missing = |id: &u64| {
            let Some(node) = nodes.iter().find(|node| node.id == *id) else {
                return Some(format!("node {id} is not a member any more"));
            };
            self.lacks(node).map(|why| format!("node {id} {why}"))
        };
        let mut missing: Vec<_> = targets.iter().filter_map(missing).collect();
        if self == Self::Drained {
            missing.extend(Votes::without(targets, nodes).missing());
        }
        missing
    }

    fn lacks(self, node: &admin::Node) -> Option<String> {
        match (self, node.service()) {
            (Self::Drained, Service::Drained) => None,
            (Self::Serving, Service::Serving) if node.healthy => None,
            (_, Service::Unspecified) => Some(match node.problem.as_str() {
                "" => "does not answer".to_owned(),
                problem => format!("does not answer: {}", clean(problem)),
            }),
            (Self::Drained, Service::Serving) if !node.healthy => {
                Some("is not current, so it has not heard of the drain".to_owned())
            }
            (Self::Drained, Service::Serving | Service::Draining) => {
                let leads = if node.is_leader { " and leads" } else { "" };
                Some(match node.streams {
                    1 => format!("has 1 stream left{leads}"),
                    streams => format!("has {streams} streams left{leads}"),
                })
            }
            (Self::Serving, _) if node.problem.is_empty() => Some("is not back in service yet".to_owned()),
            (Self::Serving, _) => Some(format!("is not back in service yet: {}", clean(&node.problem))),
        }
    }
}

#[derive(Serialize)]
struct Progress {
    goal: Goal,
    nodes: Vec<u64>,
    /// Always false with `--no-wait`, and for a silent region.
    reached: bool,
    /// The nodes of a region of which none answers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    silent: Vec<u64>,
    /// The nodes are drained, but the other voters are no majority.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    needed_for_majority: bool,
}

fn needed_for_majority(nodes: Vec<u64>) -> impl View {
    let progress =
        Progress { goal: Goal::Drained, nodes, reached: true, silent: Vec::new(), needed_for_majority: true };
    line(progress, |progress, _| {
        format!(
            "{} drained, but the other voters are no majority: stopping now blocks all changes",
            node_list(&progress.nodes)
        )
    })
}

fn silent_region(nodes: Vec<u64>) -> impl View {
    let progress = Progress {
        goal: Goal::Drained,
        silent: nodes.clone(),
        nodes,
        reached: false,
        needed_for_majority: false,
    };
    line(progress, |progress, _| {
        format!(
            "{} marked as drained; the region does not answer, and may still serve clients if it is only cut \
             off. If it is gone permanently, run `meridian member remove {}`",
            node_list(&progress.nodes),
            progress.nodes.iter().map(u64::to_string).collect::<Vec<_>>().join(" ")
        )
    })
}

fn progress(goal: Goal, nodes: Vec<u64>, reached: bool) -> impl View {
    let state = match (goal, reached) {
        (Goal::Drained, true) => "drained: safe to stop",
        (Goal::Drained, false) => "asked to drain; not safe to stop until `meridian status` shows drained",
        (Goal::Serving, true) => "back in service",
        (Goal::Serving, false) => "asked to return to service",
    };
    line(
        Progress { goal, nodes, reached, silent: Vec::new(), needed_for_majority: false },
        move |progress, _| format!("{} {state}", node_list(&progress.nodes)),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::golden::check;

    #[test]
    fn drain_timeout_lists_missing_steps() {
        let problem = Goal::Drained.not_in_time(&["node 1 has 2 streams left".into()]);
        assert_eq!(problem.exit_code(), crate::exit::NOT_IN_TIME);
        assert_eq!(
            problem.text(),
            "error: not safe to stop in time: node 1 has 2 streams left\n\
             hint: the nodes that have heard of the drain continue with it: wait for them with the same \
             command, or look with `meridian status`. \
             `meridian undrain` puts them back into service"
        );
        assert!(problem.json().contains(r#""code":"not_in_time""#), "{}", problem.json());
    }

    #[test]
    fn drain_reports_missing_step_per_node() {
        let node = |id, service: Service, streams, is_leader| admin::Node {
            id,
            service: service.into(),
            streams,
            is_leader,
            healthy: service == Service::Serving,
            ..Default::default()
        };
        let nodes = [
            node(1, Service::Drained, 0, false),
            node(2, Service::Draining, 12, true),
            node(3, Service::Unspecified, 0, false),
            node(4, Service::Serving, 1, false),
        ];
        assert_eq!(Goal::Drained.missing(&[1], &nodes), [""; 0]);
        assert_eq!(
            Goal::Drained.missing(&[1, 2, 3, 4, 5], &nodes),
            [
                "node 2 has 12 streams left and leads",
                "node 3 does not answer",
                "node 4 has 1 stream left",
                "node 5 is not a member any more",
            ]
        );
        assert!(are_silent(&[3], &nodes) && !are_silent(&[3, 4], &nodes) && !are_silent(&[3], &nodes[2..]));
        assert_eq!(Goal::Serving.missing(&[4], &nodes), [""; 0]);
        assert_eq!(
            Goal::Serving.missing(&[1, 3], &nodes),
            ["node 1 is not back in service yet", "node 3 does not answer"]
        );
    }

    #[test]
    fn drained_voter_is_safe_to_stop_only_beside_a_current_majority() {
        // Node 1 is drained. `v` is a current voter, `s` a stale one, `-` a silent one, and `l` a learner.
        for (members, expected, are_too_few) in [
            ("vvv", &[][..], false),
            ("svv", &[], false),
            ("vvs", &["the majority needs node 3, which is not current"], false),
            ("vv-l", &["the majority needs node 3, which does not answer"], false),
            ("vvvvs", &[], false),
            ("lvvs", &[], false),
            ("vv", &[], true),
        ] {
            let node = |(id, letter)| admin::Node {
                id,
                role: if letter == 'l' { "learner" } else { "voter" }.to_owned(),
                healthy: "vl".contains(letter),
                service: match (id, letter) {
                    (1, _) => Service::Drained,
                    (_, '-') => Service::Unspecified,
                    _ => Service::Serving,
                }
                .into(),
                ..Default::default()
            };
            let nodes: Vec<_> = (1..).zip(members.chars()).map(node).collect();
            assert_eq!(Goal::Drained.missing(&[1], &nodes), expected, "{members}");
            assert_eq!(Votes::without(&[1], &nodes).are_too_few(), are_too_few, "{members}");
        }
    }

    #[test]
    fn drain_output_matches_golden() {
        let end = |goal, nodes: &[u64], reached| progress(goal, nodes.to_vec(), reached);
        check(
            &end(Goal::Drained, &[1, 4], true),
            "nodes 1, 4 drained: safe to stop\n",
            r#"{"goal":"drained","nodes":[1,4],"reached":true}"#,
        );
        check(
            &end(Goal::Drained, &[1], false),
            "node 1 asked to drain; not safe to stop until `meridian status` shows drained\n",
            r#"{"goal":"drained","nodes":[1],"reached":false}"#,
        );
        check(
            &end(Goal::Serving, &[1], true),
            "node 1 back in service\n",
            r#"{"goal":"serving","nodes":[1],"reached":true}"#,
        );
    }
}
