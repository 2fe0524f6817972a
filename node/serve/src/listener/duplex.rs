//! Lets the request body of an agent's stream stay open. Any other body must arrive at the minimum throughput.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use axum::http::Request;

/// Only this call gets a [`Duplex`], because that costs allocations.
const PATH: &str = "/meridian.relay.v1.AgentService/Attach";

/// An extension of the request.
#[derive(Clone, Default)]
pub(crate) struct Duplex(Arc<AtomicBool>);

/// The body has no deadline until this is dropped.
pub(crate) struct KeptOpen(Duplex);

impl Duplex {
    pub(super) fn offer<B>(request: &mut Request<B>) -> Option<Self> {
        (request.uri().path() == PATH)
            .then(|| request.extensions_mut().get_or_insert_default::<Self>().clone())
    }

    /// The caller must have counted the stream against the limits of its key.
    pub(crate) fn keep_open(&self) -> KeptOpen {
        self.0.store(true, Relaxed);
        KeptOpen(self.clone())
    }

    pub(super) fn is_kept_open(&self) -> bool {
        self.0.load(Relaxed)
    }
}

impl Drop for KeptOpen {
    fn drop(&mut self) {
        self.0.0.store(false, Relaxed);
    }
}
