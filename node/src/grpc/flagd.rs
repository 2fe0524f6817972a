//! `flagd.sync.v1.FlagSyncService`: where flagd's in-process providers, and flagd itself, get their flags, unmodified.
//!
//! The protocol has a selector and no credential: the selector is the SDK key of an environment. Who can send
//! `authorization` as well selects by name, `project/environment`.
//!
//! Each message is the whole flag set and replaces what the client holds, and no client says what that is. So nothing is
//! ever sent for the sake of saying something; a stream begins only where it does not set its client back; and only an
//! environment without any release gives the empty set, so that applications start at once, with defaults. One that serves
//! another format is refused: clients keep their values then.

use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, Response};
use bytes::Bytes;
use meridian_model::{EnvironmentRef, Format};
use meridian_proto::flagd::{FetchAllFlagsRequest, GetMetadataResponse, SyncFlagsRequest, SyncFlagsResponse};
use meridian_replication::reads::catalog::{Served, View};
use tonic::Status;

use super::access::{Access, Call, Caller, Reader};
use super::replies::{Messages, Reply, Tail};
use super::status;
use super::watch::{self, Feed};
use crate::admission::Held;
use crate::auth;
use crate::reads::consistency::Demand;
use crate::reads::freshness::Stamp;
use crate::reads::watch::{Position, Step};
use crate::render::cache::Renderings;
use crate::render::flagd;

/// Providers take a second and more to come back after they lost a stream. A node that misses nothing older has all that
/// they were sent elsewhere.
const RECENT: Duration = Duration::from_secs(1);

/// Number of `flag_configuration` in each answer.
const FLAGS_FIELD: u32 = 1;

/// Serves flagd's providers.
pub(super) struct Flagd<'a>(pub(super) &'a Arc<Access>);

/// The selector in the head of a request, where providers of today have it.
pub(super) fn selector(headers: &HeaderMap) -> Option<&str> {
    headers.get("flagd-selector")?.to_str().ok()
}

impl Flagd<'_> {
    pub(super) async fn sync_flags(
        &self,
        caller: &Caller<'_>,
        asked: SyncFlagsRequest,
    ) -> Result<Response<Messages>, Status> {
        let (reader, demand) = self.admit(caller, Call::Stream, &asked.selector).await?;
        let feed = self.feed(&reader);
        watch::follow(self.0, caller, reader, &demand, feed).await
    }

    pub(super) async fn fetch_all_flags(
        &self,
        caller: &Caller<'_>,
        asked: FetchAllFlagsRequest,
    ) -> Result<Response<Reply>, Status> {
        let (reader, demand) = self.admit(caller, Call::Read, &asked.selector).await?;
        // The flags are the same field of either message.
        watch::first(self.0, &reader, &demand, self.feed(&reader)).await
    }

    /// There is none. Some providers ask before each stream, wait without a deadline, and come to grief without the field.
    pub(super) fn get_metadata() -> Response<Reply> {
        let none = GetMetadataResponse { metadata: Some(Default::default()) };
        Response::new(Reply::new(&none, Tail::default(), Held::default()))
    }

    async fn admit(
        &self,
        caller: &Caller<'_>,
        call: Call,
        in_message: &str,
    ) -> Result<(Reader, Demand), Status> {
        let demand = Demand::from_headers(caller.headers).map_err(|error| status::malformed(&error))?;
        let selector = selector(caller.headers).unwrap_or(in_message);
        let look_up = || match auth::bearer(caller.headers) {
            Some(_) => {
                let (project, environment) = selector.split_once('/').unwrap_or((selector, ""));
                self.0.by_head(caller, call, project, environment)
            }
            None => self.0.by_key(call, selector).map_err(|refused| {
                refused.unless_known("the selector must be the sdk key of an environment")
            }),
        };
        let reader = self.0.admit(caller, &demand, look_up).await?;
        self.catch_up().await;
        Ok((reader, demand))
    }

    /// A client that comes from another node takes whatever is here for news. Where nobody leads nobody can tell what is
    /// missing, and clients are served all the same.
    async fn catch_up(&self) {
        if self.0.replica.staleness().is_none_or(|staleness| staleness > RECENT) {
            // Boxed: it is rare, and would otherwise be a part of every call.
            let _ = Box::pin(self.0.prover.catch_up()).await;
        }
    }

    fn feed(&self, reader: &Reader) -> FlagdFeed {
        FlagdFeed {
            renderings: self.0.renderings.clone(),
            environment: reader.environment.clone(),
            position: Position::after(0),
        }
    }
}

struct FlagdFeed {
    renderings: Renderings,
    environment: EnvironmentRef,
    position: Position,
}

impl Feed for FlagdFeed {
    type Message = SyncFlagsResponse;
    type Document = Tail;
    type Error = Status;

    fn weigh(&self, view: &View) -> u64 {
        let newer = self.served(view).filter(|served| served.release.version > self.position.held);
        newer.map_or(0, |served| served.document.size_bytes)
    }

    async fn next(&mut self, view: &View, _: &Stamp) -> Result<Option<(SyncFlagsResponse, Tail)>, Status> {
        let served = self.served(view);
        let flags = match (self.position.step(served.map(|served| served.release.version)), served) {
            (Step::Wait, _) => return Ok(None),
            (Step::Send, Some(served)) => self.flags(served).await?,
            (Step::Send | Step::UpToDate, _) => self.no_flags(view)?,
        };
        Ok(Some((SyncFlagsResponse::default(), Tail::plain(FLAGS_FIELD, flags))))
    }
}

impl FlagdFeed {
    fn served<'a>(&self, view: &'a View) -> Option<&'a Served> {
        let served = view.served(&self.environment)?;
        (served.release.format == Format::Flagd).then_some(&**served)
    }

    async fn flags(&self, served: &Served) -> Result<Bytes, Status> {
        let flags = self.renderings.flagd(served, &self.environment).await;
        let flags = flags.map_err(|error| status::rendering(&error))?;
        flags.ok_or_else(|| Status::internal("the release is not a flagd flag set"))
    }

    fn no_flags(&self, view: &View) -> Result<Bytes, Status> {
        let at = &self.environment;
        match view.directory.is_published(at) {
            false => Ok(flagd::empty(at)),
            true => Err(Status::failed_precondition(format!(
                "what {at} serves here is no flag set of flagd: publish one with `--format flagd`"
            ))),
        }
    }
}
