//! The replicated state, and the commands that change it.
//!
//! This crate is internal: its API may change in any release.
//!
//! This crate is pure: it has no I/O, clock or randomness. Time enters as data in the commands.
//! All replicas must get the same state from the same log, so a change of behaviour needs a new state version. Rules that
//! only the leader applies belong in `node/flags`.
//!
//! | module | subject |
//! |---|---|
//! | [`ids`] | validated names, versions and digests |
//! | [`document`] | the compressed bytes of a config |
//! | [`project`], [`rollout`], [`credential`], [`quota`], [`id_list`], [`fleet`] | the parts of the state |
//! | [`facts`], [`pin`], [`queue`] | what the leader knows about a write, what must not return, and what waits for a rollout |
//! | [`mirror`] | the environments that follow a source outside the cluster |
//! | [`issuer`] | the issuers whose identity tokens the cluster trusts, and their rules |
//! | [`deletion`] | deleted environments and projects |
//! | [`bounds`], [`share`] | fixed sizes, and a project's part of them |
//! | [`audit`] | the hash-chained audit log |
//! | [`command`], [`outcome`] | log commands and their results |
//! | [`state`] | `State::apply`, the only mutation |
//! | [`row`], [`snapshot`], [`checksum`] | the state as stored rows, and its digest |
//! | [`wire`] | protobuf conversions |

#![forbid(unsafe_code)]

pub mod audit;
pub mod checksum;
pub mod command;
pub mod credential;
pub mod deletion;
pub mod document;
pub mod facts;
pub mod fleet;
mod holdings;
pub mod id_list;
pub mod ids;
pub mod issuer;
pub mod mirror;
mod names;
pub mod outcome;
pub mod patch;
pub mod pin;
pub mod project;
pub mod published;
pub mod queue;
pub mod quota;
pub mod rollout;
pub mod row;
mod sequence;
pub mod share;
mod shown;
pub mod snapshot;
pub mod state;
pub mod wire;

pub use command::{Command, Mutation};
pub use credential::{KeyKind, Operator, Role, SdkKey, Targets};
pub use deletion::Owner;
pub use document::{Document, Format};
pub use fleet::{Event, Fleet, NodeId, Placement};
pub use ids::{Digest, EnvironmentRef, KeyHash, KeyId, Name, RequestId, Version};
pub use meridian_proto::bounds;
pub use outcome::{Outcome, Refusal};
pub use project::{Environment, Project, Release};
pub use quota::{QuotaOverride, QuotaTarget};
pub use shown::Shown;
pub use state::State;
