//! Tells whether an edit may wait for a running rollout, or pass it, without its author having asked for either (ADR 0062).

use meridian_flags::objects::differs_in_value;

use super::proposal::{Attempt, Proposal};
use super::{Route, WriteError, running};

/// The author must look at a rollout that does not move, because nobody can say when it will end. One that changes the
/// same flag may be the very thing that they want to correct.
pub(super) async fn is_unrelated_rollout(
    attempt: &Attempt<'_>,
    proposal: &Proposal,
) -> Result<bool, WriteError> {
    let at = &attempt.write.at;
    let (Some(rollout), Some(derived)) = (attempt.directory.running_rollout(at), &proposal.derived) else {
        return Ok(false);
    };
    if proposal.receipt.route != Some(Route::Staged)
        || rollout.waits_for_operator()
        || running::hold(attempt.adoption, at, rollout).is_some()
    {
        return Ok(false);
    }
    let (served, ids) = (attempt.pins().current_forms().await?, derived.ids.clone());
    let compare = move || {
        let [settled, newest] = &served[..] else { return Ok(false) };
        let differs = |id: &str| {
            differs_in_value(&settled.authored, &newest.authored, id)
                || differs_in_value(&settled.served, &newest.served, id)
        };
        Ok(!ids.iter().any(|id| differs(id)))
    };
    attempt.documents.run(compare).await
}
