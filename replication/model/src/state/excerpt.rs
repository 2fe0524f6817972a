//! The part of the state that one SDK key may read, which is what an agent receives.

use std::collections::BTreeMap;

use super::Directory;
use crate::credential::{KeyKind, SdkKey};
use crate::id_list::{IdList, IdListName, IdListRef};
use crate::ids::Digest;
use crate::project::{Environment, Release, ServedPointer};
use crate::rollout::Staged;
use crate::row::RowKey;
use crate::wire;

#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Excerpt {
    /// Encoded keys and bodies, without the chunks of lists.
    pub rows: BTreeMap<Vec<u8>, Vec<u8>>,
    pub id_lists: BTreeMap<IdListRef, IdList>,
}

impl Directory {
    /// Describes a cluster that has only this key and its partners in a rotation, and serves them `release` in every region.
    /// `with_public_keys` adds the public keys that have the same targets. With `with_expired_key`, the key that this one has
    /// replaced stays valid there after its expiry, until it is revoked.
    ///
    /// For a key with targets, `release` is that of its payload. `awaited` is the digest of what the key gets from a
    /// rollout that has not reached it.
    pub fn excerpt(
        &self,
        key: &SdkKey,
        release: Option<&Release>,
        awaited: Option<Digest>,
        with_public_keys: bool,
        with_expired_key: bool,
        reads_list: impl Fn(&IdListName) -> bool,
    ) -> Excerpt {
        let at = &key.environment;
        let mut rows = BTreeMap::new();
        let mut put = |key: RowKey, body| rows.insert(key.encode(), body);

        // An application and its agent get a new key at different times.
        let is_partner =
            |other: &SdkKey| other.replaces == Some(key.hash.id()) || key.replaces == Some(other.hash.id());
        // An operator can revoke a secret, and import it again with other rights.
        let is_served = |other: &&SdkKey| match other.kind {
            _ if other.targets != key.targets => false,
            KeyKind::Public => with_public_keys,
            kind => kind == key.kind && is_partner(other),
        };
        let expired = key.replaces.and_then(|id| self.expired_key(id));
        let expired =
            expired.filter(|old| with_expired_key && old.environment == *at && old.kind == key.kind);
        let keys: Vec<_> = self.keys.of(at).chain(expired).filter(is_served).chain([key]).collect();
        for key in &keys {
            put(key.row_key(), wire::key_row(&SdkKey { label: String::new(), ..SdkKey::clone(key) }));
        }
        if let Some(project) = self.project(&at.project) {
            put(RowKey::Project(at.project.clone()), wire::project_row(project));
        }
        if let Some(environment) = self.environment(at) {
            let mut served = ServedPointer::default();
            served.move_everywhere(release.map_or(0, |release| release.version));
            let digest = awaited.unwrap_or(Digest([0; 32]));
            let staged = environment.staged.map(|staged| Staged { digest, ..staged });
            let environment = Environment { served, staged, key_count: keys.len() as u32, ..*environment };
            put(RowKey::Environment(at.clone()), wire::environment_row(&environment));
        }
        if let Some(release) = release {
            let release = Release { provenance: Default::default(), ..release.clone() };
            put(RowKey::Release(at.clone(), release.version), wire::release_row(&release));
        }
        let mut id_lists = BTreeMap::new();
        for (at, list) in self.id_lists_of(at).filter(|(at, _)| reads_list(&at.name)) {
            put(RowKey::IdList(at.clone()), wire::id_list_row(list));
            id_lists.insert(at.clone(), *list);
        }
        Excerpt { rows, id_lists }
    }
}
