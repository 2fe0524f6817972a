//! Limits the long-lived calls that need no credential: health watches and reflection.
//!
//! Neither the stream limits per key nor the rate limits bound their number, so each address has a share and
//! each stream an age. The unary health check is exempt.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::http::HeaderMap;
use futures::{FutureExt as _, StreamExt as _};
use http_body::{Body as _, Frame};
use http_body_util::{BodyStream, StreamBody};
use meridian_ratelimit::{Limit, grpc};
use tonic::Status;
use tonic::body::Body;

use crate::capacity::{CapacityPool, Claim, Client};
use crate::reads::access::AccessError;
use crate::reads::streams::{StreamBound, Streams};

/// Per node. Each takes a few kilobytes.
const MAX_STREAMS: usize = 8_192;

/// A client needs one, but many clients may share the address of a proxy.
const MAX_STREAMS_PER_PEER: usize = 256;

const PUBLIC_PREFIX: &str = "/grpc.";
const CHECK: &str = "/grpc.health.v1.Health/Check";
pub(super) const WATCH: &str = "/grpc.health.v1.Health/Watch";

pub(super) struct UnauthenticatedStreams {
    open: CapacityPool,
    streams: Arc<Streams>,
}

pub(super) struct Permit(Claim);

/// gRPC clients take any other status of a health watch for an unhealthy node. After this one they go on
/// without health checks.
pub(super) fn refused_watch() -> Status {
    Status::unimplemented("this node takes no more health watches from this address now: call Check")
}

impl UnauthenticatedStreams {
    pub(super) fn new(streams: Arc<Streams>) -> Self {
        Self { open: CapacityPool::new(MAX_STREAMS), streams }
    }

    /// `None` if the method at `path` needs no permit.
    pub(super) fn permit(&self, path: &str, from: SocketAddr) -> Result<Option<Permit>, Status> {
        if !path.starts_with(PUBLIC_PREFIX) || path == CHECK {
            return Ok(None);
        }
        let place = self.open.enter(Client::stranger(Some(from))).ok();
        let place = place.filter(|place| self.open.held_by(place.client()) <= MAX_STREAMS_PER_PEER);
        place.map(|place| Some(Permit(place))).ok_or_else(|| {
            let retry_after = self.streams.refuse(StreamBound::Strangers, Limit::Streams).retry_after;
            match path {
                WATCH => refused_watch(),
                _ => grpc::exhausted(
                    "too many health and reflection streams are open: close some",
                    retry_after,
                ),
            }
        })
    }
}

impl Permit {
    /// Keeps the permit while the response lasts, and ends the response after `age` or when it is displaced.
    /// tonic yields whole messages, so this truncates none.
    pub(super) fn hold(self, response: Body, age: Duration) -> Body {
        if response.is_end_stream() {
            return response;
        }
        let end = async move { self.0.unless_displaced(tokio::time::sleep(age)).await };
        let aged = async {
            let mut trailers = HeaderMap::new();
            Status::from(AccessError::Aged).add_header(&mut trailers).map(|()| Frame::trailers(trailers))
        };
        // A response that ends earlier has its own trailers, after which it is not polled.
        let frames = BodyStream::new(response).take_until(end);
        Body::new(StreamBody::new(frames.chain(aged.into_stream())))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use prometheus_client::registry::Registry;
    use tonic::Code;

    use super::*;
    use crate::admission::Admission;
    use crate::config::Limits;

    #[test]
    fn unauthenticated_streams_are_limited_and_released() {
        const REFLECT: &str = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
        let streams = Streams::register(Admission::new(&Limits::default()), &mut Registry::default());
        let unauthenticated = UnauthenticatedStreams::new(streams);
        let open = |path, host| unauthenticated.permit(path, SocketAddr::from(([192, 0, 2, host], 1)));
        let all_of = |host| std::iter::from_fn(|| open(WATCH, host).ok()?).collect::<Vec<_>>();
        let mut held: Vec<_> = (0..32).map(all_of).collect();
        assert!(held.iter().all(|of_peer| of_peer.len() == MAX_STREAMS_PER_PEER));
        assert_eq!(open(WATCH, 0).err().unwrap().code(), Code::Unimplemented);
        assert_eq!(open(REFLECT, 0).err().unwrap().code(), Code::ResourceExhausted);
        for path in [CHECK, "/meridian.config.v1.ConfigService/WatchConfig"] {
            assert!(open(path, 0).unwrap().is_none(), "{path}");
        }
        held[0].pop();
        held[0].extend(open(REFLECT, 0).unwrap());
        assert_eq!(all_of(200).len(), MAX_STREAMS / 33, "a newcomer gets its share of a full node");
    }
}
