//! Decides placement, drains and retirements, and writes the journal. Its texts are hashed state.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Changes, State, within};
use crate::audit;
use crate::bounds;
use crate::fleet::{Event, NodeId, Placement, TokenPrefix};
use crate::ids::Name;
use crate::outcome::{Outcome, Refusal};
use crate::row::RowKey;

/// The actor and time of a journal entry.
pub(super) struct By {
    pub(super) actor: String,
    pub(super) time_ms: u64,
}

impl State {
    pub(super) fn set_placement(
        &mut self,
        by: By,
        regions: Vec<Name>,
        repair_after_ms: Option<u64>,
        expect_version: Option<u64>,
        changes: &mut Changes,
    ) -> Result<Outcome, Refusal> {
        let current = self.directory.fleet.placement.version;
        if let Some(expected) = expect_version.filter(|expected| *expected != current) {
            return Err(Refusal::PlacementConflict { current, expected });
        }
        within(regions.len(), bounds::MAX_PLACEMENT_REGIONS + 1, "regions in the placement")?;
        let listed: Vec<&str> = regions.iter().map(Name::as_str).collect();
        let leaders = match listed.as_slice() {
            [] => "leaders may be anywhere".to_owned(),
            listed => format!("leaders belong in {}", listed.join(", then ")),
        };
        let repair = match repair_after_ms {
            Some(after_ms) => format!("voters lost for {after_ms} ms are replaced"),
            None => "lost voters are not replaced".to_owned(),
        };
        let placement = Arc::new(Placement { version: current + 1, regions, repair_after_ms });
        self.edit_row(RowKey::Placement, changes, |directory| directory.fleet.placement = placement);
        self.note(by, format!("placement {}: {leaders}; {repair}", current + 1), changes);
        Ok(Outcome::Done)
    }

    /// Nodes that are drained already keep their time, so that a repeat changes nothing.
    pub(super) fn drain(
        &mut self,
        by: By,
        nodes: Vec<NodeId>,
        undrain: bool,
        changes: &mut Changes,
    ) -> Outcome {
        let mut changed = Vec::new();
        for node in nodes {
            if undrain == self.directory.fleet.drained.contains_key(&node) {
                self.edit_row(RowKey::Drained(node), changes, |directory| {
                    if undrain {
                        directory.fleet.drained.remove_mut(&node);
                    } else {
                        directory.fleet.drained.insert_mut(node, by.time_ms);
                    }
                });
                changed.push(node);
            }
        }
        if !changed.is_empty() {
            let what = if undrain { "put back into service" } else { "taken out of service" };
            self.note(by, format!("{} {what}", list(&changed)), changes);
        }
        Outcome::Done
    }

    pub(super) fn retire(&mut self, by: By, nodes: Vec<NodeId>, changes: &mut Changes) -> Outcome {
        let mut left = Vec::new();
        for node in nodes {
            self.remove_row(RowKey::Drained(node), changes);
            if !self.directory.fleet.retired.contains_key(&node) {
                self.edit_row(RowKey::Retired(node), changes, |directory| {
                    directory.fleet.retired.insert_mut(node, by.time_ms);
                });
                left.push(node);
            }
        }
        // Ids are expected to rise: the lowest one is the least likely to come back.
        while self.directory.fleet.retired.size() > bounds::MAX_RETIRED_NODES {
            let Some(lowest) = self.directory.fleet.retired.first().map(|(node, _)| *node) else { break };
            self.remove_row(RowKey::Retired(lowest), changes);
        }
        if !left.is_empty() {
            self.note(by, format!("{} left the cluster for good", list(&left)), changes);
        }
        Outcome::Done
    }

    pub(super) fn list_first_tokens(
        &mut self,
        by: By,
        listed: &BTreeSet<TokenPrefix>,
        changes: &mut Changes,
    ) {
        let before = self.directory.fleet.first_tokens.clone();
        let Some(after) = before.after(listed) else { return };
        self.edit_row(RowKey::FirstTokens, changes, |directory| {
            directory.fleet.first_tokens = Arc::new(after)
        });
        if let Some(text) = before.retirement(listed) {
            self.note(by, text, changes);
        }
    }

    /// Appends to the journal, and drops the oldest entry past the bound.
    pub(super) fn note(&mut self, by: By, text: String, changes: &mut Changes) {
        let text = audit::truncate(text, bounds::MAX_TEXT_BYTES);
        let event = Arc::new(Event { time_ms: by.time_ms, actor: by.actor, text });
        let events = &self.directory.fleet.events;
        let sequence = events.last().map_or(1, |(last, _)| last.saturating_add(1));
        self.edit_row(RowKey::Event(sequence), changes, |directory| {
            directory.fleet.events.insert_mut(sequence, event);
        });
        if self.directory.fleet.events.size() > bounds::MAX_EVENTS
            && let Some(oldest) = self.directory.fleet.events.first().map(|(sequence, _)| *sequence)
        {
            self.remove_row(RowKey::Event(oldest), changes);
        }
    }
}

fn list(nodes: &[NodeId]) -> String {
    let ids: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
    format!("node{} {}", if nodes.len() == 1 { "" } else { "s" }, ids.join(", "))
}
