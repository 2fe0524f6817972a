//! The client library of Meridian, with failover between nodes and regions.
//!
//! # An application that reads its config
//!
//! List the nodes, name your own region, and subscribe. Updates arrive in the background:
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use meridian_client::{Client, Options, subscription::Source};
//!
//! let endpoints = ["eu-west=https://eu.example:7400", "us-east=https://us.example:7400"];
//! let endpoints: Vec<_> = endpoints.iter().map(|text| text.parse()).collect::<Result<_, _>>()?;
//! let client = Client::new(Options {
//!     region: Some("eu-west".to_owned()),
//!     token: Some("secret-…".into()),
//!     ..Options::new(endpoints)
//! })?;
//!
//! let (config, source) = client.subscribe("shop", "live").cache_file("/var/cache/shop").init().await;
//! if source != Source::Live {
//!     println!("no node answers: starting from the {source} config");
//! }
//! let timeout_ms = config.get_or("checkout.timeout_ms", 800); // takes no lock, never waits
//! # let _: u64 = timeout_ms; Ok(()) }
//! ```
//!
//! [`Subscription`] lists its guarantees. `examples/keep_reading.rs` is a complete program.
//!
//! # One read at a time
//!
//! [`Client::reader`] sends a request for each read and never returns a lower version than before.
//! [`Client::get_config`] is the bare call. Both take a [consistency requirement](proto::config::Demand), for
//! example to read your own write:
//!
//! ```no_run
//! # async fn example(client: meridian_client::Client) -> Result<(), meridian_client::Error> {
//! use meridian_client::proto::admin_v2::{WriteRequest, write_request::What};
//! use meridian_client::proto::{config::Demand, documents::Format};
//!
//! let document = What::document(Format::Json, r#"{"limit": 10}"#);
//! let version = client.write(WriteRequest::new("shop", "live", document)).await?.newest_version;
//! let demand = Demand { at_least_version: version, ..Demand::default() };
//! let config = client.reader("shop", "live").consistency(demand).read().await?;
//! assert!(config.release.version >= version);
//! # Ok(()) }
//! ```
//!
//! # Failure handling
//!
//! - **A process dies.** Its connections break, and reads and watches move to the next node at once.
//!
//! - **The network goes silent.** New reads avoid the node after three times its usual latency. [`Keepalive`]
//!   closes the connection within 0.9 s.
//!
//! - **A link is slow.** The timeouts of connections and pings grow after they expire.
//!
//! - **A node is cut off from the others.** After 5 s it calls itself stale, and watches move to a fresh node.
//!   If there is none, they stay and raise their [`StaleAlarm`].
//!
//! - **A node sheds load, or the project or key is over its quota there.** The client uses other nodes until the
//!   retry-after time. If all of them refuse, a call waits, or fails with [`Error::Busy`].
//!
//! - **The handshake fails, or the port is not a node's gRPC port.** The client does not retry, and
//!   [`Error::Handshake`] says what answered.
//!
//! - **A response is slower than the node's p95.** The client hedges the read in another region.
//!
//! - **A node refuses to serve.** It comes last, and is tried again after 0.25 to 10 s ([`Circuit`]).
//!
//! - **A name's addresses change.** The client resolves it every 30 s, and when its nodes fail.
//!
//! - **A preferred region returns.** Reads move back. Watches check about every 20 s whether it is fresh.
//!
//! - **All nodes fail.** [`Error::Unavailable`] names each with its reason. Hedges stay within 10 % of the
//!   reads. Retries stay within 20 %, plus a burst and ten a second.
//!
//! # Compression and patches
//!
//! Documents arrive compressed. [`Reader`], [`Subscription`] and a [patched](Watch::patched) [`Watch`] keep
//! the newest document and receive the next one as a patch. The client checks the result against the
//! release's digest, and fetches the whole document on a mismatch. [`Counts`] reports both cases.
//!
//! # TLS
//!
//! Write endpoints with `https://`, because the client otherwise accepts plaintext nodes too
//! ([`Options::tls`]). For a private certificate authority, pass a [`Tls`]:
//!
//! ```no_run
//! # fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use meridian_client::{Client, Options, Tls};
//!
//! let tls = Tls { ca_pem: Some(std::fs::read("/etc/meridian/ca.pem")?), ..Tls::default() };
//! let endpoints = ["https://eu1.example:7400".parse()?];
//! let client = Client::new(Options { tls: Some(tls), ..Options::new(endpoints) })?;
//! # Ok(()) }
//! ```
//!
//! # Changes
//!
//! Changes go to the leader, through another member if the client cannot reach it. All attempts share one
//! request id and one deadline, so a change takes effect at most once.
//!
//! `Ok` means committed, and [`Error::Unavailable`] means no effect. [`Error::Unknown`] carries
//! the request id for a safe retry or for [`Client::outcome`]. Every other error is the cluster's definite
//! response.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod admin;
mod attempts;
mod backoff;
mod backpressure;
mod budget;
pub mod bundle;
mod cache;
mod call;
mod change;
mod channel;
mod client;
mod credential;
mod details;
mod dial;
mod endpoint;
mod error;
mod failover;
#[doc(hidden)]
pub mod forward;
mod handshake_error;
mod health;
mod history;
mod latency;
mod metadata;
mod name;
mod options;
mod patch;
mod peer;
mod pool;
mod probe;
mod progress;
mod read;
mod reader;
mod report;
mod resolved_endpoint;
mod resolver;
mod response;
mod retry_policy;
mod route;
mod secret;
mod stream;
mod stubs;
pub mod subscription;
mod sync;
mod timeouts;
pub mod tls;
mod upstream;
mod watch;

#[cfg(test)]
extern crate self as meridian_client;
#[cfg(test)]
#[path = "../tests/cluster/mod.rs"]
mod cluster;

/// Whether this bug is planted, to see whether a simulation notices.
#[cfg(feature = "simulation")]
fn planted(bug: &str) -> bool {
    std::env::var_os("MERIDIAN_PLANTED").is_some_and(|named| named == bug)
}

// New public structs and enums are `#[non_exhaustive]`.
pub use admin::accept::Accept;
pub use admin::backup::Backup;
pub use admin::events::LiveEvents;
pub use admin::id_lists::IdSet;
pub use admin::objects::request_ids;
pub use client::{Client, Counts, NodeHealth};
pub use details::{DetailedError, with_details};
pub use dial::Keepalive;
pub use endpoint::{Endpoint, EndpointError};
pub use error::Error;
pub use failover::{AllStale, StaleAlarm};
pub use health::Circuit;
pub use history::History;
pub use meridian_proto as proto;
#[doc(hidden)]
pub use name::NAME_METADATA;
pub use options::Options;
pub use reader::Reader;
pub use report::Reporter;
pub use resolver::Resolver;
pub use response::{Answer, Config, Fetched, Outcome, Published, StoredRelease};
pub use secret::Secret;
pub use subscription::Subscription;
pub use tls::Tls;
pub use upstream::{FreshnessProver, Upstream, UpstreamEvent};
pub use watch::{Event, Watch};
