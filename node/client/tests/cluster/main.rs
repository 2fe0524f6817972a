//! The client against nodes that are scripted, over real sockets.

#![allow(clippy::unwrap_used)]

mod admin;
mod backpressure;
mod bundles;
mod changes;
mod failover;
mod fake;
mod hedging;
mod names;
mod proxy;
mod reads;
mod regions;
mod reports;
mod slow_links;
mod subscriptions;
mod tls;
mod watches;
mod writes;
