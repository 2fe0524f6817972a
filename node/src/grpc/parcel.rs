//! A document in the form in which a client of the native API takes it: what makes it out of the one that it holds, the
//! compressed bytes that lie in memory, or the plain ones. What is sent is what the byte budget counts.

use std::sync::Arc;

use axum::http::{HeaderMap, HeaderName};
use meridian_model::{EnvironmentRef, Version};
use meridian_replication::failpoint::planted;
use meridian_replication::reads::catalog::{Served, View};
use tonic::Status;

use super::access::Access;
use super::replies::Tail;
use super::status;
use crate::render::cache::Renderings;

/// Numbers of `document` and `patch` in `GetConfigResponse` and `WatchConfigResponse`.
const DOCUMENT_FIELD: u32 = 4;
const PATCH_FIELD: u32 = 5;

/// Packs the documents of one environment for one client.
#[derive(Debug)]
pub(super) struct Packer {
    pub(super) renderings: Renderings,
    pub(super) environment: EnvironmentRef,
    /// The client can make a newer document out of the one that it holds.
    pub(super) takes_patch: bool,
    /// It takes messages that are compressed: see [`takes_zstd`].
    pub(super) takes_zstd: bool,
}

/// What a client is sent of a release.
#[derive(Debug)]
pub(super) enum Parcel {
    /// At hand, and shared with others.
    Ready(Tail),
    /// The plain document, which may have to be opened first.
    Plain(Arc<Served>),
}

static ACCEPT_ENCODING: HeaderName = HeaderName::from_static("grpc-accept-encoding");

/// Whether a request offers to take zstd, as gRPC has it.
pub(super) fn takes_zstd(headers: &HeaderMap) -> bool {
    let accepted = headers.get(&ACCEPT_ENCODING).and_then(|value| value.to_str().ok());
    accepted.is_some_and(|accepted| accepted.split(',').any(|name| name.trim() == "zstd"))
}

impl Packer {
    /// What a client that holds this version gets of the release that a view serves; nothing if that is not newer.
    pub(super) async fn pack(
        &self,
        view: &View,
        served: &Arc<Served>,
        held: Version,
        access: &Access,
    ) -> Result<Option<Parcel>, Status> {
        let Self { renderings, environment, .. } = self;
        let is_newer = match planted("hand-out-older") {
            true => served.release.version != held,
            false => served.release.version > held,
        };
        if !is_newer {
            return Ok(None);
        }
        if self.takes_patch
            && let Some(old) = view.directory.release(environment, held)
        {
            let load = async { access.replica.document(old).await.ok().flatten() };
            // Boxed: it is rare that one has to be made, and would otherwise be a part of every stream.
            if let Some(patch) = Box::pin(renderings.patch(old, served, load)).await {
                return Ok(Some(Parcel::Ready(Tail::plain(PATCH_FIELD, patch))));
            }
        }
        if self.takes_zstd {
            let frame = renderings.packed(served).await.map_err(|error| status::rendering(&error))?;
            if let Some(frame) = frame {
                let tail = Tail::packed(DOCUMENT_FIELD, frame, served.document.size_bytes);
                return Ok(Some(Parcel::Ready(tail)));
            }
        }
        Ok(Some(Parcel::Plain(served.clone())))
    }

    /// To be sent.
    pub(super) async fn open(&self, parcel: Parcel) -> Result<Tail, Status> {
        match parcel {
            Parcel::Ready(tail) => Ok(tail),
            Parcel::Plain(served) => {
                let document = self.renderings.plain(&served).await;
                Ok(Tail::plain(DOCUMENT_FIELD, document.map_err(|error| status::rendering(&error))?))
            }
        }
    }
}

impl Parcel {
    /// How much will be sent.
    pub(super) fn size_bytes(&self) -> u64 {
        match self {
            Self::Ready(tail) => tail.size_bytes(),
            Self::Plain(served) => served.document.size_bytes,
        }
    }
}
