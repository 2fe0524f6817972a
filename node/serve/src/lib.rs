//! What a node, an edge and an agent need to serve readers. It takes no write of an operator.
//!
//! This crate is internal: its API may change in any release.
//!
//! A module imports only modules below it in this table.
//!
//! | module | role |
//! |---|---|
//! | [`protocols`] | the protocols of foreign SDKs |
//! | [`http`] | HTTP routes for configs, events and health |
//! | [`grpc`] | the native API, and the services for edges and agents |
//! | [`fullness`] | one metric for the nearest limit |
//! | [`reads`] | access, consistency and streams, for all protocols |
//! | `intake` | batches of SDK events, from their arrival to their counts |
//! | `adoption` | what the clients of this node do with each version |
//! | [`events`] | SDK events and the activity of projects |
//! | [`admission`] | load shedding, quotas and the byte budget |
//! | [`traffic`] | the heaviest and the refused clients of the last seconds |
//! | `reviews` | the flags of each document that nodes cannot evaluate |
//! | `workers` | threads for evaluations and reviews, shared by projects |
//! | `shares` | what each operator and project holds of a bounded resource |
//! | [`auth`] | SDK keys and operator tokens |
//! | [`observability`] | metrics, traces, service levels and host status |
//! | [`listener`] | connections and their limits |
//! | [`capacity`] | the bytes and places that clients hold, shared fairly |
//! | [`fault_injection`] | small capacity pools and planted bugs, for a generated test |
//! | `claimant` | the tenants that share streams and connections |
//! | [`lifecycle`] | serving state and health |
//! | [`objects`] | indexes of documents, and kept answers about their objects |
//! | [`render`] | content codings, patches and their cache |
//! | `counters` | keeps events, service levels and last uses across restarts |
//! | [`config`] | settings |
//! | [`derived`] | the owners and the budget of all that is derived from documents |
//! | [`tls`] | certificates and key files |
//! | `when_woken` | polls a future only after it has woken its task |

#![forbid(unsafe_code)]

pub mod admission;
pub mod adoption;
pub mod auth;
pub mod capacity;
mod claimant;
pub mod config;
pub mod counters;
pub mod derived;
pub mod events;
pub mod fault_injection;
pub mod fullness;
pub mod grpc;
pub mod http;
pub mod intake;
pub mod lifecycle;
pub mod listener;
pub mod objects;
pub mod observability;
mod outbound;
pub mod protocols;
pub mod reads;
pub mod render;
pub mod reviews;
pub mod shares;
pub mod tls;
pub mod traffic;
mod when_woken;
mod workers;

pub fn millis(duration: std::time::Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

/// Unix time in milliseconds.
pub fn now_ms() -> u64 {
    millis(std::time::UNIX_EPOCH.elapsed().unwrap_or_default())
}

/// An interval that does not catch up on missed ticks.
pub fn ticks(period: std::time::Duration) -> tokio::time::Interval {
    let mut ticks = tokio::time::interval(period);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    ticks
}

/// Options of a cache that is bounded by weight. It has few shards, because an entry must fit into one.
fn cache_options(capacity: u64) -> quick_cache::Options {
    const SHARDS: usize = 4;
    /// Only sizes the first allocation.
    const EXPECTED_ITEMS: usize = 256;
    let mut options = quick_cache::OptionsBuilder::new();
    options.shards(SHARDS).estimated_items_capacity(EXPECTED_ITEMS).weight_capacity(capacity);
    options.build().expect("capacity, expected items and shards are all given")
}
