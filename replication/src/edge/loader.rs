//! Loads the copy of an edge at its start, and waits only while the disk makes progress, because a disk that hangs must not
//! keep the edge from its upstream.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::time::timeout;

use super::EdgeReplica;
use super::log::EdgeLog;
use super::writer::Writer;
use crate::platform::offload;
use crate::storage::Error;

/// Longer than the timeout of a write, because an edge without its copy may take an older state from a stale upstream.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Shows the copy, and gives the log to the writer. After a stall, both happen in the background.
pub(super) async fn load(mut log: EdgeLog, edge: EdgeReplica, writer: &Writer) -> Result<(), Error> {
    let progressed_at = Arc::new(Mutex::new(Instant::now()));
    let work = {
        let (progressed_at, writer) = (progressed_at.clone(), writer.clone());
        move || {
            let copy = log.open(|| *progressed_at.lock() = Instant::now())?;
            if copy.is_some_and(|view| edge.show_copy(log.cluster_id(), view)) {
                log.resume();
            }
            writer.begin(log);
            Ok(())
        }
    };
    let mut loading = Box::pin(offload(work));
    let time_left = || STALL_TIMEOUT.checked_sub(progressed_at.lock().elapsed());
    while let Some(time_left) = time_left() {
        if let Ok(loaded) = timeout(time_left, &mut loading).await {
            return loaded.unwrap_or_else(|panicked| std::panic::resume_unwind(panicked.into_panic()));
        }
    }
    writer.note_overdue(&format!("the disk has hung for {STALL_TIMEOUT:?} at the start"));
    tokio::spawn(async move {
        if let Ok(Err(error)) = loading.await {
            tracing::error!(error = error.with_cause(), "the directory is unusable, so nothing is written");
        }
    });
    Ok(())
}
