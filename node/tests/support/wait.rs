//! Waiting for other processes. Each wait fails at once if a process of its test has ended unasked.

use std::cell::RefCell;
use std::io::{BufRead as _, BufReader, Read};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::SOON;

thread_local! {
    /// The processes that this thread's test has started, and whose end it has not asked for.
    static RUNNING: RefCell<Vec<Arc<Transcript>>> = const { RefCell::new(Vec::new()) };
}

/// Polls until the closure returns a value.
#[track_caller]
pub(crate) fn eventually<T>(what: &str, within: Duration, mut look: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        // Before the look, because a process may do what the test waits for and then end.
        let ended = RUNNING.with_borrow(|all| all.iter().find(|process| process.has_ended()).cloned());
        if let Some(seen) = look() {
            return seen;
        }
        if let Some(ended) = ended {
            panic!("`meridian {}` has ended before this: {what}. It said:\n{}", ended.command, ended.text());
        }
        assert!(began.elapsed() < within, "not within {within:?}: {what}");
        pause(began);
    }
}

/// Polls until the condition holds, for [`SOON`] at most.
#[track_caller]
pub(crate) fn until(what: &str, mut holds: impl FnMut() -> bool) {
    eventually(what, SOON, || holds().then_some(()));
}

/// Grows with the wait, because many polls start a command, which takes the processor from the nodes.
#[expect(clippy::disallowed_methods, reason = "other processes give no notice")]
pub(super) fn pause(began: Instant) {
    std::thread::sleep((began.elapsed() / 8).clamp(Duration::from_millis(20), Duration::from_millis(250)));
}

/// The stderr of a process. Its end stands for the end of the process, so that a failed wait has the last line.
pub(super) struct Transcript {
    command: String,
    text: Mutex<String>,
    has_ended: AtomicBool,
}

impl Transcript {
    /// The waits of the calling thread depend on this process from now on.
    pub(super) fn watched(command: &str) -> Arc<Self> {
        let transcript =
            Arc::new(Self { command: command.to_owned(), text: Mutex::default(), has_ended: false.into() });
        RUNNING.with_borrow_mut(|all| all.push(transcript.clone()));
        transcript
    }

    pub(super) fn expect_end(self: &Arc<Self>) {
        RUNNING.with_borrow_mut(|all| all.retain(|other| !Arc::ptr_eq(self, other)));
    }

    pub(super) fn record(&self, stderr: impl Read) {
        for line in BufReader::new(stderr).split(b'\n').map_while(Result::ok) {
            *self.text.lock().unwrap() += &format!("{}\n", String::from_utf8_lossy(&line));
        }
        self.has_ended.store(true, Ordering::Release);
    }

    pub(super) fn text(&self) -> String {
        self.text.lock().unwrap().clone()
    }

    fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Acquire)
    }
}

#[test]
#[should_panic(expected = "`meridian serve` has ended before this: it is ready. It said:\nerror: ")]
fn wait_fails_with_the_words_of_a_process_that_has_ended() {
    let _node = super::Process::start(["serve", "--no-such-option"]);
    until("it is ready", || false);
}
