//! The responses of all members and edges to one `Uptake` call, and their sums for operators.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::rollout::{Rollout, RolloutState, duration_text};
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, KeyId, KeyKind, Name, Version};
use meridian_proto::admin::RolloutProgress;
use meridian_proto::admin::rollout::Stage;
use meridian_proto::admin::rollout_progress::Laggard;
use meridian_proto::admin_v2::{Edge, StageAnswers};
use meridian_proto::raft::{RolloutHold, UptakeRequest};
use meridian_proto::relay::absence::Cause;
use meridian_proto::relay::{
    Absence, Denial, LaggingClient, NameUse, NodeTraffic, NodeUptake, Rejection, TrialQuestion,
    UptakeQuestion, VersionUptake,
};
use meridian_replication::Handle;
use meridian_serve::adoption::{
    Baselines, EDGE_LIFETIME_MS, MISSING_MS, Missing, UNKNOWN_VERSION, covers, forget_replaced,
};
use meridian_serve::{millis, now_ms};

use super::denials::Denied;
use super::groups::{is_in_stage, proof_ms};
use super::words::{Phase, Words};

/// The versions before a rollout that may have been taken back within the hour that nodes remember.
const RECENT_VERSIONS: u64 = 32;

/// An edge reports once a second, and each edge on the way adds up to a second.
const EDGE_SILENT_MS: u64 = 4_000;

/// No rollout or plain wait is held for an edge that is silent for this long, unless it is the last node of a region that a stage
/// names. It is still listed.
const EDGE_GONE_MS: u64 = 600_000;

/// Fits on a screen.
pub(super) const MAX_LAGGARDS: usize = 20;

#[derive(Default)]
pub struct Survey {
    pub(super) directory: Directory,
    pub(super) nodes: Vec<Node>,
    pub(super) names: Vec<NameUse>,
    pub(super) holds: Vec<RolloutHold>,
    pub(super) kept: Baselines,
    /// By environment and version. Their `answer` is an index into `nodes`.
    pub(super) missing: BTreeMap<(String, Version), Vec<Missing>>,
    pub(super) denied: Vec<Denied>,
    /// Those of `denied` that may lack a version, by environment and version.
    pub(super) still_denied: BTreeMap<(String, Version), Vec<Denied>>,
    /// The time that the clients of lost members still have to appear after a restore or a recovery.
    pub(super) return_ms: u64,
}

/// A member or an edge.
pub(super) struct Node {
    pub(super) id: u64,
    pub(super) region: Name,
    /// The machine and the address of an edge.
    pub(super) edge: Option<String>,
    /// The projects of an edge. Empty: all.
    pub(super) scope: Vec<String>,
    pub(super) is_drained: bool,
    /// `None` if it answers. A member's time stops at [`MISSING_MS`], and the controller replaces it with its own.
    pub(super) silent_ms: Option<u64>,
    /// It has just failed to answer several times. Only the controller knows this.
    pub(super) is_unsteady: bool,
    /// An edge that serves a version which no member knows.
    pub(super) is_ahead: bool,
    /// Only an edge reports these three.
    endpoints: Vec<String>,
    is_stale: bool,
    staleness_ms: Option<u64>,
    pub(super) boot: u64,
    pub(super) uptime_ms: u64,
    /// The age of an edge's report.
    pub(super) age_ms: u64,
    pub(super) rejections: Vec<Rejection>,
    pub(super) denials: Vec<Denial>,
    streams: u64,
    traffic: Option<NodeTraffic>,
    pub(super) versions: BTreeMap<(String, Version), VersionUptake>,
}

/// What an edge has said about the clients of one environment.
pub(crate) enum EdgeClients {
    Counted(u32),
    /// An edge learns of a question with one report, and answers with the next.
    NotYet,
    Silent,
}

/// The traffic of a member or an edge.
pub(crate) struct TrafficReport<'a> {
    /// Such as `node 3`.
    pub(crate) name: String,
    /// The error says why it is missing, such as `node 3 in eu-west does not answer`.
    pub(crate) traffic: Result<&'a NodeTraffic, String>,
}

/// A node with its counts for one version, if it has answered.
pub(super) type NodeCounts<'a> = (&'a Node, Option<&'a VersionUptake>);

