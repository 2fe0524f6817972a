//! Admin calls for ID lists, and the hashed form in which ids travel.

use std::collections::BTreeSet;

use bytes::Bytes;
use meridian_proto::admin::GetIdListRequest;
use sha2::{Digest as _, Sha256};
use tonic::Response;

use crate::Client;
use crate::read::ReadMode;
use crate::response::Answer;
use crate::stubs::Stubs;

const HASH_BYTES: usize = 6;

/// A set of ids, of which it keeps only the hashes. Collect it from strings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IdSet(BTreeSet<u64>);

impl IdSet {
    /// The number of ids.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether it has no ids.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether it has this id. Case matters.
    pub fn contains(&self, id: &str) -> bool {
        self.0.contains(&hash(id))
    }

    /// The ids that are not in `other`.
    pub fn without(&self, other: &Self) -> Self {
        Self(&self.0 - &other.0)
    }

    /// The [`IdList::checksum`](meridian_proto::admin::IdList::checksum) of a list with these ids.
    pub fn checksum(&self) -> u64 {
        self.0.iter().fold(0, |sum, hash| sum.wrapping_add(*hash))
    }

    /// The form that [`ListChange`](meridian_proto::admin_v2::ListChange) carries.
    pub fn to_bytes(&self) -> Bytes {
        let packed = self.0.iter().map(|hash| hash.to_be_bytes()).map(|[_, _, packed @ ..]| packed);
        packed.collect::<Vec<_>>().into_flattened().into()
    }

    /// Applies the entries of a list's file. Each is `+` or `-`, and the first 6 bytes of an id's SHA-256.
    pub fn replay(&mut self, entries: &[u8]) {
        for &[sign, hash @ ..] in entries.as_chunks::<{ 1 + HASH_BYTES }>().0 {
            match sign {
                b'+' => self.0.insert(unpack(hash)),
                _ => self.0.remove(&unpack(hash)),
            };
        }
    }
}

impl<S: AsRef<str>> FromIterator<S> for IdSet {
    fn from_iter<I: IntoIterator<Item = S>>(ids: I) -> Self {
        Self(ids.into_iter().map(|id| hash(id.as_ref())).collect())
    }
}

fn hash(id: &str) -> u64 {
    unpack(*Sha256::digest(id).first_chunk().expect("SHA-256 has 32 bytes"))
}

fn unpack([a, b, c, d, e, f]: [u8; HASH_BYTES]) -> u64 {
    u64::from_be_bytes([0, 0, a, b, c, d, e, f])
}

impl Client {
    /// Downloads the ids of one list.
    pub fn id_list(&self, message: GetIdListRequest) -> Answer<'_, IdSet> {
        Box::pin(async move {
            let send = |stubs: Stubs, request| async move {
                let (mut admin, mut parts) = (stubs.admin(), Vec::new());
                let (metadata, mut stream, extensions) = admin.get_id_list(request).await?.into_parts();
                while let Some(part) = stream.message().await? {
                    parts.push(part.entries);
                }
                Ok(Response::from_parts(metadata, parts, extensions))
            };
            let mut ids = IdSet::default();
            for entries in self.caller.read_current(ReadMode::Patient, message, send).await? {
                ids.replay(&entries);
            }
            Ok(ids)
        })
    }
}
