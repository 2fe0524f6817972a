//! The `meridian` program: [`server`] starts and stops members, edges and agents, and [`commands`] has the local tools.
//!
//! This crate is internal: applications use `meridian-client`.
//!
//! Each commit compiles this crate again, because it embeds the commit and the manual. Keep it small.

#![forbid(unsafe_code)]

pub mod commands;
pub mod http;
pub mod server;
