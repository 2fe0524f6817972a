//! Keeps the client registries of a member or an edge in `<data_dir>/roster`, so that a restart hides no missing client
//! and no silent edge.
//!
//! ```text
//! checksum of the rest   Unix milliseconds u64, big-endian   SavedRegistries
//! ```
//!
//! Only one thread touches the file, so a hung disk holds up no request. It never syncs, because the Raft log shares the disk.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use meridian_model::checksum;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::AdoptionTracker;
use super::clients::Clients;
use super::edges::Edges;
use super::saved::SavedRegistries;
use crate::now_ms;

/// A crash loses the arrivals and ends of one pause. That is a second, and one more for each 5,000 streams or so.
const BYTES_PER_S: usize = 200_000;

/// The same streams are saved again after this time, because the last save stands for the time of a crash.
const REFRESH_MS: u64 = 10_000;

/// How long a node waits for the file when it starts and when it stops.
const DISK_TIMEOUT: Duration = Duration::from_secs(2);

/// The handle of the thread. Both channels signal by closing.
pub struct RegistryFile {
    stop: mpsc::Sender<()>,
    ended: oneshot::Receiver<()>,
}

impl RegistryFile {
    /// Restores the registries, and saves them from then on. A node that has never run misses no file.
    pub async fn open(data_dir: &Path, has_run_before: bool, adoption: &AdoptionTracker) -> io::Result<Self> {
        let (stop, stop_requested) = mpsc::channel();
        let (running, ended) = oneshot::channel();
        // A real thread would make simulated runs differ.
        if cfg!(feature = "simulation") {
            return Ok(Self { stop, ended });
        }
        if has_run_before {
            adoption.clients.restore(SavedRegistries::lost(), 0);
        }
        let keeper = Keeper {
            path: data_dir.join("roster"),
            clients: adoption.clients.clone(),
            edges: adoption.edges.clone(),
        };
        let (restoring, restored) = oneshot::channel::<()>();
        std::thread::Builder::new().name("roster".to_owned()).spawn(move || {
            keeper.restore();
            drop(restoring);
            keeper.keep_saving(|pause| stop_requested.recv_timeout(pause) == Err(RecvTimeoutError::Timeout));
            drop(running);
        })?;
        _ = timeout(DISK_TIMEOUT, restored).await;
        Ok(Self { stop, ended })
    }

    /// Saves the registries once more when the node stops.
    pub async fn close_on(self, stopping: CancellationToken) -> io::Result<()> {
        stopping.cancelled().await;
        drop(self.stop);
        if timeout(DISK_TIMEOUT, self.ended).await.is_err() {
            tracing::warn!(
                "saving the client registry takes too long: the newest clients are unknown after a restart"
            );
        }
        Ok(())
    }
}

struct Keeper {
    path: PathBuf,
    clients: Arc<Clients>,
    edges: Arc<Mutex<Edges>>,
}

impl Keeper {
    fn restore(&self) {
        if let Some((saved_at_ms, mut saved)) = fs::read(&self.path).ok().and_then(|bytes| unseal(&bytes)) {
            let age_ms = now_ms().saturating_sub(saved_at_ms);
            self.edges.lock().restore(std::mem::take(&mut saved.edges), age_ms);
            self.clients.restore(saved, age_ms);
        }
    }

    fn changes(&self) -> u64 {
        self.clients.changes() + self.edges.lock().changes
    }

    /// `sleep` returns false as soon as the node stops.
    fn keep_saving(&self, sleep: impl Fn(Duration) -> bool) {
        let mut last = LastSave::default();
        self.save(&mut last);
        while sleep(Duration::from_secs(1 + (last.bytes.unwrap_or(0) / BYTES_PER_S) as u64)) {
            if self.changes() != last.changes || self.clients.uptime_ms() >= last.at + REFRESH_MS {
                self.save(&mut last);
            }
        }
        self.save(&mut last);
    }

    fn save(&self, last: &mut LastSave) {
        last.changes = self.changes();
        last.at = self.clients.uptime_ms();
        let saved_at_ms = now_ms();
        let edges = self.edges.lock().save();
        let registries = SavedRegistries { edges, ..self.clients.save() }.encode_to_vec();
        if registries.is_empty() && last.bytes == Some(0) {
            return;
        }
        let staged = self.path.with_extension("tmp");
        let written = write_private(&staged, &seal(saved_at_ms, &registries));
        match written.and_then(|()| fs::rename(&staged, &self.path)) {
            Ok(()) => last.bytes = Some(registries.len()),
            Err(error) => {
                // An outdated file would pass for a complete one.
                _ = fs::remove_file(&self.path);
                _ = fs::remove_file(&staged);
                last.bytes = None;
                if !std::mem::replace(&mut last.has_warned, true) {
                    tracing::warn!(path = %self.path.display(), %error, "the node keeps its client registry only \
                        in memory");
                }
            }
        }
    }
}

#[derive(Default)]
struct LastSave {
    changes: u64,
    at: u64,
    /// The size of the registries. `None` if the file lacks them.
    bytes: Option<usize>,
    has_warned: bool,
}

fn write_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?.write_all(bytes)
}

fn seal(saved_at_ms: u64, registries: &[u8]) -> Vec<u8> {
    let time = saved_at_ms.to_be_bytes();
    [&checksum::of([&time[..], registries])[..], &time[..], registries].concat()
}

fn unseal(bytes: &[u8]) -> Option<(u64, SavedRegistries)> {
    let (stored, rest): (&checksum::Checksum, _) = bytes.split_first_chunk()?;
    let (time, registries) = rest.split_first_chunk::<8>()?;
    if checksum::of([&time[..], registries]) != *stored {
        return None;
    }
    Some((u64::from_be_bytes(*time), SavedRegistries::decode(registries).ok()?))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a panic fails the test")]
    use super::*;
    use crate::adoption::{ClientId, Counted, MISSING_MS, parse, roll_call};

    #[test]
    fn registry_file_keeps_an_open_stream_until_it_is_old_and_admits_damage() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("roster");
        let start =
            || Keeper { path: path.clone(), clients: Arc::new(Clients::new(|| 0)), edges: Arc::default() };
        let at = &parse("shop/live").unwrap();
        let first = start();
        let _open = first.clients.open(Counted { at, id: 7, is_canary: false }, None, ClientId::default());
        first.keep_saving(|_| false);
        let whole = fs::read(&path).unwrap();
        let old = seal(now_ms() - 2 * MISSING_MS, &first.clients.save().encode_to_vec());
        let cut = &whole[..whole.len() - 1];

        for (bytes, missing, has_forgotten) in [(&whole[..], 1, false), (&old[..], 0, false), (cut, 0, true)]
        {
            fs::write(&path, bytes).unwrap();
            let next = start();
            next.clients.restore(SavedRegistries::lost(), 0);
            next.restore();
            let mut counts = next.clients.progress_with_registry(at, 2);
            assert_eq!(roll_call(&mut [(0, &mut counts)], 2).len(), missing);
            assert_eq!(counts.roster.unwrap().has_forgotten, has_forgotten);
        }
    }
}
