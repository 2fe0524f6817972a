//! Prepares a mirror's change of an ID list, without the ids that are pinned.

use meridian_flags::objects::Type;
use meridian_model::Mutation;
use meridian_model::facts::Origin;
use meridian_model::id_list::{IdHashes, IdListName, IdListRef};
use meridian_model::pin::Pinned;

use crate::writes::attempt::{Attempt, Prepared};
use crate::writes::lists::list_mutation;
use crate::writes::{Effect, ListChange, ListChanged, WriteError};

pub(super) async fn prepare_mirrored_list(
    attempt: &Attempt<'_>,
    name: &IdListName,
    change: &ListChange,
) -> Result<Prepared, WriteError> {
    let directory = attempt.directory;
    let at = &attempt.write.at;
    let id = Type::List.id(name.as_str());
    let list = IdListRef { environment: at.clone(), name: name.clone() };
    let pin = directory.pins(at).find(|(_, pin)| pin.id == id);
    let mut prepared =
        Prepared { facts: attempt.pins().facts(Origin::Mirror), ..Prepared::nothing(directory, at) };
    match change {
        ListChange::Delete => {
            let served = attempt.documents.served_indexes(directory).await?;
            let is_unused =
                !served.is_empty() && served.iter().all(|it| it.references_to(&id).next().is_none());
            let delete = Mutation::DeleteIdList { list, accept_removal: true };
            prepared.mutation = (is_unused && pin.is_none()).then_some(delete);
        }
        ListChange::Ids { added, removed, expect_checksum, .. } => {
            let count = |added: &IdHashes, removed: &IdHashes| added.iter().len() + removed.iter().len();
            let checksum = directory.id_list(&list).map(|list| list.checksum);
            let sent = count(added, removed);
            let (added, removed) = match pin.map(|(_, pin)| &pin.pinned) {
                Some(Pinned::Ids { added: in_list, removed: left_out }) => {
                    (added.without(left_out), removed.without(in_list))
                }
                Some(_) if sent > 0 || checksum.is_none() => return Ok(prepared),
                Some(_) | None => (added.clone(), removed.clone()),
            };
            let left = count(&added, &removed);
            // The log checks the checksum of a change, and this that of an agreement.
            let agrees = left == sent && checksum == *expect_checksum;
            if agrees && let Some(facts) = &mut prepared.facts {
                facts.ended_pins.extend(pin.map(|(number, _)| number));
            }
            let change =
                ListChange::Ids { added, removed, replace: false, expect_checksum: *expect_checksum };
            prepared.mutation =
                (left > 0 || checksum.is_none()).then(|| list_mutation(attempt.write, name, &change));
        }
    }
    if prepared.mutation.is_some() {
        prepared.receipt.effect = Effect::ListChanged(ListChanged::default());
    }
    Ok(prepared)
}
