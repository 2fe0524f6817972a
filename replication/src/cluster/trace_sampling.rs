//! The way on which nodes tell one another which requests they have followed.
//!
//! The daemon says what, and hears it. Nothing is agreed on, kept or repeated: a node that misses it follows a few requests
//! more.

use std::sync::OnceLock;

use futures::future::join_all;
use meridian_proto::raft::SampledRequest;

use crate::handle::{Handle, STATUS_TIMEOUT};

/// Hears what other nodes tell. On Raft's thread: it must return at once.
pub(crate) type Listener = Box<dyn Fn(SampledRequest) + Send + Sync>;

/// Who listens, once the daemon has said it.
#[derive(Default)]
pub(crate) struct Told(OnceLock<Listener>);

impl Told {
    pub(crate) fn hear(&self, told: SampledRequest) {
        if let Some(listener) = self.0.get() {
            listener(told);
        }
    }
}

impl Handle {
    /// Who hears what the other nodes have followed. The first one stays.
    pub fn hear_sampled(&self, listener: Listener) {
        // A second daemon on one member would be the same one.
        let _ = self.state.told.0.set(listener);
    }

    /// Tells every other member what this one has followed, in parallel; whoever does not take it within half a second does
    /// without.
    pub async fn tell_sampled(&self, told: &SampledRequest) {
        let others = self.members().into_iter().filter(|listed| listed.node_id != self.node_id());
        let calls = others.map(|listed| async move {
            let mut client = self.state.peers.control(listed.node_id, &listed.member);
            // An older version does not know this call.
            let _ = tokio::time::timeout(STATUS_TIMEOUT, client.sampled(told.clone())).await;
        });
        join_all(calls).await;
    }
}
