//! The model's state at a position of the log.

use std::path::Path;

use meridian_model::rollout::{Pace, Step};
use meridian_model::state::{Applied, State, Tally};
use meridian_model::wire::DecodeError;
use meridian_model::{Command, Digest, Mutation, wire};
use openraft::EntryPayload;

use super::patches::{self, LastRebuilt, Source};
use crate::failpoint::planted;
use crate::platform::block_in_place;
use crate::storage::Error;
use crate::storage::snapshot::{Meta, Reader, Record, SnapshotDir, SnapshotFile, Stored};
use crate::types::{EncodedCommand, Entry, LogId, StoredMembership};

/// The actor that the journal names when a membership change retires a node.
const RAFT_ACTOR: &str = "raft";

#[derive(Clone, Debug, Default)]
pub(crate) struct AppliedState {
    pub(crate) state: State,
    pub(crate) last: Option<LogId>,
    pub(crate) membership: StoredMembership,
}

impl AppliedState {
    /// Fails unless the rows match the digest in `meta`.
    pub(crate) fn from_rows(
        meta: &Meta,
        rows: impl Iterator<Item = (Vec<u8>, Vec<u8>)>,
    ) -> Result<Self, String> {
        let tally = Tally { digest: meta.digest, rows: meta.rows };
        let state = State::from_rows(rows).and_then(|state| state.expect_tally(tally));
        Ok(Self {
            state: state.map_err(|error| error.to_string())?,
            last: Some(meta.last),
            membership: meta.to_raft()?.last_membership,
        })
    }

    /// Reads the rows of a snapshot. Its documents stay in the file.
    pub(crate) fn load(file: &SnapshotFile) -> Result<Self, Error> {
        let mut reader = Reader::open(file.path())?;
        let mut read = Ok(());
        let rows = std::iter::from_fn(|| match reader.next().map_err(|error| read = Err(error)).ok()?? {
            Record::Row { key, value } => Some((key, value)),
            Record::Document { .. } => None,
        });
        let loaded = Self::from_rows(file.meta(), rows);
        read?;
        let loaded = loaded.map_err(|why| Error::damaged(file.path(), why))?;
        if !loaded.state.documents().eq(file.digests()) {
            return Err(Error::damaged(file.path(), "the documents are not the ones that its releases name"));
        }
        Ok(loaded)
    }

    /// Writes this state as a snapshot. `read` supplies each document, and its patches come from the file `origin`.
    pub(crate) fn save(
        &self,
        dir: &SnapshotDir,
        origin: &Path,
        read: impl Fn(&Digest) -> Result<Stored, Error>,
    ) -> Result<SnapshotFile, Error> {
        let Tally { digest, rows } = self.state.tally();
        let last = self.last.ok_or_else(|| Error::refused("a snapshot", "no entry is applied yet"))?;
        let membership = Meta::encode_membership(&self.membership);
        let meta =
            Meta { last, membership, digest, rows, model_version: self.state.directory().state_version() };
        if !meta.takes_patches() {
            let documents = self.state.documents().map(|digest| Ok((digest, read(&digest)?)));
            return dir.write(&meta, self.state.rows(), documents);
        }
        let plan = patches::plan(self.state.directory());
        // A start would call the file damaged, when the log behind it may be gone.
        if plan.len() != self.state.document_count() {
            return Err(Error::refused("a snapshot", "its environments do not name all documents"));
        }
        let source = Source { path: origin, read: &read, last: &LastRebuilt::default() };
        let documents = plan.into_iter().map(|planned| Ok((planned.digest, source.store(planned)?)));
        dir.write(&meta, self.state.rows(), documents)
    }

    /// Index of the last applied entry; 0 before the first.
    pub(crate) fn index(&self) -> u64 {
        self.last.map_or(0, |id| id.index)
    }

    pub(crate) fn next_index(&self) -> u64 {
        self.last.map_or(0, |id| id.index + 1)
    }

    /// Applies the next entry, and shows its command to `inspect` first. Returns `None` if the entry does not
    /// concern the model. A running member, a replay and the offline tools all decide here, so they agree.
    pub(crate) fn apply(
        &mut self,
        entry: Entry,
        inspect: impl FnOnce(&Command),
    ) -> Result<Option<Applied>, Error> {
        self.last = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Blank => Ok(None),
            EntryPayload::Membership(membership) => {
                let members = self.membership.nodes().map(|(node, _)| *node);
                let removed: Vec<u64> = members.filter(|node| membership.get_node(node).is_none()).collect();
                self.membership = StoredMembership::new(self.last, membership);
                Ok((!removed.is_empty()).then(|| self.retire(removed)))
            }
            EntryPayload::Normal(EncodedCommand(body)) => {
                let mut command =
                    wire::decode_command(body).map_err(|error| unreadable(self.index(), &error))?;
                self.plant_bugs(&mut command);
                inspect(&command);
                // A million ids take longer than the interval of heartbeats, which share this thread.
                let is_slow = matches!(
                    command.mutation,
                    Mutation::ChangeIdList { .. }
                        | Mutation::DeleteIdList { .. }
                        | Mutation::Delete { .. }
                        | Mutation::Undelete { .. }
                        | Mutation::Purge { .. }
                        | Mutation::SetIssuer { .. }
                        | Mutation::SetIssuerRule { .. }
                );
                let apply = || self.state.apply(command);
                Ok(Some(if is_slow { block_in_place(apply) } else { apply() }))
            }
        }
    }

    /// The simulation's bugs of the model. They are planted here, because the model is pure.
    fn plant_bugs(&mut self, command: &mut Command) {
        if planted("apply-repeats") {
            command.request_id = None;
        }
        let from = |at: &_| self.state.directory().running_rollout(at).map(|running| running.from);
        match &mut command.mutation {
            Mutation::Publish { environment, pace, .. }
                if planted("publish-clears-regions") && from(environment).is_some() =>
            {
                *pace = Pace::Now
            }
            Mutation::StepRollout { step, .. } if planted("advance-unbaked") => {
                if let Step::Baked { stage } = *step {
                    *step = Step::Advance { stage };
                }
            }
            Mutation::StepRollout { environment, step: Step::Abort, .. } if planted("revert-by-pointer") => {
                let Some(version) = from(environment) else { return };
                let back =
                    Mutation::MovePointer { environment: environment.clone(), version, regions: Vec::new() };
                self.state.apply(std::mem::replace(command, Command::by_cluster("", back, 0)));
            }
            _ => {}
        }
    }

    /// All members retire the same ids at the same index, because the previous membership is in every snapshot.
    fn retire(&mut self, nodes: Vec<u64>) -> Applied {
        let time_ms = self.state.directory().clock_ms().unwrap_or(0);
        self.state.apply(Command::by_cluster(RAFT_ACTOR, Mutation::Retire { nodes }, time_ms))
    }
}

fn unreadable(index: u64, error: &DecodeError) -> Error {
    match error {
        DecodeError::Newer => {
            Error::NewerEntry { index, why: "this program does not know its command".to_owned() }
        }
        DecodeError::NewerState(_) => Error::NewerEntry { index, why: error.to_string() },
        DecodeError::Protobuf(_) | DecodeError::Name(_) | DecodeError::Field(_) => {
            Error::refused(format!("log entry {index}"), error.to_string())
        }
    }
}
