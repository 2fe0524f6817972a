//! The state machine that openraft drives.
//!
//! It applies a batch of committed entries, publishes one view, and then answers the proposers. A proposer
//! that has its answer therefore finds its change in this member's view.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::sync::Arc;
use std::time::SystemTime;

use futures::{Stream, StreamExt as _};
use meridian_model::state::Directory;
use meridian_model::{Digest, Document, EnvironmentRef, Mutation, Name, Release, RequestId};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};
use tokio::sync::OwnedMutexGuard;

use super::applied::AppliedState;
use super::documents::missing;
use super::publisher::{Changes, Publisher};
use super::store::{Capture, Store};
use crate::platform::block_in_place;
use crate::reads::catalog::{OtherRegions, Served, View};
use crate::storage::Error;
use crate::storage::snapshot::{Snapshot, SnapshotFile};
use crate::trace::{Cause, Step};
use crate::types::{Entry, LogId, Lookup, Reply, SnapshotMeta, StoredMembership, TypeConfig};

/// Bounds how far the view lags behind the state while many entries are applied.
const MAX_BATCH_ENTRIES: usize = 256;

pub(crate) struct StateMachine {
    applied: AppliedState,
    view: View,
    publisher: Arc<Publisher>,
    store: Arc<Store>,
    /// See [`Store::lock_machine`].
    _lock: OwnedMutexGuard<()>,
}

/// The changes of the entries that are applied and not yet in the view.
#[derive(Default)]
struct Batch {
    row_keys: Vec<Vec<u8>>,
    touched: Vec<EnvironmentRef>,
    documents: HashMap<Digest, Document>,
    /// Spans of sampled commands. They end when clients can see the result.
    steps: Vec<Step>,
    /// The sampled command that touched an environment last.
    causes: HashMap<EnvironmentRef, Cause>,
}

impl StateMachine {
    /// Reads the served documents from disk and publishes the first view.
    pub(crate) fn new(
        applied: AppliedState,
        publisher: Arc<Publisher>,
        store: Arc<Store>,
        lock: OwnedMutexGuard<()>,
    ) -> Result<Self, Error> {
        let view = view_of(&applied, publisher.catalog().region(), &store)?;
        let machine = Self { applied, view, publisher, store, _lock: lock };
        machine.replace_view();
        Ok(machine)
    }

    /// After a restart of Raft an earlier view may have entries that never reached this disk.
    fn is_behind_publisher(&self) -> bool {
        self.view.revision < self.publisher.revision()
    }

    fn replace_view(&self) {
        if !self.is_behind_publisher() {
            self.publisher.publish(self.view.clone(), None);
        }
    }

    pub(crate) fn look_up(&self, request: RequestId) -> Lookup {
        Lookup { first: self.applied.state.request(request).cloned(), revision: self.applied.index() }
    }

    pub(crate) fn applied_term(&self) -> u64 {
        self.applied.last.map_or(0, |last| last.leader_id.term)
    }

    pub(crate) fn capture(&self) -> Capture {
        self.store.capture(&self.applied)
    }

    /// Whether no proposer waits for these entries, and no later commit waits behind them. A busy follower would
    /// otherwise take new entries faster than it applies them.
    fn can_wait(&self, entries: &[io::Result<EntryResponder<TypeConfig>>]) -> bool {
        let Some(Ok((last, _))) = entries.last() else { return false };
        let has_proposer = entries.iter().flatten().any(|(_, responder)| responder.is_some());
        !has_proposer && self.store.log().is_ok_and(|log| log.committed() == Some(last.log_id))
    }

    fn apply_entry(&mut self, entry: Entry, batch: &mut Batch) -> Result<Reply, Error> {
        let index = entry.log_id.index;
        let step = match &entry.payload {
            EntryPayload::Normal(command) => Step::of_command("apply", &command.0),
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        };
        if matches!(entry.payload, EntryPayload::Membership(_)) {
            // A member may bring a region, whose clients get another version of a rollout.
            batch.touched.extend(self.applied.state.directory().running_rollouts().map(|(at, _)| at.clone()));
        }
        let committed = step.as_ref().map(|_| SystemTime::now());
        let mut is_tick = false;
        let result = self.applied.apply(entry, |command| {
            is_tick = matches!(command.mutation, Mutation::Tick);
            for document in command.mutation.documents() {
                batch.documents.insert(document.digest, document.clone());
            }
        })?;
        let Some(result) = result else { return Ok(Reply::Nothing) };
        self.store.record(index, &result.changes);
        if let Some(step) = step {
            batch.causes.extend(result.changes.touched.iter().map(|at| (at.clone(), step.cause())));
            batch.steps.push(step);
        }
        batch.touched.extend(result.changes.touched);
        batch.row_keys.extend(result.changes.rows.into_iter().map(|(key, _)| key));
        if is_tick {
            self.view.tallied = Some((index, self.applied.state.tally()));
        }
        Ok(Reply::Decided { outcome: result.outcome, committed })
    }

