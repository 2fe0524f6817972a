//! `meridian.config.v1.ConfigService`: the native way to fetch a config and to be pushed the next one.

use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderName, HeaderValue, Response};
use bytes::Bytes;
use meridian_proto::config::{GetConfigRequest, GetConfigResponse, WatchConfigRequest, WatchConfigResponse};
use meridian_replication::reads::catalog::{Served, View};
use prost::Message as _;
use tonic::Status;

use super::access::{Access, Call, Caller};
use super::parcel::{Packer, Parcel, takes_zstd};
use super::replies::{ENCODING, Messages, Reply, Tail};
use super::watch::{self, Feed};
use super::{canary, status, wire};
use crate::admission::Held;
use crate::reads::consistency::Demand;
use crate::reads::freshness::Stamp;
use crate::reads::watch::{Position, Step};

/// Serves published bytes as they are.
pub(super) struct Config<'a>(pub(super) &'a Arc<Access>);

/// The shortest interval of stamps on a silent stream.
const STAMP_INTERVAL_MIN: Duration = Duration::from_secs(1);

impl Config<'_> {
    pub(super) async fn get_config(
        &self,
        caller: &Caller<'_>,
        asked: GetConfigRequest,
    ) -> Result<Response<Reply>, Status> {
        if let Some(answer) = canary::answer(self.0, caller) {
            return Ok(Response::new(Reply::new(&answer?, Tail::default(), Held::default())));
        }
        let demand = Demand::from_message(asked.demand.as_ref(), caller.headers)
            .map_err(|error| status::malformed(&error))?;
        let look_up = || self.0.by_head(caller, Call::Read, &asked.project, &asked.environment);
        let reader = self.0.admit(caller, &demand, look_up).await?;
        let packer = Packer {
            renderings: self.0.renderings.clone(),
            environment: reader.environment.clone(),
            takes_patch: asked.takes_patch,
            takes_zstd: takes_zstd(caller.headers),
        };
        let look = || async {
            let (view, stamp) = self.0.look(&demand, &reader).await?;
            let served = view.served(&reader.environment);
            let served = served.ok_or_else(|| status::nothing_published(&reader.environment))?;
            let parcel = packer.pack(&view, served, asked.since_version, self.0).await?;
            Ok::<_, Status>((served.clone(), stamp, parcel))
        };
        let project = &reader.environment.project;
        let looked = self.0.admission.deliver_newest(project, look, |(_, _, parcel)| size_bytes(parcel));
        let ((served, stamp, parcel), held) = looked.await?;
        let message = GetConfigResponse {
            freshness: Some(stamp.freshness()),
            not_modified: parcel.is_none(),
            ..GetConfigResponse::default()
        };
        let tail = match parcel {
            Some(parcel) => packer.open(parcel).await?,
            None => Tail::default(),
        };
        let mut response = Response::new(Reply::new(&message, tail.of(described(&served)), held));
        announce(packer.takes_zstd, &mut response);
        Ok(response)
    }

    pub(super) async fn watch_config(
        &self,
        caller: &Caller<'_>,
        asked: WatchConfigRequest,
    ) -> Result<Response<Messages>, Status> {
        let demand = Demand::from_message(asked.demand.as_ref(), caller.headers)
            .map_err(|error| status::malformed(&error))?;
        let look_up = || self.0.by_head(caller, Call::Stream, &asked.project, &asked.environment);
        let reader = self.0.admit(caller, &demand, look_up).await?;
        let takes_zstd = takes_zstd(caller.headers);
        let packer = Packer {
            renderings: self.0.renderings.clone(),
            environment: reader.environment.clone(),
            takes_patch: asked.takes_patch,
            takes_zstd,
        };
        let feed = NativeFeed {
            packer,
            parcel: None,
            position: Position::after(asked.since_version),
            stamp_interval: stamp_interval(asked.stamp_interval_ms)?,
        };
        let mut response = watch::follow(self.0, caller, reader, &demand, feed).await?;
        announce(takes_zstd, &mut response);
        Ok(response)
    }
}

/// The release, as the field that it is in both answers. Encoded for the first reader, and shared by all.
fn described(served: &Served) -> Bytes {
    let encode = || {
        let release = Some(wire::release(&served.release));
        GetConfigResponse { release, ..GetConfigResponse::default() }.encode_to_vec().into()
    };
    served.described.get_or_init(encode).clone()
}

/// How often a silent stream says that it lives, if it does.
fn stamp_interval(given_ms: u32) -> Result<Option<Duration>, Status> {
    let given = (given_ms > 0).then(|| Duration::from_millis(given_ms.into()));
    match given {
        Some(given) if given < STAMP_INTERVAL_MIN => Err(Status::invalid_argument(format!(
            "stamp_interval_ms is {given_ms}: write 0 for no stamps, or {} and more",
            STAMP_INTERVAL_MIN.as_millis()
        ))),
        given => Ok(given),
    }
}

/// Says that messages may be compressed, to whoever takes that.
fn announce<T>(takes_zstd: bool, response: &mut Response<T>) {
    if takes_zstd {
        let (name, value) = ENCODING;
        response.headers_mut().insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
}

fn size_bytes(parcel: &Option<Parcel>) -> u64 {
    parcel.as_ref().map_or(0, Parcel::size_bytes)
}

struct NativeFeed {
    packer: Packer,
    /// From the view that is looked at.
    parcel: Option<Parcel>,
    position: Position,
    stamp_interval: Option<Duration>,
}

impl Feed for NativeFeed {
    type Message = WatchConfigResponse;
    type Document = Tail;
    type Error = Status;

    async fn prepare(&mut self, view: &View, access: &Access) -> Result<(), Status> {
        self.parcel = match view.served(&self.packer.environment) {
            Some(served) => self.packer.pack(view, served, self.position.held, access).await?,
            None => None,
        };
        Ok(())
    }

    fn weigh(&self, _: &View) -> u64 {
        size_bytes(&self.parcel)
    }

    async fn next(
        &mut self,
        view: &View,
        stamp: &Stamp,
    ) -> Result<Option<(WatchConfigResponse, Tail)>, Status> {
        let parcel = self.parcel.take();
        let served = view.served(&self.packer.environment);
        let step = self.position.step(served.map(|served| served.release.version));
        let tail = match (step, parcel) {
            (Step::Wait, _) => return Ok(None),
            (Step::Send, Some(parcel)) => self.packer.open(parcel).await?,
            (Step::Send | Step::UpToDate, _) => Tail::default(),
        };
        let tail = match served {
            Some(served) => tail.of(described(served)),
            None => tail,
        };
        let message = WatchConfigResponse {
            freshness: Some(stamp.freshness()),
            not_modified: step == Step::UpToDate,
            ..WatchConfigResponse::default()
        };
        Ok(Some((message, tail)))
    }

    /// Pings keep the connection alive; without an interval there is nothing to say.
    fn silence(&self) -> Option<Duration> {
        self.stamp_interval
    }

    fn nothing_new(&self, stamp: &Stamp) -> Option<WatchConfigResponse> {
        let freshness = Some(stamp.freshness());
        Some(WatchConfigResponse { freshness, not_modified: true, ..Default::default() })
    }
}
