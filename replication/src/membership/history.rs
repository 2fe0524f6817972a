//! Looks for another history of this cluster, and decides whether that one retires this node (ADR 0052).
//!
//! A node believes only what it hears itself, on a connection that it has opened to a recorded address. A recovered
//! node calls no old member.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use meridian_proto::raft::{IdentifyResponse, Recovery, Rival, StatusResponse};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::Coordinator;
use crate::network::identify::identify;
use crate::time::ticker;
use crate::types::{Member, Membership};

/// Bounds how long a retired node serves after it can reach the recovered one.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// The result of the last look.
#[derive(Default)]
pub(crate) struct Lookout(Mutex<Sight>);

#[derive(Default)]
struct Sight {
    /// At most one for each address that a member has had.
    rivals: Vec<Rival>,
    hears_all: bool,
    believes_rivals: bool,
    /// The members that neither this node nor any of its peers hears.
    silent_since: BTreeMap<u64, Instant>,
}

/// Why a rival does not retire this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum Objection {
    #[error("it shows no recovery from that node's disk")]
    NoRecovery,
    #[error("it was recovered from an older copy of that node's disk")]
    Copy,
    #[error("it is not a voter")]
    NoVoter,
}

/// A member, or a former one at whose address a rival still answers.
struct Watched {
    member: Member,
    /// The highest that it has reported, to this node or to a voter.
    applied_index: u64,
    is_rival: bool,
}

enum Heard {
    Member(Box<StatusResponse>),
    Rival(Claim),
    Nothing,
}

struct Claim {
    node_id: u64,
    recovery: Option<Recovery>,
    /// By its certificate.
    may_vote: bool,
}

impl Lookout {
    pub(crate) fn rivals(&self) -> Vec<Rival> {
        self.0.lock().rivals.clone()
    }

    /// A voter listens for all members, and a learner for the voters.
    pub(crate) fn hears_all(&self) -> bool {
        self.0.lock().hears_all
    }

    pub(crate) fn silence_of(&self, node_id: u64) -> Duration {
        self.0.lock().silent_since.get(&node_id).map_or(Duration::ZERO, Instant::elapsed)
    }

    /// A node without a majority takes any peer's word for its removal, because all members may have changed in its absence.
    pub(super) fn believes_rivals(&self) -> bool {
        self.0.lock().believes_rivals
    }

    /// Returns the recovery that retires this node.
    pub(crate) async fn run(&self, cluster: &Coordinator) -> Recovery {
        let mut interval = ticker(LOOK_INTERVAL);
        let mut watched = BTreeMap::new();
        loop {
            interval.tick().await;
            if let Some(recovery) = self.look(cluster, &mut watched).await {
                return recovery;
            }
        }
    }

    async fn look(&self, cluster: &Coordinator, watched: &mut BTreeMap<u64, Watched>) -> Option<Recovery> {
        let own_id = cluster.raft.id;
        let stored = cluster.raft.membership();
        let membership = stored.membership();
        // A joining node may have read only old entries.
        membership.get_node(&own_id)?;
        let voters: BTreeSet<_> = membership.voter_ids().collect();
        let is_due = |id: &u64| *id != own_id && (voters.contains(id) || voters.contains(&own_id));
        watched.retain(|id, it| it.is_rival || is_due(id) && membership.get_node(id).is_some());
        for (id, member) in membership.nodes().filter(|(id, _)| is_due(id)) {
            let new = || Watched { member: member.clone(), applied_index: 0, is_rival: false };
            watched.entry(*id).or_insert_with(new).member = member.clone();
        }

        let heard = join_all(watched.iter().map(|(id, it)| ask(cluster, membership, *id, &it.member))).await;
        let heard: BTreeMap<_, _> = watched.keys().copied().zip(heard).collect();
        note_progress(watched, &heard, &voters);
        let answers = |id: &u64| *id == own_id || matches!(heard.get(id), Some(Heard::Member(_)));
        // A learner hears of the other learners only from the leader.
        let is_reached = |id: &u64| {
            heard.values().any(|it| matches!(it, Heard::Member(peer) if peer.reached.contains(id)))
        };
        let silent = membership.nodes().map(|(id, _)| *id).filter(|id| !answers(id) && !is_reached(id));
        let since = |id: u64| self.0.lock().silent_since.get(&id).copied().unwrap_or_else(Instant::now);
        let mut sight = Sight {
            rivals: Vec::new(),
            hears_all: heard.keys().all(answers),
            believes_rivals: 2 * voters.iter().filter(|id| answers(id)).count() <= voters.len(),
            silent_since: silent.map(|id| (id, since(id))).collect(),
        };
        for ((id, it), heard) in watched.iter_mut().zip(heard.values()) {
            let was_rival = std::mem::replace(&mut it.is_rival, matches!(heard, Heard::Rival(_)));
            let Heard::Rival(claim) = heard else { continue };
            let objection = match judge(*id, it, voters.contains(id), claim) {
                Ok(recovery) => return Some(recovery.clone()),
                Err(objection) => objection,
            };
            if !was_rival {
                tracing::error!(
                    "another history of this cluster answers at the address of node {id}. This node keeps \
                     running, because {objection} (`meridian help MeridianTwoHistories`)"
                );
            }
            sight.believes_rivals &= objection != Objection::Copy;
            sight.rivals.push(Rival {
                node_id: *id,
                peer_address: it.member.peer_address.clone(),
                objection: objection.to_string(),
                applied_index: it.applied_index,
            });
        }
        *self.0.lock() = sight;
        None
    }
}

