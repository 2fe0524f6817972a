//! The ids of ID lists as sorted sets, for evaluations. The state has a list only as its file of additions and removals.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use meridian_model::EnvironmentRef;
use meridian_model::id_list::{IdHash, IdListRef, unpack};
use meridian_model::state::Directory;

use crate::derived::{Charge, Derived, Kind, Owner, Table};

pub struct IdSets(Table<(EnvironmentRef, String), IdSet>);

#[derive(Clone)]
struct IdSet {
    checksum: u64,
    hashes: Arc<[IdHash]>,
}

fn charge((at, _): &(EnvironmentRef, String), set: &IdSet) -> Charge {
    Charge { owner: Owner::Environment(at.clone()), kind: Kind::IdSet, bytes: size_of_val(&*set.hashes) }
}

impl Default for IdSets {
    fn default() -> Self {
        Self::within(&Derived::default())
    }
}

impl IdSets {
    pub(super) fn within(derived: &Derived) -> Self {
        Self(Table::new(derived, charge))
    }

    /// Whether a list has this entry, which is written as in its file without the sign. `None` if there is no such
    /// list. Blocks after a change of the list.
    pub fn contains(
        &self,
        directory: &Directory,
        at: &EnvironmentRef,
        name: &str,
        entry: &str,
    ) -> Option<bool> {
        let list = IdListRef { environment: at.clone(), name: name.parse().ok()? };
        let checksum = directory.id_list(&list)?.checksum;
        let key = (at.clone(), name.to_owned());
        let set = self.0.get(&key).filter(|set| set.checksum == checksum).unwrap_or_else(|| {
            let set = IdSet { checksum, hashes: directory.ids_in(&list).into_iter().collect() };
            self.0.insert(key, set.clone());
            set
        });
        let hash = BASE64_STANDARD.decode(entry).ok()?;
        Some(hash.try_into().is_ok_and(|hash| set.hashes.binary_search(&unpack(hash)).is_ok()))
    }
}
