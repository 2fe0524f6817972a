//! The HTTP routes of a process: those of `serve` and `control`, the admin listener, and the embedded manual.

pub mod admin;
pub(crate) mod openapi;
pub mod runbooks;

pub use meridian_control::http::console;
pub(crate) use meridian_control::http::{objects, rollout};
pub use meridian_serve::http::*;
