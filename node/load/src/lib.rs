//! The load generator behind `meridian bench`. [`flood`] sends requests, and [`watchers`] measures fan-out.
//!
//! This crate is internal: its API may change in any release.
//!
//! It speaks HTTP/2 directly, because a client library spends more on a request than a node spends on
//! refusing it. It has no failover and no hedging, and only a herd retries.

#![forbid(unsafe_code)]

use std::io;
use std::net::SocketAddr;

pub mod call;
pub mod connection;
pub mod document;
pub mod flood;
pub mod histogram;
pub mod plot;
mod pool;
mod recorder;
pub mod report;
mod ticker;
pub mod watchers;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot connect to {address}")]
    Connect { address: SocketAddr, source: io::Error },
    #[error("{address} does not speak http/2")]
    Handshake { address: SocketAddr, source: h2::Error },
    #[error("there is no node to send requests to")]
    NoTarget,
    #[error("cannot address requests")]
    Authority(#[from] http::Error),
    #[error("a connection was lost")]
    Lost(#[source] h2::Error),
    #[error("a stream was not served: {0:?}")]
    Refused(call::Outcome),
    #[error("a stream was not answered: the node may limit the streams of one connection")]
    Unanswered,
    #[error("cannot start a thread or timer for the load")]
    Io(#[from] io::Error),
    #[error("the load ended unexpectedly")]
    Aborted,
}
