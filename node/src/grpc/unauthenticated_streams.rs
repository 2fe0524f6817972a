//! Limits the long-lived calls that need no credential: health watches and reflection.
//!
//! Neither the stream limits per key nor the rate limits bound their number, so one address could fill the
//! memory with them. The unary health check is exempt.

use std::sync::Arc;

use meridian_ratelimit::{Limit, grpc};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

use crate::reads::streams::{StreamBound, Streams};

/// Per node. Each takes a few kilobytes.
const MAX_STREAMS: usize = 8_192;

/// As in `/grpc.health.v1.Health/Watch`.
const PUBLIC_PREFIX: &str = "/grpc.";

const CHECK: &str = "/grpc.health.v1.Health/Check";

pub(super) struct UnauthenticatedStreams {
    permits: Arc<Semaphore>,
    streams: Arc<Streams>,
}

impl UnauthenticatedStreams {
    pub(super) fn new(streams: Arc<Streams>) -> Self {
        Self { permits: Arc::new(Semaphore::new(MAX_STREAMS)), streams }
    }

    /// `None` if the method at `path` needs no permit.
    pub(super) fn permit(&self, path: &str) -> Result<Option<OwnedSemaphorePermit>, Status> {
        if !path.starts_with(PUBLIC_PREFIX) || path == CHECK {
            return Ok(None);
        }
        self.permits.clone().try_acquire_owned().map(Some).map_err(|_| {
                        let why =
                "too many health and reflection streams are open on this node: call Check, or ask another one";
            grpc::exhausted(why, self.streams.refuse(StreamBound::Strangers, Limit::Streams).retry_after)
        })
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
        let watch = || unauthenticated.permit("/grpc.health.v1.Health/Watch");
        let mut held: Vec<_> = (0..MAX_STREAMS).map(|_| watch().unwrap().unwrap()).collect();
        assert_eq!(watch().unwrap_err().code(), Code::ResourceExhausted);
        assert_eq!(unauthenticated.permit(REFLECT).unwrap_err().code(), Code::ResourceExhausted);
        for path in [CHECK, "/meridian.config.v1.ConfigService/WatchConfig"] {
            assert!(unauthenticated.permit(path).unwrap().is_none(), "{path}");
        }
        held.pop();
        assert!(unauthenticated.permit(REFLECT).unwrap().is_some());
    }
}
