//! Lets a test run alone. Every other test shares the machine from its first process until its thread ends.

use std::cell::OnceCell;
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard, TryLockError};
use std::time::Instant;

use super::wait::pause;

static MACHINE: RwLock<()> = RwLock::new(());

thread_local! {
    static TURN: OnceCell<Turn> = const { OnceCell::new() };
}

enum Turn {
    Shared { _guard: RwLockReadGuard<'static, ()> },
    Alone { _guard: RwLockWriteGuard<'static, ()> },
}

/// Waits until no other test runs, and keeps the others waiting. The test must start all processes on its own thread.
pub(crate) fn run_alone() {
    let began = Instant::now();
    // A writer in the lock's queue would block the second thread of a running test, which then never ends.
    let guard = loop {
        match MACHINE.try_write() {
            Ok(guard) => break guard,
            Err(TryLockError::Poisoned(poisoned)) => break poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => pause(began),
        }
        assert!(TURN.with(|turn| turn.get().is_none()), "call `run_alone` before the first process starts");
    };
    TURN.with(|turn| _ = turn.set(Turn::Alone { _guard: guard }));
}

/// Waits while another test runs alone.
pub(super) fn wait_for_turn() {
    let share = || Turn::Shared { _guard: MACHINE.read().unwrap_or_else(PoisonError::into_inner) };
    TURN.with(|turn| _ = turn.get_or_init(share));
}

pub(super) fn runs_alone() -> bool {
    TURN.with(|turn| matches!(turn.get(), Some(Turn::Alone { .. })))
}
