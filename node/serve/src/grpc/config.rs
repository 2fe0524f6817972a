//! `meridian.config.v1.ConfigService`: the native API, which serves documents of any format as published.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderName, HeaderValue, Response};
use bytes::Bytes;
use meridian_model::Version;
use meridian_model::document::Encoding;
use meridian_proto::config::{
    Format, GetConfigRequest, GetConfigResponse, Release, ReportConfigRequest, ReportConfigResponse,
    WatchConfigRequest, WatchConfigUpdate, config_service_server, watch_service_server,
};
use meridian_proto::formats::NOT_COUNTED_METADATA;
use meridian_ratelimit::request::Purpose;
use meridian_replication::failpoint::planted;
use meridian_replication::reads::catalog::Served;
use prost::Message as _;
use tonic::Status;

use super::methods::read_body;
use super::{
    CallKind, Caller, FrameStream, GrpcFrame, Handler, SdkService, SharedFields, decode, encoding, status,
    watch, wire,
};
use crate::admission::{BytePermit, Sender};
use crate::adoption::Holds;
use crate::auth;
use crate::reads::access::Access;
use crate::reads::consistency::{Consistency, Stamp};
use crate::reads::counting::Poller;
use crate::reads::payloads::Held;
use crate::reads::visible::Visible;
use crate::reads::watch::{Feed, Position, Step};
use crate::render::coding::Coding;
use crate::render::streamed::Streamed;

pub(super) const SERVICE: SdkService = SdkService {
    name: config_service_server::SERVICE_NAME,
    key_header: None,
    unserved: None,
    methods: &[
        ("GetConfig", Handler::GetConfig),
        ("WatchConfig", Handler::Stream(|caller, body| Box::pin(watch_config(caller, body)))),
        ("ReportConfig", Handler::Upkeep(|caller, body| Box::pin(report_config(caller, body)))),
    ],
};

/// The same stream, whose declared message shows the request for a report.
pub(super) const WATCH_SERVICE: SdkService = SdkService {
    name: watch_service_server::SERVICE_NAME,
    key_header: None,
    unserved: None,
    methods: &[("Watch", Handler::Stream(|caller, body| Box::pin(watch_config(caller, body))))],
};

const MIN_STAMP_INTERVAL: Duration = Duration::from_secs(1);

/// The version that a rollout has yet to bring to this region. It costs a lookup, so a client has to ask for it.
const COMING_VERSION: HeaderName = HeaderName::from_static("meridian-coming-version");

pub(super) async fn get_config(caller: &Caller<'_>, body: Bytes) -> Result<Response<GrpcFrame>, Status> {
    let (access, request) = (caller.access, decode::<GetConfigRequest>(body)?);
    if caller.reader.is_none()
        && auth::bearer(caller.headers).is_some_and(|key| access.auth.probe_keys().contains(key))
    {
        let charged = access.admission.charge(caller.entry, Sender::Probe, Purpose::Other).wait().await;
        charged.map_err(|refused| meridian_ratelimit::grpc::status(&refused))?;
        return canary(caller);
    }
    let consistency = Consistency::from_message(request.demand.as_ref(), caller.headers)?;
    let reader = caller
        .admit(&consistency, || caller.by_bearer(CallKind::Read, &request.project, &request.environment))
        .await?;
    let encoder = DocumentEncoder::new(caller, request.takes_patch);
    let look = || async {
        let (visible, stamp) = access.look(&consistency, &reader).await?;
        let served = visible.served().ok_or_else(|| status::nothing_published(&reader.environment))?;
        let document = if visible.has_same_payload(Held::Version(request.since_version)) {
            None
        } else {
            encoder.encode(&visible, served, request.since_version, access).await?
        };
        let served = served.clone();
        Ok::<_, Status>((visible, served, stamp, document))
    };
    let project = &reader.environment.project;
    let looked = access.admission.deliver_newest(project, look, |(.., document)| size_bytes(document));
    let ((visible, served, stamp, document), permit) = looked.await?;
    let holds = Holds::of(request.since_version > 0, document.is_some());
    let held = Some(Held::Version(request.since_version));
    access.count_poll(
        &reader,
        &visible,
        Poller { headers: caller.headers, from: Some(caller.from), holds, held, format: None },
    );
    let message = GetConfigResponse {
        freshness: Some(stamp.freshness()),
        not_modified: document.is_none(),
        ..GetConfigResponse::default()
    };
    let tail = match document {
        Some(document) => document.open(encoder.coding, access).await?,
        None => SharedFields::default(),
    };
    let mut response =
        Response::new(GrpcFrame::new(&message, tail.with_fields(encoded_release(&served)), permit));
    encoding::announce(encoder.coding, &mut response);
    if caller.headers.contains_key(COMING_VERSION)
        && let Some(environment) = access.stamper.look().0.directory.environment(&reader.environment)
        && environment.staged.is_some_and(|staged| staged.from == served.release.version)
    {
        response.headers_mut().insert(COMING_VERSION, environment.head.into());
    }
    Ok(response)
}

