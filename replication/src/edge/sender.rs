//! What a relay is told, message by message: the whole copy first, then each change.
//!
//! Nothing is queued. A relay that is ready for more gets what lies between the state it was told of and the newest one; rows
//! are looked up in that one, however often they changed in between.

use std::collections::{BTreeSet, HashSet, VecDeque, btree_set};
use std::sync::Arc;

use bytes::Bytes;
use meridian_model::row::RowKey;
use meridian_model::state::Directory;
use meridian_model::{Digest, Document, EnvironmentRef, Name, Release, wire};
use meridian_proto::relay::{Beginning, FollowResponse, Position, Row};

use crate::error::ReadError;
use crate::handle::Handle;
use crate::reads::catalog::{Catalog, View};

/// Rows and documents in one message. A document that is larger has one to itself, which clients take up to 4 MiB.
const PIECE_BYTES: usize = 256 << 10;

/// Keys that are looked up at once of a whole copy.
const KEYS_AHEAD: usize = 256;

/// What a relay gets of the state.
#[derive(Clone, Debug)]
pub struct Scope {
    /// Whose releases are served.
    pub region: Name,
    /// Only these projects; all of them if there is none.
    pub projects: Vec<Name>,
}

/// Why a relay has to begin anew, here or elsewhere.
#[derive(Debug, thiserror::Error)]
pub enum SupplyError {
    /// More changed than this node remembers.
    #[error("more has changed since than this node remembers")]
    Behind,
    /// A document that only another region serves could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
}

/// Tells one relay. Holds on to one view while a change is under way, and to no document in between.
#[derive(Debug)]
pub struct Supply {
    catalog: Arc<Catalog>,
    /// Has the documents that this node's own region does not serve.
    member: Option<Handle>,
    scope: Scope,
    held: HashSet<Digest>,
    beginning: Option<Beginning>,
    /// The state that the relay has.
    told: Option<(u64, Directory)>,
    change: Option<Change>,
}

impl Supply {
    /// For a relay that has these documents. A copy that is no member's has those of its own region only: it must not be asked
    /// for another one.
    pub fn new(
        catalog: Arc<Catalog>,
        member: Option<Handle>,
        cluster_id: &str,
        scope: Scope,
        held: HashSet<Digest>,
    ) -> Self {
        let beginning = Beginning { cluster_id: cluster_id.to_owned(), region: scope.region.to_string() };
        Self { catalog, member, scope, held, beginning: Some(beginning), told: None, change: None }
    }

    /// The next message, once there is one. A call that is given up may lose a part of it: the stream must end then.
    pub async fn next(&mut self) -> Result<FollowResponse, SupplyError> {
        loop {
            if let Some(change) = &mut self.change {
                if let Some(mut message) =
                    change.next(&self.scope, &mut self.held, self.member.as_ref()).await?
                {
                    message.beginning = self.beginning.take();
                    return Ok(message);
                }
                self.told = Some((change.view.revision, change.view.directory.clone()));
                (self.change, self.held) = (None, HashSet::new());
            }
            let (view, keys, before) = match &self.told {
                None => (self.catalog.view(), Keys::all(), Directory::default()),
                Some((revision, directory)) => {
                    self.catalog.reached(revision + 1).await;
                    // In this order: what changed is noted before it is shown.
                    let view = self.catalog.view();
                    let changed = self.catalog.changed_since(*revision).ok_or(SupplyError::Behind)?;
                    (view, Keys::These(changed.into_iter()), directory.clone())
                }
            };
            self.change = Some(Change::new(before, view, keys));
        }
    }
}

/// What leads from one state to another, on its way to somebody.
#[derive(Debug)]
pub(super) struct Change {
    before: Directory,
    view: Arc<View>,
    keys: Keys,
    waiting: VecDeque<Item>,
    is_over: bool,
}

#[derive(Debug)]
pub(super) enum Keys {
    /// Of the whole excerpt, from the last one on that was looked up.
    All {
        last: Option<RowKey>,
        ahead: VecDeque<RowKey>,
    },
    These(btree_set::IntoIter<Vec<u8>>),
}

impl Keys {
    pub(super) fn all() -> Self {
        Self::All { last: None, ahead: VecDeque::new() }
    }

    pub(super) fn these(changed: &BTreeSet<Vec<u8>>) -> Self {
        Self::These(changed.clone().into_iter())
    }

