//! Reaches a Meridian cluster from outside, through whichever node can answer.
//!
//! # An application that reads its config
//!
//! Say where the nodes are and which region is your own, then subscribe. Everything else goes on in the background:
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use meridian_client::{Client, Options, subscription::Source};
//!
//! let endpoints = ["eu-west=https://eu1.example:7400", "eu-west=https://eu2.example:7400", "us-east=https://us.example:7400"];
//! let endpoints: Vec<_> = endpoints.iter().map(|text| text.parse()).collect::<Result<_, _>>()?;
//! let client = Client::new(Options {
//!     region: Some("eu-west".to_owned()),
//!     token: Some("secret-…".into()),
//!     ..Options::new(endpoints)
//! })?;
//!
//! let (config, source) = client.subscribe("shop", "live").cache_file("/var/cache/shop/config").init().await;
//! match source {
//!     Source::Live => {}
//!     Source::Cached => println!("no node answers: starting with what the last run had"),
//!     // Only with `Builder::bundle`.
//!     Source::Bundled => println!("no node answers, and there is no cache: starting with what was delivered"),
//!     Source::Defaults => println!("no node answers, and there is nothing else: starting with the defaults"),
//! }
//! let timeout_ms = config.get_or("checkout.timeout_ms", 800); // takes no lock, never waits
//! # let _: u64 = timeout_ms; Ok(()) }
//! ```
//!
//! [`Subscription`] says what it guarantees, and how to hear of changes. `examples/keep_reading.rs` is a whole program.
//!
//! # One read at a time
//!
//! [`Client::reader`] sends a request for each read and never falls back to a lower version; [`Client::get_config`] is
//! the bare call. Both take a [`Demand`](proto::config::Demand) where an answer must prove how fresh it is: to read
//! what was just published, demand its version.
//!
//! ```no_run
//! # async fn example(client: meridian_client::Client) -> Result<(), meridian_client::Error> {
//! use meridian_client::proto::{admin::PublishRequest, config::Demand};
//!
//! let published = client.publish(PublishRequest::default()).await?;
//! let demand = Demand { at_least_version: published.release.version, ..Demand::default() };
//! let config = client.reader("shop", "live").demand(demand).read().await?;
//! assert!(config.release.version >= published.release.version);
//! # Ok(()) }
//! ```
//!
//! # What happens when nodes are lost
//!
//! | what | how it is noticed | what follows |
//! |---|---|---|
//! | a process dies | its connections break | reads and watches go on at the next node at once |
//! | a network falls silent | nothing comes back for three times the usual latency | new reads go elsewhere at once; the connection is given up within 0.9 s ([`Keepalive`]) |
//! | a node limits its load | it says so, and for how long | others are asked; nobody comes back earlier than told. Where the project or the key has used up its share, all wait; past the deadline: [`Error::Busy`] |
//! | the two sides do not fit | a certificate, or TLS here and plaintext there | nothing is repeated that cannot help: [`Error::Handshake`] says what to change |
//! | one answer is slow | it takes longer than 95 of 100 others | another region is asked as well, within the budget below |
//! | a node does not serve | it says so | it is asked last, tried again after 0.25 to 10 s ([`Circuit`]) |
//! | a name's addresses change | it is looked up every 30 s, and when its nodes fail | new nodes are used, old ones forgotten |
//! | a preferred region returns | reads try it again; watches look for it about every 20 s | they move back |
//! | everything fails | each endpoint is tried | [`Error::Unavailable`] names each with its reason; second attempts stay within 10 % of the reads (hedges), and 20 % and a burst (retries; ten a second at least) |
//!
//! # What is sent
//!
//! Documents come compressed. [`Reader`] and [`Subscription`] hold the newest one, and so get of the next what is different:
//! some hundred bytes instead of a hundred thousand. The result is checked against the digest of its release; where it is not
//! right, the whole document is asked for. A [`Watch`] does so if [`Watch::patched`] lets it keep the document. [`Counts`]
//! tells how often.
//!
//! # TLS
//!
//! Write endpoints with `https://`: without it, a client uses nodes that do not speak TLS too ([`Options::tls`]). Nodes whose certificates come from an authority of your own take a [`Tls`]:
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
//! Changes follow the leader: one request id and one deadline span all attempts, so that a repeat has at most one
//! effect. `Ok` means that it is committed; [`Error::Unavailable`] that nothing was done; [`Error::Unknown`] that it may
//! have been, and names the request id under which it may be repeated safely, or asked for with [`Client::outcome`].
//! Every other error is the cluster's definite answer.
//!
//! Left to others: what a config means, and what to tell an operator (`meridian-ctl`).

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod access;
mod answer;
mod attempts;
mod backoff;
mod backup;
mod budget;
pub mod bundle;
mod cache;
mod call;
mod catalog;
mod change;
mod client;
mod cluster;
mod dial;
mod endpoint;
mod error;
mod events;
mod health;
mod latency;
mod limit;
mod line;
mod metadata;
mod options;
mod patch;
mod peer;
mod pool;
mod quota;
mod read;
mod reader;
mod refusal;
mod resolver;
mod secret;
mod site;
mod stream;
pub mod subscription;
mod sync;
pub mod tls;
mod upstream;
mod verdict;
mod watch;

/// Whether this bug is planted, to see whether a simulation notices.
#[cfg(feature = "simulation")]
fn planted(bug: &str) -> bool {
    std::env::var_os("MERIDIAN_PLANTED").is_some_and(|named| named == bug)
}

// New public structs and enums are `#[non_exhaustive]`. Released ones are not changed: applications build and match them, as
// `tests/released.rs` does.
pub use answer::{Answer, Config, Fetched, Outcome, Published, StoredRelease};
pub use backup::Backup;
pub use catalog::Accept;
pub use client::{Client, Counts, NodeHealth};
pub use dial::Keepalive;
pub use endpoint::{Endpoint, EndpointError};
pub use error::Error;
pub use events::LiveEvents;
pub use health::Circuit;
pub use meridian_proto as proto;
pub use options::Options;
pub use reader::Reader;
pub use resolver::Resolver;
pub use secret::Secret;
pub use subscription::Subscription;
pub use tls::Tls;
pub use upstream::{News, Upstream, Witness};
pub use watch::{Event, Watch};