impl Node {
    pub(super) fn new(id: u64, region: Name, answer: NodeUptake) -> Self {
        let keyed =
            |mut it: VersionUptake| it.question.take().map(|asked| ((asked.environment, asked.version), it));
        Self {
            id,
            region,
            edge: None,
            scope: answer.projects,
            is_drained: false,
            silent_ms: (answer.age_ms >= EDGE_SILENT_MS).then_some(answer.age_ms),
            is_unsteady: false,
            is_ahead: false,
            endpoints: answer.endpoints,
            is_stale: answer.is_stale,
            staleness_ms: answer.staleness_ms,
            boot: answer.boot,
            uptime_ms: answer.uptime_ms,
            age_ms: answer.age_ms,
            rejections: answer.rejections,
            denials: answer.denials,
            streams: answer.streams,
            traffic: answer.traffic,
            versions: answer.versions.into_iter().filter_map(keyed).collect(),
        }
    }

    pub(super) fn name(&self) -> String {
        self.edge.as_ref().map_or_else(|| format!("node {}", self.id), |address| format!("edge {address}"))
    }

    fn is_gone(&self) -> bool {
        self.edge.is_some() && self.silent_ms >= Some(EDGE_GONE_MS)
    }

    /// False for an edge that has signed off, or that is known only as the last one of its region.
    fn is_listed(&self) -> bool {
        self.silent_ms.is_none_or(|ms| ms < EDGE_LIFETIME_MS)
    }

    fn is_visible(&self, sees_project: impl Fn(&str) -> bool) -> bool {
        self.is_listed() && (self.scope.is_empty() || self.scope.iter().any(|project| sees_project(project)))
    }

    fn traffic_report(&self) -> TrafficReport<'_> {
        let missing = |why: &str| Err(format!("{} in {} {why}", self.name(), self.region));
        let traffic = match (&self.traffic, self.silent_ms, &self.edge) {
            (Some(traffic), None, _) => Ok(traffic),
            (_, Some(_), None) => missing("does not answer"),
            (_, Some(ms), Some(_)) => missing(&format!("has not reported for {}", duration_text(ms / 1_000))),
            (None, None, _) => missing("does not report its traffic"),
        };
        TrafficReport { name: self.name(), traffic }
    }

    /// This node as one that has not confirmed a version.
    fn laggard(&self, counts: Option<&VersionUptake>, version: Version) -> Laggard {
        let why = match (counts, self.silent_ms) {
            (Some(counts), _) if self.is_ahead && counts.serves == UNKNOWN_VERSION => {
                "serves a higher version that no member knows, as after a recovery or a restore".to_owned()
            }
            (Some(_), _) => format!("has not received version {version}"),
            (None, None) => "has not counted its clients yet".to_owned(),
            (None, Some(ms)) if self.edge.is_some() && self.is_listed() => {
                format!("has not reported for {}", duration_text(ms / 1_000))
            }
            (None, Some(_)) => "does not answer".to_owned(),
        };
        Laggard {
            name: self.name(),
            region: self.region.to_string(),
            key: String::new(),
            version: counts.map_or(0, |counts| counts.serves),
            why,
        }
    }
}

impl Survey {
    /// Asks all members about these versions. Takes a second if one of them is silent.
    pub async fn take(handle: &Handle, asked: impl IntoIterator<Item = (EnvironmentRef, Version)>) -> Self {
        let directory = handle.catalog().view().directory.clone();
        let questions = asked.into_iter().map(|(at, version)| {
            match directory.running_rollout(&at).filter(|rollout| rollout.newest == version) {
                Some(rollout) => question(&directory, &at, rollout),
                None => UptakeQuestion { environment: at.to_string(), version, trial: None },
            }
        });
        let request = UptakeRequest {
            questions: questions.collect(),
            recall: true,
            with_rosters: true,
            ..UptakeRequest::default()
        };
        Self::ask(handle, &request).await
    }

    /// Asks all members for their traffic and that of their edges, and about no version.
    pub(crate) async fn of_traffic(handle: &Handle) -> Self {
        Self::ask(handle, &UptakeRequest { with_traffic: true, ..UptakeRequest::default() }).await
    }