    fn publish(&mut self, mut batch: Batch) -> Result<(), Error> {
        let was_behind = self.is_behind_publisher();
        self.view.revision = self.applied.index();
        self.view.directory = self.applied.state.directory().clone();
        batch.touched.sort_unstable();
        batch.touched.dedup();
        let mut arrived = Vec::new();
        for at in &batch.touched {
            let Some(release) = self.view.directory.served(at, self.publisher.catalog().region()).cloned()
            else {
                self.view.served.remove_mut(at);
                // One batch may end a rollout and delete its environment.
                self.view.canary.remove_mut(at);
                self.view.other_regions.remove_mut(at);
                self.view.standby.set(at, Vec::new());
                continue;
            };
            let before = self.view.served.get(at);
            // An undeleted release is not late, although it may be days old.
            let is_first = || batch.documents.contains_key(&release.digest);
            if before.map_or_else(is_first, |before| before.release.version < release.version) {
                let stage = self.view.directory.running_rollout(at).and_then(|running| running.stages.last());
                arrived.push(release.time_ms.max(stage.map_or(0, |stage| stage.began_at_ms)));
            }
            let in_memory = |release: &Release| match (batch.documents.get(&release.digest), before) {
                (Some(document), _) => Some(document.clone()),
                (None, Some(before)) if before.release.digest == release.digest => {
                    Some(before.document.clone())
                }
                (None, _) => self.view.standby.find(release),
            };
            // Only a rollback, or a rollout whose documents did not fit into memory, reads the disk.
            let serve = |release: &Arc<Release>| -> Result<_, Error> {
                let document =
                    in_memory(release).map_or_else(|| block_in_place(|| load(&self.store, release)), Ok)?;
                Ok(Arc::new(Served::new(release.clone(), document)))
            };
            let keep_or_serve = |kept: Option<&Arc<Served>>, release: &Arc<Release>| match kept {
                Some(kept) if kept.release == *release => Ok(kept.clone()),
                Some(_) | None => serve(release),
            };
            let served = serve(&release)?;
            let standby = rolled_out(&self.view.directory, at).filter_map(in_memory).collect();
            match for_canaries(&self.view.directory, at) {
                None => drop(self.view.canary.remove_mut(at)),
                Some(head) => {
                    let served = keep_or_serve(self.view.canary.get(at), head)?;
                    self.view.canary.insert_mut(at.clone(), served);
                }
            }
            match for_other_regions(&self.applied, at, self.publisher.catalog().region()) {
                None => drop(self.view.other_regions.remove_mut(at)),
                Some((regions, theirs)) => {
                    let served =
                        keep_or_serve(self.view.other_regions.get(at).map(|kept| &kept.served), theirs)?;
                    self.view.other_regions.insert_mut(at.clone(), OtherRegions { regions, served });
                }
            }
            self.view.standby.set(at, standby);
            self.view.served.insert_mut(at.clone(), served);
        }
        if was_behind {
            self.replace_view();
            return Ok(());
        }
        let touched = batch.touched.into_iter().map(|at| (batch.causes.remove(&at), at)).collect();
        self.publisher
            .publish(self.view.clone(), Some(Changes { touched, row_keys: batch.row_keys, arrived }));
        Ok(())
    }

    /// Runs `answer` once readers see what is applied now. That takes time only for a leader that was just deposed or elected.
    fn when_shown(&self, answer: impl FnOnce() + Send + 'static) {
        let (catalog, revision) = (self.publisher.catalog(), self.view.revision);
        if catalog.revision() >= revision {
            return answer();
        }
        let catalog = catalog.clone();
        tokio::spawn(async move {
            catalog.reached(revision).await;
            answer();
        });
    }

    fn install(&mut self, file: &SnapshotFile) -> Result<(), Error> {
        self.applied = AppliedState::load(file)?;
        self.store.install(file)?;
        self.view = view_of(&self.applied, self.publisher.catalog().region(), &self.store)?;
        self.replace_view();
        Ok(())
    }
}

