//! Membership views and fleets for table tests.

use meridian_model::{Command, Fleet, Mutation, State};

use super::view::{Lag, MembershipView, Progress};
use crate::types::Member;

/// Builds healthy members with ids from 1. Each letter is the region of one member.
pub(crate) fn membership(voters: &str, learners: &str) -> MembershipView {
    let letters =
        voters.chars().map(|letter| (letter, true)).chain(learners.chars().map(|letter| (letter, false)));
    let members = (1..).zip(letters).map(|(node, (letter, voter))| {
        let member = Member {
            region: letter.to_string(),
            peer_address: format!("10.0.0.{node}:7401"),
            grpc_address: format!("10.0.0.{node}:7400"),
            zone: "z".to_owned(),
            incarnation: [node as u8; 16],
            wants_vote: false,
            forget_after_ms: None,
            state_version: 0,
        };
        (
            node,
            Progress {
                member,
                voter,
                answers: true,
                behind: Lag::default(),
                eligibility: Default::default(),
            },
        )
    });
    MembershipView { members: members.collect(), ..MembershipView::default() }
}

pub(crate) fn fleet(regions: &[&str], drained: &[u64]) -> Fleet {
    fleet_after(regions, None, Mutation::Drain { nodes: drained.to_vec(), undrain: false })
}

/// Builds the fleet that results from a placement and one more mutation.
pub(crate) fn fleet_after(regions: &[&str], repair_after_ms: Option<u64>, then: Mutation) -> Fleet {
    let mut state = State::default();
    let regions = regions.iter().map(|region| region.parse().expect("a valid name")).collect();
    for mutation in [Mutation::SetPlacement { regions, repair_after_ms, expect_version: None }, then] {
        state.apply(Command::by_cluster("", mutation, 1));
    }
    state.directory().fleet().clone()
}
