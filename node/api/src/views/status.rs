//! The status of a cluster and of its nodes.

use meridian_proto::admin::diagnosis::Severity;
use meridian_proto::admin::node::Service;
use meridian_proto::admin::{Answers, ClusterStatusResponse, Drill, Node as Message, Placement, Vitals};
use serde::Serialize;

use crate::released_texts::REGION_MAJORITY;

#[derive(Default, Serialize)]
pub struct Status {
    pub cluster_id: String,
    pub answered_by: u64,
    pub nodes: Vec<Node>,
    pub problems: Vec<String>,
    /// Rollouts that have been held for long. They do not make the cluster unhealthy.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub held_rollouts: Vec<String>,
    /// They wait for an operator, and do not make the cluster unhealthy either.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub paused_rollouts: Vec<String>,
    /// Queued changes that are paused or overdue. They do not make the cluster unhealthy.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub queue_notes: Vec<String>,
    /// The cluster works, but would not survive one loss. A check fails, and a rolling restart goes on, because
    /// that is how voters get another timing profile.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub risks: Vec<String>,
    /// Rollout policies that name a region that is gone. They do not make the cluster unhealthy.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub policy_notes: Vec<String>,
    /// Served versions that clients reject. They do not make the cluster unhealthy.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rejection_notes: Vec<String>,
    /// Clients that ask with an expired or a lost key. They do not make the cluster unhealthy.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub denial_notes: Vec<String>,
    /// Environments that have not been published since a restore. They do not make the cluster unhealthy.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub restore_notes: Vec<String>,
    /// The members' certificates that end soon, the earliest first. They do not make the cluster unhealthy.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub certificate_notes: Vec<String>,
    pub placement: Placement,
}

#[derive(Serialize)]
pub struct Node {
    pub id: u64,
    pub region: String,
    pub zone: String,
    pub role: String,
    pub is_leader: bool,
    /// Like all that only the node itself knows, `None` if it has not answered.
    pub term: Option<u64>,
    pub applied_index: Option<u64>,
    /// Entries behind the longest log seen. `None` also while the node waits for its first state.
    pub lag: Option<u64>,
    /// Unix milliseconds; 0 where nothing was applied.
    pub fresh_as_of: Option<u64>,
    pub healthy: bool,
    /// Absent where unknown.
    pub pid: Option<u32>,
    /// Empty when healthy.
    pub problem: String,
    pub grpc_address: String,
    pub state_digest: String,
    pub state_index: Option<u64>,
    pub software_version: String,
    /// `None` if the node is unreachable or has not heard from a leader since it started.
    pub staleness_ms: Option<u64>,
    /// `None` if the node is unreachable.
    pub service: Option<&'static str>,
    /// Config streams that are open on it.
    pub streams: Option<u64>,
    pub peer_address: String,
    /// A learner that asked for a vote and does not have it yet.
    pub wants_vote: bool,
    /// Counts of good and failed reads; `None` if the node is unreachable.
    pub answers: Option<Answers>,
    pub drill: Option<Drill>,
    /// The host's status; `None` if the node is unreachable.
    pub vitals: Option<Vitals>,
    /// The clock offset from the responding node, within half a round trip.
    pub clock_ahead_ms: Option<i64>,
}

impl From<ClusterStatusResponse> for Status {
    fn from(answer: ClusterStatusResponse) -> Self {
        let ClusterStatusResponse { cluster_id, answered_by, nodes, problems, placement, diagnoses } = answer;
        let seen = |subject: &str| {
            let findings =
                diagnoses.iter().filter(|it| it.subject == subject && it.severity() != Severity::Ok);
            findings.map(|it| it.seen.clone()).collect::<Vec<_>>()
        };
        let (majorities, problems): (Vec<_>, _) =
            problems.into_iter().partition(|it| it.ends_with(REGION_MAJORITY));
        let nodes = nodes.into_iter().map(Node::from).collect();
        Self {
            cluster_id,
            answered_by,
            nodes,
            problems,
            held_rollouts: seen("rollouts"),
            paused_rollouts: seen("pauses"),
            queue_notes: seen("queues"),
            risks: [majorities, seen("redundancy"), seen("latency")].concat(),
            policy_notes: seen("policies"),
            rejection_notes: seen("rejections"),
            denial_notes: seen("denials"),
            restore_notes: seen("restore"),
            certificate_notes: seen("certificates"),
            placement: placement.unwrap_or_default(),
        }
    }
}

impl From<Message> for Node {
    fn from(node: Message) -> Self {
        let service = service_name(node.service());
        let answered = |number: u64| service.map(|_| number);
        Self {
            service,
            id: node.id,
            region: node.region,
            zone: node.zone,
            role: node.role,
            is_leader: node.is_leader,
            term: answered(node.term),
            applied_index: answered(node.applied_index),
            lag: if node.applied_index > 0 { answered(node.lag) } else { None },
            fresh_as_of: answered(node.fresh_as_of_ms),
            healthy: node.healthy,
            pid: Some(node.pid).filter(|pid| *pid != 0),
            problem: node.problem,
            grpc_address: node.grpc_address,
            state_digest: node.state_digest,
            state_index: answered(node.state_index),
            software_version: node.software_version,
            staleness_ms: node.staleness_ms,
            streams: answered(node.streams),
            peer_address: node.peer_address,
            wants_vote: node.wants_vote,
            answers: node.answers,
            drill: node.drill,
            vitals: node.vitals,
            clock_ahead_ms: node.clock_ahead_ms,
        }
    }
}

impl Status {
    /// Whether there is a leader and no problem, and each node is healthy or deliberately drained.
    pub fn is_healthy(&self) -> bool {
        let is_led = self.nodes.iter().any(|node| node.is_leader);
        let is_healthy = |node: &Node| node.healthy || node.is_out_of_service();
        self.problems.is_empty() && is_led && self.nodes.iter().all(is_healthy)
    }
}

impl Node {
    pub fn is_out_of_service(&self) -> bool {
        matches!(self.service, Some("draining" | "drained"))
    }
}

fn service_name(service: Service) -> Option<&'static str> {
    match service {
        Service::Unspecified => None,
        Service::Serving => Some("serving"),
        Service::Draining => Some("draining"),
        Service::Drained => Some("drained"),
    }
}
