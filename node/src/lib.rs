//! The `meridian` program: [`server`] starts and stops members, edges and agents, and [`commands`] has the local tools.
//!
//! This crate is internal: applications use `meridian-client`. The re-exports keep its released paths.
//! `.ci/api.sh` fails if they lose an item or gain one, and `docs/releasing.md` says what to do then.
//!
//! Each commit compiles this crate again, because it embeds the commit and the manual. Keep it small.

#![forbid(unsafe_code)]

pub mod commands;
pub mod http;
pub mod server;

pub use meridian_control::{backup, console, rollout, writes};
pub use meridian_serve::{
    admission, auth, config, events, lifecycle, listener, objects, observability, protocols, reads, render,
    tls,
};

/// The services of the gRPC port.
pub mod grpc {
    pub use meridian_control::admin::{Admin, permission, service};
    pub use meridian_serve::grpc::*;
}
