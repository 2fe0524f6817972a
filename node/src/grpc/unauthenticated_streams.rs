//! Calls that need no credential and go on for as long as the client likes: watching health, and reflection.
//!
//! No key answers for them, so no bound on streams with a key holds them, and a limit on requests bounds how fast they
//! come, not how many there are: left alone, one address could open them until the memory is full. So a node keeps few.
//! The plain health check is none of them, and is answered all the same.

use std::sync::Arc;

use meridian_ratelimit::{Limit, grpc};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

use crate::reads::streams::{StreamBound, Streams};

/// Open at once, on the whole node. Some kilobytes each.
const MOST: usize = 8_192;

/// As in `/grpc.health.v1.Health/Watch`.
const ANYBODYS: &str = "/grpc.";

/// Ends with its answer.
const CHECK: &str = "/grpc.health.v1.Health/Check";

/// The places for them.
pub(super) struct Strangers {
    places: Arc<Semaphore>,
    streams: Arc<Streams>,
}

impl Strangers {
    pub(super) fn new(streams: Arc<Streams>) -> Self {
        Self { places: Arc::new(Semaphore::new(MOST)), streams }
    }

    /// The place that a call to this path needs, if it needs one. It is given back when dropped.
    pub(super) fn place(&self, path: &str) -> Result<Option<OwnedSemaphorePermit>, Status> {
        if !path.starts_with(ANYBODYS) || path == CHECK {
            return Ok(None);
        }
        self.places.clone().try_acquire_owned().map(Some).map_err(|_| {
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
    fn strangers_hold_few_calls_open_and_places_come_back() {
        const REFLECT: &str = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
        let streams = Streams::register(Admission::new(&Limits::default()), &mut Registry::default());
        let strangers = Strangers::new(streams);
        let watch = || strangers.place("/grpc.health.v1.Health/Watch");
        let mut held: Vec<_> = (0..MOST).map(|_| watch().unwrap().unwrap()).collect();
        assert_eq!(watch().unwrap_err().code(), Code::ResourceExhausted);
        assert_eq!(strangers.place(REFLECT).unwrap_err().code(), Code::ResourceExhausted);
        for path in [CHECK, "/meridian.config.v1.ConfigService/WatchConfig"] {
            assert!(strangers.place(path).unwrap().is_none(), "{path}");
        }
        held.pop();
        assert!(strangers.place(REFLECT).unwrap().is_some());
    }
}
