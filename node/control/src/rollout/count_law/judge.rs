//! Takes the count as a member does, and compares it with what each client holds.

use std::sync::atomic::Ordering::Relaxed;

use meridian_api::views::ClientCount;
use meridian_proto::relay::{NodeUptake, UptakeQuestion, VersionUptake};
use meridian_serve::adoption::MISSING_MS;

use super::bugs::Bug;
use super::fleet::{Client, EDGE, Fault, Kind, NODES, World};
use crate::rollout::survey::{Node, Survey};

#[derive(Debug, PartialEq)]
pub(super) enum Breach {
    FalseAll,
    NeedlessDoubt,
}

impl World {
    /// The count, and whether a wait for all clients would end.
    pub(super) fn count(&mut self) -> (ClientCount, bool) {
        let mut survey = Survey { directory: self.keys.directory(), ..Survey::default() };
        for (id, node) in self.servers[..NODES].iter().enumerate() {
            let question =
                UptakeQuestion { environment: self.at.to_string(), version: self.version, trial: None };
            let mut counts = node.clients.progress_with_registry(&self.at, self.version);
            if self.bug == Some(Bug::NoSightings) {
                counts.roster.iter_mut().flat_map(|it| &mut it.keys).for_each(|it| it.sightings.clear());
            }
            let versions = vec![VersionUptake { question: Some(question), serves: node.serves, ..counts }];
            let uptime_ms = if self.bug == Some(Bug::RestoreKnowsAllClients) {
                MISSING_MS
            } else {
                node.clients.uptime_ms()
            };
            // The question does not reach all nodes at once.
            let answer = NodeUptake {
                boot: 1,
                uptime_ms,
                denials: node.clients.denials(),
                versions,
                age_ms: self.random.u64(..300),
                ..NodeUptake::default()
            };
            let mut node = Node::new(id as u64, "a".parse().unwrap(), answer);
            node.edge = (id == EDGE && self.bug != Some(Bug::EdgeAheadHas)).then(|| "::1".to_owned());
            if self.cut_off.is_some_and(|it| it.node == id && !it.answers) {
                node.silent_ms =
                    Some(if self.bug == Some(Bug::SilentNodeHasNoClients) { MISSING_MS } else { 0 });
                node.versions.clear();
            }
            survey.nodes.push(node);
        }
        survey.call_rolls(self.keys.now_ms);
        let progress = survey.progress(&self.at, self.version, None);
        let additions = survey.additions(&self.at, self.version);
        let is_complete = progress.in_all_regions
            && progress.updated_clients >= progress.clients
            && !additions.has_silent_node;
        (ClientCount::new(&progress, &additions), is_complete)
    }

    /// Returns whether a wait for all clients would end.
    pub(super) fn judge(&mut self) -> Result<bool, Breach> {
        let (count, is_complete) = self.count();
        let says_all_have = count.is_certain() && count.reported_clients == count.clients;
        let is_overlooked = |client: &&Client| match client.kind {
            _ if client.fault == Some(Fault::OtherFounding) => true,
            _ if client.has_ended || client.holds == self.version => false,
            Kind::Poller => count.is_certain() || self.now_s.load(Relaxed) < client.poll_due_s,
            // Its applications count instead.
            Kind::Agent(own) if self.clients.iter().any(|it| it.agent == Some(own)) => false,
            _ => says_all_have || client.excused != self.version,
        };
        if is_complete && let Some(client) = self.clients.iter().find(is_overlooked) {
            return Err(self.breach(Breach::FalseAll, &count, Some(client)));
        }
        Ok(is_complete)
    }

    /// Whether `status` names a rejection. A node cannot know better while it holds a dead connection.
    pub(super) fn has_rejections(&self) -> bool {
        self.connections.iter().all(|it| it.dead_since_s.is_none())
            && self.servers[..NODES]
                .iter()
                .any(|node| !node.clients.rejections(|_| Some(self.version)).is_empty())
    }

    pub(super) fn breach(&self, breach: Breach, count: &ClientCount, client: Option<&Client>) -> Breach {
        println!(
            "at {:?} s: {:?}; {client:?}",
            self.now_s,
            count.sentence(&format!("version {}", self.version))
        );
        breach
    }
}
