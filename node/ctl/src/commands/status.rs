//! `meridian status`, and the node tables that it shares with `meridian member`.
//!
//! A new column is one entry in [`STATUS_COLUMNS`]. Its value comes from the message `Node` in `admin.proto`.

pub(super) mod histories;
pub(super) mod outlook;
mod rollouts;

use std::io::{self, Write};
use std::time::Duration;

use clap::{Args, ValueEnum};
use meridian_api::views::{Node, Rollout, Status};
use meridian_client::{Client, Error};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use self::outlook::Outlook;
use super::environments::{self, Environment, glance_time, write_first};
use super::mirror;
use crate::error::CommandError;
use crate::exit;
use crate::flags::up_to_an_hour;
use crate::output::{Exit, Output};
use crate::table::{Column, write_table};
use crate::text::{clean, or_unknown, span};
use crate::view::View;

const STATUS_COLUMNS: &[Column<Node>] = &[
    ("ID", |node, _| node.id.to_string()),
    ("REGION", |node, _| node.region.clone()),
    ("ZONE", |node, _| node.zone.clone()),
    ("ROLE", |node, _| role_label(node)),
    ("HEALTH", |node, _| health(node).into()),
    ("TERM", |node, _| or_unknown(node.term)),
    ("APPLIED", |node, _| or_unknown(node.applied_index)),
    ("LAG", |node, _| or_unknown(node.lag)),
    ("STALENESS", |node, _| or_unknown(node.staleness_ms.map(span))),
    ("STREAMS", |node, _| or_unknown(node.streams)),
    ("ADDRESS", |node, _| node.grpc_address.clone()),
];

pub(super) const MEMBER_COLUMNS: &[Column<Node>] = &[
    ("ID", |node, _| node.id.to_string()),
    ("REGION", |node, _| node.region.clone()),
    ("ZONE", |node, _| node.zone.clone()),
    ("ROLE", |node, _| role_label(node)),
    ("HEALTH", |node, _| health(node).into()),
    ("LAG", |node, _| or_unknown(node.lag)),
    ("PEERS", |node, _| node.peer_address.clone()),
    ("CLIENTS", |node, _| node.grpc_address.clone()),
];

/// The answer to a change of members has nothing that the nodes report.
pub(super) const CHANGED_MEMBER_COLUMNS: &[Column<Node>] = &[
    ("ID", |node, _| node.id.to_string()),
    ("REGION", |node, _| node.region.clone()),
    ("ZONE", |node, _| node.zone.clone()),
    ("ROLE", |node, _| role_label(node)),
    ("PEERS", |node, _| node.peer_address.clone()),
    ("CLIENTS", |node, _| node.grpc_address.clone()),
];

/// Pause between status requests while a command waits. Each request fans out to every node.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// A longer wait says once what it waits for. A restart or an election takes less.
const SILENT_WAIT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Args)]
pub struct StatusArgs {
    /// Exit with 10 if there are problems or risks, for probes and scripts
    #[arg(long)]
    pub check: bool,
    /// Wait for this condition, then print the status. Exit with 11 on timeout
    #[arg(long, value_enum, value_name = "WHAT")]
    pub wait: Option<WaitFor>,
    /// How long to wait
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = up_to_an_hour, requires = "wait")]
    pub timeout: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum WaitFor {
    /// No problems, and every node current and healthy, or deliberately drained
    Healthy,
}

pub(crate) async fn run(client: &Client, args: StatusArgs, output: Output) -> Result<(), Exit> {
    let StatusArgs { check, wait, timeout } = args;
    let deadline = Instant::now() + timeout;
    let mut explain_at = Some(Instant::now() + SILENT_WAIT);
    let (status, is_healthy) = loop {
        let status = histories::cluster_status(client).await.map(Status::from);
        let is_healthy = status.as_ref().is_ok_and(Status::is_healthy);
        // A starting node fails in several ways, but a wrong token stays wrong.
        let is_final = status.as_ref().is_err_and(|error| !error.is_retryable());
        let is_settled = is_healthy && !(check && status.as_ref().is_ok_and(awaits_first_votes));
        if wait.is_none() || is_settled || is_final || Instant::now() + POLL_INTERVAL >= deadline {
            break (status, is_healthy);
        }
        if explain_at.take_if(|at| *at <= Instant::now()).is_some() {
            output.note(&format!("waiting until the cluster is healthy: {}", clean(&obstacle(&status))));
        }
        sleep(POLL_INTERVAL).await;
    };
    let status = status.map_err(status_error)?;
    let code = match (is_healthy, wait.is_some()) {
        (false, true) => Some(exit::NOT_IN_TIME),
        _ if check && !(is_healthy && status.risks.is_empty()) => Some(exit::UNHEALTHY),
        _ => None,
    };
    // A node that knows no members has nothing to add.
    let overview =
        if status.nodes.is_empty() { Overview::of(status) } else { overview(client, status).await };
    output.show(&overview)?;
    code.map_or(Ok(()), |code| Err(Exit::Code(code)))
}

