//! Stdout and stderr for processes that run for long, which must go on when the reader of their output hangs.
//!
//! After [`OutputQueue::start`] a thread does the writing. Before that, each line is written at once.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Write as _};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Several thousand lines. A full queue drops its oldest lines, because the last ones explain an exit.
const MAX_BYTES: usize = 1 << 20;

/// A reader that takes longer for one line hangs.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

pub static STDERR: OutputQueue = OutputQueue::new(|line| io::stderr().write_all(line));

pub static STDOUT: OutputQueue = OutputQueue::new(|line| {
    let mut stdout = io::stdout().lock();
    stdout.write_all(line).and_then(|()| stdout.flush())
});

#[derive(Debug)]
pub struct OutputQueue {
    sink: fn(&[u8]) -> io::Result<()>,
    state: Mutex<State>,
    pushed: Condvar,
    emptied: Condvar,
}

#[derive(Debug)]
struct State {
    is_started: bool,
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    dropped: u64,
    /// When the thread began the write that it is in.
    writing_since: Option<Instant>,
    /// The result of the last write, if it failed.
    error: Option<ErrorKind>,
}

impl OutputQueue {
    const fn new(sink: fn(&[u8]) -> io::Result<()>) -> Self {
        let state = State {
            is_started: false,
            lines: VecDeque::new(),
            bytes: 0,
            dropped: 0,
            writing_since: None,
            error: None,
        };
        Self { sink, state: Mutex::new(state), pushed: Condvar::new(), emptied: Condvar::new() }
    }

    /// Starts the thread, unless it runs. It calls `report_dropped` with the number of lost lines once the reader has
    /// caught up. That function may push a line.
    pub fn start(&'static self, report_dropped: impl Fn(u64) + Send + 'static) -> io::Result<()> {
        let mut state = self.lock();
        if !state.is_started {
            std::thread::Builder::new().name("output".to_owned()).spawn(move || self.run(report_dropped))?;
            state.is_started = true;
        }
        Ok(())
    }

    /// Queues whole lines. Once the thread runs, this never waits, and the error is that of an earlier write.
    pub fn push(&self, line: &[u8]) -> io::Result<()> {
        let mut state = self.lock();
        if !state.is_started {
            drop(state);
            return (self.sink)(line);
        }
        while state.bytes + line.len() > MAX_BYTES && state.pop().is_some() {
            state.dropped += 1;
        }
        state.bytes += line.len();
        state.lines.push_back(line.to_vec());
        self.pushed.notify_one();
        state.result()
    }

    /// Like [`Self::push`], followed by [`Self::flush`].
    pub fn write(&self, line: &[u8]) -> io::Result<()> {
        let pushed = self.push(line);
        self.flush();
        pushed.and_then(|()| self.lock().result())
    }

    /// Waits until all lines are written, for at most a second. Does not wait for a reader that hangs already.
    pub fn flush(&self) {
        let state = self.lock();
        let waited = state.writing_since.map_or(Duration::ZERO, |since| since.elapsed());
        let is_busy = |state: &mut State| state.writing_since.is_some() || !state.lines.is_empty();
        drop(self.emptied.wait_timeout_while(state, FLUSH_TIMEOUT.saturating_sub(waited), is_busy));
    }

    /// The lines that were dropped since the start.
    pub fn dropped(&self) -> u64 {
        self.lock().dropped
    }

    fn run(&self, report_dropped: impl Fn(u64)) {
        let mut reported = 0;
        let mut state = self.lock();
        loop {
            if let Some(line) = state.pop() {
                state.writing_since = Some(Instant::now());
                drop(state);
                let written = (self.sink)(&line);
                state = self.lock();
                state.error = written.err().map(|error| error.kind());
            } else if state.dropped > reported {
                let count = state.dropped - std::mem::replace(&mut reported, state.dropped);
                drop(state);
                report_dropped(count);
                state = self.lock();
            } else {
                state.writing_since = None;
                self.emptied.notify_all();
                state = self.pushed.wait(state).unwrap_or_else(PoisonError::into_inner);
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn pop(&mut self) -> Option<Vec<u8>> {
        self.lines.pop_front().inspect(|line| self.bytes -= line.len())
    }

    fn result(&self) -> io::Result<()> {
        self.error.map_or(Ok(()), |kind| Err(kind.into()))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn hung_reader_blocks_no_writer_and_later_gets_the_newest_lines_and_a_count() {
        static READ: Mutex<Vec<u8>> = Mutex::new(Vec::new());
        static QUEUE: OutputQueue = OutputQueue::new(|line| READ.lock().unwrap().write_all(line));
        let (report, reported) = std::sync::mpsc::channel();
        QUEUE.start(move |count| report.send(count).unwrap()).unwrap();

        let hang = READ.lock().unwrap();
        while QUEUE.lock().writing_since.is_none() {
            QUEUE.write(b"").unwrap();
        }
        QUEUE.lock().lines.clear();
        for letter in b"abcdef" {
            QUEUE.push(&vec![*letter; MAX_BYTES / 4]).unwrap();
        }
        QUEUE.flush();
        assert_eq!(QUEUE.dropped(), 2);

        drop(hang);
        assert_eq!(reported.recv(), Ok(2));
        let mut read = READ.lock().unwrap().clone();
        read.dedup();
        assert_eq!(read, b"cdef");
    }
}
