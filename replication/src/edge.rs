//! A read-only copy of the state outside of Raft, from which an edge or an agent serves readers.
//!
//! ```text
//! upstream Catalog ──▶ Sender ══ messages ══▶ Decoder ──▶ EdgeLog (disk) ──▶ Catalog ──▶ readers, other
//! edges
//! ```
//!
//! A [`Sender`] streams from a member or from another edge, so edges can be chained. An [`EdgeReplica`]
//! starts from its disk and serves from memory. Its revision and versions never decrease, whichever upstream it follows.
//! It proves freshness like a member. The daemon provides the transport.
//!
//! An agent is an edge whose messages come from [`Excerpts`], and hold only what one SDK key may read.

mod decoder;
mod excerpts;
mod loader;
mod log;
mod sender;
mod writer;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use meridian_model::row::RowKey;
use meridian_model::{Document, EnvironmentRef, KeyId, Name, Release};
use meridian_proto::relay::{Beginning, FollowRequest, FollowResponse};
use parking_lot::Mutex;

use crate::error::{ReadError, StartError};
use crate::reads::barrier::BarrierError;
use crate::reads::catalog::{Catalog, Served, View};
use crate::reads::freshness::{ProofSource, Prover};
use crate::reads::leader_clock::Reading;
use crate::reads::readiness::{NotReady, Readiness};
use crate::reads::replica::Replica;
use decoder::Decoder;
use log::EdgeLog;
use writer::{Write, Writer};

pub use excerpts::{Change, Excerpts};
pub use sender::{Patcher, Scope, SendError, Sender};

/// Bounds the age of the freshness time on disk, which readers see after a restart.
const MARK_INTERVAL: Duration = Duration::from_secs(10);

/// The reading side of an edge's copy. Clones share their state.
#[derive(Clone)]
pub struct EdgeReplica(Arc<Inner>);

struct Inner {
    /// An agent learns it with its first copy.
    cluster_id: OnceLock<String>,
    catalog: Arc<Catalog>,
    prover: Prover,
    /// The reason why there is no copy yet, for the readiness check.
    waits_for: Mutex<String>,
    is_read_only: Arc<AtomicBool>,
    /// From then on the [`Receiver`] alone publishes views, so a copy that loads late is of no use.
    has_heard_upstream: Mutex<bool>,
    /// What was served in each locked environment when the lock arrived. A copy that began later proves nothing.
    before_locks: Mutex<BTreeMap<EnvironmentRef, Arc<Served>>>,
}

/// The writing side of an edge's copy.
#[derive(Debug)]
pub struct Receiver {
    edge: EdgeReplica,
    decoder: Decoder,
    /// Whether the decoder's last state is the served one except for `kept`, so that its changes apply to that.
    is_in_step: bool,
    writer: Writer,
    /// Names the owner of the copy on disk.
    beginning: Beginning,
    /// `None` if the next state must be written, even without a change.
    marked_at: Option<Instant>,
    /// The key of an agent's stream. `None` for an edge.
    key: Option<KeyId>,
    /// The rows of the releases that are newer than those of the upstream.
    kept: BTreeSet<Vec<u8>>,
}

#[derive(Debug, thiserror::Error)]
pub enum TakeError {
    #[error(
        "it serves cluster {found:?}, and this edge belongs to {expected:?}: correct cluster_id, or the upstream"
    )]
    OtherCluster { found: String, expected: String },
    #[error(
        "it serves cluster {found:?}, and this agent's cache is of {expected:?}: correct the endpoints, or stop the \
         agent and empty its --cache-dir"
    )]
    OtherClusterThanCache { found: String, expected: String },
    /// The caller should open a new stream.
    #[error("it sent a malformed state: {0}")]
    Malformed(String),
}

/// The effect of one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Taken {
    /// The change is not complete yet.
    Part,
    /// Readers see this revision.
    Shown(u64),
    /// The upstream's state is older than the served one, and is not published.
    Behind { told: u64, shown: u64 },
}