    fn next(&mut self, directory: &Directory) -> Option<RowKey> {
        match self {
            Self::All { last, ahead } => {
                if ahead.is_empty() {
                    let further = directory.excerpt(last.as_ref()).take(KEYS_AHEAD);
                    ahead.extend(further);
                    *last = ahead.back().cloned().or(last.take());
                }
                ahead.pop_front()
            }
            Self::These(keys) => keys.find_map(|key| RowKey::decode(&key).ok()),
        }
    }
}

#[derive(Debug)]
enum Item {
    Row(Row),
    Document(Bytes),
}

impl Item {
    fn bytes(&self) -> usize {
        match self {
            Self::Row(row) => row.key.len() + row.body.as_ref().map_or(0, Bytes::len),
            Self::Document(document) => document.len(),
        }
    }
}

impl Change {
    pub(super) fn new(before: Directory, view: Arc<View>, keys: Keys) -> Self {
        Self { before, view, keys, waiting: VecDeque::new(), is_over: false }
    }

    /// The next message; `None` after the one with the position. Waits for nothing without `member`.
    pub(super) async fn next(
        &mut self,
        scope: &Scope,
        held: &mut HashSet<Digest>,
        member: Option<&Handle>,
    ) -> Result<Option<FollowResponse>, SupplyError> {
        if self.is_over {
            return Ok(None);
        }
        let (mut message, mut bytes) = (FollowResponse::default(), 0);
        loop {
            while let Some(item) = self.waiting.pop_front() {
                if bytes > 0 && bytes + item.bytes() > PIECE_BYTES {
                    self.waiting.push_front(item);
                    return Ok(Some(message));
                }
                bytes += item.bytes();
                match item {
                    Item::Row(row) => message.rows.push(row),
                    Item::Document(document) => message.documents.push(document),
                }
            }
            let Some(key) = self.keys.next(&self.view.directory) else { break };
            if !self.view.directory.is_about(&key, &scope.projects) {
                continue;
            }
            if let RowKey::Environment(at) = &key {
                self.add_release(at, &scope.region, held, member).await?;
            }
            self.add_row(&key);
        }
        self.is_over = true;
        let (revision, fresh_as_of_ms) = (self.view.revision, self.view.fresh_as_of_ms());
        message.position = Some(Position { revision, fresh_as_of_ms });
        Ok(Some(message))
    }

    fn add_row(&mut self, key: &RowKey) {
        let body = self.view.directory.excerpt_row(key).map(Bytes::from);
        self.waiting.push_back(Item::Row(Row { key: key.encode().into(), body }));
    }

    /// What an environment serves, if that is another release than before.
    async fn add_release(
        &mut self,
        at: &EnvironmentRef,
        region: &Name,
        held: &mut HashSet<Digest>,
        member: Option<&Handle>,
    ) -> Result<(), SupplyError> {
        let before = self.before.served(at, region).cloned();
        let now = self.view.directory.served(at, region).cloned();
        let version = |release: &Option<Arc<Release>>| release.as_ref().map(|release| release.version);
        if version(&before) == version(&now) {
            return Ok(());
        }
        if let Some(before) = &before {
            let key = RowKey::Release(at.clone(), before.version).encode().into();
            self.waiting.push_back(Item::Row(Row { key, body: None }));
        }
        let Some(now) = now else { return Ok(()) };
        let has_it = before.is_some_and(|before| before.digest == now.digest) || held.contains(&now.digest);
        if !has_it {
            // The same document may be served elsewhere too.
            held.insert(now.digest);
            let document = self.document(at, &now, member).await?.ok_or(SupplyError::Behind)?;
            self.waiting.push_back(Item::Document(wire::encode_document(&document)));
        }
        self.add_row(&RowKey::Release(at.clone(), now.version));
        Ok(())
    }

    /// `None`: it was forgotten meanwhile.
    async fn document(
        &self,
        at: &EnvironmentRef,
        release: &Release,
        member: Option<&Handle>,
    ) -> Result<Option<Document>, ReadError> {
        match (self.view.served(at), member) {
            (Some(served), _) if served.release.digest == release.digest => Ok(Some(served.document.clone())),
            (_, Some(member)) => member.document(release).await,
            (_, None) => Ok(None),
        }
    }
}
