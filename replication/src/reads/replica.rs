//! What readers are served from: a copy of the state, whoever keeps it.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use meridian_model::{Document, Release};

use super::barrier::BarrierError;
use super::catalog::Catalog;
use super::leader_clock::Reading;
use super::readiness::Readiness;
use crate::error::ReadError;

/// A copy of the state that is kept up to date, and what is known about how well. Nothing waits but what returns a future.
pub trait Replica: Debug + Send + Sync {
    /// What readers look at.
    fn catalog(&self) -> &Arc<Catalog>;

    /// The id of the member that keeps it.
    fn node_id(&self) -> u64;

    /// Whether it may be shown.
    fn readiness(&self) -> Readiness;

    /// For how long it may have missed something, by this process's own stopwatch. `None`: it was not proved to be complete
    /// since the process started.
    fn staleness(&self) -> Option<Duration>;

    /// The newest reading of the leader's clock; `None` until there is one.
    fn leader_clock(&self) -> Option<Reading>;

    /// The document of a kept release, off the request path. `None` where it was forgotten, and where only what is served is
    /// kept.
    fn document<'a>(&'a self, release: &'a Release) -> BoxFuture<'a, Result<Option<Document>, ReadError>>;

    /// Waits until the view holds everything that was committed before this call, and answers its revision.
    fn barrier(&self, timeout: Duration) -> BoxFuture<'_, Result<u64, BarrierError>>;
}
