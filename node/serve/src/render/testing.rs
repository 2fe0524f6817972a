//! Makes the releases that tests render.

use std::sync::Arc;

use bytes::Bytes;
use meridian_model::{Document, Format, Release};
use meridian_replication::reads::catalog::Served;

pub(crate) fn served(format: Format, document: &str, time_ms: u64) -> Served {
    let document = Document::seal(format, Bytes::copy_from_slice(document.as_bytes()));
    let release = Release {
        version: 1,
        digest: document.digest,
        format,
        size_bytes: document.size_bytes,
        author: String::new(),
        message: String::new(),
        time_ms,
        rollback_of: None,
        follows: None,
        provenance: Default::default(),
    };
    Served::new(Arc::new(release), document)
}
