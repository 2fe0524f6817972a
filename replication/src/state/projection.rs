//! Keeps the catalog on disk a little behind the state in memory, on a thread of its own.
//!
//! `apply` hands over what changed and goes on; nothing that is acknowledged waits for this. What is not written when
//! the process dies is replayed from the log. A write that fails stops the member, because going on would let the
//! disk fall behind without end.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meridian_model::Digest;
use parking_lot::{Mutex, RwLock};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Instant, sleep};

use crate::error::Fatal;
use crate::fatal_signal::Alarm;
use crate::platform::spawn_apart;
use crate::state::rows::Located;
use crate::storage::recover::{Catalog, Copy};
use crate::storage::snapshot::Durable;
use crate::storage::store::{Applied, Hold, Position, Stats, Store as _};
use crate::storage::{Backend, CatalogStore, Error, store};

mod delta;

pub(crate) use delta::Delta;

/// Changes that wait for the disk. Beyond it `apply` waits: at a hundredth of the log's speed this is seconds.
const QUEUED_BYTES: usize = 64 << 20;

/// What one change takes of [`QUEUED_BYTES`] at least, so that small ones are bounded in number too.
const CHANGE_BYTES_MIN: usize = 1 << 10;

/// Changes that are written as one, and how long they wait for company. The engine's work is by row: what is overwritten
/// or dropped again meanwhile, such as heads, positions and the history of a busy environment, is never written. Nobody
/// waits for it but a checkpoint, which ends the wait.
const MERGED_BYTES: usize = 16 << 20;
/// See [`MERGED_BYTES`]. What came in that time has to be replayed after a crash.
const GATHER_TIME: Duration = Duration::from_secs(2);

/// Between two looks at what has come, instead of a wake-up for each change.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);

/// Between two looks at how far the disk is.
const REACH_INTERVAL: Duration = Duration::from_millis(50);

/// The door to the thread and to the documents on disk. Cheap to clone; the thread ends with the last clone.
#[derive(Clone)]
pub(crate) struct Projection {
    jobs: UnboundedSender<Job>,
    queued: Arc<Semaphore>,
    shared: Arc<Shared>,
}

struct Shared {
    store: RwLock<Option<CatalogStore>>,
    pending: Mutex<Pending>,
}

/// Documents that are handed over and not written yet.
#[derive(Clone, Default)]
struct Pending {
    documents: HashMap<store::Digest, (u64, Bytes)>,
    /// Number of the last write that was handed over.
    last_write: u64,
}

enum Job {
    Write { number: u64, delta: Delta, applied: Applied, permit: OwnedSemaphorePermit },
    Checkpoint { done: oneshot::Sender<Result<Option<Position>, Error>> },
    Install { snapshot: Durable, done: oneshot::Sender<Result<Located, Error>> },
    Copy { done: oneshot::Sender<Result<Option<Copy>, Error>> },
    Close { done: oneshot::Sender<()> },
}

/// Documents of one instant, for as long as a snapshot of it is being written.
pub(crate) struct DocumentsHeld {
    projection: Projection,
    pending: Pending,
    _hold: Option<Hold>,
}

impl Projection {
    /// Starts the thread on an open store.
    pub(crate) fn start(disk: Catalog<Backend>, store: CatalogStore, alarm: Alarm) -> std::io::Result<Self> {
        let (jobs, received) = unbounded_channel();
        let shared = Arc::new(Shared { store: RwLock::new(Some(store)), pending: Mutex::default() });
        let thread = Thread { disk, shared: shared.clone(), jobs: received };
        spawn_apart("catalog", async move {
            if let Err(error) = thread.run().await {
                alarm.ring(Fatal::Storage(error.to_string()));
            }
        })?;
        Ok(Self { jobs, queued: Arc::new(Semaphore::new(QUEUED_BYTES)), shared })
    }

    /// Hands over what changed. Waits only while too much is waiting for the disk.
    pub(crate) async fn write(&self, delta: Delta, applied: Applied) -> Result<(), Error> {
        let bytes = delta.bytes().clamp(CHANGE_BYTES_MIN, QUEUED_BYTES);
        let bytes = u32::try_from(bytes).expect("the queue is smaller than 4 GB");
        let permit = self.queued.clone().acquire_many_owned(bytes).await.map_err(|_| gone())?;
        let mut pending = self.pending();
        pending.last_write += 1;
        let number = pending.last_write;
        for (digest, stored) in delta.new_documents() {
            pending.documents.insert(*digest, (number, stored.clone()));
        }
        self.jobs.send(Job::Write { number, delta, applied, permit }).map_err(|_| gone())
    }

    /// Makes everything durable that was handed over before.
    pub(crate) async fn checkpoint(&self) -> Result<Option<Position>, Error> {
        let (done, wait) = oneshot::channel();
        self.jobs.send(Job::Checkpoint { done }).map_err(|_| gone())?;
        wait.await.map_err(|_| gone())?
    }

    /// Waits until everything that readers see at this index is handed over, and durable: `apply` shows it first.
    pub(crate) async fn reaches(&self, index: u64) -> Result<(), Error> {
        loop {
            let position = self.checkpoint().await?;
            if position.map_or(0, |position| position.index) >= index {
                return Ok(());
            }
            sleep(REACH_INTERVAL).await;
        }
    }

    /// Replaces everything by a snapshot's content.
    pub(crate) async fn install(&self, snapshot: Durable) -> Result<Located, Error> {
        let (done, wait) = oneshot::channel();
        self.jobs.send(Job::Install { snapshot, done }).map_err(|_| gone())?;
        wait.await.map_err(|_| gone())?
    }

