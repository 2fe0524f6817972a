//! Makes the log continue from the newest snapshot at a start.
//!
//! A snapshot is durable before the log reflects it: openraft saves the vote, truncates and purges only after it
//! has the leader's file, and a follower writes its own snapshot from entries that may be unsynced. After a
//! crash in between, the log can end before the snapshot or hold another history.
//!
//! A snapshot holds only committed entries, so it wins, whether or not openraft has installed it. Nothing
//! committed is cut: the snapshot covers all entries up to its index, and an entry that follows a contradicted
//! one is never committed. A crash during these writes needs no care, because the next start repeats them.

use std::io;

#[cfg(not(feature = "simulation"))]
use raft_log::api::raft_log_writer::RaftLogWriter as _;

use super::codec::Stored;
use super::{Engine, LogStore, purge, read_error};
use crate::failpoint::planted;
use crate::storage::Error;
use crate::types::{LogId, Vote};

impl LogStore {
    /// Aligns the log with a durable snapshot that ends at `last`, and permits purging up to there. Writes
    /// nothing if the log has that entry. Blocks.
    pub(crate) fn align_with_snapshot(&self, last: LogId) -> Result<(), Error> {
        self.allow_purge(last.index);
        let purged = self.read(|log| Ok(log.log_state().purged().map(|id| id.0)));
        let purged = purged.map_err(|error| read_error(&self.shared.dir, error))?;
        let held = self.entry(last.index)?.map(|entry| entry.log_id);
        if held == Some(last) || purged == Some(last) || planted("skip-log-alignment") {
            return Ok(());
        }
        tracing::info!(snapshot = %last, "the log does not reach the newest snapshot, and now begins after it");
        // An earlier release may have run on such a log. Its commit index then proves that the entries after
        // the snapshot are the leader's.
        let is_contradicted = held.is_some() && self.committed()? <= Some(last);
        let written = self.write(|engine| {
            raise_vote(engine, last)?;
            if is_contradicted {
                engine.log.truncate(last.index)?;
            }
            purge(engine, last).map(Some)
        });
        written.map_err(Error::io("write the log in", &self.shared.dir))
    }
}

/// Raft assumes that no entry is of a later leader than the vote. The vote cannot elect a second leader, because
/// it names one that has won.
fn raise_vote(Engine { log, .. }: &mut Engine, last: LogId) -> io::Result<()> {
    if log.log_state().vote().is_none_or(|vote| vote.0.leader_id < last.leader_id) {
        log.save_vote(Stored(Vote { leader_id: last.leader_id, committed: false }))?;
    }
    Ok(())
}
