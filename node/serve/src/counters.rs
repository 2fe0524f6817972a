//! Keeps a node's own counters across restarts: recent events and distinct counts of each project, service
//! levels, the last use of keys, tokens and flags, and the regions of its edges.
//!
//! Memory holds the counters, and `<data_dir>/counters` holds a copy. One thread merges the copy into memory
//! after the start, and then writes the rows that change. Neither the start nor a request waits for that
//! thread, so a failing disk or a panic of sled costs only the copy. A damaged copy is discarded.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use foldhash::HashMap;
use meridian_model::state::Directory;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

mod generation;
mod store;
#[cfg(test)]
mod tests;

pub(crate) use generation::Generation;
use store::{Store, StoreError};

/// A crash loses the counts of one interval, or of several while more changes than one save may write.
const SAVE_INTERVAL: Duration = Duration::from_secs(5);

/// Bounds a periodic save, because the Raft log shares the disk. Earlier tables go first, and within a table
/// the rows that waited longest.
const MAX_SAVE_BYTES: usize = 2 << 20;

/// Rows are pruned after each change of the cluster, and once a minute for what a tick removes.
const PRUNE_ROUNDS: u64 = 12;

/// The delay after an error doubles from the minimum to the maximum.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(100);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// How long a stopping node waits for the last save.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// Counters in memory, seen as rows. Each table bounds the number and size of its rows.
pub trait Table: Send {
    /// Prefixes the table's keys on disk, so it never changes.
    fn name(&self) -> &'static str;

    /// The key of each row, with a number that changes whenever the row does.
    fn revisions(&self) -> Vec<(String, u64)>;

    /// `None` if the row is gone.
    fn encode(&self, key: &str) -> Option<Vec<u8>>;

    /// Adds a row of an earlier run to the counts of this run. `None` if the row is of no use.
    fn restore(&self, key: &str, value: &[u8]) -> Option<()>;

    /// Follows the last call of [`Table::restore`].
    fn finish_restore(&self) {}

    /// Removes the row if its project or credential is not in the directory, and returns whether it did.
    fn prune(&self, key: &str, directory: &Directory) -> bool;
}

/// Registers the metric that [`Saver::run`] counts its errors in.
pub fn register(registry: &mut Registry) -> Counter {
    let errors = Counter::default();
    let help = "Failures to read or write the directory `counters`; the node keeps counting in memory";
    registry.register("meridian_local_store_errors", help, errors.clone());
    errors
}

/// Copies tables between memory and disk.
pub struct Saver {
    path: PathBuf,
    tables: Vec<Box<dyn Table>>,
    directory: Box<dyn Fn() -> Option<Directory> + Send>,
    /// A second restore would count the rows on disk twice.
    is_restored: bool,
    /// The rows on disk, by the name of their table and their key.
    saved: HashMap<String, HashMap<String, Saved>>,
    round: u64,
    /// The newest audit record when all rows were last pruned.
    pruned_at: Option<u64>,
}

#[derive(Clone, Copy, Default)]
struct Saved {
    /// `None` for a row that was on disk when the store opened.
    revision: Option<u64>,
    /// The round that wrote it, and the last one that found it in memory.
    round: u64,
    seen_round: u64,
}

impl Saver {
    /// `data_dir` must have its identity file already, because a node refuses a directory that has other
    /// files without it. `directory` returns `None` while the node catches up and may lack projects or keys.
    pub fn new(
        data_dir: &Path,
        tables: Vec<Box<dyn Table>>,
        directory: impl Fn() -> Option<Directory> + Send + 'static,
    ) -> Self {
        let (path, directory) = (data_dir.join("counters"), Box::new(directory));
        Self {
            path,
            tables,
            directory,
            is_restored: false,
            saved: HashMap::default(),
            round: 0,
            pruned_at: None,
        }
    }

    /// Restores the tables, and saves them until cancelled and once more then.
    pub async fn run(self, errors: Counter, stopping: CancellationToken) -> io::Result<()> {
        // A real thread would make simulated runs differ.
        if cfg!(feature = "simulation") {
            stopping.cancelled().await;
            return Ok(());
        }
        // Both channels signal by closing.
        let (stop, stop_requested) = mpsc::channel::<()>();
        let (running, ended) = oneshot::channel::<()>();
        std::thread::Builder::new().name("counters".to_owned()).spawn(move || {
            self.work(&errors, |delay| stop_requested.recv_timeout(delay) == Err(RecvTimeoutError::Timeout));
            drop(running);
        })?;
        stopping.cancelled().await;
        drop(stop);
        if tokio::time::timeout(STOP_TIMEOUT, ended).await.is_err() {
            tracing::warn!("saving the counters takes too long: the newest counts are lost");
        }
        Ok(())
    }

