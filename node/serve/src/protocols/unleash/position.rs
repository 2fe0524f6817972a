//! What an SDK holds. It comes back as the ETag of a poll or the last event id of a stream, so that a lagging node
//! takes no SDK back.
//!
//! The Python SDK keeps its ETag on disk under the application's name, and sends it to any server with any key. A
//! position therefore counts only for the same environment, key and shape.

use std::hash::BuildHasher as _;

use axum::http::HeaderValue;
use foldhash::quality::FixedState;
use meridian_model::{Digest, Format, Release};
use meridian_replication::reads::catalog::Catalog;

use super::render::{Base, Shape};
use crate::reads::access::Reader;
use crate::reads::payloads::Held;
use crate::reads::visible::Visible;

/// Stands for a reader and a shape. A build with another hash function costs each SDK one download.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Scope(u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    /// A time rises even if a cluster is set up anew with the same key, whereas versions begin at 1 again.
    time_ms: u64,
    scope: Scope,
    /// The beginning of the digest. It tells the payloads of a key that was imported again with other targets.
    content: [u8; 16],
}

impl Scope {
    pub(super) fn new(reader: &Reader, shape: &Shape) -> Self {
        Self(FixedState::default().hash_one((&reader.environment, reader.holder.hash().id().0, shape)))
    }
}

impl Position {
    pub(super) fn new(scope: Scope, release: &Release) -> Self {
        Self { time_ms: release.time_ms, scope, content: content(&release.digest) }
    }

    /// `None` for a position of another scope or server. A proxy that recodes a response weakens its ETag.
    pub(super) fn read(scope: Scope, header: Option<&HeaderValue>) -> Option<Self> {
        let text = header?.to_str().ok()?.trim_start_matches("W/").trim_start_matches('"');
        let mut bytes = [0; 32];
        hex::decode_to_slice(text.get(..64)?, &mut bytes).ok()?;
        let (time_ms, rest) = bytes.split_first_chunk()?;
        let (sent_scope, content) = rest.split_first_chunk()?;
        let position =
            Self { time_ms: u64::from_be_bytes(*time_ms), scope, content: content.try_into().ok()? };
        (u64::from_be_bytes(*sent_scope) == scope.0).then_some(position)
    }

    /// As long as a digest, so that it fits into an ETag.
    pub(super) fn written(self) -> Digest {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&self.time_ms.to_be_bytes());
        bytes[8..16].copy_from_slice(&self.scope.0.to_be_bytes());
        bytes[16..].copy_from_slice(&self.content);
        Digest(bytes)
    }

    /// The release that the SDK has, if this node has just served it in this format.
    pub(super) fn base(self, visible: &Visible<'_>, catalog: &Catalog) -> Option<Base> {
        let replaced = visible.all_replaced(catalog).filter(|it| it.release.format == Format::Unleash);
        let mut others: Vec<_> = replaced.collect();
        let held = others.swap_remove(others.iter().position(|it| self.has_content_of(&it.release))?);
        Some(Base { held, others })
    }

    pub(super) fn time(self) -> Held {
        Held::TimeMs(self.time_ms)
    }

    pub(super) fn has_content_of(self, release: &Release) -> bool {
        self.content == content(&release.digest)
    }

    /// Whether the SDK has the served release, a newer one, or the same payload.
    pub(super) fn is_current(self, visible: &Visible<'_>, served: &Release) -> bool {
        self.time_ms > served.time_ms
            || self.has_content_of(served) && visible.update_for(self.time()).is_none()
    }
}

fn content(digest: &Digest) -> [u8; 16] {
    std::array::from_fn(|index| digest.0[index])
}
