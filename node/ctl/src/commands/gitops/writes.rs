//! The options and the errors of the writes by which files change an environment.

use meridian_client::Error;
use meridian_client::proto::admin_v2::{Options, Origin};
use meridian_client::proto::reason;

use crate::error::CommandError;

/// The options of a write that makes the files the source of its environment.
pub(super) fn from_source() -> Options {
    let mut options = Options::default();
    options.set_origin(Origin::Apply);
    options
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