/// Locks the directory and loads the copy in it, if there is one. Returns early if the disk hangs.
pub async fn open(
    dir: &Path,
    cluster_id: &Name,
    region: &Name,
    proofs: ProofSource,
) -> Result<(EdgeReplica, Receiver), StartError> {
    let beginning =
        Beginning { cluster_id: cluster_id.to_string(), region: region.to_string(), key_id: String::new() };
    open_as(dir, beginning, None, region, proofs).await
}

/// Like [`open`], for an agent. The region only labels its responses.
pub async fn open_for_key(
    dir: &Path,
    key: KeyId,
    region: &Name,
    proofs: ProofSource,
) -> Result<(EdgeReplica, Receiver), StartError> {
    open_as(dir, Beginning { key_id: key.to_string(), ..Beginning::default() }, Some(key), region, proofs)
        .await
}

async fn open_as(
    dir: &Path,
    beginning: Beginning,
    key: Option<KeyId>,
    region: &Name,
    proofs: ProofSource,
) -> Result<(EdgeReplica, Receiver), StartError> {
    let scope = Scope { region: region.clone(), projects: Vec::new() };
    let log = EdgeLog::new(dir, beginning.clone(), scope);
    let cluster_id = log.cluster_id().map_or_else(OnceLock::new, |id| id.to_owned().into());
    let catalog = Arc::new(Catalog::new(region.clone(), View::default()));
    let edge = EdgeReplica(Arc::new(Inner {
        cluster_id,
        prover: Prover::new(catalog.clone(), covering(catalog.clone(), proofs)),
        catalog,
        waits_for: Mutex::new("no upstream was asked yet".to_owned()),
        is_read_only: Arc::default(),
        has_heard_upstream: Mutex::new(false),
        before_locks: Mutex::default(),
    }));
    let writer = Writer::new(edge.0.is_read_only.clone());
    loader::load(log, edge.clone(), &writer)
        .await
        .map_err(|error| StartError::Storage(error.with_cause()))?;
    let receiver = Receiver {
        edge: edge.clone(),
        decoder: Decoder::with_documents_of(region.clone(), &edge.catalog().view()),
        is_in_step: false,
        writer,
        beginning,
        marked_at: Some(Instant::now()),
        key,
        kept: BTreeSet::new(),
    };
    Ok((edge, receiver))
}

/// Refuses a proof for an earlier revision than the served one, because the upstream may have lost the history
/// that this edge serves.
fn covering(catalog: Arc<Catalog>, proofs: ProofSource) -> ProofSource {
    Box::new(move |request| {
        let (served, proof) = (catalog.revision(), proofs(request));
        Box::pin(async move {
            let behind =
                || BarrierError::Upstream("it has an earlier state than this edge serves".to_owned());
            Some(proof.await?).filter(|proof| proof.revision >= served).ok_or_else(behind)
        })
    })
}

impl Receiver {
    /// Resets the decoder and returns the request for a new stream. The served view stays.
    pub fn begin(&mut self) -> FollowRequest {
        let catalog = self.edge.catalog();
        self.decoder = Decoder::with_documents_of(catalog.region().clone(), &catalog.view());
        self.is_in_step = false;
        let held = self.decoder.held().flat_map(|digest| digest.0).collect::<Vec<u8>>();
        FollowRequest {
            region: catalog.region().to_string(),
            held: held.into(),
            takes_public_keys: true,
            takes_expired_key: false,
        }
    }