    pub(super) async fn ask(handle: &Handle, request: &UptakeRequest) -> Self {
        let responses = handle.adoption(request).await;
        let mut survey = Self { directory: handle.catalog().view().directory.clone(), ..Self::default() };
        let mut edges = Vec::new();
        for (listed, response) in responses {
            let Ok(region) = listed.member.region.parse() else { continue };
            survey.nodes.push(Node {
                is_drained: survey.directory.fleet().drained_since_ms(listed.node_id).is_some(),
                silent_ms: response
                    .node
                    .is_none()
                    .then(|| millis(handle.silence_of(listed.node_id)).min(MISSING_MS)),
                ..Node::new(listed.node_id, region, response.node.unwrap_or_default())
            });
            edges.extend(response.edges);
            survey.names.extend(response.names);
            survey.holds.extend(response.holds);
            response.kept.into_iter().for_each(|counts| survey.kept.merge(counts));
        }
        for edge in last_reports(edges) {
            let Ok(region) = edge.region.parse() else { continue };
            let NodeUptake { host, address, .. } = &edge;
            let name = if host.is_empty() { address.clone() } else { format!("{host} ({address})") };
            survey.nodes.push(Node { edge: Some(name), ..Node::new(edge.id, region, edge) });
        }
        survey.call_rolls(now_ms());
        survey
    }

    /// Whether a node has fallen silent so lately that its clients would still be missing.
    pub(super) fn has_silent_node(&self, at: &EnvironmentRef) -> bool {
        let mut silent = self.nodes.iter().filter(|node| node.silent_ms.is_some_and(|ms| ms < MISSING_MS));
        silent.any(|node| covers(&node.scope, &at.to_string()))
    }

    pub(super) fn missing(&self, at: &EnvironmentRef, version: Version) -> &[Missing] {
        self.missing.get(&(at.to_string(), version)).map_or(&[], Vec::as_slice)
    }

    /// The regions of members and connected edges, with their open streams.
    pub fn regions(&self) -> BTreeMap<String, u64> {
        let mut regions = BTreeMap::<_, u64>::new();
        for node in self.nodes.iter().filter(|node| node.edge.is_none() || node.silent_ms.is_none()) {
            let streams = regions.entry(node.region.to_string()).or_default();
            *streams = streams.saturating_add(node.streams);
        }
        regions
    }

    /// The edges that serve all projects or one that `is_visible` accepts.
    pub(crate) fn edges(&self, is_visible: impl Fn(&str) -> bool) -> Vec<Edge> {
        let visible = self.nodes.iter().filter(|node| node.is_visible(&is_visible));
        let edges = visible.filter_map(|node| {
            let mut edge = Edge::default();
            edge.name = node.edge.clone()?;
            edge.region = node.region.to_string();
            edge.streams = node.streams;
            edge.uptime_ms = node.uptime_ms;
            edge.silent_ms = node.silent_ms;
            edge.is_stale = node.is_stale && node.silent_ms.is_none();
            edge.staleness_ms = node.staleness_ms;
            edge.endpoints.clone_from(&node.endpoints);
            Some(edge)
        });
        edges.collect()
    }

