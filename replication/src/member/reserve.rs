//! Keeps the last space of the voters' disks for emergencies (ADR 0045).
//!
//! Each member measures the space that it has beside its next snapshots and its reserve. The leader refuses growth unless
//! a majority has space for it.

use std::sync::Arc;
use std::time::Duration;

use meridian_model::Mutation;
use meridian_model::bounds::MAX_SMALL_IDS;
use meridian_model::command::Amendment;
use meridian_model::facts::{Facts, ObjectEdit, Origin};
use meridian_model::rollout::Pace;
use meridian_proto::raft::SpareRoom;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::member::MemberState;
use crate::no_space::{HistorySize, NoSpace};
use crate::platform::offload;

/// A new byte is stored in the log and in two snapshots.
const COPIES: u64 = 3;

/// Bounds a refusal, because it travels in a header.
const MAX_NAMED_HISTORIES: usize = 3;

/// Summing the histories visits each release, and a refused client may repeat in a loop.
const HISTORIES_LIFETIME: Duration = Duration::from_secs(2);

/// The last result of summing the histories.
#[derive(Default)]
pub(crate) struct LargestHistories(Mutex<Option<(Instant, Vec<HistorySize>)>>);

/// Whether a command adds data that neither an incident nor a clean-up needs. The rows of other commands are tiny.
pub(crate) fn is_growth(mutation: &Mutation, facts: Option<&Facts>) -> bool {
    match mutation {
        Mutation::Publish { pace, .. } => facts.is_some_and(|facts| !is_switch(pace, facts)),
        // An incident may need a few ids on a block list.
        Mutation::ChangeIdList { change, .. } => change.added.iter().nth(MAX_SMALL_IDS).is_some(),
        Mutation::Amend { amendment: Amendment::Enqueue(_), .. } => true,
        Mutation::CreateProject { .. } | Mutation::CreateEnvironment { .. } => true,
        _ => false,
    }
}

/// Whether a write stops a flag, ends a stop, or only switches flags.
fn is_switch(pace: &Pace, facts: &Facts) -> bool {
    let only_switches = facts.changed.as_ref().is_some_and(|changed| {
        let mut edits = changed.first.iter().map(|changed| changed.edit);
        // The facts list only the first objects. The others of a whole document can be anything.
        changed.total > 0
            && (changed.is_complete() || facts.origin == Origin::Objects)
            && edits.all(|edit| matches!(edit, ObjectEdit::On | ObjectEdit::Off))
    });
    only_switches
        // A mirror skips the stages only for its switches and to take a launch back, and the queue for closing steps and emergencies.
        || matches!(facts.origin, Origin::Mirror | Origin::Queue) && matches!(pace, Pace::Now | Pace::Switch(_))
        || facts.new_pins.iter().any(|pin| pin.stop.is_some())
        || facts.origin == Origin::Objects && !facts.ended_pins.is_empty()
        || !facts.leaving_pins.is_empty()
}

/// Refuses unless a majority of the voters has space for these bytes, which are not in the log yet.
pub(crate) async fn require_space(state: &Arc<MemberState>, pending_bytes: u64) -> Result<(), NoSpace> {
    let has_space = |spare: &SpareRoom| {
        let unmeasured_bytes = state.store.usage.bytes_since(spare.index) + pending_bytes;
        spare.bytes >= COPIES * unmeasured_bytes
    };
    let mut spare_space = state.coordinator.spare_space.lock().clone();
    spare_space.insert(state.raft.id, state.store.spare_space());
    let voters = state.raft.membership().voter_ids().count();
    let nodes = full_voters(
        voters,
        spare_space.iter().map(|(id, spare)| (*id, spare.as_ref().is_none_or(has_space))),
    );
    if nodes.is_empty() {
        return Ok(());
    }
    // Boxed, so that this rare path does not enlarge every proposal's future.
    Err(NoSpace { nodes, histories: Box::pin(largest_histories(state)).await })
}

/// The voters without space, unless a majority answers and has space. A silent voter cannot take a stop for a full one.
fn full_voters(voters: usize, answers: impl Iterator<Item = (u64, bool)> + Clone) -> Vec<u64> {
    if answers.clone().filter(|(_, has_space)| *has_space).count() > voters / 2 {
        return Vec::new();
    }
    answers.filter(|(_, has_space)| !has_space).map(|(id, _)| id).collect()
}

pub(crate) async fn largest_histories(state: &Arc<MemberState>) -> Vec<HistorySize> {
    let known = state.largest_histories.0.lock().clone();
    if let Some((_, histories)) = known.filter(|(at, _)| at.elapsed() < HISTORIES_LIFETIME) {
        return histories;
    }
    let store = state.store.clone();
    let view = state.catalog.view();
    let mut histories = offload(move || store.history_sizes(&view.directory)).await.unwrap_or_default();
    histories.sort_by_key(|history| std::cmp::Reverse(history.bytes));
    histories.truncate(MAX_NAMED_HISTORIES);
    *state.largest_histories.0.lock() = Some((Instant::now(), histories.clone()));
    histories
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn growth_needs_a_majority_that_answers_and_has_space() {
        let full = |answers: &[bool]| full_voters(3, (1..).zip(answers.iter().copied()));
        assert_eq!(full(&[false, true, true]), [0; 0]);
        assert_eq!(full(&[false, true, false]), [1, 3]);
        assert_eq!(full(&[true, false]), [2], "the third voter is silent");
        assert_eq!(full(&[true]), [0; 0], "a lost majority has its own refusal");
    }

    #[test]
    fn refusal_names_only_the_histories_that_the_token_reads() {
        let history = |project, is_deleted| HistorySize {
            at: Some(meridian_model::EnvironmentRef::parse(project, "live").unwrap()),
            is_deleted,
            bytes: 2_500_000,
        };
        let mut refusal =
            NoSpace { nodes: vec![1], histories: vec![history("search", false), history("shop", true)] };
        refusal.hide_unless(|at| at.project.as_str() == "shop");
        let expected = "are one that this token does not read (2.5 MB), shop/live (2.5 MB, deleted). ";
        assert!(refusal.to_string().contains(expected), "{refusal}");
    }
}
