//! Writes events without blocking the clients. A full queue drops events, which makes the run inconclusive.

use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Context as _;
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::{End, Event, FILE, Run};

/// Ten seconds at 6,000 events a second, in about 10 MB.
const MAX_QUEUED_EVENTS: usize = 60_000;

/// Cheap to clone.
#[derive(Clone, Debug)]
pub struct Recorder {
    started: Instant,
    events: mpsc::Sender<Event>,
    dropped: Arc<AtomicU64>,
}

/// The file that is being written.
#[derive(Debug)]
pub struct Writing {
    recorder: Recorder,
    task: JoinHandle<io::Result<()>>,
}

/// Creates the file in `dir` and starts the clock of the run.
pub fn start(dir: &Path, run: Run) -> anyhow::Result<(Recorder, Writing)> {
    let path = dir.join(FILE);
    let file = File::create(&path).with_context(|| format!("cannot make {}", path.display()))?;
    let mut file = BufWriter::new(file);
    write(&mut file, &Event::Run(Box::new(run)))
        .with_context(|| format!("cannot write to {}", path.display()))?;
    let (events, waiting) = mpsc::channel(MAX_QUEUED_EVENTS);
    let recorder = Recorder { started: Instant::now(), events, dropped: Arc::default() };
    let task = tokio::task::spawn_blocking(move || write_all(file, waiting));
    Ok((recorder.clone(), Writing { recorder, task }))
}

impl Recorder {
    pub fn now_us(&self) -> u64 {
        self.at_us(Instant::now())
    }

    /// Returns 0 for a moment before the start.
    pub fn at_us(&self, moment: Instant) -> u64 {
        let elapsed = moment.saturating_duration_since(self.started);
        u64::try_from(elapsed.as_micros()).expect("no run lasts half a million years")
    }

    /// Keeps an event, or counts that it was dropped.
    pub fn record(&self, event: impl Into<Event>) {
        match self.events.try_send(event.into()) {
            Ok(()) => {}
            Err(TrySendError::Full(_) | TrySendError::Closed(_)) => {
                self.dropped.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
}

impl Writing {
    /// Flushes the queue and writes the last line, after all clients have stopped. Returns the dropped count.
    pub async fn end(self) -> anyhow::Result<u64> {
        let at_us = self.recorder.now_us();
        self.end_at(at_us).await
    }

    /// `at_us` is the time until which the checks expect the clients to work.
    pub(crate) async fn end_at(self, at_us: u64) -> anyhow::Result<u64> {
        let Self { recorder, task } = self;
        let dropped = recorder.dropped.load(Ordering::Relaxed);
        // If the task has ended early, awaiting it returns the error.
        let _ = recorder.events.send(Event::End(End { at_us, dropped })).await;
        task.await.context("the writer of the history panicked")?.context("cannot write the history")?;
        Ok(dropped)
    }
}

/// Writes until the end event, or until all senders are dropped.
fn write_all(mut file: BufWriter<File>, mut events: mpsc::Receiver<Event>) -> io::Result<()> {
    while let Some(event) = events.blocking_recv() {
        write(&mut file, &event)?;
        if matches!(event, Event::End(_)) {
            break;
        }
    }
    file.flush()
}

fn write(file: &mut impl io::Write, event: &Event) -> io::Result<()> {
    serde_json::to_writer(&mut *file, event)?;
    file.write_all(b"\n")
}
