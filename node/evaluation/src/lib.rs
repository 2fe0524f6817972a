//! Evaluates flags for one user, as the SDKs of each format do.
//!
//! This crate is internal: its API may change in any release.
//!
//! An engine is built once from a document, and is then shared. The engine of the next version shares the unchanged flags.
//!
//! Each flag fails alone: if it does not compile, if the engine has no memory left for it, or if its evaluation exceeds
//! the [`Budget`]. A [`Review`] finds such flags before a client does. No error quotes a context, because a context is personal data.

mod budget;
mod context;
mod engine;
pub mod explain;
pub mod flagd;
mod guard;
mod memo;
mod pattern;
mod review;
pub mod statsig;
pub mod unleash;

pub use budget::Budget;
pub use context::read_context;
pub use guard::holds_context;
pub use review::{Fault, Review};

/// The attributes of a user.
pub type Context = serde_json::Map<String, serde_json::Value>;

/// Fits the largest document. Only shared rules and regular expressions can multiply beyond it.
pub const MAX_ENGINE_BYTES: usize = 256 << 20;

/// Rules and answers up to this size take some tens of microseconds. Loops and patterns count in [`Budget::quick`].
const MAX_QUICK_RULE_BYTES: usize = 8 << 10;

/// The list of flags itself is malformed, which the check of a publish rules out.
#[derive(Debug, thiserror::Error)]
#[error("the document cannot be read: {0}")]
pub struct Unreadable(#[from] serde_json::Error);
