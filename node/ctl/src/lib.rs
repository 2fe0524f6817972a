//! The operator's subcommands of `meridian`: publish, look, roll back.
//!
//! A command is one or a few calls of `meridian-client`. What it brings becomes a *view*, which knows its two
//! forms: text for people, one line of JSON for programs. What goes wrong becomes a *problem*, which knows what to do
//! next and how to [`exit`].
//!
//! Stdout carries results only, so that it can be piped; notes and errors go to stderr.
//!
//! Left to others: reaching the cluster (`meridian-client`), and what is right in a document (the cluster checks).

#![forbid(unsafe_code)]

pub(crate) mod args;
pub(crate) mod commands;
pub(crate) mod error;
pub mod exit;
pub(crate) mod flags;
pub(crate) mod global;
pub(crate) mod input;
pub mod json;
pub(crate) mod names;
pub(crate) mod output;
pub(crate) mod parsed;
pub(crate) mod run;
pub mod secret;
pub(crate) mod table;
pub(crate) mod trace;
pub(crate) mod view;

pub use args::{Command, Global, OutputFormat, up_to_an_hour, up_to_ten_years};
pub use run::{diagnosed, doctor, run, tell};
pub use table::Table;
pub use view::service_levels;
