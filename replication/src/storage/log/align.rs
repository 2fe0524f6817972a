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

use codeq::OffsetSize as _;
#[cfg(not(feature = "simulation"))]
use raft_log::api::raft_log_writer::RaftLogWriter as _;

use super::codec::{Stored, Types};
use super::tail::Tail;
use super::writer::{Engine, purge};
use super::{LogStore, RaftLog, extent};
use crate::failpoint::planted;
use crate::storage::Error;
use crate::types::{LogId, Vote};

impl LogStore {
    /// Aligns the log with a durable snapshot that ends at `last`, and permits purging up to there. Writes
    /// nothing if the log has that entry. Blocks. It bypasses the queue, so call it before any other write.
    pub(crate) fn align_with_snapshot(&self, last: LogId) -> Result<(), Error> {
        self.allow_purge(last.index);
        let purged = self.shared.memory.lock().tail.purged();
        let held = self.entry(last.index)?.map(|entry| entry.log_id);
        if held == Some(last) || purged == Some(last) || planted("skip-log-alignment") {
            return Ok(());
        }
        tracing::info!(snapshot = %last, "the log does not reach the newest snapshot, and now begins after it");
        // An earlier release may have run on such a log. Its commit index then proves that the entries after
        // the snapshot are the leader's.
        let is_contradicted = held.is_some() && self.committed() <= Some(last);
        let mut engine = self.shared.engine.write();
        let Engine { log, unsynced, .. } = engine.as_mut().ok_or(Error::Closed)?;
        let mut write = || {
            raise_vote(log, last)?;
            if is_contradicted {
                log.truncate(last.index)?;
            }
            let last_record = purge(log, last)?;
            self.shared.usage.advance(extent(log, last_record.end().0));
            self.shared.memory.lock().tail = Tail::of(log);
            unsynced.sync(log).map(drop)
        };
        write().map_err(Error::io("write the log in", &self.shared.dir))
    }
}

/// Raft assumes that no entry is of a later leader than the vote. The vote cannot elect a second leader, because
/// it names one that has won.
fn raise_vote(log: &mut RaftLog<Types>, last: LogId) -> io::Result<()> {
    if log.log_state().vote().is_none_or(|vote| vote.0.leader_id < last.leader_id) {
        log.save_vote(Stored(Vote { leader_id: last.leader_id, committed: false }))?;
    }
    Ok(())
}
