//! The requests by which files change an environment.

use bytes::Bytes;
use meridian_client::Error;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{Document, Options, Origin, WriteRequest};
use meridian_client::proto::reason;

use crate::error::CommandError;
use crate::format::DocumentFormat;

/// The options of a write that makes the files the source of its environment.
pub(super) fn from_source() -> Options {
    let mut options = Options::default();
    options.set_origin(Origin::Apply);
    options
}

pub(super) fn request(project: &str, environment: &str, what: What, options: Options) -> WriteRequest {
    let mut request = WriteRequest::default();
    request.project = project.to_owned();
    request.environment = environment.to_owned();
    request.what = Some(what);
    request.options = Some(options);
    request
}

pub(super) fn document(format: DocumentFormat, content: Bytes) -> What {
    let mut document = Document::default();
    document.format = format.as_str().to_owned();
    document.content = content;
    What::Document(document)
}

pub(super) fn is_refused_as(error: &Error, reasons: &[&str]) -> bool {
    matches!(error, Error::Refused { reason, .. } if reasons.contains(&reason.as_str()))
}

/// Converts a failed write. The usual hints name flags that `apply` lacks.
pub(super) fn failed(error: Error) -> CommandError {
    if is_refused_as(&error, &[reason::VERSION_CONFLICT, reason::OBJECT_CONFLICT]) {
        return CommandError::from(error).hint("look at it with `meridian drift`, then plan again");
    }
    CommandError::hint_if_unknown(
        error,
        "it may have been made: apply the same again, and nothing is published twice",
    )
}
