//! `flagd.sync.v1.FlagSyncService`, for unmodified flagd and its in-process providers.
//!
//! The protocol has no credential, so the selector is the SDK key. A client that sends `authorization`
//! selects `project/environment` instead, or one flag set with `flagSetId=NAME`.
//!
//! Each message replaces the client's whole flag set, so there are no heartbeats. Only an environment without
//! a release gives the empty set. One with another format is refused, so that clients keep their values.

use std::time::Duration;

use axum::http::Response;
use bytes::Bytes;
use meridian_model::Format;
use meridian_proto::flagd::{
    FetchAllFlagsRequest, GetMetadataResponse, SyncFlagsRequest, SyncFlagsResponse, flag_sync_service_server,
};
use meridian_replication::reads::catalog::Served;
use tonic::{Code, Status};

use super::Protocol;
use crate::admission::BytePermit;
use crate::auth;
use crate::grpc::{
    CallKind, Caller, FrameStream, GrpcFrame, Handler, MessageLimit, SdkService, SharedFields, decode,
    encoding, watch,
};
use crate::reads::access::{Access, Reader};
use crate::reads::consistency::{Consistency, Stamp};
use crate::reads::payloads::Held;
use crate::reads::visible::Visible;
use crate::reads::watch::{Feed, Position, Step};
use crate::render::coding::Coding;
use crate::render::streamed::Streamed;

mod flag_sets;
mod normalize;
mod ofrep;
pub mod render;

pub(super) const PROTOCOL: Protocol = Protocol {
    grpc: Some(SdkService {
        name: flag_sync_service_server::SERVICE_NAME,
        key_header: Some(SELECTOR_HEADER),
        unserved: Some(refuse_rpc_mode),
        methods: &[
            ("SyncFlags", Handler::Stream(|caller, body| Box::pin(sync_flags(caller, body)))),
            ("FetchAllFlags", Handler::Unary(|caller, body| Box::pin(fetch_all_flags(caller, body)))),
            ("GetMetadata", Handler::Unary(|_, _| Box::pin(get_metadata()))),
        ],
    }),
    http: &ofrep::ROUTES,
    unserved: ofrep::unserved,
};

/// Older providers send the selector in the message instead.
const SELECTOR_HEADER: &str = "flagd-selector";

/// flagd's own selectors begin with one of these.
const BY_FLAG_SET: &str = "flagSetId=";
const BY_SOURCE: &str = "source=";

/// The RPC mode is the providers' default, and they would report only that the method is unknown.
fn refuse_rpc_mode(path: &str) -> Option<Status> {
    if !path.starts_with("/flagd.evaluation.") && !path.starts_with("/schema.v1.") {
        return None;
    }
    Some(Status::unimplemented(
        "Meridian does not serve flagd's RPC mode. Set the provider's resolver to in-process, for example with \
         FLAGD_RESOLVER=in-process; see `meridian help flagd`",
    ))
}

const FLAG_SET_NEEDS_KEY: &str = "the selector `flagSetId=…` needs an sdk key as `authorization: Bearer …`; a client that \
    cannot send one takes a key from `meridian key create --target FLAG_SET` as its selector";

/// Providers take at least this long to reconnect, so a fresher node has all that they received elsewhere.
const MAX_STALENESS: Duration = Duration::from_secs(1);

/// The field number of `flag_configuration` in both response types.
const FLAGS_FIELD: u32 = 1;

async fn sync_flags(caller: &Caller<'_>, body: Bytes) -> Result<Response<FrameStream>, Status> {
    let request: SyncFlagsRequest = decode(body)?;
    let (reader, consistency, feed) = admit(caller, CallKind::Stream, &request.selector).await?;
    watch::follow(caller, reader, &consistency, feed).await
}

async fn fetch_all_flags(caller: &Caller<'_>, body: Bytes) -> Result<Response<GrpcFrame>, Status> {
    let request: FetchAllFlagsRequest = decode(body)?;
    let (reader, consistency, feed) = admit(caller, CallKind::Read, &request.selector).await?;
    watch::first(caller.access, &reader, &consistency, feed).await
}

/// Always empty. Some providers call it before each stream without a deadline, and fail without the field.
async fn get_metadata() -> Result<Response<GrpcFrame>, Status> {
    let empty = GetMetadataResponse { metadata: Some(Default::default()) };
    Ok(Response::new(GrpcFrame::new(&empty, SharedFields::default(), BytePermit::default())))
}