    /// The reports of the members, and of the edges that [`Self::edges`] lists.
    pub(crate) fn traffic(&self, is_visible: impl Fn(&str) -> bool) -> Vec<TrafficReport<'_>> {
        self.nodes.iter().filter(|node| node.is_visible(&is_visible)).map(Node::traffic_report).collect()
    }

    /// Each edge that serves this environment, by name. The survey must have asked about this version.
    pub(crate) fn clients_of_edges(
        &self,
        at: &EnvironmentRef,
        version: Version,
    ) -> Vec<(String, EdgeClients)> {
        let asked = (at.to_string(), version);
        let edges = self.nodes.iter().filter(|node| node.edge.is_some() && covers(&node.scope, &asked.0));
        let clients = |node: &Node| match (node.silent_ms, node.versions.get(&asked)) {
            (Some(EDGE_GONE_MS..), _) => None,
            (Some(_), _) => Some(EdgeClients::Silent),
            (None, Some(counts)) => Some(EdgeClients::Counted(counts.clients)),
            (None, None) => Some(EdgeClients::NotYet),
        };
        edges.filter_map(|node| Some((node.name(), clients(node)?))).collect()
    }

    /// Why the leader holds this rollout.
    pub fn hold(&self, at: &EnvironmentRef, rollout: &Rollout) -> Option<&str> {
        self.hold_of(at, rollout).map(|hold| hold.reason.as_str())
    }

    fn hold_of(&self, at: &EnvironmentRef, rollout: &Rollout) -> Option<&RolloutHold> {
        let held = (&at.to_string(), rollout.version, rollout.stage());
        let hold = self.holds.iter().find(|hold| (&hold.environment, hold.version, hold.stage) == held)?;
        rollout.is_running().then_some(hold)
    }

    /// One stage of a running rollout.
    pub fn stage(&self, at: &EnvironmentRef, rollout: &Rollout, stage: u32) -> Stage {
        let answers = self.of_stage(at, rollout, stage);
        let mut described = Stage {
            regions: rollout.policy.regions(stage).iter().map(Name::to_string).collect(),
            serves: if stage <= rollout.stage() { rollout.newest } else { rollout.from },
            clients: sum(&answers, |it| it.clients),
            updated_clients: sum(&answers, |it| it.updated),
            result: rollout.stages.get(stage as usize - 1).map(|it| it.result.clone()).unwrap_or_default(),
        };
        if rollout.policy.is_canary_stage(stage) {
            (described.clients, described.updated_clients) = canary_clients(&answers);
        } else if stage > rollout.stage() {
            // Clients of canary keys have the version, and belong to their own stage.
            described.updated_clients = 0;
        }
        if stage == rollout.stage() {
            described.result = match self.hold_of(at, rollout) {
                Some(hold) => format!("held: {}", hold.fact),
                None => self.result(at, rollout, &answers),
            };
        }
        described
    }

    /// What the nodes of a stage serve. The survey may have asked about any version of the environment.
    pub(crate) fn stage_answers(&self, at: &EnvironmentRef, rollout: &Rollout, stage: u32) -> StageAnswers {
        let environment = at.to_string();
        let served = |node: &Node| {
            let answers = || node.versions.iter().filter(|((at, _), _)| *at == environment).map(|(_, it)| it);
            let is_exposed = answers().flat_map(|it| &it.trial).any(|it| it.is_exposed);
            if rollout.is_running() && rollout.policy.is_canary_stage(stage) && is_exposed {
                return Some(rollout.newest);
            }
            if node.silent_ms.is_some() || node.is_ahead { None } else { answers().map(|it| it.serves).min() }
        };
        let nodes = self.of_stage(at, rollout, stage).into_iter().map(|(node, _)| node);
        let served: Vec<_> = nodes.map(served).collect();
        let mut answers = StageAnswers::default();
        answers.asked = served.len() as u32;
        answers.answered = served.iter().flatten().count() as u32;
        answers.serves = served.into_iter().min().flatten();
        answers
    }

    /// How far a version has come, with all nodes among its laggards. Leaves `state` and `reason` to the caller.
    pub(super) fn progress(
        &self,
        at: &EnvironmentRef,
        version: Version,
        rollout: Option<&Rollout>,
    ) -> RolloutProgress {
        let answers = self.answers(at, version, rollout);
        let (mut nodes, mut clients) = (Vec::new(), Vec::new());
        // Other regions never get the document of a rollout that has stopped before them.
        let staged = rollout.filter(|rollout| rollout.state != RolloutState::Superseded);
        // Gone edges hold no plain wait, but may still serve clients.
        let gone = self.nodes.iter().filter(|node| {
            let is_awaited = || answers.iter().any(|(awaited, _)| std::ptr::eq(*awaited, *node));
            node.is_gone() && node.is_listed() && covers(&node.scope, &at.to_string()) && !is_awaited()
        });
        for (node, counts) in answers.iter().copied().chain(gone.map(|node| (node, None))) {
            if staged.is_some_and(|rollout| !rollout.has_reached(&node.region)) {
                let is_canary = |client: &&LaggingClient| {
                    let key = self.directory.known_key(KeyId(client.key.to_be_bytes()));
                    key.is_some_and(|key| key.kind == KeyKind::Canary)
                };
                if node.edge.is_none() && staged.is_some_and(|rollout| rollout.policy.has_canary_stage) {
                    let canaries = counts.iter().flat_map(|counts| &counts.laggards).filter(is_canary);
                    clients.extend(canaries.map(|client| self.laggard(client, node, version)));
                }
                continue;
            }
            match counts {
                Some(counts) if counts.serves >= version => {
                    clients.extend(counts.laggards.iter().map(|client| self.laggard(client, node, version)));
                }
                // Only its answer shows that a node is drained, because a cut-off node never learns of the drain.
                Some(counts) if node.is_drained && counts.clients == 0 => {}
                Some(_) | None => nodes.push(node.laggard(counts, version)),
            }
        }
        let missing = self.missing(at, version).iter().filter(|client| client.client_count() > 0);
        clients.extend(missing.take(MAX_LAGGARDS).map(|Missing { answer, key, absence }| Laggard {
            name: absence.address.clone(),
            region: self.nodes[*answer].region.to_string(),
            key: self.key_name(*key),
            version: absence.has,
            why: format!("is missing: it {}", absence_text(absence)),
        }));
        // A region serves the version if some of its nodes answer, and all of those serve it.
        let mut regions = BTreeMap::<&Name, Option<bool>>::new();
        for (node, counts) in answers.iter().filter(|(node, _)| !node.is_drained) {
            let serves = regions.entry(&node.region).or_default();
            if node.silent_ms.is_none() {
                *serves = Some(serves.unwrap_or(true) && counts.is_some_and(|it| it.serves >= version));
            }
        }
        regions.retain(|_, serves| *serves != Some(true));
        RolloutProgress {
            in_first_stage: regions
                .keys()
                .all(|region| rollout.is_some_and(|it| it.policy.stage_of(region) > 1)),
            in_all_regions: regions.is_empty(),
            clients: sum(&answers, |it| it.clients),
            updated_clients: sum(&answers, |it| it.updated),
            laggards: nodes.into_iter().chain(clients.into_iter().take(MAX_LAGGARDS)).collect(),
            ..RolloutProgress::default()
        }
    }

    /// Whether a client lacks this version because it rejects what it was sent.
    pub(super) fn is_rejected(&self, at: &EnvironmentRef, version: Version) -> bool {
        let counts = self.answers(at, version, None).into_iter().filter_map(|(_, counts)| counts);
        counts.flat_map(|counts| &counts.laggards).any(|client| client.rejected.is_some())
    }

    /// What the clients of the current stage show at this moment.
    fn result(&self, at: &EnvironmentRef, rollout: &Rollout, answers: &[NodeCounts<'_>]) -> String {
        if !answers.is_empty() && answered(answers).next().is_none() {
            return "unknown: no node answers".to_owned();
        }
        let groups = self.groups(at, rollout);
        let groups: Vec<_> = groups.iter().filter(|group| is_in_stage(rollout, &group.region)).collect();
        let phase = if rollout.has_baked(self.directory.ticks()) { Phase::Baked } else { Phase::Baking };
        Words { at, rollout, survey: self }.result(&groups, phase)
    }

    /// The nodes that serve an environment.
    pub(super) fn answers(
        &self,
        at: &EnvironmentRef,
        version: Version,
        rollout: Option<&Rollout>,
    ) -> Vec<NodeCounts<'_>> {
        let question = (at.to_string(), version);
        let is_named =
            |region| rollout.is_some_and(|it| it.policy.stage_of(region) < it.policy.stage_count());
        let nodes = self.nodes.iter().filter(|node| covers(&node.scope, &question.0));
        let (gone, mut nodes): (Vec<_>, Vec<_>) = nodes.partition(|node| node.is_gone());
        for edge in gone {
            if is_named(&edge.region) && nodes.iter().all(|node| node.region != edge.region) {
                nodes.push(edge);
            }
        }
        nodes
            .into_iter()
            .map(|node| match node.silent_ms {
                None => (node, node.versions.get(&question)),
                Some(_) => (node, None),
            })
            .collect()
    }

    pub(super) fn of_stage(&self, at: &EnvironmentRef, rollout: &Rollout, stage: u32) -> Vec<NodeCounts<'_>> {
        let mut answers = self.answers(at, rollout.newest, Some(rollout));
        answers.retain(|(node, _)| {
            if rollout.policy.is_canary_stage(stage) {
                node.edge.is_none()
            } else {
                rollout.policy.stage_of(&node.region) == stage
            }
        });
        answers
    }

    /// The beginning of a credential's id, with the label of an SDK key or the name of a token.
    pub(super) fn key_name(&self, key: u64) -> String {
        let id = format!("{:08x}", key >> 32);
        let key = KeyId(key.to_be_bytes());
        match (self.directory.known_key(key), self.directory.known_operator(key)) {
            (Some(key), _) if !key.label.is_empty() => format!("{:.40} ({id})", key.label),
            (_, Some(token)) => format!("{:.40} (token {id})", token.name),
            _ => id,
        }
    }

    fn laggard(&self, client: &LaggingClient, node: &Node, version: Version) -> Laggard {
        let why = match (&client.rejected, client.unreported_ms) {
            (Some(reason), _) => format!("rejected version {version}: {reason}"),
            (None, _) if !client.obstacle.is_empty() => {
                format!("has not tried version {version}: {}", client.obstacle)
            }
            (None, Some(ms)) => {
                format!(
                    "was sent version {version} {} ago and has not reported it",
                    duration_text(ms / 1_000)
                )
            }
            (None, None) => format!("has not taken version {version} yet"),
        };
        Laggard {
            name: client.address.clone(),
            region: node.region.to_string(),
            key: self.key_name(client.key),
            version: client.has,
            why: why + if client.disconnected { "; its connection has ended" } else { "" },
        }
    }
}

