//! Reads facts out of released sentences, where no field has them.
//!
//! The replicated state holds only the sentence, and it is hashed. These wordings therefore never change. A new fact gets a
//! field, and no function here.

use meridian_proto::admin_v2::{Advice, Remedy, StageVerdict};
use meridian_proto::reason;

/// Follows the signal in the stored verdict of a watching guard that would not have reverted.
pub const WOULD_HOLD: &str = " would only hold: ";

/// Ends the finding that one region has most votes. Nodes list it as a problem, and the command moves it to the risks.
pub const REGION_MAJORITY: &str = " votes: without it nothing can be published";

/// The advice of a refusal by the log or by the rules of membership.
pub fn advice(reason: &str, message: &str) -> Advice {
    let before = |words| message.rsplit_once(words).map(|(fact, _)| fact);
    let (fact, remedies): (_, &[_]) = match reason {
        reason::ROLLOUT_RUNNING if let Some(fact) = before(": wait with `meridian rollout wait") => {
            (fact, &[Remedy::Wait, Remedy::Replace, Remedy::Now])
        }
        reason::ROLLOUT_RUNNING if let Some(fact) = before(": switch it, ") => (fact, &[Remedy::Narrow]),
        reason::ROLLOUT_RUNNING if let Some(fact) = before(": take it back ") => {
            (fact, &[Remedy::Abort, Remedy::Now])
        }
        reason::REVERTED_BEFORE => ("", &[Remedy::Again]),
        reason::UNACCEPTED_CHANGE | reason::FORMAT_CHANGE => ("", &[Remedy::Accept]),
        reason::MEMBER_RULES if message.contains("(can be forced)") => ("", &[Remedy::Force]),
        _ => ("", &[]),
    };
    Advice::new(fact, remedies)
}

/// The verdict in the stored result of a stage.
pub fn stage_verdict(result: &str) -> StageVerdict {
    let beginnings = [
        ("good", StageVerdict::Good),
        ("bad", StageVerdict::Bad),
        ("unclear", StageVerdict::Unclear),
        ("not judged", StageVerdict::NotJudged),
        ("tested nothing", StageVerdict::TestedNothing),
    ];
    let found = beginnings.into_iter().find(|(words, _)| result.starts_with(words));
    found.map_or(StageVerdict::Unspecified, |(_, verdict)| verdict)
}

/// Whether the stored verdict of a watching guard is a doubt, and no harm.
pub fn would_only_hold(signal: &str, verdict: &str) -> bool {
    verdict.strip_prefix(signal).is_some_and(|rest| rest.starts_with(WOULD_HOLD))
}

/// The person in the stored author of a release, which ends with the id of their token.
pub fn actor_name(author: &str) -> &str {
    author.strip_suffix(')').and_then(|rest| rest.rsplit_once(" (")).map_or(author, |(name, _)| name)
}

/// The operator's part of the stored message of a change of objects, which begins with what was done.
pub fn operator_message(message: &str) -> &str {
    message.split_once(": ").map_or("", |(_, own)| own)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_refusals_give_fact_and_remedies() {
        for (reason, message, expected) in [
            (
                "rollout-running",
                "ann paused it (bob: wait with this): wait with `meridian rollout wait`, publish with --replace",
                Advice::new(
                    "ann paused it (bob: wait with this)",
                    &[Remedy::Wait, Remedy::Replace, Remedy::Now],
                ),
            ),
            (
                "rollout-running",
                "it changes a: switch it, or merge single fields",
                Advice::new("it changes a", &[Remedy::Narrow]),
            ),
            (
                "rollout-running",
                "it is rolling out: take it back with `meridian rollout abort`",
                Advice::new("it is rolling out", &[Remedy::Abort, Remedy::Now]),
            ),
            (
                "member-rules",
                "4 voters are an even number (can be forced)",
                Advice::new("", &[Remedy::Force]),
            ),
            ("member-rules", "no voter would remain", Advice::default()),
            ("exists", "(can be forced) exists", Advice::default()),
        ] {
            assert_eq!(advice(reason, message), expected, "{message}");
        }
    }

    #[test]
    fn stored_results_give_verdicts() {
        for (result, expected) in [
            ("good: 5 of 5 clients lived", StageVerdict::Good),
            ("bad: crash-loop: key a", StageVerdict::Bad),
            ("unclear: key a had 5 clients", StageVerdict::Unclear),
            ("not judged: 5 of 5 clients lived", StageVerdict::NotJudged),
            ("tested nothing: no client stayed", StageVerdict::TestedNothing),
            ("advanced by ann: good to go", StageVerdict::Unspecified),
        ] {
            assert_eq!(stage_verdict(result), expected, "{result}");
        }
    }

    #[test]
    fn quoted_words_do_not_move_a_cut() {
        assert!(would_only_hold("rejected", "rejected would only hold: 1 of 5 clients"));
        assert!(!would_only_hold("rejected", "rejected: key a says rejected would only hold: no"));
        assert_eq!(operator_message("gate/segment:staff off: INC-8: slow"), "INC-8: slow");
        assert_eq!(operator_message("gate/a off"), "");
    }
}
