//! A copy of the state that is kept outside of the cluster, for whoever serves readers and has no part in Raft.
//!
//! ```text
//! a member's Catalog ──▶ Sender ══ messages ══▶ Intake ──▶ Journal (disk) ──▶ this Catalog ──▶ readers, further relays
//! ```
//!
//! [`Sender`] tells what one relay needs of any copy, a relay's too, so that relays can stand in a row. A [`EdgeReplica`] serves what
//! it was told, from memory, and begins with what was on its disk. It goes by the revisions of the log alone: whichever node
//! it is told by, it never shows an earlier state than it has shown.
//!
//! How fresh that is it proves as members do (`freshness.rs`), by its own stopwatch: it is started, then somebody is asked up to
//! which revision they can vouch, and for when. What they may have missed themselves counts as missed here.
//!
//! Left to others: the way to whoever tells it.

mod decoder;
mod log;
mod sender;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use meridian_model::row::RowKey;
use meridian_model::{Document, Name, Release};
use meridian_proto::relay::{Beginning, FollowRequest, FollowResponse};
use parking_lot::Mutex;

use crate::error::{ReadError, StartError};
use crate::platform::offload;
use crate::reads::barrier::BarrierError;
use crate::reads::catalog::{Catalog, View};
use crate::reads::freshness::{ProofSource, Prover};
use crate::reads::leader_clock::Reading;
use crate::reads::readiness::{NotReady, Readiness};
use crate::reads::replica::Replica;
use decoder::Intake;
use log::Journal;

pub use sender::{Scope, SendError, Sender};

/// How old the time on disk may be up to which the copy there is complete. Readers are told it after a restart.
const MARK_INTERVAL: Duration = Duration::from_secs(10);

/// The copy, for readers. Cheap to clone; all clones are one.
#[derive(Clone)]
pub struct EdgeReplica(Arc<Inner>);

struct Inner {
    cluster_id: String,
    catalog: Arc<Catalog>,
    prover: Prover,
    /// Why there is no copy yet, for people.
    waits_for: Mutex<String>,
}

/// The copy, for the one who brings news.
#[derive(Debug)]
pub struct Receiver {
    relay: EdgeReplica,
    intake: Intake,
    /// Whether what is put together follows from what is served, so that its changes are the changes of that.
    is_in_step: bool,
    /// Absent while it is being written.
    journal: Option<Journal>,
    marked_at: Instant,
}

/// Why a message was of no use.
#[derive(Debug, thiserror::Error)]
pub enum TakeError {
    /// It is about something else.
    #[error(
        "it serves cluster {found:?}, and this edge belongs to {expected:?}: correct cluster_id, or the upstream"
    )]
    OtherCluster {
        /// Whose messages these are.
        found: String,
        /// Whose they should be.
        expected: String,
    },
    /// This software version does not understand it. Whoever sent it may be asked to begin anew.
    #[error("it sent what makes no state: {0}")]
    Malformed(String),
}

/// What a message led to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Taken {
    /// More has to come.
    Part,
    /// Readers see this revision.
    Shown(u64),
    /// It is an earlier state than readers have seen here, and is not shown.
    Behind {
        /// What was told.
        told: u64,
        /// What is served.
        shown: u64,
    },
}

/// Opens the copy in this directory, which no other process may use, and serves what it holds; nothing, if it is new. Blocks
/// while that is read.
pub fn open(
    dir: &Path,
    cluster_id: &Name,
    region: &Name,
    proofs: ProofSource,
) -> Result<(EdgeReplica, Receiver), StartError> {
    let beginning = Beginning { cluster_id: cluster_id.to_string(), region: region.to_string() };
    let scope = Scope { region: region.clone(), projects: Vec::new() };
    let opened = Journal::open(dir, beginning, scope);
    let (journal, view) = opened.map_err(|error| StartError::Storage(error.to_string()))?;
    let view = view.unwrap_or_default();
    let intake = Intake::beside(region.clone(), &view);
    let catalog = Arc::new(Catalog::new(region.clone(), view));
    let relay = EdgeReplica(Arc::new(Inner {
        cluster_id: cluster_id.to_string(),
        prover: Prover::new(catalog.clone(), proofs),
        catalog,
        waits_for: Mutex::new("no upstream was asked yet".to_owned()),
    }));
    let receiver = Receiver {
        relay: relay.clone(),
        intake,
        is_in_step: false,
        journal: Some(journal),
        marked_at: Instant::now(),
    };
    Ok((relay, receiver))
}

