//! The operator's subcommands of `meridian`.
//!
//! This crate is internal: its API may change in any release.
//!
//! `cli` lists the commands. Each file in `commands` holds one subject: its arguments, its calls of
//! `meridian-client`, and its output. A result is a `View`, with a text form and a JSON form. A failure is a
//! `CommandError`, with a hint and an [`exit`] code.
//!
//! Stdout carries only results, so that it can be piped. Notes and errors go to stderr.

#![forbid(unsafe_code)]

mod cli;
mod commands;
mod connection;
mod context;
mod credential_files;
mod error;
pub mod exit;
mod findings;
mod flags;
mod format;
mod global;
mod id_file;
mod input;
mod names;
mod output;
mod pipeline;
mod remedies;
pub mod script;
mod shell;
mod table;
mod text;
mod token;
mod trace;
mod view;

pub use cli::{Command, run};
pub use commands::doctor::{diagnosed, doctor};
pub use connection::Connection;
pub use context::create_context;
pub use credential_files::{Reloaded, TlsFiles};
pub use error::error_codes;
pub use flags::{secret_or_stdin, up_to_an_hour, up_to_ten_years};
pub use global::Global;
pub use output::{tell, tell_failure, warn};
pub use shell::interrupted;
pub use table::Table;
pub use text::shell_word;
pub use view::OutputFormat;
