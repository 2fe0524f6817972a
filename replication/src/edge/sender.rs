//! Produces the messages for an edge: a full copy first, then each change.
//!
//! There is no queue. An edge that is ready for more gets the difference between its state and the newest
//! one.

use std::collections::{BTreeSet, HashSet};
use std::convert::Infallible;
use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use futures::channel::mpsc;
use futures::future::{BoxFuture, Fuse};
use futures::{FutureExt as _, SinkExt as _, StreamExt as _};
use meridian_model::patch::Patch;
use meridian_model::row::RowKey;
use meridian_model::state::Directory;
use meridian_model::{Digest, Document, EnvironmentRef, Name, Release, wire};
use meridian_proto::relay::{Beginning, FollowResponse, Position, Row};

use crate::error::ReadError;
use crate::reads::catalog::{Served, View};
use crate::reads::replica::Replica;

/// A larger document gets a message of its own.
const TARGET_MESSAGE_BYTES: usize = 256 << 10;

/// The part of the state that an edge receives.
#[derive(Clone, Debug)]
pub struct Scope {
    pub region: Name,
    /// Empty means all projects.
    pub projects: Vec<Name>,
}

/// The edge must open a new stream, here or at another upstream.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    #[error("more has changed since than this node remembers")]
    Behind,
    /// A document that only another region serves could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
}

/// Makes the frame of a patch from the first release to the second, if that is worthwhile.
pub type Patcher = Box<dyn Fn(Arc<Served>, Arc<Served>) -> BoxFuture<'static, Option<Bytes>> + Send + Sync>;

/// The stream of messages for one edge.
pub struct Sender {
    /// Runs only inside [`Self::next`], and pauses at each message until the caller has taken it.
    producer: Fuse<BoxFuture<'static, Result<Infallible, SendError>>>,
    messages: mpsc::Receiver<FollowResponse>,
    beginning: Option<Beginning>,
}

impl Sender {
    /// `held` lists the documents that the edge has. If `replica` is an edge itself, the scope must name its
    /// region, because it has no other documents. Without a `patcher`, all documents are sent whole.
    pub fn new(
        replica: Arc<dyn Replica>,
        cluster_id: &str,
        scope: Scope,
        held: HashSet<Digest>,
        patcher: Option<Patcher>,
    ) -> Self {
        let beginning = Beginning {
            cluster_id: cluster_id.to_owned(),
            region: scope.region.to_string(),
            key_id: String::new(),
        };
        let (sink, messages) = mpsc::channel(0);
        let producer = produce(replica, scope, held, patcher, sink).boxed().fuse();
        Self { producer, messages, beginning: Some(beginning) }
    }

    /// Waits for the next message. No message follows an error.
    pub async fn next(&mut self) -> Result<FollowResponse, SendError> {
        tokio::select! {
            biased;
            Some(message) = self.messages.next() => {
                Ok(FollowResponse { beginning: self.beginning.take(), ..message })
            }
            Err(error) = &mut self.producer => Err(error),
        }
    }
}

async fn produce(
    replica: Arc<dyn Replica>,
    scope: Scope,
    mut held: HashSet<Digest>,
    patcher: Option<Patcher>,
    mut sink: mpsc::Sender<FollowResponse>,
) -> Result<Infallible, SendError> {
    const OPEN: &str = "the receiver outlives the producer";
    let catalog = replica.catalog();
    let (mut view, mut base) = (catalog.view(), None);
    loop {
        let mut packer = Packer::default();
        for difference in differences(base, &view, &scope, mem::take(&mut held)) {
            let item = match difference {
                Difference::Row(row) => Item::Row(row),
                Difference::Document(change) => {
                    Item::Document(encode(&*replica, &view, change, patcher.as_ref()).await?)
                }
            };
            if let Some(message) = packer.push(item) {
                sink.send(message).await.expect(OPEN);
            }
        }
        sink.send(packer.finish(&view)).await.expect(OPEN);

        let (revision, directory) = (view.revision, view.directory.clone());
        // An idle stream must not keep documents alive.
        drop(view);
        catalog.reached(revision + 1).await;
        // The view is read first, because changes are recorded before their view is published.
        view = catalog.view();
        let changed = catalog.changed_since(revision).ok_or(SendError::Behind)?;
        base = Some(Base { directory, changed });
    }
}

