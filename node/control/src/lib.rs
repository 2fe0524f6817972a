//! What only a member does: writes, the admin API, rollouts, sign-in, backups and the console.
//!
//! This crate is internal: its API may change in any release.
//!
//! A module imports only modules below it in this table.
//!
//! | module | role |
//! |---|---|
//! | [`http`] | the routes of the console and of webhooks; the files of the page are in `page/` |
//! | [`console`] | the feed of the console, and the admin calls of its HTTP routes |
//! | [`admin`] | the admin API in both versions, and sign-in |
//! | `forwarder` | the connections by which a member forwards commands to the leader |
//! | `status`, `wire` | errors and values as the admin API sends them |
//! | [`rollout`] | the controller of rollouts, and its guards |
//! | [`writes`] | the one way by which documents, objects and ID lists change |
//! | `restored` | the notes about environments whose newest versions a restore may have lost |
//! | [`backup`] | scheduled and manual backups |
//! | `identity` | identity tokens of people and pipelines, and the calls to their issuers |

#![forbid(unsafe_code)]

pub mod admin;
pub mod backup;
pub mod console;
mod forwarder;
pub mod http;
mod identity;
mod restored;
pub mod rollout;
mod status;
#[cfg(test)]
#[path = "../../serve/src/grpc/testing.rs"]
mod testing;
mod usage;
mod wire;
pub mod writes;

pub use wire::audit_record;