impl Receiver {
    /// What to ask for when somebody new is to tell the state. What the last one said is forgotten, not what is served.
    pub fn begin(&mut self) -> FollowRequest {
        let catalog = self.relay.catalog();
        self.intake = Intake::beside(catalog.region().clone(), &catalog.view());
        self.is_in_step = false;
        let held = self.intake.held().flat_map(|digest| digest.0).collect::<Vec<u8>>();
        FollowRequest { region: catalog.region().to_string(), held: held.into() }
    }

    /// Takes the next message. A state that is complete is written to the disk and then shown, unless readers have seen a later
    /// one. Where the disk fails they see it all the same.
    pub async fn take(&mut self, message: FollowResponse) -> Result<Taken, TakeError> {
        let expected = &self.relay.0.cluster_id;
        if let Some(Beginning { cluster_id: found, .. }) = &message.beginning
            && found != expected
        {
            return Err(TakeError::OtherCluster { found: found.clone(), expected: expected.clone() });
        }
        let taken = self.intake.take(message).map_err(|error| TakeError::Malformed(error.to_string()))?;
        let Some(changed) = taken else { return Ok(Taken::Part) };
        let catalog = self.relay.catalog().clone();
        let (before, view) = (catalog.view(), self.intake.view().clone());
        if view.revision < before.revision {
            self.is_in_step = false;
            return Ok(Taken::Behind { told: view.revision, shown: before.revision });
        }
        let changed = match std::mem::replace(&mut self.is_in_step, true) {
            true => changed,
            false => before.difference(&view),
        };
        let view = Arc::new(view);
        if !changed.is_empty() || self.marked_at.elapsed() >= MARK_INTERVAL {
            self.marked_at = Instant::now();
            let base = sender::Base { directory: before.directory.clone(), changed: changed.clone() };
            self.write(base, view.clone()).await;
        }
        let keys = changed.iter().filter_map(|key| RowKey::decode(key).ok());
        // Whoever loses a key is told by what was, whoever gets a release by what is.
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

    async fn write(&mut self, base: sender::Base, view: Arc<View>) {
        let Some(mut journal) = self.journal.take() else { return };
        let written = offload(move || {
            let written = journal.write(base, &view);
            (journal, written)
        });
        match written.await {
            Ok((journal, written)) => {
                self.journal = Some(journal);
                if let Err(error) = written {
                    tracing::warn!(%error, "the copy on disk is behind: a restart without upstream would serve it");
                }
            }
            Err(error) => tracing::error!(%error, "writing the copy panicked: nothing more is written"),
        }
    }
}

impl EdgeReplica {
    /// The cluster whose state it is.
    pub fn cluster_id(&self) -> &str {
        &self.0.cluster_id
    }

    /// Says why there is no copy yet, for whoever asks whether this relay is ready.
    pub fn waits_for(&self, why: impl Into<String>) {
        *self.0.waits_for.lock() = why.into();
    }

    /// Proves freshness again and again, for ever.
    pub async fn keep_proving(&self) {
        self.0.prover.run(|| Ok::<(), ()>(())).await;
    }
}

impl Replica for EdgeReplica {
    fn catalog(&self) -> &Arc<Catalog> {
        &self.0.catalog
    }

    /// No member keeps it.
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

    fn staleness(&self) -> Option<Duration> {
        self.0.prover.staleness()
    }

    fn leader_clock(&self) -> Option<Reading> {
        self.0.prover.leader_clock.newest()
    }

    /// Older ones stay with the members.
    fn document<'a>(&'a self, _: &'a Release) -> BoxFuture<'a, Result<Option<Document>, ReadError>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    fn barrier(&self, timeout: Duration) -> BoxFuture<'_, Result<u64, BarrierError>> {
        Box::pin(self.0.prover.barrier(timeout))
    }
}

impl std::fmt::Debug for EdgeReplica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "EdgeReplica of cluster {}", self.0.cluster_id)
    }
}

#[cfg(test)]
mod tests;