/// What the nodes are asked about a running rollout.
pub(super) fn question(directory: &Directory, at: &EnvironmentRef, rollout: &Rollout) -> UptakeQuestion {
    let oldest = rollout.version.saturating_sub(RECENT_VERSIONS);
    let rollbacks = directory.releases(at, oldest..rollout.version);
    let taken_back = rollbacks.filter_map(|it| Some(it.rollback_of?.max(oldest) + 1..it.version));
    let analysis = TrialQuestion {
        rollout: rollout.version,
        stage: rollout.stage(),
        proof_ms: proof_ms(rollout),
        taken_back: taken_back.flatten().collect::<BTreeSet<_>>().into_iter().collect(),
    };
    UptakeQuestion { environment: at.to_string(), version: rollout.newest, trial: Some(analysis) }
}

/// What has happened to a missing client, such as `fell silent 40s ago`.
pub(super) fn absence_text(absence: &Absence) -> String {
    let agent = if absence.agent_streams.is_some() { "is an agent that " } else { "" };
    let event = match absence.cause() {
        Cause::SentAway => "was sent away",
        Cause::Silent | Cause::Unspecified => "fell silent",
        Cause::Refused => "was refused by a limit",
        Cause::PartlyRefused => "had some requests refused by a limit",
        Cause::Denied => "was denied",
        Cause::Reconnecting => "began to reconnect",
        Cause::NoPoll | Cause::PollDue => "last polled",
    };
    format!("{agent}{event} {} ago", duration_text(absence.ended_ago_ms / 1_000))
}