/// Whether a peer has members, and none of their data directories is one of this membership.
pub(super) fn is_rival(membership: &Membership, answer: &IdentifyResponse) -> bool {
    let shares_member = answer.members.iter().any(|theirs| {
        membership.get_node(&theirs.id).is_some_and(|ours| ours.incarnation == theirs.incarnation.as_ref())
    });
    answer.initialized && !shares_member
}

/// A rival refuses the first call, which names the member's incarnation.
async fn ask(cluster: &Coordinator, membership: &Membership, node_id: u64, member: &Member) -> Heard {
    let peers = &cluster.peers;
    match timeout(peers.detector.large_call_timeout(), peers.status(node_id, member)).await {
        Ok(Ok(status)) => Heard::Member(Box::new(status)),
        Ok(Err(_)) => match identify(peers, &member.peer_address).await {
            Ok((answer, certificate)) if is_rival(membership, &answer) => Heard::Rival(Claim {
                node_id: answer.node_id,
                recovery: answer.recovery,
                may_vote: certificate.is_none_or(|certificate| certificate.may_vote),
            }),
            Ok(_) | Err(_) => Heard::Nothing,
        },
        Err(_) => Heard::Nothing,
    }
}

/// The voters tell what they know of a rival, so that a node which restarts still recognises a copy.
fn note_progress(watched: &mut BTreeMap<u64, Watched>, heard: &BTreeMap<u64, Heard>, voters: &BTreeSet<u64>) {
    let mut note = |node_id, applied_index| {
        watched.entry(node_id).and_modify(|it| it.applied_index = it.applied_index.max(applied_index));
    };
    for (id, heard) in heard {
        let Heard::Member(status) = heard else { continue };
        note(*id, status.applied_index);
        if voters.contains(id) {
            status.rivals.iter().for_each(|rival| note(rival.node_id, rival.applied_index));
        }
    }
}

fn judge<'c>(
    node_id: u64,
    known: &Watched,
    votes: bool,
    claim: &'c Claim,
) -> Result<&'c Recovery, Objection> {
    let is_of_member = |recovery: &&Recovery| {
        claim.node_id == node_id && known.member.incarnation == recovery.incarnation.as_ref()
    };
    let recovery = claim.recovery.as_ref().filter(is_of_member).ok_or(Objection::NoRecovery)?;
    if known.applied_index > recovery.last_index {
        Err(Objection::Copy)
    } else if !votes || !claim.may_vote {
        Err(Objection::NoVoter)
    } else {
        Ok(recovery)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recovery_from_the_newest_disk_of_a_voter_retires() {
        let member = Member { incarnation: [3; 16], ..Member::default() };
        let known = Watched { member, applied_index: 90, is_rival: true };
        let claim = |incarnation: u8, last_index| {
            let recovery =
                Recovery { incarnation: vec![incarnation; 16].into(), last_index, ..Recovery::default() };
            Claim { node_id: 3, recovery: Some(recovery), may_vote: true }
        };
        for (claim, votes, expected) in [
            (claim(3, 90), true, None),
            (claim(3, 90), false, Some(Objection::NoVoter)),
            (Claim { may_vote: false, ..claim(3, 90) }, true, Some(Objection::NoVoter)),
            (claim(3, 89), true, Some(Objection::Copy)),
            (claim(4, 90), true, Some(Objection::NoRecovery)),
            (Claim { node_id: 4, ..claim(3, 90) }, true, Some(Objection::NoRecovery)),
            (Claim { recovery: None, ..claim(3, 90) }, true, Some(Objection::NoRecovery)),
        ] {
            assert_eq!(judge(3, &known, votes, &claim).err(), expected);
        }
    }
}
