//! Rate limits and overload protection.
//!
//! This crate is internal: its API may change in any release.
//!
//! [`Limiter`] limits requests by node, peer address, project and SDK key, and refuses the heaviest client first.
//! [`ByteBudget`] bounds the document
//! bytes in flight, and [`lease`] lends them to responses that share a document.
//! [`min_throughput`] disconnects slow readers, and [`age`] bounds the life of streams.
//! [`slots`] shares streams and connections.
//!
//! - A rate decision stays within bounded memory. Without a spike it costs one hash lookup for each limit.
//! - A limit never admits more than its rate times the elapsed time, plus its burst. Only ID lists may borrow.
//! - Every rejection has a retry delay. Requests rejected together get different delays ([`RetryAfter`]).
//! - Time comes from tokio's clock, which tests can pause.
//!
//! The caller identifies requests, supplies the quotas and exports the counters.

pub mod age;
mod bucket;
pub mod budget;
mod fair_share;
pub mod grpc;
pub mod http;
pub mod lease;
pub mod limiter;
pub mod min_throughput;
mod peer;
pub mod quota;
mod rates;
mod rejection;
pub mod request;
mod retry_after;
pub mod slots;

pub use budget::ByteBudget;
pub use limiter::{Limiter, Turn};
pub use peer::Peer;
pub use quota::Quota;
pub use rates::Counts;
pub use rejection::{Demand, Limit, LimitError};
pub use retry_after::RetryAfter;
