//! Admission: who may be served now, and what the others are told.
//!
//! A request meets four limits on its way in, from the widest to the narrowest ([`Limits`]): what the node serves in
//! total and what one peer address may ask, both before anybody knows who is asking; then what the project and the SDK
//! key may ask. Past them, the bytes of documents under way are bounded ([`ByteBudget`]), readers who take them too
//! slowly are cut ([`floor`]), and streams end of old age ([`age`]).
//!
//! What holds everywhere:
//!
//! - A decision never waits, never allocates past a bound fixed at the start, and costs about as much as a hash lookup.
//! - A limit never lets through more than its rate times the time, and its burst.
//! - Who is refused is told when to come back, and those refused together are not told the same moment ([`Comeback`]).
//! - Time and chance come from outside: with [`clock::FakeRelativeClock`] nothing here sleeps.
//!
//! This crate knows no flags, no Raft and no configuration. Who a request belongs to, where quotas come from and where
//! counters go is for its user.

pub mod age;
mod bucket;
pub mod budget;
pub mod clock;
#[path = "retry_after.rs"]
mod comeback;
#[path = "min_throughput.rs"]
pub mod floor;
pub mod grpc;
pub mod http;
mod layer;
mod level;
#[path = "limiter.rs"]
pub mod limits;
mod peer;
pub mod quota;
#[path = "rejection.rs"]
mod refused;
mod table;

pub use budget::ByteBudget;
pub use comeback::Comeback;
pub use layer::{Answer, Guard, GuardLayer};
pub use level::Counts;
pub use limits::Limits;
pub use peer::Peer;
pub use quota::Quota;
pub use refused::{Limit, Refused};
