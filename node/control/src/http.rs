//! The HTTP routes of the console and of webhooks. `gateway` turns their requests into admin calls.

mod activity;
pub mod console;
mod flag_use;
mod gateway;
pub mod objects;
mod pending;
pub mod rollout;
mod settings;
mod sign_in;