/// The leader is about to give two learners a vote, which ends the risk of a single voter.
fn awaits_first_votes(status: &Status) -> bool {
    let voters = status.nodes.iter().filter(|node| node.role == "voter").count();
    voters == 1 && status.nodes.iter().filter(|node| node.wants_vote).count() >= 2
}

/// The first reason for which the cluster is not healthy.
fn obstacle(status: &Result<Status, Error>) -> String {
    let status = match status {
        Ok(status) => status,
        Err(error) => return error.to_string(),
    };
    let unhealthy = status.nodes.iter().find(|node| !node.healthy && !node.is_out_of_service());
    match (status.problems.first(), unhealthy) {
        (Some(problem), _) => problem.clone(),
        (None, Some(node)) => format!("node {}: {}", node.id, node.problem),
        (None, None) if status.is_healthy() => "learners wait for their votes".to_owned(),
        (None, None) => "no node leads".to_owned(),
    }
}

async fn overview(client: &Client, status: Status) -> Overview {
    let described = tokio::time::timeout(glance_time(client), client.describe_cluster());
    let is_led = status.nodes.iter().any(|node| node.is_leader);
    let mirrors = async { if is_led { mirror::status::glance(client).await } else { Vec::new() } };
    let (environments, rollouts, mirrors, described) =
        tokio::join!(environments::glance(client, None), rollouts::running(client), mirrors, described);
    let outlook = described.ok().and_then(Result::ok).map(Outlook::from);
    Overview { status, rollouts, environments, mirrors, outlook }
}

pub(super) fn status_error(error: Error) -> CommandError {
    match error {
        Error::Unavailable { .. } => CommandError::from(error).hint(
            "none of these endpoints answers as a node; each node's own log says how it is, and `curl ADMIN/readyz` asks \
             one that runs. If others are left, name them with --endpoints or MERIDIAN_ENDPOINTS",
        ),
        error => error.into(),
    }
}

/// The status, and what further calls have added.
#[derive(Serialize)]
struct Overview {
    #[serde(flatten)]
    status: Status,
    /// The running ones. `None` if no node has answered in time.
    rollouts: Option<Vec<Rollout>>,
    /// Those with pins or queued changes, which do not make the cluster unhealthy. `None` if no node has answered in time.
    #[serde(skip_serializing_if = "is_known_to_be_empty")]
    environments: Option<Vec<Environment>>,
    /// Those that need an operator. The cluster is healthy without them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    mirrors: Vec<mirror::status::Mirror>,
    /// `None` if the node is slow or does not answer.
    #[serde(flatten)]
    outlook: Option<Outlook>,
}

impl Overview {
    fn of(status: Status) -> Self {
        Self {
            status,
            rollouts: Some(Vec::new()),
            environments: Some(Vec::new()),
            mirrors: Vec::new(),
            outlook: None,
        }
    }
}

#[expect(clippy::ref_option, reason = "serde passes a reference to the field")]
fn is_known_to_be_empty(environments: &Option<Vec<Environment>>) -> bool {
    environments.as_ref().is_some_and(Vec::is_empty)
}

fn role_label(node: &Node) -> String {
    match (node.is_leader, node.wants_vote) {
        (true, _) => "leader".to_owned(),
        (false, true) => format!("{}, wants a vote", node.role),
        (false, false) => node.role.clone(),
    }
}

fn health(node: &Node) -> &'static str {
    match node.service {
        Some(service) if node.is_out_of_service() => service,
        _ if node.healthy => "ok",
        _ => "unhealthy",
    }
}