    /// `sleep` returns false as soon as the node stops.
    fn work(mut self, errors: &Counter, sleep: impl Fn(Duration) -> bool) {
        let mut delay = MIN_RETRY_DELAY;
        // sled repeats its first error until it is reopened.
        while let Err(error) = self.open().and_then(|store| {
            while sleep(SAVE_INTERVAL) {
                self.save(&store, MAX_SAVE_BYTES)?;
            }
            self.save(&store, usize::MAX).map(drop)
        }) {
            errors.inc();
            tracing::warn!(path = %self.path.display(), %error, "the node keeps counting in memory");
            if let StoreError::Damaged(_) = error {
                // If this fails, the next attempt finds the damage again.
                let _ = std::fs::remove_dir_all(&self.path);
            }
            if !sleep(delay) {
                return;
            }
            delay = (delay * 2).min(MAX_RETRY_DELAY);
        }
    }

    fn open(&mut self) -> Result<Store, StoreError> {
        let (store, rows) = Store::open(&self.path)?;
        self.saved.clear();
        for (table, key) in rows.keys().filter_map(|key| key.split_once('/')) {
            self.saved.entry(table.to_owned()).or_default().insert(key.to_owned(), Saved::default());
        }
        if !std::mem::replace(&mut self.is_restored, true) {
            for (key, value) in &rows {
                // The next save removes the rows that no table takes.
                self.table_of(key).and_then(|(table, key)| table.restore(key, value));
            }
            self.tables.iter().for_each(|table| table.finish_restore());
        }
        Ok(store)
    }

    /// Writes changed rows up to about `budget_bytes`, removes rows that are gone, and returns how many rows
    /// it wrote or removed.
    fn save(&mut self, store: &Store, mut budget_bytes: usize) -> Result<usize, StoreError> {
        self.round += 1;
        let mut changes = Vec::new();
        let mut pruned_at = None;
        for table in &self.tables {
            let name = table.name();
            let mut rows = table.revisions();
            // Read after the rows, so that a key which was created and used just now is not taken as revoked.
            if let Some(directory) = (self.directory)() {
                let sequence = *pruned_at.get_or_insert(directory.audit_head().sequence);
                if self.pruned_at != Some(sequence) || self.round.is_multiple_of(PRUNE_ROUNDS) {
                    rows.retain(|(key, _)| !table.prune(key, &directory));
                }
            }
            let saved = self.saved.entry(name.to_owned()).or_default();
            for (key, revision) in changed_rows(rows, saved, self.round) {
                if budget_bytes == 0 {
                    break;
                }
                let Some(value) = table.encode(&key) else { continue };
                budget_bytes = budget_bytes.saturating_sub(key.len() + value.len());
                changes.push((format!("{name}/{key}"), Some(value)));
                saved.insert(
                    key,
                    Saved { revision: Some(revision), round: self.round, seen_round: self.round },
                );
            }
        }
        self.pruned_at = pruned_at;
        for (name, saved) in &mut self.saved {
            let gone = saved.extract_if(|_, row| row.seen_round != self.round);
            changes.extend(gone.map(|(key, _)| (format!("{name}/{key}"), None)));
        }
        store.write(&changes)?;
        Ok(changes.len())
    }

    fn table_of<'a>(&self, key: &'a str) -> Option<(&dyn Table, &'a str)> {
        let (name, key) = key.split_once('/')?;
        Some((&**self.tables.iter().find(|table| table.name() == name)?, key))
    }
}

/// Marks the saved rows as seen, and returns those that differ from the disk. The row that has waited longest is first.
fn changed_rows(
    mut rows: Vec<(String, u64)>,
    saved: &mut HashMap<String, Saved>,
    round: u64,
) -> Vec<(String, u64)> {
    rows.retain(|(key, revision)| {
        let Some(row) = saved.get_mut(key) else { return true };
        row.seen_round = round;
        row.revision != Some(*revision)
    });
    rows.sort_by_cached_key(|(key, _)| saved.get(key).map_or(0, |row| row.round));
    rows
}
