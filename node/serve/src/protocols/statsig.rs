//! `statsig_forward_proxy.StatsigForwardProxy`, for unmodified Statsig SDKs. The SDK key is in the message.
//!
//! The SDKs ignore status codes and retry later. They depend on the first message: a stream always starts
//! with one, and a client without values never gets "no updates", which it would treat as success.
//!
//! Only an environment without a release gives the empty project, which turns every gate off. One with
//! another format refuses a client without values, and has no updates for any other.

use std::time::Duration;

use axum::http::Response;
use bytes::Bytes;
use meridian_model::Format;
use meridian_proto::statsig::config_spec_request::ApiVersion;
use meridian_proto::statsig::{ConfigSpecRequest, ConfigSpecResponse, statsig_forward_proxy_server};
use tonic::Status;

use super::Protocol;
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

mod http;
mod id_lists;
pub mod initialize;
pub mod render;
mod v1;
mod version;

use render::{EMPTY_TIME_MS, NO_UPDATES};
use version::{ProjectError, SpecVersion, TOO_LARGE_HINT};

pub(super) const PROTOCOL: Protocol = Protocol {
    grpc: Some(SdkService {
        name: statsig_forward_proxy_server::SERVICE_NAME,
        key_header: None,
        unserved: None,
        methods: &[
            ("getConfigSpec", Handler::Unary(|caller, body| Box::pin(get_config_spec(caller, body)))),
            ("StreamConfigSpec", Handler::Stream(|caller, body| Box::pin(stream_config_spec(caller, body)))),
        ],
    }),
    http: &[
        http::specs_v2("/v2/download_config_specs"),
        http::specs_v2("/v2/download_config_specs/{file}"),
        http::specs_v1("/v1/download_config_specs"),
        http::specs_v1("/v1/download_config_specs/{file}"),
        id_lists::index_at("/v1/get_id_lists"),
        id_lists::index_at("/v1/get_id_lists/{file}"),
        id_lists::DOWNLOAD,
        initialize::ROUTE,
    ],
    unserved: http::unserved,
};

/// Keeps proxies from closing an idle stream.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(30);

/// The field number of `spec` in a response.
const SPEC_FIELD: u32 = 1;

async fn get_config_spec(caller: &Caller<'_>, body: Bytes) -> Result<Response<GrpcFrame>, Status> {
    let (reader, consistency, feed) = admit(caller, CallKind::Read, decode(body)?).await?;
    watch::first(caller.access, &reader, &consistency, feed).await
}

async fn stream_config_spec(caller: &Caller<'_>, body: Bytes) -> Result<Response<FrameStream>, Status> {
    let (reader, consistency, feed) = admit(caller, CallKind::Stream, decode(body)?).await?;
    watch::follow(caller, reader, &consistency, feed).await
}

async fn admit(
    caller: &Caller<'_>,
    kind: CallKind,
    request: ConfigSpecRequest,
) -> Result<(Reader, Consistency, StatsigFeed), Status> {
    let version = spec_version(&request)?;
    let consistency = Consistency::from_headers(caller.headers)?;
    let reader = caller.admit(&consistency, || caller.by_key(kind, &request.sdk_key)).await?;
    let limit = MessageLimit::from_headers(caller.headers)?;
    let coding = encoding::choose(caller.headers, &[Coding::Gzip]);
    let feed = StatsigFeed { limit, coding, ..StatsigFeed::new(version, request.since_time()) };
    Ok((reader, consistency, feed))
}

/// Legacy SDKs leave the version out.
fn spec_version(request: &ConfigSpecRequest) -> Result<SpecVersion, Status> {
    match ApiVersion::try_from(request.version.unwrap_or_default()) {
        Ok(ApiVersion::NoVersion | ApiVersion::V1) => Ok(SpecVersion::V1),
        Ok(ApiVersion::V2) => Ok(SpecVersion::V2),
        Err(_) => Err(Status::invalid_argument("only versions 1 and 2 of the config specs are served")),
    }
}

impl From<ProjectError> for Status {
    fn from(error: ProjectError) -> Self {
        match error {
            ProjectError::TooLarge => Self::out_of_range(format!("{error}: {TOO_LARGE_HINT}")),
            ProjectError::Render(error) => error.into(),
        }
    }
}

struct StatsigFeed {
    version: SpecVersion,
    /// Statsig's version is the `time` of a project.
    position: Position,
    served_ms: u64,
    limit: MessageLimit,
    coding: Coding,
}

impl StatsigFeed {
    fn new(version: SpecVersion, since_ms: u64) -> Self {
        Self {
            version,
            position: Position::after(since_ms),
            served_ms: since_ms,
            limit: MessageLimit::default(),
            coding: Coding::Identity,
        }
    }

