//! The release and freshness fields in the headers of cache files and bundles.

use bytes::Bytes;
use meridian_proto::config::{Freshness, Release};
use serde::{Deserialize, Serialize};

use crate::Config;

/// Bounds a cache file or a bundle: a document has at most 25.3 MB, and a header a few KB.
pub(crate) const MAX_FILE_BYTES: u64 = 32 << 20;

/// The field names are part of both file formats. Each of them encodes the document format in its own way.
#[derive(Serialize, Deserialize)]
pub(crate) struct Metadata {
    pub(crate) version: u64,
    pub(crate) digest: String,
    size_bytes: u64,
    author: String,
    message: String,
    time_ms: u64,
    rollback_of: u64,
    revision: u64,
    fresh_as_of_ms: u64,
    region: String,
    node: u64,
}

impl Metadata {
    pub(crate) fn of(config: &Config) -> Self {
        let Config { release, freshness, document: _ } = config.clone();
        Self {
            version: release.version,
            digest: release.digest,
            size_bytes: release.size_bytes,
            author: release.author,
            message: release.message,
            time_ms: release.time_ms,
            rollback_of: release.rollback_of,
            revision: freshness.revision,
            fresh_as_of_ms: freshness.fresh_as_of_ms,
            region: freshness.region,
            node: freshness.node,
        }
    }

    /// Restores the config. Its staleness is unknown, because no clock measured its time on disk.
    pub(crate) fn into_config(self, format: i32, document: Bytes, degraded: &str) -> Config {
        let Self { version, digest, size_bytes, author, message, time_ms, rollback_of, .. } = self;
        let release = Release { version, digest, format, size_bytes, author, message, time_ms, rollback_of };
        let Self { revision, fresh_as_of_ms, region, node, .. } = self;
        let degraded = degraded.to_owned();
        let freshness = Freshness { revision, fresh_as_of_ms, region, node, degraded, staleness_ms: None };
        Config { release, freshness, document }
    }
}