fn view_of(applied: &AppliedState, region: &Name, store: &Store) -> Result<View, Error> {
    let directory = applied.state.directory();
    let mut view = View { revision: applied.index(), directory: directory.clone(), ..View::default() };
    let serve = |release: &Arc<Release>| {
        load(store, release).map(|document| Arc::new(Served::new(release.clone(), document)))
    };
    for (at, _) in directory.environments() {
        if let Some(release) = directory.served(at, region) {
            view.served.insert_mut(at.clone(), serve(release)?);
        }
        if let Some(head) = for_canaries(directory, at) {
            view.canary.insert_mut(at.clone(), serve(head)?);
        }
        if let Some((regions, theirs)) = for_other_regions(applied, at, region) {
            view.other_regions.insert_mut(at.clone(), OtherRegions { regions, served: serve(theirs)? });
        }
        let standby = rolled_out(directory, at).map(|release| load(store, release));
        view.standby.set(at, standby.collect::<Result<_, _>>()?);
    }
    Ok(view)
}

/// What canary keys get in all stages of a rollout that began with them, so that they never go back.
fn for_canaries<'a>(directory: &'a Directory, at: &EnvironmentRef) -> Option<&'a Arc<Release>> {
    let running = directory.running_rollout(at).filter(|running| running.policy.has_canary_stage)?;
    directory.release(at, running.newest)
}

/// The regions that serve the other release of a running rollout than `own`, and that release.
///
/// Only the regions of members and of the policy count. Any other name may be a typo, which should not delay a client.
fn for_other_regions<'a>(
    applied: &'a AppliedState,
    at: &EnvironmentRef,
    own: &Name,
) -> Option<(BTreeSet<Name>, &'a Arc<Release>)> {
    let directory = applied.state.directory();
    let running = directory.running_rollout(at)?;
    let is_ahead = running.has_reached(own);
    let of_members = applied.membership.nodes().filter_map(|(_, member)| member.region.parse().ok());
    let known = running.policy.stages.iter().flatten().cloned().chain(of_members);
    let regions = known.filter(|region| running.has_reached(region) != is_ahead).collect();
    Some((regions, directory.release(at, if is_ahead { running.from } else { running.newest })?))
}

/// The two releases of a running rollout.
fn rolled_out<'a>(directory: &'a Directory, at: &'a EnvironmentRef) -> impl Iterator<Item = &'a Release> {
    let versions =
        directory.running_rollout(at).into_iter().flat_map(|running| [running.from, running.newest]);
    versions.filter_map(|version| directory.release(at, version).map(Arc::as_ref))
}

fn load(store: &Store, release: &Release) -> Result<Document, Error> {
    store.document(release)?.ok_or_else(|| missing(&release.digest))
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = NewestSnapshot;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied.last, self.applied.membership.clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut entries = entries.ready_chunks(MAX_BATCH_ENTRIES);
        while let Some(chunk) = entries.next().await {
            // A follower often learns of a commit together with the next entry. The leader waits for the sync of
            // that entry, so the log's writer runs first, and the follower applies during the sync.
            if self.can_wait(&chunk) {
                tokio::task::yield_now().await;
            }
            let mut batch = Batch::default();
            let mut replies = Vec::with_capacity(chunk.len());
            for entry in chunk {
                let (entry, responder) = entry?;
                let reply = self.apply_entry(entry, &mut batch).map_err(io::Error::other)?;
                replies.extend(responder.map(|responder| (responder, reply)));
            }
            self.publish(batch).map_err(io::Error::other)?;
            if !replies.is_empty() {
                self.when_shown(|| replies.into_iter().for_each(|(responder, reply)| responder.send(reply)));
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> NewestSnapshot {
        NewestSnapshot(self.store.newest_snapshot())
    }

    async fn install_snapshot(&mut self, _: &SnapshotMeta, file: SnapshotFile) -> io::Result<()> {
        block_in_place(|| self.install(&file)).map_err(io::Error::other)
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        self.store.newest_snapshot().map(SnapshotFile::into_raft).transpose()
    }
}

/// Hands openraft a snapshot that is already on disk. [`super::compaction`] writes the files, because openraft
/// stops for good when its builder fails, and a full disk must not stop a member.
pub(crate) struct NewestSnapshot(Option<SnapshotFile>);

impl RaftSnapshotBuilder<TypeConfig> for NewestSnapshot {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        self.0.take().ok_or_else(|| io::Error::other("no snapshot was written yet"))?.into_raft()
    }
}