    /// Applies a message. A complete state is written to disk and then published, unless it is older than the
    /// served one. It is published even if the write fails or hangs.
    pub async fn take(&mut self, mut message: FollowResponse) -> Result<Taken, TakeError> {
        *self.edge.0.has_heard_upstream.lock() = true;
        if let Some(Beginning { cluster_id, key_id, .. }) = &message.beginning {
            self.check_cluster(cluster_id)?;
            self.take_key(key_id);
        }
        let malformed = |error: decoder::Error| TakeError::Malformed(error.to_string());
        self.decoder.rebuild(&mut message).await.map_err(malformed)?;
        let taken = self.decoder.take(message).map_err(malformed)?;
        let Some(changed) = taken else { return Ok(Taken::Part) };
        let catalog = self.edge.catalog().clone();
        let (before, mut view) = (catalog.view(), self.decoder.view().clone());
        if view.revision < before.revision {
            self.is_in_step = false;
            return Ok(Taken::Behind { told: view.revision, shown: before.revision });
        }
        let mut changed =
            if std::mem::replace(&mut self.is_in_step, true) { changed } else { before.difference(&view) };
        self.note_locks(&before, &view, &changed);
        self.keep_newer_releases(&before, &mut view, &mut changed);
        let view = Arc::new(view);
        if !changed.is_empty() || self.marked_at.is_none_or(|at| at.elapsed() >= MARK_INTERVAL) {
            self.marked_at = Some(Instant::now());
            let base = sender::Base { directory: before.directory.clone(), changed: changed.clone() };
            self.writer
                .write(Write { beginning: self.beginning.clone(), base: Some(base), view: view.clone() })
                .await;
        }
        let keys = changed.iter().filter_map(|key| RowKey::decode(key).ok());
        // The old view knows the readers of a revoked key, the new view those of a new release.
        let touched: BTreeSet<_> = keys
            .flat_map(|key| {
                before.directory.readers_of(&key).into_iter().chain(view.directory.readers_of(&key))
            })
            .collect();
        let revision = view.revision;
        catalog.publish(
            (*view).clone(),
            touched.into_iter().map(|at| (None, at)),
            changed.iter().map(Vec::as_slice),
        );
        Ok(Taken::Shown(revision))
    }

    /// The key that an agent follows with. `None` for an edge.
    pub fn key(&self) -> Option<KeyId> {
        self.key
    }

    /// `told` is the upstream's state.
    fn note_locks(&self, before: &View, told: &View, changed: &BTreeSet<Vec<u8>>) {
        let mut before_locks = self.edge.0.before_locks.lock();
        for key in changed {
            let Ok(RowKey::Environment(at)) = RowKey::decode(key) else { continue };
            let created_at_ms = |view: &View| view.directory.environment(&at).map(|it| it.created_at_ms);
            if !told.directory.is_locked(&at) || created_at_ms(told) != created_at_ms(before) {
                before_locks.remove(&at);
            } else if let Some(served) = before.served(&at).filter(|_| !before.directory.is_locked(&at)) {
                before_locks.insert(at, served.clone());
            }
        }
    }

    /// Puts back each release that `view` would replace with an older one, and corrects `changed`. A later revision has an
    /// older release after a recovery or a restore, and for an agent also in another region.
    fn keep_newer_releases(&mut self, before: &View, view: &mut View, changed: &mut BTreeSet<Vec<u8>>) {
        let was_ahead = !self.kept.is_empty();
        changed.append(&mut self.kept);
        for key in &*changed {
            let Ok(RowKey::Environment(at)) = RowKey::decode(key) else { continue };
            let version = |view: &View| view.served(&at).map(|served| served.release.version);
            let created_at_ms = |view: &View| view.directory.environment(&at).map(|it| it.created_at_ms);
            let may_keep = match self.key {
                // A key that the copy does not know may not read what the copy has.
                Some(key) => before.directory.key_by_id(key).is_some(),
                // The environment may be deleted, or a new one of that name.
                None => created_at_ms(view) == created_at_ms(before),
            };
            if may_keep && version(view) < version(before) {
                self.kept.extend(put_back(&at, before, view).iter().map(RowKey::encode));
            }
        }
        changed.retain(|key| !self.kept.contains(key));
        if !was_ahead && !self.kept.is_empty() {
            tracing::warn!(
                "the upstream serves an older version, as before a stage or after a restore: the local copy keeps its \
                 own until a newer one is published"
            );
        }
    }

    fn check_cluster(&mut self, found: &str) -> Result<(), TakeError> {
        let expected = self.edge.0.cluster_id.get_or_init(|| found.to_owned()).clone();
        if found != expected {
            let found = found.to_owned();
            return Err(if self.key.is_some() {
                TakeError::OtherClusterThanCache { found, expected }
            } else {
                TakeError::OtherCluster { found, expected }
            });
        }
        self.beginning.cluster_id = expected;
        Ok(())
    }