impl View for Overview {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let status = &self.status;
        for problem in &status.problems {
            writeln!(to, "PROBLEM: {}", clean(problem))?;
        }
        for risk in &status.risks {
            writeln!(to, "RISK: {}; `meridian doctor` names the remedy", clean(risk))?;
        }
        rollouts::write(self.rollouts.as_deref(), to)?;
        environments::write_stops(self.environments.as_deref(), now_ms, to)?;
        let rejections = status.rejection_notes.iter().map(|note| format!("REJECTED: {note}"));
        write_first(rejections.collect(), "doctor", to)?;
        let restored = status
            .restore_notes
            .iter()
            .map(|it| format!("RESTORED: {it}; `meridian doctor` names the remedy"));
        write_first(restored.collect(), "doctor", to)?;
        let mirrors = self.mirrors.iter().map(|mirror| format!("MIRROR: {}", mirror.problem_line()));
        write_first(mirrors.collect(), "mirror status", to)?;
        if !status.nodes.is_empty() {
            write_table(STATUS_COLUMNS, &status.nodes, now_ms, to)?;
        }
        for node in status.nodes.iter().filter(|node| !node.problem.is_empty()) {
            writeln!(to, "node {}: {}", node.id, clean(&node.problem))?;
        }
        self.outlook.iter().try_for_each(|outlook| outlook.write(now_ms, to))?;
        write_first(
            status.queue_notes.iter().map(|note| format!("QUEUE: {note}")).collect(),
            "queue list",
            to,
        )?;
        let notes =
            status.denial_notes.iter().chain(&status.policy_notes).map(|note| format!("NOTE: {note}"));
        write_first(notes.collect(), "doctor", to)?;
        if let Some(first) = status.certificate_notes.first() {
            writeln!(to, "NOTE: {}; `meridian doctor` lists all that end soon", clean(first))?;
        }
        if status.placement.version > 0 {
            status.placement.text(now_ms, to)?;
        }
        environments::write_counts(self.environments.as_deref().unwrap_or_default(), to)?;
        writeln!(to, "cluster {}, answered by node {}", clean(&status.cluster_id), status.answered_by)
    }
}

#[cfg(test)]
mod tests {
    use meridian_client::proto::admin::diagnosis::Severity;
    use meridian_client::proto::admin::node::Service;
    use meridian_client::proto::admin::{self, ClusterStatusResponse, Node as Message};

    use super::*;
    use crate::view::golden::{NOW_MS, check, written};
    use crate::view::{OutputFormat, list};

    fn leader() -> Message {
        Message {
            id: 1,
            region: "us-east".into(),
            zone: "a".into(),
            role: "voter".into(),
            is_leader: true,
            term: 3,
            applied_index: 1_200,
            fresh_as_of_ms: NOW_MS - 400,
            healthy: true,
            pid: 4_711,
            grpc_address: "127.0.0.1:7400".into(),
            state_digest: "ab".into(),
            state_index: 1_200,
            software_version: "0.1.0".into(),
            staleness_ms: Some(0),
            service: Service::Serving.into(),
            streams: 12,
            peer_address: "127.0.0.1:7401".into(),
            vitals: Some(admin::Vitals {
                disk_free_bytes: 20_000,
                disk_total_bytes: 30_000,
                data_bytes: 400,
                descriptors_max: Some(1_024),
                round_trips: vec![admin::RoundTrip { node: 2, micros: 80_123 }],
                ..Default::default()
            }),
            clock_ahead_ms: Some(-3),
            ..Message::default()
        }
    }

    fn dead() -> Message {
        Message {
            id: 2,
            region: "eu-west".into(),
            role: "voter".into(),
            lag: 20,
            fresh_as_of_ms: NOW_MS - 61_000,
            problem: "does not answer".into(),
            grpc_address: "127.0.0.1:7410".into(),
            ..Message::default()
        }
    }

    fn status(nodes: Vec<Message>, problems: &[&str], placement: Option<admin::Placement>) -> Overview {
        let problems = problems.iter().map(|&problem| problem.into()).collect();
        let cluster_id = "c-1".into();
        let diagnoses = Vec::new();
        let response =
            ClusterStatusResponse { cluster_id, answered_by: 1, nodes, problems, placement, diagnoses };
        Overview::of(response.into())
    }

