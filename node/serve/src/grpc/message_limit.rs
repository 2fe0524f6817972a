//! Tells an SDK why it does not get a document that exceeds its limit for gRPC messages.
//!
//! The SDK's library would drop the message with an error that names no way out, and ask for it again.

use axum::http::HeaderMap;
use tonic::Status;

use super::MAX_RESPONSE_BYTES;

/// The metadata in which a client names a limit above the default of its library.
const MAX_MESSAGE_BYTES: &str = "meridian-max-message-bytes";

/// The fields beside the document.
const OTHER_FIELDS_BYTES: usize = 1_024;

#[derive(Clone, Copy)]
pub(crate) struct MessageLimit(usize);

impl Default for MessageLimit {
    fn default() -> Self {
        Self(MAX_RESPONSE_BYTES)
    }
}

impl MessageLimit {
    pub(crate) fn from_headers(headers: &HeaderMap) -> Result<Self, Status> {
        let Some(given) = headers.get(MAX_MESSAGE_BYTES) else { return Ok(Self::default()) };
        let bytes = given.to_str().ok().and_then(|given| given.parse().ok());
        bytes
            .map(Self)
            .ok_or_else(|| Status::invalid_argument(format!("{MAX_MESSAGE_BYTES} is not a number of bytes")))
    }

    /// Takes the uncompressed size, because libraries apply their limit to it too. `way_out` is what the SDKs of the protocol can do instead.
    pub(crate) fn check(self, document_bytes: usize, way_out: &str) -> Result<(), Status> {
        let limit = self.0.saturating_sub(OTHER_FIELDS_BYTES);
        if document_bytes <= limit {
            return Ok(());
        }
        Err(Status::out_of_range(format!(
            "the document is {document_bytes} bytes for this sdk, which takes {limit} at most over grpc: {way_out}, or raise the \
             client's limit and send it as the metadata {MAX_MESSAGE_BYTES}"
        )))
    }
}