    /// A running agent gets another key when its file changes.
    fn take_key(&mut self, key_id: &str) {
        if let (Some(key), Ok(told)) = (&mut self.key, key_id.parse::<KeyId>())
            && *key != told
        {
            *key = told;
            self.beginning.key_id = told.to_string();
            self.marked_at = None;
        }
    }
}

/// Lets `view` serve what `before` serves in this environment. Returns the keys of the rows that it has copied.
fn put_back(at: &EnvironmentRef, before: &View, view: &mut View) -> Vec<RowKey> {
    let Some(served) = before.served(at) else { return Vec::new() };
    let mut keys = vec![RowKey::Environment(at.clone()), RowKey::Release(at.clone(), served.release.version)];
    // The upstream may lack a list that the release names, and SDKs take a missing list for an empty one.
    for (name, list) in before.directory.id_lists_of(at) {
        if view.directory.id_list(name).is_none() {
            keys.push(RowKey::IdList(name.clone()));
            let chunks = 0..list.chunk_count();
            keys.extend(chunks.map(|index| RowKey::IdListChunk(name.clone(), index)));
        }
    }
    for key in &keys {
        // Only an upstream that has left out a row makes this miss one.
        if let Some(row) = before.directory.edge_row(key) {
            view.directory.put_row(key, &row).expect("an encoded row decodes");
        }
    }
    view.served.insert_mut(at.clone(), served.clone());
    keys
}

impl EdgeReplica {
    /// Serves the copy from the disk. Returns false if it comes too late.
    fn show_copy(&self, cluster_id: Option<&str>, view: View) -> bool {
        let has_heard_upstream = self.0.has_heard_upstream.lock();
        if *has_heard_upstream {
            return false;
        }
        if let Some(cluster_id) = cluster_id {
            self.0.cluster_id.get_or_init(|| cluster_id.to_owned());
        }
        self.0.catalog.replace(view);
        true
    }

    /// Sets the reason that the readiness check gives while there is no copy.
    pub fn waits_for(&self, why: impl Into<String>) {
        *self.0.waits_for.lock() = why.into();
    }

    /// What this copy was serving when it learnt of a restore or a recovery, in the environments that are still locked.
    pub fn before_locks(&self) -> Vec<(EnvironmentRef, Arc<Served>)> {
        self.0.before_locks.lock().iter().map(|(at, served)| (at.clone(), served.clone())).collect()
    }

    pub async fn wait_for_copy(&self) {
        self.0.catalog.reached(1).await;
    }

    /// Proves freshness periodically. Never returns.
    pub async fn keep_proving(&self) {
        // The first proof then follows the first copy at once, and the first readers are not told that it is stale.
        self.wait_for_copy().await;
        self.0.prover.run(|| std::future::ready(Ok::<(), ()>(()))).await;
    }
}

impl Replica for EdgeReplica {
    fn catalog(&self) -> &Arc<Catalog> {
        &self.0.catalog
    }

    fn cluster_id(&self) -> &str {
        self.0.cluster_id.get().map_or("", String::as_str)
    }

    /// An edge has no node id.
    fn node_id(&self) -> u64 {
        0
    }

    fn readiness(&self) -> Readiness {
        if self.0.catalog.revision() > 0 {
            return Readiness::Ready;
        }
        let why = self.0.waits_for.lock().clone();
        Readiness::NotReady(NotReady::NoCopy { why })
    }

    fn is_read_only(&self) -> bool {
        self.0.is_read_only.load(Ordering::Relaxed)
    }

    fn staleness(&self) -> Option<Duration> {
        self.0.prover.staleness()
    }

    fn leader_clock(&self) -> Option<Reading> {
        self.0.prover.leader_clock.newest()
    }

    /// An edge keeps only the served documents.
    fn document<'a>(&'a self, _: &'a Release) -> BoxFuture<'a, Result<Option<Document>, ReadError>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    fn barrier(&self, timeout: Duration) -> BoxFuture<'_, Result<u64, BarrierError>> {
        Box::pin(self.0.prover.barrier(timeout))
    }
}

impl std::fmt::Debug for EdgeReplica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "EdgeReplica of cluster {}", self.cluster_id())
    }
}

#[cfg(test)]
mod tests;
