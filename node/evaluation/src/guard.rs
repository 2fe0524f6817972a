//! Keeps a library's panics and its recursion from ending the node.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// One operator takes about 40 KB of stack in a build without optimisation, and far less in any other.
const OPERATOR_STACK_BYTES: usize = 64 << 10;

/// For the recursion over a value, whose frames are small.
const BASE_STACK_BYTES: usize = 512 << 10;

thread_local! {
    static HOLDS_CONTEXT: Cell<bool> = const { Cell::new(false) };
}

/// Whether this thread runs a library on a user's text. A panic hook must then omit the message, which may quote it.
pub fn holds_context() -> bool {
    HOLDS_CONTEXT.get()
}

/// Runs a library on a user's text. `None` if it panics.
pub(crate) fn guarded<T>(work: impl FnOnce() -> T) -> Option<T> {
    let before = HOLDS_CONTEXT.replace(true);
    let result = catch_unwind(AssertUnwindSafe(work)).ok();
    HOLDS_CONTEXT.set(before);
    result
}

/// Runs work that nests this many operators. It gets a stack of its own if the thread has too little left.
pub(crate) fn with_stack<T>(operators: usize, work: impl FnOnce() -> T) -> T {
    let bytes = BASE_STACK_BYTES + operators * OPERATOR_STACK_BYTES;
    stacker::maybe_grow(bytes, bytes + BASE_STACK_BYTES, work)
}
