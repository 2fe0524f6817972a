use proptest::prelude::*;

use super::*;
use crate::membership::testing::membership;
use MembershipChange::{Demote, Promote, Remove, Replace};

/// Returns the names of the violated rules.
fn verdict(membership: &MembershipView, change: &MembershipChange) -> Vec<String> {
    let name = |rule: &RuleError| {
        let debug = format!("{rule:?}");
        debug.split([' ', '{']).next().unwrap_or_default().to_owned()
    };
    violated(membership, change).iter().map(name).collect()
}

/// Node 99 is retired.
fn violated(membership: &MembershipView, change: &MembershipChange) -> Vec<RuleError> {
    goal(membership, |node| node == 99, change)
        .map_or_else(|errors| errors, |goal| violations(membership, &goal))
}

fn check(voters: &str, learners: &str, change: MembershipChange, expected: &[&str]) {
    let membership = membership(voters, learners);
    assert_eq!(verdict(&membership, &change), expected, "{change:?} of {voters} and {learners}");
}

#[test]
fn rules_require_odd_voters_spread_over_regions() {
    check("abc", "ab", Promote(vec![4, 5]), &[]);
    check("abc", "a", Promote(vec![4]), &["EvenCount"]);
    check("abc", "aa", Promote(vec![4, 5]), &["RegionMajority"]);
    check("aaa", "aa", Promote(vec![4, 5]), &[]);
    check("aaa", "ab", Promote(vec![4, 5]), &["RegionMajority"]);
    check("a", "a", Promote(vec![2]), &["EvenCount"]);
    check("a", "ab", Promote(vec![2, 3]), &["RegionMajority"]);
    check("abcab", "", Demote(vec![1, 2]), &[]);
    check("abcab", "", Demote(vec![3]), &["EvenCount"]);
    check("abcab", "", Demote(vec![2, 3]), &["RegionMajority"]);
    check("abcaa", "", Demote(vec![2, 4]), &["RegionMajority"]);
    check("abc", "", Remove(vec![3]), &["EvenCountByRemoval"]);
    check("abc", "", Remove(vec![2, 3]), &[]);
    check("abc", "a", Remove(vec![7]), &["NeverJoined"]);
    check("abc", "c", Replace { old: 3, new: 4 }, &[]);
    check("abc", "a", Replace { old: 3, new: 4 }, &["RegionMajority"]);
    // Only one region remains, so votes cannot be spread.
    check("aab", "a", Replace { old: 3, new: 4 }, &[]);
}

#[test]
fn change_that_keeps_voters_violates_no_rule() {
    check("aab", "", Promote(vec![1, 2, 3]), &[]);
    check("aabb", "a", Demote(vec![5]), &[]);
    check("aabb", "a", Remove(vec![5]), &[]);
    check("aabb", "a", Remove(vec![99]), &[]);
    check("abc", "", Replace { old: 99, new: 3 }, &[]);
    check("abc", "", Promote(vec![]), &[]);
}

#[test]
fn invalid_change_cannot_be_forced() {
    for (voters, learners, change, expected) in [
        ("a", "", Remove(vec![1]), "NoVoters"),
        ("abc", "", Demote(vec![1, 2, 3]), "NoVoters"),
        ("abc", "a", Promote(vec![4, 7]), "NotJoined"),
        ("abc", "a", Promote(vec![99]), "UnknownNode"),
        ("abc", "ab", Replace { old: 4, new: 5 }, "NoVoteToGive"),
        ("abc", "a", Replace { old: 99, new: 4 }, "AlreadyRemoved"),
        ("abc", "", Replace { old: 3, new: 4 }, "NotJoined"),
        ("abc", "a", Replace { old: 3, new: 3 }, "OwnPlace"),
    ] {
        let membership = membership(voters, learners);
        assert_eq!(verdict(&membership, &change), [expected], "{change:?}");
        let rules = violated(&membership, &change);
        assert!(rules.iter().all(|rule| !rule.can_be_forced()), "{rules:?}");
    }
}

#[test]
fn promotion_requires_responding_caught_up_learner() {
    let behind = |entries, bytes| Lag { entries, bytes };
    for (answers, lag, expected) in [
        (true, behind(0, 0), None),
        (true, behind(1_000, 1 << 20), None),
        (true, behind(1_001, 1 << 20), Some("Lagging")),
        (true, behind(2, 5 << 20), Some("Lagging")),
        (false, behind(0, 0), Some("Silent")),
    ] {
        let mut membership = membership("abc", "ab");
        let progress = membership.members.get_mut(&4).expect("it is there");
        (progress.answers, progress.behind) = (answers, lag);
        let expected: Vec<&str> = expected.into_iter().collect();
        assert_eq!(verdict(&membership, &Promote(vec![4, 5])), expected, "{answers} {lag}");
    }
}

