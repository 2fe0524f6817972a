//! Evaluates flags for one user, as the SDKs of each format do.
//!
//! An engine is built once from a document, and is then shared. Its memory and its depth of recursion are bounded,
//! whatever the document holds. No error quotes a context, because a context is personal data.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};

pub mod flagd;
mod statsig;
pub mod trial;
pub mod unleash;

/// The attributes of a user.
pub type Context = serde_json::Map<String, serde_json::Value>;

/// Fits the largest document. Only shared rules and regular expressions can multiply beyond it.
pub const MAX_ENGINE_BYTES: usize = 256 << 20;

/// Rules up to this size take some tens of microseconds for a small context, unless they have loops or regular
/// expressions. Such an evaluation is *quick*.
const MAX_QUICK_RULE_BYTES: usize = 8 << 10;

#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    #[error("the document cannot be read: {0}")]
    Unreadable(#[from] serde_json::Error),
    #[error(
        "the rules would take more than {} MB, because each use of a shared rule or regular expression is compiled anew",
        MAX_ENGINE_BYTES >> 20
    )]
    TooLarge,
}

thread_local! {
    static HOLDS_CONTEXT: Cell<bool> = const { Cell::new(false) };
}

/// Whether this thread evaluates. A panic hook must then omit the message, which may quote the context.
pub fn holds_context() -> bool {
    HOLDS_CONTEXT.get()
}

/// Runs a library on a context. `None` if it panics.
fn guarded<T>(evaluate: impl FnOnce() -> T) -> Option<T> {
    HOLDS_CONTEXT.set(true);
    let result = catch_unwind(AssertUnwindSafe(evaluate)).ok();
    HOLDS_CONTEXT.set(false);
    result
}

/// The estimated memory of an engine.
#[derive(Clone, Copy, Debug, Default)]
struct Weight {
    bytes: usize,
}

impl Weight {
    fn add(&mut self, bytes: usize) -> Result<(), BuildError> {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes > MAX_ENGINE_BYTES { Err(BuildError::TooLarge) } else { Ok(()) }
    }
}
