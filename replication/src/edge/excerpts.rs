//! Produces the messages for an agent: what its key may read, and then each change of that.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::mem;

use bytes::Bytes;
use meridian_model::id_list::{CHUNK_ENTRIES, ENTRY_BYTES, IdList, IdListRef};
use meridian_model::row::RowKey;
use meridian_model::state::{Directory, Excerpt};
use meridian_model::{Digest, Document, KeyId};
use meridian_proto::relay::{Beginning, FollowResponse, Position, Row};

/// About a quarter of a megabyte.
const CHUNKS_PER_MESSAGE: usize = 32;

/// What one agent has.
pub struct Excerpts {
    beginning: Option<Beginning>,
    sent: Excerpt,
    /// The documents that need not be sent.
    held: HashSet<Digest>,
}

/// The messages of one change. They are made one by one, because lists can have many megabytes.
pub struct Change {
    first: FollowResponse,
    document: Option<Document>,
    chunks: VecDeque<Chunk>,
    directory: Directory,
    /// Taken by the last message.
    position: Option<Position>,
}

enum Chunk {
    Put(RowKey),
    Remove(RowKey),
}

impl Excerpts {
    pub fn new(cluster_id: &str, key: KeyId, held: HashSet<Digest>) -> Self {
        let beginning =
            Beginning { cluster_id: cluster_id.to_owned(), region: String::new(), key_id: key.to_string() };
        Self { beginning: Some(beginning), sent: Excerpt::default(), held }
    }

    pub fn holds(&self, digest: &Digest) -> bool {
        self.held.contains(digest)
    }

    /// The change that leads to this excerpt of `directory`. The caller must send all of it before the next one.
    pub fn change(
        &mut self,
        excerpt: Excerpt,
        document: Option<&Document>,
        directory: &Directory,
        revision: u64,
    ) -> Change {
        let before = mem::replace(&mut self.sent, excerpt);
        let held = mem::replace(&mut self.held, document.iter().map(|document| document.digest).collect());
        let row = |key: &[u8], body: Option<&Vec<u8>>| Row {
            key: Bytes::copy_from_slice(key),
            body: body.cloned().map(Bytes::from),
        };
        let removed = before.rows.keys().filter(|key| !self.sent.rows.contains_key(*key));
        let changed = self.sent.rows.iter().filter(|(key, body)| before.rows.get(*key) != Some(*body));
        let rows = removed.map(|key| row(key, None)).chain(changed.map(|(key, body)| row(key, Some(body))));
        Change {
            first: FollowResponse {
                beginning: self.beginning.take(),
                rows: rows.collect(),
                ..Default::default()
            },
            document: document.filter(|document| !held.contains(&document.digest)).cloned(),
            chunks: chunks(&before.id_lists, &self.sent.id_lists),
            directory: directory.clone(),
            position: Some(Position { revision, fresh_as_of_ms: directory.clock_ms().unwrap_or(0) }),
        }
    }
}

impl Change {
    /// About the size of the next message. `None` after the last one.
    pub fn next_bytes(&self) -> Option<u64> {
        let chunk_bytes = self.chunks.len().min(CHUNKS_PER_MESSAGE) * CHUNK_ENTRIES * ENTRY_BYTES;
        let bytes = self.document.as_ref().map_or(chunk_bytes, |document| document.stored.len());
        self.position.is_some().then_some(bytes as u64)
    }

    pub fn has_document(&self) -> bool {
        self.document.is_some()
    }

    /// The next message, and the document that belongs into it. That comes apart, so that agents can share its bytes.
    pub fn next_parts(&mut self) -> (FollowResponse, Option<Document>) {
        let mut message = mem::take(&mut self.first);
        let document = self.document.take();
        if document.is_none() {
            let chunks = self.chunks.drain(..self.chunks.len().min(CHUNKS_PER_MESSAGE));
            message.rows.extend(chunks.map(|chunk| match chunk {
                Chunk::Put(key) => {
                    Row { key: key.encode().into(), body: self.directory.edge_row(&key).map(Bytes::from) }
                }
                Chunk::Remove(key) => Row { key: key.encode().into(), body: None },
            }));
        }
        message.position = if self.chunks.is_empty() { self.position.take() } else { None };
        (message, document)
    }
}

/// A file only grows, so a list that has kept its file needs only the chunks from its former end on.
fn chunks(before: &BTreeMap<IdListRef, IdList>, now: &BTreeMap<IdListRef, IdList>) -> VecDeque<Chunk> {
    let mut chunks = VecDeque::new();
    for (at, old) in before {
        let surplus = now.get(at).map_or(0, IdList::chunk_count)..old.chunk_count();
        chunks.extend(surplus.map(|index| Chunk::Remove(RowKey::IdListChunk(at.clone(), index))));
    }
    for (at, list) in now {
        let known =
            before.get(at).filter(|old| old.file_id == list.file_id).map_or(0, |old| old.file_entries);
        if known < list.file_entries {
            let new = known / CHUNK_ENTRIES as u64..list.chunk_count();
            chunks.extend(new.map(|index| Chunk::Put(RowKey::IdListChunk(at.clone(), index))));
        }
    }
    chunks
}