/// The clients of canary keys, and those of them that have the version.
fn canary_clients(answers: &[NodeCounts<'_>]) -> (u64, u64) {
    let keys = answered(answers).flat_map(|it| &it.trial).flat_map(|analysis| &analysis.keys);
    keys.filter(|counts| counts.is_canary).fold((0, 0), |(clients, updated), counts| {
        let present = u64::from(counts.present);
        let objecting = counts.rejected_by.len() as u64 + u64::from(counts.unconfirmed);
        (clients + present + u64::from(counts.awaited), updated + present.saturating_sub(objecting))
    })
}

fn answered<'a>(answers: &[NodeCounts<'a>]) -> impl Iterator<Item = &'a VersionUptake> {
    answers.iter().filter_map(|(_, counts)| *counts)
}

fn sum(answers: &[NodeCounts<'_>], count: fn(&VersionUptake) -> u32) -> u64 {
    answered(answers).map(|it| u64::from(count(it))).sum()
}

/// An edge that has changed its upstream appears twice, and so does one that has started again at another upstream. A
/// sign-off is the last word, although it counts as the oldest.
fn last_reports(mut edges: Vec<NodeUptake>) -> Vec<NodeUptake> {
    edges.sort_by_key(|edge| (edge.id, !edge.has_stopped, edge.age_ms));
    edges.dedup_by_key(|edge| edge.id);
    forget_replaced(&mut edges);
    edges
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sign_off_of_an_edge_outweighs_the_report_at_its_former_upstream() {
        let report =
            |id, age_ms, has_stopped| NodeUptake { id, age_ms, has_stopped, ..NodeUptake::default() };
        let reports = vec![
            report(1, 98_000, false),
            report(1, u64::MAX, true),
            report(2, 98_000, false),
            report(2, 5, false),
        ];
        assert_eq!(last_reports(reports), [report(1, u64::MAX, true), report(2, 5, false)]);
    }
}
