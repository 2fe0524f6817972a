//! The client against nodes that are scripted, in simulated time.
//!
//! These tests are a module of the library, because only its test build dials the network in memory.

#![allow(clippy::unwrap_used)]

mod admin;
mod backpressure;
mod bundles;
mod changes;
mod failover;
mod hedging;
mod names;
pub(crate) mod network;
mod proxy;
mod reads;
mod regions;
mod reports;
mod script;
mod slow_links;
mod subscriptions;
mod support;
mod tls;
mod watches;
mod writes;