async fn watch_config(caller: &Caller<'_>, body: Bytes) -> Result<Response<FrameStream>, Status> {
    let request: WatchConfigRequest = decode(body)?;
    let consistency = Consistency::from_message(request.demand.as_ref(), caller.headers)?;
    let reader = caller
        .admit(&consistency, || caller.by_bearer(CallKind::Stream, &request.project, &request.environment))
        .await?;
    let feed = NativeFeed {
        encoder: DocumentEncoder::new(caller, request.takes_patch),
        document: None,
        position: Position::after(request.since_version),
        stamp_interval: stamp_interval(request.stamp_interval_ms)?,
    };
    watch::follow(caller, reader, &consistency, feed).await
}

/// Uses no quota, because the node asks for reports, and they must not keep a key's other clients from reading.
async fn report_config(caller: &Caller<'_>, body: Body) -> Result<Response<GrpcFrame>, Status> {
    let report: ReportConfigRequest = decode(read_body(body).await?)?;
    let reader = caller.by_bearer(CallKind::Read, &report.project, &report.environment);
    let reader = reader.map_err(|refused| caller.deny(refused))?;
    let is_settled = caller.access.count_report(&reader, report, caller.headers).await;
    let frame = GrpcFrame::new(&ReportConfigResponse {}, SharedFields::default(), BytePermit::default());
    let mut response = Response::new(frame);
    // Metadata, because a new field would break the applications that build the released message.
    if !is_settled {
        response.headers_mut().insert(NOT_COUNTED_METADATA, HeaderValue::from_static("true"));
    }
    Ok(response)
}

