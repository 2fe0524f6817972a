//! The settings that all voters must share, because the leader's apply to the whole cluster.
//!
//! The leader compares a learner's settings with its own before the learner gets a vote.

use std::collections::BTreeSet;

use meridian_model::KeyHash;
use meridian_model::fleet::TokenPrefix;
use meridian_proto::raft as proto;

use super::Coordinator;
use crate::network::identify::identify_peer;
use crate::options::Options;

/// Bounds the refusal, because it travels in a header.
const MAX_NAMED_TOKENS: usize = 4;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    Equal,
    /// The node runs a release that does not tell its settings.
    Untold,
    /// The operator may force the promotion.
    Different(String),
    /// The node would lock the owner out, or it does not answer.
    Unfit(String),
}

pub(crate) fn of(options: &Options) -> proto::SharedSettings {
    let beginnings = |hashes: &[[u8; 32]]| {
        let beginnings = hashes.iter().map(|hash| TokenPrefix::of(&KeyHash(*hash)).0);
        Vec::from_iter(beginnings.collect::<BTreeSet<_>>())
    };
    proto::SharedSettings {
        heartbeat_interval_ms: options.timing.heartbeat_interval_ms,
        election_timeout_max_ms: options.timing.election_timeout_max_ms,
        operator_tokens: beginnings(&options.operator_token_sha256),
        join_tokens: beginnings(&options.join.token_sha256),
    }
}

/// Asks a member for its settings, and compares them with this node's.
pub(super) async fn compare(cluster: &Coordinator, node: u64, peer_address: &str) -> Comparison {
    let why = match identify_peer(&cluster.peers, peer_address).await {
        Ok(answer) if answer.node_id == node => {
            return answer.settings.map_or(Comparison::Untold, |its| between(&cluster.settings, node, &its));
        }
        Ok(answer) => format!("{peer_address}: node {} answers there", answer.node_id),
        Err(error) => error.to_string(),
    };
    Comparison::Unfit(format!("cannot read the settings of node {node} at {why}"))
}

fn between(leader: &proto::SharedSettings, node: u64, its: &proto::SharedSettings) -> Comparison {
    let mut differences = Vec::new();
    for (key, its, leaders) in [
        ("auth.operator_token_sha256", &its.operator_tokens, &leader.operator_tokens),
        ("join.token_sha256", &its.join_tokens, &leader.join_tokens),
    ] {
        for (verb, all, without) in [("lacks", leaders, its), ("also has", its, leaders)] {
            let hashes = all.iter().filter(|hash| !without.contains(hash)).take(MAX_NAMED_TOKENS);
            differences.extend(hashes.map(|hash| format!("`{key}` {verb} {hash:08x}…")));
        }
    }
    for (key, its, leaders) in [
        ("raft.heartbeat_interval_ms", its.heartbeat_interval_ms, leader.heartbeat_interval_ms),
        ("raft.election_timeout_max_ms", its.election_timeout_max_ms, leader.election_timeout_max_ms),
    ] {
        if its != leaders {
            differences.push(format!("`raft.profile` or `{key}` gives {its} ms and not {leaders}"));
        }
    }
    if differences.is_empty() {
        return Comparison::Equal;
    }
    let why = format!(
        "node {node} differs from the leader ({}): give it the leader's values, and restart it",
        differences.join(", ")
    );
    let shares_token = leader.operator_tokens.iter().any(|hash| its.operator_tokens.contains(hash));
    if shares_token || leader.operator_tokens.is_empty() {
        Comparison::Different(why)
    } else {
        Comparison::Unfit(format!("{why}, because it would refuse the first token as the leader"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(operator_tokens: &[u32], join_tokens: &[u32], lease_ms: u64) -> proto::SharedSettings {
        proto::SharedSettings {
            heartbeat_interval_ms: 75,
            election_timeout_max_ms: lease_ms,
            operator_tokens: operator_tokens.to_vec(),
            join_tokens: join_tokens.to_vec(),
        }
    }

    #[test]
    fn settings_that_differ_are_named_and_a_lockout_is_unfit() {
        let leader = settings(&[1, 2], &[3], 350);
        assert_eq!(between(&leader, 4, &leader), Comparison::Equal);
        for (its, is_unfit, named) in [
            (settings(&[1], &[3], 350), false, "(`auth.operator_token_sha256` lacks 00000002…)"),
            (settings(&[1, 2], &[3, 4], 350), false, "(`join.token_sha256` also has 00000004…)"),
            (settings(&[1, 2], &[3], 500), false, "`raft.election_timeout_max_ms` gives 500 ms and not 350"),
            (settings(&[], &[3], 350), true, "would refuse the first token"),
            (settings(&[9], &[3], 350), true, "also has 00000009…"),
        ] {
            match (between(&leader, 4, &its), is_unfit) {
                (Comparison::Different(why), false) | (Comparison::Unfit(why), true) => {
                    assert!(why.contains(named), "{why}");
                }
                (other, _) => panic!("{its:?}: {other:?}"),
            }
        }
        let without_tokens = settings(&[], &[], 350);
        assert!(matches!(between(&without_tokens, 4, &leader), Comparison::Different(_)));
    }
}
