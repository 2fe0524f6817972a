//! The config of one environment, always at hand.
//!
//! A [`Subscription`] is what an application holds on to. It follows the environment in the background and answers
//! from memory: reading takes no lock, sends nothing and never waits.
//!
//! What is guaranteed:
//!
//! - **Versions only rise**, across lost nodes, regions that are behind, and restarts of the application if it has a
//!   cache file: a config is in the file before it is handed out. A rollback is a new, higher version with an old
//!   document; its release says so in `rollback_of`.
//! - **It starts with everything down**, from the cache file, or else from the defaults in the code, and
//!   [`Builder::init`] says which.
//! - **A damaged cache file is never served**, and one of another environment neither.
//! - **A node that is cut off from its leader** is left only if [`Builder::max_staleness`] is set: its stream goes on,
//!   and says nothing new.
//! - **Nothing ends it** but dropping its last clone. Lost streams are replaced; while none can be had, it polls.
//!
//! ```no_run
//! # async fn example(client: meridian_client::Client) {
//! use meridian_client::subscription::Source;
//!
//! let (config, source) = client.subscribe("shop", "live").cache_file("/var/cache/shop/config").init().await;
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
mod changes;
mod follow;
mod handle;
mod keeper;
mod snapshot;
mod state;
mod status;

pub use crate::cache::Error as CacheError;
pub use builder::Builder;
pub use changes::Changes;
pub use handle::Subscription;
pub use snapshot::{Snapshot, Source, ValueError};
pub use status::{Link, Status};
