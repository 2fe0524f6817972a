//! The results that the command prints with `--output json`, and that nodes send over HTTP.
//!
//! Field names are a contract with scripts: fields may be added, but never changed. `meridian-ctl` has the text forms, and
//! the golden tests of both.

mod change;
mod client_count;
mod comparison;
mod diagnoses;
mod events;
mod finding;
mod flag_use;
mod freshness;
mod history;
mod objects;
mod pins;
mod queue;
mod rollout;
mod service_levels;
mod status;
mod traffic;
mod try_user;
mod unconfirmed;

pub use change::*;
pub use client_count::*;
pub use comparison::*;
pub use diagnoses::*;
pub use events::*;
pub use finding::*;
pub use flag_use::*;
pub use freshness::*;
pub use history::*;
pub use objects::*;
pub use pins::*;
pub use queue::*;
pub use rollout::*;
pub use service_levels::*;
pub use status::*;
pub use traffic::*;
pub use try_user::*;
pub use unconfirmed::*;

/// JSON that the node has written. Null if there is none.
fn parsed(json: &[u8]) -> serde_json::Value {
    serde_json::from_slice(json).unwrap_or_default()
}