async fn admit(
    caller: &Caller<'_>,
    kind: CallKind,
    selector: &str,
) -> Result<(Reader, Consistency, FlagdFeed), Status> {
    let Caller { access, headers, .. } = caller;
    let consistency = Consistency::from_headers(headers)?;
    let selector = headers.get(SELECTOR_HEADER).and_then(|value| value.to_str().ok()).unwrap_or(selector);
    let has_bearer = auth::bearer(headers).is_some();
    let flag_set = selector.strip_prefix(BY_FLAG_SET);
    let look_up = || match (has_bearer, flag_set) {
        (true, Some(_)) => caller.by_bearer(kind, "", ""),
        (true, None) if selector.starts_with(BY_SOURCE) => {
            let text = "nodes have no sources: leave the selector empty, or select `flagSetId=NAME`";
            Err(Status::permission_denied(text).into())
        }
        (true, None) => {
            let (project, environment) = selector.split_once('/').unwrap_or((selector, ""));
            caller.by_bearer(kind, project, environment)
        }
        (false, Some(_)) => {
            caller.by_key(kind, selector).map_err(|error| error.with_hint(FLAG_SET_NEEDS_KEY))
        }
        (false, None) => caller
            .by_key(kind, selector)
            .map_err(|error| error.with_hint("the selector must be the sdk key of an environment")),
    };
    let reader = caller.admit(&consistency, look_up).await.map_err(|refused| match refused.code() {
        // An operator token implies no environment.
        Code::InvalidArgument if flag_set.is_some() => Status::invalid_argument(FLAG_SET_NEEDS_KEY),
        _ => refused,
    })?;
    access.record_use(&reader, None);
    let flag_set = if has_bearer { flag_set } else { None };
    if let Some(name) = flag_set {
        check_target(access, &reader, name)?;
    }
    // Clients send no version, so a lagging node would roll them back. A node that cannot catch up serves anyway.
    if access.replica.staleness().is_none_or(|staleness| staleness > MAX_STALENESS)
        && access.checker.catch_up().await.is_err()
        && let Some(step) = access.replica.catching_up()
    {
        return Err(Status::unavailable(format!("this node is {step}: another one may serve")));
    }
    let limit = MessageLimit::from_headers(headers)?;
    let coding = encoding::choose(headers, &[Coding::Gzip]);
    let feed =
        FlagdFeed { position: Position::after(0), flag_set: flag_set.map(str::to_owned), limit, coding };
    Ok((reader, consistency, feed))
}

/// Refuses a flag set that a bound key does not read, because an empty set would wipe the client's flags.
fn check_target(access: &Access, reader: &Reader, flag_set: &str) -> Result<(), Status> {
    let view = access.replica.catalog().view();
    match view.directory.key(reader.holder.hash()).and_then(|key| key.targets.as_ref()) {
        Some(targets) if !targets.contains(flag_set) => Err(Status::permission_denied(format!(
            "the selector names a flag set that is not a target of this sdk key: select one of {targets}, or use another key"
        ))),
        Some(_) | None => Ok(()),
    }
}

struct FlagdFeed {
    position: Position,
    /// The `flagSetId` that the client selects.
    flag_set: Option<String>,
    limit: MessageLimit,
    coding: Coding,
}

impl FlagdFeed {
    fn update<'v>(&self, visible: &'v Visible<'_>) -> Option<&'v Served> {
        let update = visible.update_for(Held::Version(self.position.version))?;
        (update.release.format == Format::Flagd).then_some(&**update)
    }
}

impl Feed for FlagdFeed {
    type Message = SyncFlagsResponse;
    type Document = SharedFields;
    type Error = Status;

    const FORMAT: Option<Format> = Some(Format::Flagd);

    fn coding(&self) -> Coding {
        self.coding
    }

    fn weigh(&self, visible: &Visible<'_>) -> u64 {
        self.update(visible).map_or(0, |served| served.document.size_bytes)
    }

    async fn next(
        &mut self,
        visible: &Visible<'_>,
        _: &Stamp,
        access: &Access,
    ) -> Result<Option<(SyncFlagsResponse, SharedFields)>, Status> {
        let at = visible.environment();
        let served = self.update(visible);
        let flags = match (self.position.step(served.map(|served| served.release.version)), served) {
            (Step::Wait, _) => return Ok(None),
            (_, Some(served)) => match &self.flag_set {
                Some(name) => {
                    let render = |coding| flag_sets::cached(&access.renderings, served, at, name, coding);
                    // Boxed, so that other streams do not pay for the size of this future.
                    Box::pin(Streamed::render(&access.renderings, self.coding, render)).await?
                }
                None => {
                    let render = |coding| render::cached(&access.renderings, served, at, coding);
                    Streamed::render(&access.renderings, self.coding, render).await?
                }
            },
            (_, None) if visible.directory().is_published(at) => {
                return Err(Status::failed_precondition(format!(
                    "the document of {at} is not a flagd flag set: publish one with `--format flagd`"
                )));
            }
            (_, None) => Streamed::Plain(render::empty(at)),
        };
        self.limit.check(flags.plain_bytes(), "use a key from `meridian key create --target FLAG_SET`")?;
        Ok(Some((SyncFlagsResponse::default(), SharedFields::streamed(FLAGS_FIELD, flags))))
    }
}
