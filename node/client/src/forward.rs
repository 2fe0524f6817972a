//! The connections by which a member forwards commands to the leader.
//!
//! This module is for Meridian's own nodes, and may change in any release.

use std::net::IpAddr;

use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Request, Response};
use tonic::metadata::{Ascii, MetadataValue};
use tower::ServiceExt as _;

use crate::attempts::Call;
use crate::call::classify_on;
use crate::peer::Connection;
use crate::retry_policy::AttemptError;
use crate::{Client, Error, Options};

/// The metadata in which a client names the leader that it cannot reach.
pub const FORWARD_TO: &str = "meridian-forward-to";

/// The metadata in which a member reports the address of its caller. No node forwards a call that has it.
pub const FORWARDED_FOR: &str = "meridian-forwarded-for";

/// A client whose calls report this caller. It never asks a node to forward, so a command makes one hop at most.
pub fn client(options: Options, caller: Option<IpAddr>) -> Result<Client, Error> {
    Client::build(options, None, Some(reported(caller)))
}

fn reported(caller: Option<IpAddr>) -> MetadataValue<Ascii> {
    let address = caller.and_then(|address| address.to_string().parse().ok());
    address.unwrap_or(MetadataValue::from_static("unknown"))
}

/// An open connection for a call that is already encoded. Keep it until the response has ended, because it sends the pings.
pub struct Hop {
    connection: Connection,
    forwarded_for: MetadataValue<Ascii>,
}

impl Hop {
    /// Connects to the first address of a [`client`] that accepts. It sends no request.
    pub async fn open(client: &Client) -> Result<Self, Error> {
        let caller = &client.caller;
        let forwarded_for = caller.forwarded_for.clone().unwrap_or_else(|| reported(None));
        let mut call = Call::new(&caller.pool, caller.deadline, caller.deadline);
        let round = caller.pool.round(call.deadline).await;
        call.note_unresolved(round.unresolved);
        for peer in round.peers {
            match peer.connect().await {
                Ok(connection) => return Ok(Self { connection, forwarded_for }),
                Err(failure) => call.note(&peer, failure),
            }
        }
        Err(call.no_effect_error())
    }

    /// Sends the call once. After [`Error::Unavailable`] it had no effect, and after any other error it may have had one.
    pub async fn send(&self, mut request: Request<Body>) -> Result<Response<Body>, Error> {
        let reported = HeaderValue::from_bytes(self.forwarded_for.as_encoded_bytes());
        request.headers_mut().insert(FORWARDED_FOR, reported.expect("metadata is a header"));
        let sent = self.connection.channel.clone().oneshot(request).await;
        sent.map_err(|error| match classify_on(&Status::from_error(error), &self.connection.handshake) {
            AttemptError::Unreachable { why } | AttemptError::Handshake { why } => {
                Error::Unavailable { message: why }
            }
            failure => Error::MaybeDone { message: failure.why() },
        })
    }
}
