//! Tests of a node's gRPC and HTTP services, over real sockets and a real log.

#![allow(clippy::unwrap_used)]

mod admin;
mod admission;
mod bundle;
mod client;
mod config;
mod console;
mod daemon;
mod demands;
mod drain;
mod drills;
mod edge;
mod events;
mod flagd;
mod fleet;
mod freshness;
mod http;
mod node;
mod operators;
mod patches;
mod relays;
mod roles;
mod slo;
mod statsig;
mod statsig_http;
mod stopping;
mod web;
