//! Finds the document of each kept release on disk: in the newest snapshot, or in the log after it.

use std::sync::Arc;

use foldhash::{HashMap, HashSet};
use meridian_model::state::Changes;
use meridian_model::{Digest, Document, wire};

use crate::storage::Error;
use crate::storage::log::{LogFiles, LogStore};
use crate::storage::snapshot::{SnapshotFile, Stored};
use crate::types::{Entry, EntryPayload};

/// The locations of all documents at one position of the log.
#[derive(Clone, Default)]
pub(crate) struct DocumentIndex {
    snapshot: Option<SnapshotFile>,
    /// Documents that were published after the snapshot: at most two for each log entry.
    logged: HashMap<Digest, Logged>,
    /// Documents that have lost their last release after the snapshot, in the order of the log. Some may be back.
    dropped: Vec<Dropped>,
    pub(crate) count: u64,
    /// Size of all documents as they are stored now. The next snapshot needs no more for them, unless it rebuilds some.
    pub(crate) bytes: u64,
}

#[derive(Clone, Copy)]
struct Logged {
    index: u64,
    bytes: u64,
}

#[derive(Clone, Copy)]
struct Dropped {
    index: u64,
    digest: Digest,
}

/// The source of log entries.
#[derive(Clone)]
pub(crate) enum Log {
    Open(LogStore),
    ReadOnly(Arc<LogFiles>),
}

impl Log {
    fn entry(&self, index: u64) -> Result<Option<Entry>, Error> {
        match self {
            Self::Open(log) => log.entry(index),
            Self::ReadOnly(files) => files.entry(index),
        }
    }
}

pub(crate) enum Location {
    Snapshot(SnapshotFile),
    Log { index: u64 },
}

/// About what a snapshot stores beside a document's bytes: digest, size, format and encoding.
const DOCUMENT_HEADER_BYTES: u64 = 44;

impl DocumentIndex {
    pub(crate) fn of(snapshot: SnapshotFile) -> Self {
        let mut documents = Self::default();
        documents.rebase(snapshot);
        documents
    }

    pub(crate) fn snapshot(&self) -> Option<&SnapshotFile> {
        self.snapshot.as_ref()
    }

    /// Records the changes of the log entry at `index`.
    pub(crate) fn update(&mut self, index: u64, changes: &Changes) {
        for document in &changes.new_documents {
            let bytes = document.stored.len() as u64 + DOCUMENT_HEADER_BYTES;
            self.logged.insert(document.digest, Logged { index, bytes });
            self.count += 1;
            self.bytes += bytes;
        }
        for digest in &changes.dropped_documents {
            let logged = self.logged.remove(digest).map(|logged| logged.bytes);
            let bytes = logged.or_else(|| self.snapshot.as_ref()?.document_bytes(digest));
            self.dropped.push(Dropped { index, digest: *digest });
            self.count -= 1;
            self.bytes = self.bytes.saturating_sub(bytes.unwrap_or(0));
        }
    }

    /// Switches to a newer snapshot of this member's own state, so that the log before it can go.
    ///
    /// Derives the figures anew, because the snapshot may store any document in another form than the last one did.
    pub(crate) fn rebase(&mut self, snapshot: SnapshotFile) {
        self.logged.retain(|_, logged| logged.index > snapshot.index());
        self.logged.shrink_to_fit();
        self.dropped =
            self.dropped.iter().copied().filter(|dropped| dropped.index > snapshot.index()).collect();
        let dropped: HashSet<_> = self.dropped.iter().map(|dropped| &dropped.digest).collect();
        let outdated: Vec<_> =
            dropped.into_iter().filter_map(|digest| snapshot.document_bytes(digest)).collect();
        self.count = (snapshot.digests().len() - outdated.len() + self.logged.len()) as u64;
        self.bytes = snapshot.documents_bytes() - outdated.iter().sum::<u64>() + self.logged_bytes();
        self.snapshot = Some(snapshot);
    }

    /// What a document takes in the log or in the snapshot.
    pub(crate) fn stored_bytes(&self, digest: &Digest) -> u64 {
        let logged = self.logged.get(digest).map(|logged| logged.bytes);
        logged.or_else(|| self.snapshot.as_ref()?.document_bytes(digest)).unwrap_or(0)
    }

    /// The size of the documents that the next snapshot copies as they are. All others may become small patches.
    pub(crate) fn settled_bytes(&self) -> u64 {
        if !self.snapshot.as_ref().is_some_and(SnapshotFile::takes_patches) {
            return 0;
        }
        self.bytes.saturating_sub(self.logged_bytes())
    }

    fn logged_bytes(&self) -> u64 {
        self.logged.values().map(|logged| logged.bytes).sum()
    }

    pub(crate) fn locate(&self, digest: &Digest) -> Option<Location> {
        let logged = self.logged.get(digest).map(|logged| Location::Log { index: logged.index });
        logged.or_else(|| self.snapshot.clone().map(Location::Snapshot))
    }
}

impl Location {
    /// Reads the document as a snapshot stores it. `None` if it is not there any more.
    pub(crate) fn read(&self, digest: &Digest, log: &Log) -> Result<Option<Stored>, Error> {
        match self {
            Self::Snapshot(file) => file.document(digest),
            Self::Log { index } => {
                let document = log.entry(*index)?.and_then(|entry| published(entry.payload, digest));
                Ok(document.as_ref().map(wire::encode_document).map(Stored::whole))
            }
        }
    }
}

fn published(payload: EntryPayload, digest: &Digest) -> Option<Document> {
    let EntryPayload::Normal(command) = payload else { return None };
    let command = wire::decode_command(command.0).ok()?;
    command.mutation.documents().find(|document| document.digest == *digest).cloned()
}

pub(crate) fn missing(digest: &Digest) -> Error {
    Error::refused(format!("document {digest}"), "it is neither in the snapshot nor in the log")
}