    #[test]
    fn status_matches_golden() {
        let placement =
            admin::Placement { version: 3, regions: vec!["us-east".into()], repair_after_ms: None };
        check(
            &status(vec![leader(), dead()], &["1 of 2 voters answers"], Some(placement)),
            "PROBLEM: 1 of 2 voters answers\n\
             ID  REGION   ZONE  ROLE    HEALTH     TERM     APPLIED  LAG      STALENESS  STREAMS  ADDRESS\n\
             1   us-east  a     leader  ok         3        1200     0        0.0s       12       127.0.0.1:7400\n\
             2   eu-west        voter   unhealthy  unknown  unknown  unknown  unknown    unknown  127.0.0.1:7410\n\
             node 2: does not answer\n\
             placement 3: the leader belongs in us-east; lost voters are not replaced\n\
             cluster c-1, answered by node 1\n",
            r#"{"cluster_id":"c-1","answered_by":1,"nodes":[{"id":1,"region":"us-east","zone":"a","role":"voter","is_leader":true,"term":3,"applied_index":1200,"lag":0,"fresh_as_of":1727999999600,"healthy":true,"pid":4711,"problem":"","grpc_address":"127.0.0.1:7400","state_digest":"ab","state_index":1200,"software_version":"0.1.0","staleness_ms":0,"service":"serving","streams":12,"peer_address":"127.0.0.1:7401","wants_vote":false,"answers":null,"drill":null,"vitals":{"disk_free_bytes":20000,"disk_total_bytes":30000,"data_bytes":400,"open_descriptors":0,"descriptors_max":1024,"connections":0,"connections_max":0,"connections_configured":0,"heartbeat_interval_ms":0,"election_timeout_max_ms":0,"certificates":[],"round_trips":[{"node":2,"micros":80123}],"configuration_warnings":[]},"clock_ahead_ms":-3},{"id":2,"region":"eu-west","zone":"","role":"voter","is_leader":false,"term":null,"applied_index":null,"lag":null,"fresh_as_of":null,"healthy":false,"pid":null,"problem":"does not answer","grpc_address":"127.0.0.1:7410","state_digest":"","state_index":null,"software_version":"","staleness_ms":null,"service":null,"streams":null,"peer_address":"","wants_vote":false,"answers":null,"drill":null,"vitals":null,"clock_ahead_ms":null}],"problems":["1 of 2 voters answers"],"placement":{"version":3,"regions":["us-east"],"repair_after_ms":null},"rollouts":[]}"#,
        );
    }

    #[test]
    fn status_with_drained_node_is_healthy() {
        let drained =
            Message { healthy: false, is_leader: false, service: Service::Drained.into(), ..leader() };
        for (nodes, problems, well) in [
            (vec![leader()], &[][..], true),
            (vec![leader(), drained.clone()], &[], true),
            (vec![drained], &[], false),
            (vec![], &[], false),
            (vec![leader(), dead()], &[], false),
            (vec![leader()], &["no node leads"], false),
        ] {
            assert_eq!(status(nodes, problems, None).status.is_healthy(), well);
        }
    }

    #[test]
    fn distance_beyond_the_timers_is_a_risk_that_holds_no_restart() {
        for (severity, expected) in [(Severity::Ok, 0), (Severity::Warning, 1), (Severity::NeedsHuman, 1)] {
            let latency = admin::Diagnosis {
                subject: "latency".into(),
                severity: severity.into(),
                ..Default::default()
            };
            let response = ClusterStatusResponse {
                nodes: vec![leader()],
                diagnoses: vec![latency],
                ..Default::default()
            };
            let status = Status::from(response);
            assert_eq!(status.risks.len(), expected, "{severity:?}");
            assert!(status.is_healthy());
        }
    }

    #[test]
    fn only_a_lone_voter_with_two_candidates_awaits_votes() {
        for (voters, candidates, expected) in [(1, 2, true), (1, 1, false), (3, 2, false)] {
            let voter = Message { role: "voter".into(), ..Default::default() };
            let candidate = Message { role: "learner".into(), wants_vote: true, ..Default::default() };
            let nodes = [vec![voter; voters], vec![candidate; candidates]].concat();
            let status = Status::from(ClusterStatusResponse { nodes, ..Default::default() });
            assert_eq!(awaits_first_votes(&status), expected, "{voters} and {candidates}");
        }
    }

    #[test]
    fn member_list_matches_golden() {
        let learner = Message {
            id: 6,
            region: "eu-west".into(),
            zone: "b".into(),
            role: "learner".into(),
            wants_vote: true,
            lag: 179_911_788_651_808,
            service: Service::Serving.into(),
            peer_address: "10.0.0.6:7401".into(),
            grpc_address: "10.0.0.6:7400".into(),
            ..Message::default()
        };
        assert_eq!(
            written(
                &list("members", vec![leader().into(), learner.into()], MEMBER_COLUMNS),
                OutputFormat::Text
            ),
            "ID  REGION   ZONE  ROLE                   HEALTH     LAG      PEERS           CLIENTS\n\
             1   us-east  a     leader                 ok         0        127.0.0.1:7401  127.0.0.1:7400\n\
             6   eu-west  b     learner, wants a vote  unhealthy  unknown  10.0.0.6:7401   10.0.0.6:7400\n"
        );
    }
}
