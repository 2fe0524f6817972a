//! What `journeys` and `e2e` share: processes, commands, stand-ins for other servers, and waiting with a deadline.
//!
//! No daemon outlives the test program, because each one stops when its stdin closes.

mod addresses;
pub(crate) mod agent;
#[path = "../builder/mod.rs"]
mod builder;
mod cluster;
mod collector;
mod command;
mod cut;
mod documents;
mod fixture;
mod grpc;
pub(crate) mod issuer;
mod manual_cluster;
mod process;
pub(crate) mod released;
pub(crate) mod rollouts;
mod settings;
pub(crate) mod stand_in;
mod team;
mod turn;
mod wait;
mod wire;

pub(crate) use addresses::fetch_from;
pub(crate) use builder::ports::reserve_ports;
pub(crate) use builder::settings::Staleness;
pub(crate) use builder::{JOIN_TOKEN, OPERATOR_TOKEN};
pub(crate) use cluster::{Cluster, TLS_FILES, shared};
pub(crate) use collector::{Behavior, Collector, Span, texts};
pub(crate) use command::{CommandOutput, meridian, meridian_with};
pub(crate) use cut::Cut;
pub(crate) use documents::{file, gates, without_time};
pub(crate) use fixture::{Fixture, Operator};
pub(crate) use grpc::{admin, bearer, channel, statsig};
pub(crate) use manual_cluster::{ManualCluster, Node};
pub(crate) use process::{Process, command, is_alive, signal};
pub(crate) use settings::{LAPSE, NO_PAUSES, SOON, patience, patient_client, patient_options};
pub(crate) use team::Team;
pub(crate) use turn::run_alone;
pub(crate) use wait::{eventually, until};
pub(crate) use wire::{http_exchange, http_get, http_get_with, http_post_with, send_garbage};