#[test]
fn change_requires_responding_majority_of_new_voters() {
    let mut membership = membership("abcde", "f");
    for node in [4, 5] {
        membership.members.get_mut(&node).expect("it is there").answers = false;
    }
    assert_eq!(verdict(&membership, &Remove(vec![4, 5])), [""; 0]);
    assert_eq!(verdict(&membership, &Remove(vec![2, 3])), ["NoQuorum"]);
    assert_eq!(verdict(&membership, &Replace { old: 4, new: 6 }), [""; 0]);
    let lost = rules_of(&membership, &Remove(vec![2, 3]));
    assert_eq!(
        lost,
        "1 of 3 voters would answer now, a majority is needed: publishing would stop until 4, 5 answer"
    );
}

#[test]
fn removal_of_silent_voters_may_leave_even_count_while_majority_answers() {
    let cases: [(&str, &[u64], MembershipChange, &[&str]); 8] = [
        ("abc", &[3], Remove(vec![3]), &[]),
        ("abcde", &[4, 5], Remove(vec![5]), &[]),
        ("abc", &[3], Remove(vec![2]), &["EvenCountByRemoval", "NoQuorum"]),
        ("abc", &[3], Demote(vec![3]), &["EvenCount"]),
        ("abc", &[2, 3], Remove(vec![3]), &["EvenCount", "NoQuorum"]),
        ("abcd", &[3, 4], Remove(vec![3, 4]), &["EvenCount"]),
        ("abcde", &[5], Remove(vec![3, 4, 5]), &["EvenCount"]),
        ("aaabc", &[5], Remove(vec![5]), &["RegionMajority"]),
    ];
    for (voters, silent, change, expected) in cases {
        let mut membership = membership(voters, "");
        for (node, progress) in &mut membership.members {
            progress.answers = !silent.contains(node);
        }
        assert_eq!(verdict(&membership, &change), expected, "{change:?} of {voters} without {silent:?}");
    }
}

fn rules_of(membership: &MembershipView, change: &MembershipChange) -> String {
    violated(membership, change).iter().map(RuleError::to_string).collect::<Vec<_>>().join("; ")
}

#[test]
fn rule_error_names_consequence_and_remedy() {
    for (voters, learners, change, expected) in [
        (
            "abc",
            "aa",
            Promote(vec![4, 5]),
            "region a would have 3 of 5 votes, a majority: publishing would stop without it; give votes to other regions \
             first",
        ),
        (
            "abc",
            "a",
            Promote(vec![4]),
            "4 voters tolerate no more failures than 3: use an odd number of voters",
        ),
    ] {
        assert_eq!(rules_of(&membership(voters, learners), &change), expected);
    }
}

proptest! {
    /// An allowed change leaves an odd number of voters, a responding majority, and no region with a
    /// majority. Only the removal of silent voters may leave an even number.
    #[test]
    fn allowed_change_keeps_voter_invariants(
        voters in "[abc]{1,7}",
        learners in "[abc]{0,4}",
        silent in proptest::collection::btree_set(1u64..12, 0..5),
        picked in proptest::collection::vec(1u64..12, 1..4),
        kind in 0..4,
    ) {
        let mut membership = membership(&voters, &learners);
        for (node, progress) in &mut membership.members {
            progress.answers = !silent.contains(node);
        }
        let change = match kind {
            0 => Promote(picked),
            1 => Demote(picked),
            2 => Remove(picked),
            _ => Replace { old: picked[0], new: picked[picked.len() - 1] },
        };
        let Ok(goal) = goal(&membership, |_| false, &change) else { return Ok(()) };
        prop_assume!(goal.voters != membership.voters());
        prop_assume!(violations(&membership, &goal).is_empty());
        let removes_silent = &membership.voters() - &(&goal.leaving & &silent) == goal.voters;
        prop_assert!(goal.voters.len() % 2 == 1 || removes_silent);
        prop_assert!(goal.voters.is_disjoint(&goal.leaving));
        let progress: Vec<_> = goal.voters.iter().map(|node| &membership.members[node]).collect();
        prop_assert!(progress.iter().filter(|progress| progress.answers).count() * 2 > progress.len());
        let regions: BTreeSet<&str> = membership
            .members
            .iter()
            .filter(|(node, _)| !goal.leaving.contains(node))
            .map(|(_, progress)| progress.member.region.as_str())
            .collect();
        for region in &regions {
            let votes = progress.iter().filter(|progress| progress.member.region == *region).count();
            prop_assert!(votes * 2 <= progress.len() || progress.len() < 3 || regions.len() == 1);
        }
    }
}
