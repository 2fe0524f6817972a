//! Keeps a mirror's rollout from spreading a launch that its source has taken back (ADR 0050).
//!
//! Other changes at the source wait for the rollout, because a busy source would otherwise never finish one.

use meridian_flags::mitigation::{Compass, Direction};
use meridian_flags::objects::{Id, changed_ids};
use meridian_model::Document;
use meridian_model::facts::Origin;
use meridian_model::queue::ObjectChange;

use super::{State, SyncStatus, propose_everywhere};
use crate::writes::proposal::{Attempt, Proposal};
use crate::writes::rollback::propose_rollback;
use crate::writes::{Effect, NamedChange, Options, To, What, Write, WriteError};

const REASON: &str = "rolled back at the source";

/// The changes of the running rollout, as the source sees them now.
#[derive(Default)]
struct Carried {
    taken_back: Vec<Id>,
    has_mitigation: bool,
}

/// `wanted` is the source's document with the pins kept. `None` if it takes no launch back.
pub(super) async fn propose_take_back(
    attempt: &Attempt<'_>,
    wanted: &Document,
) -> Result<Option<Proposal>, WriteError> {
    let directory = attempt.directory;
    let at = &attempt.write.at;
    let Some(running) = directory.running_rollout(at) else { return Ok(None) };
    let origin = directory.release(at, running.version).and_then(|release| release.provenance.origin);
    if origin != Some(Origin::Mirror) {
        return Ok(None);
    }
    let Carried { taken_back, has_mitigation } = compare(attempt, wanted).await?;
    if taken_back.is_empty() {
        return Ok(None);
    }
    // An abort would undo the mitigation, so such a rollout goes on without the launch.
    let proposal = if has_mitigation {
        let restore =
            |id: &Id| NamedChange { name: id.to_string(), change: ObjectChange::AsInVersion(running.from) };
        let mut proposal =
            propose_everywhere(attempt, taken_back.iter().map(restore).collect(), REASON).await?;
        // A mirror would report these objects as switched off.
        proposal.receipt.changed.clear();
        proposal.receipt.consequences.clear();
        proposal
    } else {
        propose_abort(attempt).await?
    };
    let text = format!("the source has rolled back a change of version {}", running.version);
    Ok(Some(proposal.held(SyncStatus::new(State::Waiting, text))))
}

async fn compare(attempt: &Attempt<'_>, wanted: &Document) -> Result<Carried, WriteError> {
    let documents = attempt.documents;
    let served = <[_; 2]>::try_from(documents.served_indexes(attempt.directory).await?);
    let (Ok([settled, newest]), Ok(wanted)) = (served, documents.index(wanted).await?) else {
        return Ok(Carried::default());
    };
    let pins = attempt.pins().stops();
    let work = move || {
        let compass = Compass::new(&pins);
        let is_taken_back = |id: &Id| {
            compass.direction(&newest, &wanted, id) == Direction::Mitigation
                || compass.direction(&settled, &wanted, id) != Direction::Other
        };
        let mut carried = Carried::default();
        for changed in changed_ids(&settled, &newest) {
            match compass.direction(&settled, &newest, &changed.id) {
                Direction::Mitigation => carried.has_mitigation = true,
                Direction::Other if is_taken_back(&changed.id) => carried.taken_back.push(changed.id),
                Direction::Other | Direction::Neutral => {}
            }
        }
        Ok(carried)
    };
    documents.run(work).await
}

/// The abort of a source makes no pin, so the source can launch again.
async fn propose_abort(attempt: &Attempt<'_>) -> Result<Proposal, WriteError> {
    let Write { at, id, options, .. } = attempt.write;
    let Options { source, mirror, .. } = *options;
    let options = Options { source, mirror, reason: REASON.to_owned(), ..Options::default() };
    let write = Write { at: at.clone(), id: *id, what: What::Rollback(To::Abort(None)), options };
    let mut proposal = propose_rollback(&Attempt { write: &write, ..*attempt }, To::Abort(None)).await?;
    // After a release with a hold, each mirror sends its document again at once.
    proposal.receipt.effect = Effect::Released;
    Ok(proposal)
}
