//! Tests of a node's gRPC and HTTP services, over real sockets and a real log.
//!
//! The timeouts and quotas of the services run on a clock that skips the machine's stalls. Measure with tokio's `Instant`.

#![allow(clippy::unwrap_used)]

mod admin;
mod admission;
#[path = "../builder/mod.rs"]
mod builder;
mod bundle;
mod callers;
mod canary;
mod client;
mod compression;
mod config;
mod consistency;
mod console;
mod cors;
mod daemon;
mod drain;
mod drills;
mod edges;
mod events;
mod flagd;
mod flagd_daemon;
mod fleet;
mod forward_proxy;
mod forwarding;
mod freshness;
mod full_node;
mod healing;
mod history;
mod http;
mod let_go;
mod listener;
mod node;
mod objects;
mod openapi;
mod operators;
mod patches;
mod regions;
mod reports;
mod review;
mod roles;
mod slo;
#[cfg(debug_assertions)]
mod stalls;
mod statsig;
mod statsig_http;
mod stopping;
mod targets;
mod unknown_keys;
mod web;
mod writes;
