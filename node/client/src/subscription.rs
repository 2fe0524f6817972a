//! Keeps the config of one environment in memory.
//!
//! A [`Subscription`] receives updates in the background. A read takes no lock, sends no request and never
//! waits.
//!
//! # Guarantees
//!
//! - **Versions never fall**, across failovers and lagging regions. With a cache file this holds across
//!   restarts, because a config is saved before it is served. A rollback is a higher version with
//!   `rollback_of` set.
//! - **It starts without a reachable node**, from the cache file or the defaults. [`Builder::init`] says
//!   which.
//! - **It never serves a damaged cache file**, or one of another environment.
//! - **It leaves a stale node** for a fresh one. If there is none, see [`Subscription::stale_alarm`].
//! - **It runs until its last clone is dropped.** It replaces lost streams, and polls while it has none.
//!
//! ```no_run
//! # async fn example(client: meridian_client::Client) {
//! use meridian_client::subscription::Source;
//!
//! let (config, source) = client.subscribe("shop", "live").cache_file("/var/cache/shop").init().await;
//! if source != Source::Live {
//!     eprintln!("starting from {source}: {:?}", config.status().problem);
//! }
//! let timeout_ms = config.get_or("checkout.timeout_ms", 800);
//!
//! config.on_change(|snapshot| println!("version {} is here", snapshot.version()));
//!
//! let mut changes = config.changes();
//! while let Some(snapshot) = changes.next().await {
//!     println!("timeout is now {} ms", snapshot.get_or("checkout.timeout_ms", 800));
//! }
//! # }
//! ```

mod builder;
mod cache_writer;
mod changes;
mod follow;
mod handle;
mod snapshot;
mod state;
mod status;

pub use crate::cache::Error as CacheError;
pub use builder::Builder;
pub use changes::Changes;
pub use handle::Subscription;
pub use snapshot::{Snapshot, Source, ValueError};
pub use status::{Link, Status};
