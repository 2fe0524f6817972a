//! Proposes a mirror's change of an ID list, without the ids that are pinned.

use meridian_flags::objects::Type;
use meridian_flags::pins::HeldIds;
use meridian_model::Mutation;
use meridian_model::facts::Origin;
use meridian_model::id_list::{IdListName, IdListRef};

use crate::writes::lists::list_mutation;
use crate::writes::proposal::{Attempt, Proposal};
use crate::writes::{Effect, ListChange, ListChanged, WriteError};

pub(super) async fn propose_mirrored_list(
    attempt: &Attempt<'_>,
    name: &IdListName,
    change: &ListChange,
) -> Result<Proposal, WriteError> {
    let directory = attempt.directory;
    let at = &attempt.write.at;
    let id = Type::List.id(name.as_str());
    let list = IdListRef { environment: at.clone(), name: name.clone() };
    let held = HeldIds::of(&attempt.pins().all(), &id, Origin::Mirror);
    let mut proposal =
        Proposal { facts: Some(attempt.pins().facts(Origin::Mirror)), ..Proposal::nothing(directory, at) };
    match change {
        ListChange::Delete => {
            let served = attempt.documents.served_indexes(directory).await?;
            let is_unused =
                !served.is_empty() && served.iter().all(|it| it.references_to(&id).next().is_none());
            let delete = Mutation::DeleteIdList { list, accept_removal: true };
            proposal.mutation = (is_unused && held.is_none()).then_some(delete);
        }
        ListChange::Ids { .. } => {
            let Mutation::ChangeIdList { change: sent, .. } = list_mutation(attempt.write, name, change)
            else {
                return Ok(proposal);
            };
            let checksum = directory.id_list(&list).map(|list| list.checksum);
            let Some(kept) = held.as_ref().map_or(Some(sent.clone()), |held| held.keep_in(&sent)) else {
                return Ok(proposal);
            };
            // A list that was deleted by hand stays deleted.
            if held.is_some() && checksum.is_none() {
                return Ok(proposal);
            }
            // The log checks the checksum of a change, and this that of an agreement.
            let agrees = kept == sent && checksum == sent.expect_checksum;
            if agrees && let Some((facts, held)) = proposal.facts.as_mut().zip(held) {
                facts.ended_pins.extend(held.pins.iter().map(|(number, _)| number));
            }
            let is_change = !kept.is_empty() || checksum.is_none();
            proposal.mutation = is_change.then_some(Mutation::ChangeIdList { list, change: kept });
        }
    }
    if proposal.mutation.is_some() {
        proposal.receipt.effect = Effect::ListChanged(ListChanged::default());
    }
    Ok(proposal)
}