/// Responds to another node's availability probe with a constant document.
fn canary(caller: &Caller<'_>) -> Result<Response<GrpcFrame>, Status> {
    caller.requester.probes();
    caller.access.serves(CallKind::Read)?;
    let message = GetConfigResponse {
        release: Some(Release { version: 1, format: Format::Json.into(), ..Release::default() }),
        freshness: Some(caller.access.stamper.look().1.freshness()),
        document: Bytes::from_static(br#"{"canary":true}"#),
        ..GetConfigResponse::default()
    };
    Ok(Response::new(GrpcFrame::new(&message, SharedFields::default(), BytePermit::default())))
}

/// The `release` field of both response types, encoded once for all readers.
fn encoded_release(served: &Served) -> Bytes {
    let encode = || {
        let release = Some(wire::release(&served.release));
        GetConfigResponse { release, ..GetConfigResponse::default() }.encode_to_vec().into()
    };
    served.described.get_or_init(encode).clone()
}

fn stamp_interval(given_ms: u32) -> Result<Option<Duration>, Status> {
    let given = (given_ms > 0).then(|| Duration::from_millis(given_ms.into()));
    match given {
        Some(given) if given < MIN_STAMP_INTERVAL => Err(Status::invalid_argument(format!(
            "stamp_interval_ms is {given_ms}: write 0 for no stamps, or {} and more",
            MIN_STAMP_INTERVAL.as_millis()
        ))),
        given => Ok(given),
    }
}

fn size_bytes(document: &Option<EncodedDocument>) -> u64 {
    document.as_ref().map_or(0, EncodedDocument::size_bytes)
}

struct NativeFeed {
    encoder: DocumentEncoder,
    document: Option<EncodedDocument>,
    position: Position,
    stamp_interval: Option<Duration>,
}

impl Feed for NativeFeed {
    type Message = WatchConfigUpdate;
    type Document = SharedFields;
    type Error = Status;

    fn coding(&self) -> Coding {
        self.encoder.coding
    }

    async fn prepare(&mut self, visible: &Visible<'_>, access: &Access) -> Result<(), Status> {
        // The first message is not spared, because the client may have its version from a key with other targets.
        let is_spared = self.position.begun && visible.has_same_payload(Held::Version(self.position.version));
        self.document = match visible.served() {
            Some(served) if !is_spared => {
                self.encoder.encode(visible, served, self.position.version, access).await?
            }
            _ => None,
        };
        Ok(())
    }

    fn weigh(&self, _: &Visible<'_>) -> u64 {
        size_bytes(&self.document)
    }

    async fn next(
        &mut self,
        visible: &Visible<'_>,
        stamp: &Stamp,
        access: &Access,
    ) -> Result<Option<(WatchConfigUpdate, SharedFields)>, Status> {
        let document = self.document.take();
        let served = visible.served();
        let step = self.position.step(document.as_ref().and(served).map(|served| served.release.version));
        let tail = match (step, document) {
            (Step::Wait, _) => return Ok(None),
            (Step::Send, Some(document)) => document.open(self.encoder.coding, access).await?,
            (Step::Send | Step::UpToDate, _) => SharedFields::default(),
        };
        let tail = match served {
            Some(served) => tail.with_fields(encoded_release(served)),
            None => tail,
        };
        let message = WatchConfigUpdate {
            freshness: Some(stamp.freshness()),
            not_modified: step == Step::UpToDate,
            ..WatchConfigUpdate::default()
        };
        Ok(Some((message, tail)))
    }

    fn held(&self) -> Option<Held> {
        Some(Held::Version(self.position.version))
    }

    fn ask_for_report(message: &mut WatchConfigUpdate, within_ms: u32) {
        message.report_within_ms = within_ms;
    }

    fn heartbeat_interval(&self) -> Option<Duration> {
        self.stamp_interval
    }

    fn heartbeat(&self, stamp: &Stamp) -> Option<WatchConfigUpdate> {
        let freshness = Some(stamp.freshness());
        Some(WatchConfigUpdate { freshness, not_modified: true, ..Default::default() })
    }
}

/// Field numbers in `GetConfigResponse` and `WatchConfigResponse`.
const DOCUMENT_FIELD: u32 = 4;
const PATCH_FIELD: u32 = 5;

/// Chooses the smallest encoding that a client accepts: a patch, the stored zstd frame, gzip or the plain bytes.
struct DocumentEncoder {
    takes_patch: bool,
    coding: Coding,
}

#[derive(Debug)]
enum EncodedDocument {
    Ready(SharedFields),
    /// Decompressed only once the byte budget has capacity for it.
    Plain(Arc<Served>),
}

impl DocumentEncoder {
    fn new(caller: &Caller<'_>, takes_patch: bool) -> Self {
        Self { takes_patch, coding: encoding::choose(caller.headers, &[Coding::Zstd, Coding::Gzip]) }
    }

    /// `None` if the served release is not newer than the version that the client has.
    async fn encode(
        &self,
        visible: &Visible<'_>,
        served: &Arc<Served>,
        client_version: Version,
        access: &Access,
    ) -> Result<Option<EncodedDocument>, Status> {
        let renderings = &access.renderings;
        let is_newer = if planted("hand-out-older") {
            served.release.version != client_version
        } else {
            served.release.version > client_version
        };
        if !is_newer {
            return Ok(None);
        }
        if self.takes_patch
            && let Some(old) = visible.patch_base(client_version)
        {
            let load = async { old.load(&*access.replica).await.ok().flatten() };
            // Boxed, so that this rare case does not enlarge every call.
            if let Some(patch) = Box::pin(renderings.patch(old.release(), served, load)).await {
                return Ok(Some(EncodedDocument::Ready(SharedFields::plain(PATCH_FIELD, patch))));
            }
        }
        if let Some(plain) = served.plain() {
            return Ok(Some(EncodedDocument::Ready(SharedFields::plain(DOCUMENT_FIELD, plain.clone()))));
        }
        if self.coding == Coding::Zstd && served.document.encoding == Encoding::Zstd {
            let frame = Box::pin(renderings.coded_from_memory(served, Coding::Zstd)).await?;
            let tail = SharedFields::zstd(DOCUMENT_FIELD, frame, served.document.size_bytes);
            return Ok(Some(EncodedDocument::Ready(tail)));
        }
        Ok(Some(EncodedDocument::Plain(served.clone())))
    }
}

impl EncodedDocument {
    async fn open(self, coding: Coding, access: &Access) -> Result<SharedFields, Status> {
        match self {
            Self::Ready(tail) => Ok(tail),
            Self::Plain(served) => {
                let render = |coding| access.renderings.coded_from_memory(&served, coding);
                // Boxed, so that small documents do not pay for the size of this future.
                Ok(SharedFields::streamed(
                    DOCUMENT_FIELD,
                    Box::pin(Streamed::render(&access.renderings, coding, render)).await?,
                ))
            }
        }
    }

    fn size_bytes(&self) -> u64 {
        match self {
            Self::Ready(tail) => tail.size_bytes(),
            Self::Plain(served) => served.document.size_bytes,
        }
    }
}