    /// The empty project stands in for a missing release. Only a client without values is older than it.
    fn step(&mut self, served_ms: Option<u64>) -> Step {
        self.served_ms = served_ms.unwrap_or(EMPTY_TIME_MS);
        self.position.step(Some(self.served_ms))
    }

    fn response(&self, spec: String) -> ConfigSpecResponse {
        ConfigSpecResponse { spec, last_updated: self.served_ms, zstd_dict_id: None }
    }
}

impl Feed for StatsigFeed {
    type Message = ConfigSpecResponse;
    type Document = SharedFields;
    type Error = Status;

    const FORMAT: Option<Format> = Some(Format::Statsig);

    fn coding(&self) -> Coding {
        self.coding
    }

    fn held(&self) -> Option<Held> {
        Some(Held::TimeMs(self.position.version))
    }

    fn weigh(&self, visible: &Visible<'_>) -> u64 {
        response_bytes(visible, self.position.version)
    }

    async fn next(
        &mut self,
        visible: &Visible<'_>,
        _: &Stamp,
        access: &Access,
    ) -> Result<Option<(ConfigSpecResponse, SharedFields)>, Status> {
        if let Some(text) = other_format(visible, self.position.version) {
            return Err(Status::failed_precondition(format!("{text}: {OTHER_FORMAT_HINT}")));
        }
        let served = visible.served_as(Format::Statsig);
        let spec = match (self.step(time_for(visible, self.position.version)), served) {
            (Step::Wait, _) => return Ok(None),
            (Step::UpToDate, _) => Streamed::Plain(NO_UPDATES.into()),
            (Step::Send, Some(served)) => {
                let render = |coding| self.version.project(&access.renderings, served, coding);
                Streamed::render(&access.renderings, self.coding, render).await?
            }
            (Step::Send, None) => Streamed::Plain(self.version.empty_project()),
        };
        self.limit.check(spec.plain_bytes(), "poll over http")?;
        Ok(Some((self.response(String::new()), SharedFields::streamed(SPEC_FIELD, spec))))
    }

    fn heartbeat_interval(&self) -> Option<Duration> {
        Some(HEARTBEAT_INTERVAL)
    }

    fn heartbeat(&self, _: &Stamp) -> Option<ConfigSpecResponse> {
        Some(self.response(NO_UPDATES.to_owned()))
    }
}

const OTHER_FORMAT_HINT: &str = "publish one with `--format statsig`, or go back with `meridian rollback`";

/// The refusal of a client that holds no project, or the empty one, while a release of another format exists.
fn other_format(visible: &Visible<'_>, since_ms: u64) -> Option<String> {
    let at = visible.environment();
    let is_refused = since_ms <= EMPTY_TIME_MS
        && visible.served_as(Format::Statsig).is_none()
        && visible.directory().is_published(at);
    is_refused.then(|| format!("what {at} serves here is not a Statsig project"))
}

/// The `time` of the served project. A client that has the same payload hears its own.
fn time_for(visible: &Visible<'_>, since_ms: u64) -> Option<u64> {
    let time_ms = visible.served_as(Format::Statsig)?.release.time_ms;
    Some(if visible.has_same_payload(Held::TimeMs(since_ms)) { since_ms } else { time_ms })
}

/// The size of the served project if it is newer than `since_ms`, or 0.
fn response_bytes(visible: &Visible<'_>, since_ms: u64) -> u64 {
    let newer = visible.served_as(Format::Statsig).and(visible.update_for(Held::TimeMs(since_ms)));
    newer.map_or(0, |served| served.document.size_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statsig_stream_starts_with_message_and_never_regresses() {
        use Step::{Send, UpToDate, Wait};
        let check = |since_ms: u64, served_ms: &[Option<u64>], expected: &[(Step, u64)]| {
            let mut feed = StatsigFeed::new(SpecVersion::V2, since_ms);
            let steps: Vec<_> =
                served_ms.iter().map(|time_ms| (feed.step(*time_ms), feed.served_ms)).collect();
            assert_eq!(steps, expected, "since {since_ms}: {served_ms:?}");
        };
        check(0, &[Some(70), Some(70), Some(80)], &[(Send, 70), (Wait, 70), (Send, 80)]);
        check(70, &[Some(70), Some(80)], &[(UpToDate, 70), (Send, 80)]);
        check(90, &[Some(70), Some(80), Some(91)], &[(UpToDate, 70), (Wait, 80), (Send, 91)]);
        // Without a release, a client without values gets the empty project once.
        check(0, &[None, None, Some(70)], &[(Send, 1), (Wait, 1), (Send, 70)]);
        check(1, &[None, Some(70)], &[(UpToDate, 1), (Send, 70)]);
        check(70, &[None, Some(80), None], &[(UpToDate, 1), (Send, 80), (Wait, 1)]);
    }
}
