//! The interface through which readers are served, by a member, an edge or an agent.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use meridian_model::{Document, Release};
use meridian_proto::raft::ClientReport;

use super::barrier::BarrierError;
use super::catalog::Catalog;
use super::leader_clock::Reading;
use super::readiness::{NotReady, Readiness};
use crate::error::ReadError;

/// A copy of the state, and its freshness. Only the methods that return futures wait.
pub trait Replica: Debug + Send + Sync {
    fn catalog(&self) -> &Arc<Catalog>;

    /// Empty for an agent without a copy.
    fn cluster_id(&self) -> &str;

    /// 0 for an edge.
    fn node_id(&self) -> u64;

    fn readiness(&self) -> Readiness;

    /// How far a member has come while a leader sends it what it has missed. Its view stays as it was meanwhile.
    fn catching_up(&self) -> Option<NotReady> {
        None
    }

    /// Whether the replica cannot write to its disk. It serves all the same.
    fn is_read_only(&self) -> bool;

    /// Returns the time since the view was last known to be complete, normally about half a second. `None`
    /// before the first proof. Cheap enough for every request.
    fn staleness(&self) -> Option<Duration>;

    /// The newest reading of the leader's clock; `None` until there is one.
    fn leader_clock(&self) -> Option<Reading>;

    /// Loads the document of a kept release. Returns `None` if it has expired, and always on an edge.
    fn document<'a>(&'a self, release: &'a Release) -> BoxFuture<'a, Result<Option<Document>, ReadError>>;

    /// Waits until the view holds everything that was committed before this call, and returns its revision.
    /// Concurrent calls share one request, which the leader confirms with a majority.
    fn barrier(&self, timeout: Duration) -> BoxFuture<'_, Result<u64, BarrierError>>;

    /// Sends reports to the other members. Yields the indexes that each one has counted. An edge has no such peers.
    fn pass_reports(&self, _reports: Vec<ClientReport>) -> BoxStream<'_, Vec<u32>> {
        Box::pin(stream::empty())
    }
}
