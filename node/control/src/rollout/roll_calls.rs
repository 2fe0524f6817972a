//! Joins the client registries and denials of all nodes into one count for each version of a survey.

use std::collections::BTreeMap;

use meridian_model::Version;
use meridian_proto::relay::absence::Cause;
use meridian_serve::adoption::{self, MISSING_MS, covers, roll_call};

use super::denials::{Denied, further_missing, still_denied};
use super::ended_keys::{KeyStates, forget_departed};
use super::survey::Survey;

impl Survey {
    /// Finds the missing clients, and corrects the nodes' counts by them.
    pub(super) fn call_rolls(&mut self, now_ms: u64) {
        self.discount_edges_ahead();
        let keys = KeyStates::new(&self.directory, now_ms);
        self.denied = Denied::all(&self.nodes, &keys);
        if keys.is_restored {
            // No client can return before a member runs, which may be long after the restore.
            let uptimes = self.nodes.iter().filter(|node| node.edge.is_none()).map(|node| node.uptime_ms);
            self.return_ms = MISSING_MS.saturating_sub(uptimes.max().unwrap_or(0));
        }
        let mut questions = BTreeMap::<_, (Vec<usize>, Vec<_>)>::new();
        for (index, node) in self.nodes.iter_mut().enumerate().filter(|(_, node)| node.silent_ms.is_none()) {
            for (question, counts) in &mut node.versions {
                if counts.roster.is_some() && covers(&node.scope, &question.0) {
                    let (indexes, answers) = questions.entry(question).or_default();
                    indexes.push(index);
                    answers.push((node.age_ms, counts));
                }
            }
        }
        for (question, (indexes, mut answers)) in questions {
            let denied = still_denied(&self.denied, &question.0, &answers);
            forget_departed(&mut answers, &question.0, &keys);
            let mut missing = roll_call(&mut answers, question.1);
            missing.iter_mut().for_each(|client| client.answer = indexes[client.answer]);
            for client in further_missing(&denied, &missing) {
                // An edge lists its denials before it has heard the question.
                let counts = &mut answers[indexes.binary_search(&client.answer).unwrap_or(0)].1;
                counts.clients = counts.clients.saturating_add(1);
                missing.retain(|it| {
                    it.absence.cause() != Cause::NoPoll || it.absence.name != client.absence.name
                });
                missing.push(client);
            }
            self.still_denied.insert(question.clone(), denied);
            self.missing.insert(question.clone(), missing);
        }
    }

    /// An edge of another history takes each of its clients for updated, because their version is higher.
    fn discount_edges_ahead(&mut self) {
        let (edges, members): (Vec<_>, Vec<_>) = self.nodes.iter_mut().partition(|node| node.edge.is_some());
        for edge in edges {
            for (question, counts) in &mut edge.versions {
                // This node may lag behind the edge's upstream.
                let served = members.iter().filter_map(|member| Some(member.versions.get(question)?.serves));
                let head = adoption::parse(&question.0).map_or(0, |at| self.directory.head(&at));
                if counts.serves > served.fold(head, Version::max) {
                    edge.is_ahead = true;
                    adoption::discount(counts);
                }
            }
        }
    }
}
