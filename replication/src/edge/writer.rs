//! Writes the views of an edge to its disk, and waits only briefly for that, because a disk that hangs must not hold a
//! change back.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use meridian_proto::relay::Beginning;
use parking_lot::Mutex;
use tokio::time::timeout;

use super::log::EdgeLog;
use super::sender::Base;
use crate::platform::offload;
use crate::reads::catalog::View;

/// Far above a sync of a busy disk, and a small part of the time in which a stop must arrive.
const WRITE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
pub(super) struct Writer {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    is_behind: Arc<AtomicBool>,
}

#[derive(Debug)]
enum State {
    Idle(Box<EdgeLog>),
    /// A thread has the log. Only the newest view waits for it.
    Writing {
        next: Option<Box<Write>>,
    },
}

#[derive(Debug)]
pub(super) struct Write {
    pub(super) beginning: Beginning,
    /// `None` for a full copy.
    pub(super) base: Option<Base>,
    pub(super) view: Arc<View>,
}

impl Writer {
    /// `is_behind` is set while the disk lacks a change that is served. Views wait until [`Self::begin`].
    pub(super) fn new(is_behind: Arc<AtomicBool>) -> Self {
        Self { shared: Arc::new(Shared { state: Mutex::new(State::Writing { next: None }), is_behind }) }
    }

    /// Blocks until no view waits.
    pub(super) fn begin(&self, log: EdgeLog) {
        self.shared.write_all(Box::new(log), None);
    }

    /// Returns when the view is durable, the write has failed, or it is overdue. Does not wait behind an overdue write.
    pub(super) async fn write(&self, write: Write) {
        let log = {
            let mut state = self.shared.state.lock();
            match std::mem::replace(&mut *state, State::Writing { next: None }) {
                State::Idle(log) => log,
                State::Writing { next: skipped } => {
                    let base = if skipped.is_none() { write.base } else { None };
                    *state = State::Writing { next: Some(Box::new(Write { base, ..write })) };
                    return;
                }
            }
        };
        let shared = self.shared.clone();
        match timeout(WRITE_TIMEOUT, offload(move || shared.write_all(log, Some(write)))).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                self.shared.is_behind.store(true, Ordering::Relaxed);
                tracing::error!(%error, "writing the copy panicked: nothing more is written");
            }
            Err(_) => self.note_overdue(&format!("a write takes over {WRITE_TIMEOUT:?}")),
        }
    }

    pub(super) fn note_overdue(&self, why: &str) {
        // The lock orders this with the end of the write.
        let state = self.shared.state.lock();
        if matches!(*state, State::Writing { .. }) {
            self.shared.is_behind.store(true, Ordering::Relaxed);
            warn_behind(&format!("{why}, so changes are served from memory"));
        }
    }
}

impl Shared {
    /// Blocks until no view waits.
    fn write_all(&self, mut log: Box<EdgeLog>, mut write: Option<Write>) {
        loop {
            if let Some(write) = write
                && let Err(error) = log.write(write.beginning, write.base, &write.view)
            {
                warn_behind(&error.with_cause());
            }
            let mut state = self.state.lock();
            if let State::Writing { next } = &mut *state
                && let Some(next) = next.take()
            {
                write = Some(*next);
                continue;
            }
            if self.is_behind.swap(log.is_behind(), Ordering::Relaxed) && !log.is_behind() {
                tracing::info!("the copy on disk has caught up");
            }
            *state = State::Idle(log);
            return;
        }
    }
}

fn warn_behind(error: &str) {
    tracing::warn!(error, "the copy on disk is behind: a restart without upstream would serve it");
}
