use super::*;
use crate::membership::testing::membership;
use MembershipChange::{Demote, Promote, Remove, Replace};

/// Voters are 1 to 3. Learners 4 and 5 want a vote.
fn check(change: MembershipChange, expected: &[Changes], retain: bool) {
    let mut membership = membership("abc", "ab");
    for progress in membership.members.values_mut() {
        progress.member.wants_vote = !progress.voter;
    }
    let goal = rules::goal(&membership, |_| false, &change).expect("all of them are known");
    assert_eq!(changes(&membership, &goal), expected, "{change:?}");
    assert_eq!(goal.leaving.is_empty(), retain, "{change:?}");
}

#[test]
fn goal_translates_to_openraft_changes() {
    let voters = |voters: &[u64]| ChangeMembers::ReplaceAllVoters(voters.iter().copied().collect());
    let node_4 = membership("abc", "ab").members[&4].member.clone();
    check(Promote(vec![1, 2]), &[], true);
    check(Promote(vec![4, 5]), &[voters(&[1, 2, 3, 4, 5])], true);
    check(Demote(vec![2, 3]), &[voters(&[1])], true);
    // A demoted learner must not be promoted automatically.
    check(Demote(vec![4]), &[ChangeMembers::SetNodes([(4, node_4)].into())], true);
    let node_3 = Member { forget_after_ms: LEAVING, ..membership("abc", "").members[&3].member.clone() };
    let mark = || ChangeMembers::SetNodes([(3, node_3.clone())].into());
    check(Remove(vec![3]), &[mark(), voters(&[1, 2])], false);
    check(Remove(vec![4]), &[ChangeMembers::RemoveNodes([4].into())], false);
    check(Remove(vec![3, 4]), &[mark(), ChangeMembers::RemoveNodes([4].into()), voters(&[1, 2])], false);
    check(Replace { old: 3, new: 5 }, &[mark(), voters(&[1, 2, 5])], false);
}

#[test]
fn force_overrides_only_forceable_rules() {
    let even = || vec![RuleError::EvenCount { voters: 4 }];
    let none = || vec![RuleError::NoVoters];
    let both = || [even(), none()].concat();
    assert_eq!(allowed(vec![], false), Ok(vec![]));
    assert_eq!(allowed(even(), true), Ok(vec![even()[0].to_string()]));
    let refused = |texts: &[String]| Err(ChangeError::Refused(texts.to_vec()));
    let hinted = format!("{} (can be forced)", even()[0]);
    assert_eq!(allowed(even(), false), refused(std::slice::from_ref(&hinted)));
    assert_eq!(allowed(none(), true), refused(&[none()[0].to_string()]));
    assert_eq!(allowed(both(), false), refused(&[hinted, none()[0].to_string()]));
}

#[test]
fn successor_is_remaining_voter_that_answers() {
    let mut membership = membership("abcab", "");
    membership.members.get_mut(&3).expect("it is there").answers = false;
    membership.members.get_mut(&4).expect("it is there").behind.entries = 7;
    let goal = |change| rules::goal(&membership, |_| false, &change).expect("all of them are known");
    assert_eq!(successor(&membership, &goal(Remove(vec![1, 2]))), Some(5));
    assert_eq!(successor(&membership, &goal(Remove(vec![1, 2, 5]))), Some(4));
    assert_eq!(successor(&membership, &goal(Remove(vec![1, 2, 4, 5]))), None);
}