    /// A copy of what is on disk when everything that was handed over before is. Writing waits for it meanwhile.
    pub(crate) async fn copy(&self) -> Result<Option<Copy>, Error> {
        let (done, wait) = oneshot::channel();
        self.jobs.send(Job::Copy { done }).map_err(|_| gone())?;
        wait.await.map_err(|_| gone())?
    }

    /// Makes everything durable and closes the store: its directory is free afterwards.
    pub(crate) async fn close(&self) {
        let (done, wait) = oneshot::channel();
        if self.jobs.send(Job::Close { done }).is_ok() {
            // An error has rung the alarm, and the thread is gone either way.
            let _ = wait.await;
        }
    }

    /// A document's stored bytes. Blocks on the disk.
    pub(crate) fn document(&self, digest: &Digest) -> Result<Option<Bytes>, Error> {
        // In this order: a document leaves `pending` only after it is in the store.
        if let Some((_, stored)) = self.pending().documents.get(&digest.0) {
            return Ok(Some(stored.clone()));
        }
        let store = self.shared.store.read();
        store.as_ref().ok_or_else(gone)?.document(&digest.0)
    }

    /// All documents that are readable now stay so for the holder.
    pub(crate) fn hold(&self) -> DocumentsHeld {
        let pending = self.pending().clone();
        let store = self.shared.store.read();
        let hold = store.as_ref().map(|store| store.hold());
        DocumentsHeld { projection: self.clone(), pending, _hold: hold }
    }

    /// Numbers about the store. Walks its files, and does not wait while a snapshot is being installed: whoever asks
    /// for numbers also answers whether the process lives.
    pub(crate) fn stats(&self) -> Result<Stats, Error> {
        let store = self.shared.store.try_read().ok_or_else(gone)?;
        store.as_ref().ok_or_else(gone)?.stats()
    }

    fn pending(&self) -> parking_lot::MutexGuard<'_, Pending> {
        self.shared.pending.lock()
    }
}

impl DocumentsHeld {
    /// As [`Projection::document`], at the instant of the hold.
    pub(crate) fn document(&self, digest: &Digest) -> Result<Option<Bytes>, Error> {
        match self.pending.documents.get(&digest.0) {
            Some((_, stored)) => Ok(Some(stored.clone())),
            None => self.projection.document(digest),
        }
    }
}

/// What the thread owns. It blocks on the disk: nothing else runs beside it.
struct Thread {
    disk: Catalog<Backend>,
    shared: Arc<Shared>,
    jobs: UnboundedReceiver<Job>,
}

impl Thread {
    /// Ends when it is closed or all doors are gone, with everything durable, or with the first error.
    async fn run(mut self) -> Result<(), Error> {
        let mut next = None;
        loop {
            let job = match next.take() {
                Some(job) => job,
                None => match self.jobs.recv().await {
                    Some(job) => job,
                    None => return Ok(()),
                },
            };
            match job {
                Job::Write { number, delta, applied, permit } => {
                    next = self.write(number, delta, applied, vec![permit]).await?;
                    // Every other job makes it durable by itself, or replaces it.
                    if next.is_none() {
                        self.checkpoint()?;
                    }
                }
                Job::Checkpoint { done } => {
                    let position = self.checkpoint()?;
                    // Whoever asked may be gone; the checkpoint is made.
                    let _ = done.send(Ok(position));
                }
                Job::Install { snapshot, done } => {
                    let state = self.install(&snapshot)?;
                    let _ = done.send(Ok(state));
                }
                Job::Copy { done } => {
                    self.checkpoint()?;
                    // Whoever asked may be gone, and the copy with them. That there was no room for it stops nobody.
                    let _ = done.send(self.disk.copy());
                }
                Job::Close { done } => {
                    self.checkpoint()?;
                    *self.shared.store.write() = None;
                    let _ = done.send(());
                    return Ok(());
                }
            }
        }
    }

    /// Writes one change and those that come soon after it, up to a bound. Gives back the first other job.
    async fn write(
        &mut self,
        mut number: u64,
        mut delta: Delta,
        mut applied: Applied,
        mut permits: Vec<OwnedSemaphorePermit>,
    ) -> Result<Option<Job>, Error> {
        let mut next = None;
        let until = Instant::now() + GATHER_TIME;
        while next.is_none()
            && delta.bytes() < MERGED_BYTES
            && Instant::now() < until
            && !self.jobs.is_closed()
        {
            sleep(LOOK_INTERVAL).await;
            while next.is_none()
                && delta.bytes() < MERGED_BYTES
                && let Ok(job) = self.jobs.try_recv()
            {
                match job {
                    Job::Write { number: last, delta: later, applied: at, permit } => {
                        delta.merge(later);
                        (number, applied) = (last, at);
                        permits.push(permit);
                    }
                    other => next = Some(other),
                }
            }
        }
        let batch = delta.into_batch(applied);
        let store = self.shared.store.read();
        store.as_ref().ok_or_else(gone)?.apply(batch)?;
        let mut pending = self.shared.pending.lock();
        pending.documents.retain(|_, (handed_over, _)| *handed_over > number);
        Ok(next)
    }

    fn checkpoint(&self) -> Result<Option<Position>, Error> {
        let store = self.shared.store.read();
        store.as_ref().ok_or_else(gone)?.checkpoint()
    }

    fn install(&self, snapshot: &Durable) -> Result<Located, Error> {
        // Readers wait outside: the old store must be closed before the new one takes its place.
        let mut store = self.shared.store.write();
        *store = None;
        let (opened, state) = self.disk.install(snapshot, Located::load)?;
        *store = Some(opened);
        self.shared.pending.lock().documents.clear();
        Ok(state)
    }
}

fn gone() -> Error {
    Error::Refused { what: "a change".to_owned(), why: "the catalog is closed".to_owned() }
}