async fn encode(
    replica: &dyn Replica,
    view: &View,
    DocumentChange { at, old, new }: DocumentChange,
    patcher: Option<&Patcher>,
) -> Result<Bytes, SendError> {
    // The disk has the documents that only another region serves.
    let load = async |release: Arc<Release>| {
        let document = replica.document(&release).await?;
        Ok::<_, ReadError>(document.map(|document| Arc::new(Served::new(release, document))))
    };
    let is_new = |release: &Release| release.digest == new.digest && release.format == new.format;
    let new = match view.served(&at).filter(|served| is_new(&served.release)) {
        Some(served) => served.clone(),
        None => load(new).await?.ok_or(SendError::Behind)?,
    };
    if let (Some(patcher), Some(old)) = (patcher, old)
        && new.document.stored.len() > Document::PLAIN_BYTES
    {
        let base = old.digest;
        let old =
            match replica.catalog().replaced(&at).into_iter().find(|served| served.release.digest == base) {
                Some(served) => Some(served),
                None => load(old).await.ok().flatten(),
            };
        if let Some(old) = old
            && let Some(frame) = patcher(old, new.clone()).await
        {
            let Document { format, digest, .. } = new.document;
            return Ok(wire::encode_patch(&Patch { format, digest, base, frame }));
        }
    }
    Ok(wire::encode_document(&new.document))
}

/// The state that the recipient has, and the keys of the rows that changed since.
#[derive(Debug)]
pub(super) struct Base {
    pub(super) directory: Directory,
    pub(super) changed: BTreeSet<Vec<u8>>,
}

pub(super) enum Item {
    Row(Row),
    Document(Bytes),
}

pub(super) enum Difference {
    Row(Row),
    Document(DocumentChange),
}

/// An environment serves a document that the recipient lacks.
pub(super) struct DocumentChange {
    pub(super) at: EnvironmentRef,
    /// What the recipient serves there.
    old: Option<Arc<Release>>,
    new: Arc<Release>,
}

/// Lazily lists the rows and documents that lead from `base` to `view`, or a full copy without a base.
pub(super) fn differences<'a>(
    base: Option<Base>,
    view: &'a View,
    scope: &'a Scope,
    mut held: HashSet<Digest>,
) -> impl Iterator<Item = Difference> + Send + 'a {
    let now = &view.directory;
    let (before, keys): (_, Box<dyn Iterator<Item = RowKey> + Send>) = match base {
        Some(Base { directory, changed }) => {
            (directory, Box::new(changed.into_iter().filter_map(|key| RowKey::decode(&key).ok())))
        }
        None => (Directory::default(), Box::new(now.edge_keys())),
    };
    let row = |key: &RowKey, body: Option<Vec<u8>>| {
        Difference::Row(Row { key: key.encode().into(), body: body.map(Bytes::from) })
    };
    keys.filter(|key| now.is_in_scope(key, &scope.projects)).flat_map(move |key| {
        let mut items = Vec::new();
        if let RowKey::Environment(at) = &key
            && let (old, new) = (before.served(at, &scope.region), now.served(at, &scope.region))
            && old != new
        {
            items.extend(old.map(|old| row(&RowKey::Release(at.clone(), old.version), None)));
            if let Some(new) = new {
                // Several environments may serve the same document, which is sent once.
                if old.is_none_or(|old| old.digest != new.digest) && held.insert(new.digest) {
                    let change = DocumentChange { at: at.clone(), old: old.cloned(), new: new.clone() };
                    items.push(Difference::Document(change));
                }
                let key = RowKey::Release(at.clone(), new.version);
                items.push(row(&key, now.edge_row(&key)));
            }
        }
        items.push(row(&key, now.edge_row(&key)));
        items
    })
}

/// Groups items into messages.
#[derive(Default)]
pub(super) struct Packer {
    message: FollowResponse,
    bytes: usize,
}

impl Packer {
    /// Adds an item, and returns the previous message if the item does not fit into it.
    pub(super) fn push(&mut self, item: Item) -> Option<FollowResponse> {
        let bytes = match &item {
            Item::Row(row) => row.key.len() + row.body.as_ref().map_or(0, Bytes::len),
            Item::Document(document) => document.len(),
        };
        let full =
            (self.bytes > 0 && self.bytes + bytes > TARGET_MESSAGE_BYTES).then(|| mem::take(self).message);
        self.bytes += bytes;
        match item {
            Item::Row(row) => self.message.rows.push(row),
            Item::Document(document) => self.message.documents.push(document),
        }
        full
    }

    /// Returns the last message. Its position marks the change as complete.
    pub(super) fn finish(self, view: &View) -> FollowResponse {
        let position = Position { revision: view.revision, fresh_as_of_ms: view.fresh_as_of_ms() };
        FollowResponse { position: Some(position), ..self.message }
    }
}
