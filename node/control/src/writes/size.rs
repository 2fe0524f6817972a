//! Holds documents against the bounds of their environment (ADR 0032).

use std::time::Duration;

use meridian_flags::findings::{Finding, rule};
use meridian_flags::formats::max_document_bytes;
use meridian_model::bounds::{
    MAX_DOCUMENT_BYTES, MAX_LARGE_DOCUMENT_BYTES, MAX_STORED_BYTES, SWITCH_HEADROOM_BYTES,
};
use meridian_model::state::Directory;
use meridian_model::{Document, EnvironmentRef, Format};

use super::log::Log;
use super::{Mode, Write, WriteError};
use crate::writes::draft::Edited;

/// Several round trips to the leader.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// The bounds of the documents in one environment.
pub(super) struct Bounds<'a> {
    at: &'a EnvironmentRef,
    project_exists: bool,
    exists: bool,
    takes_large: bool,
}

pub(super) fn bounds<'a>(write: &'a Write, directory: &Directory) -> Bounds<'a> {
    let at = &write.at;
    let environment = directory.environment(at);
    let takes_large = environment.is_some_and(|environment| environment.takes_large_documents);
    let project_exists = directory.project(&at.project).is_some();
    Bounds { at, project_exists, exists: environment.is_some(), takes_large }
}

/// Refuses a published document before any work is spent on it.
pub(super) async fn admit_length(log: &Log<'_>, format: Format, bytes: usize) -> Result<(), WriteError> {
    let check = || bounds(log.write, &log.view().directory).check_length(format, bytes as u64, 0);
    if check().is_ok() {
        return Ok(());
    }
    // This view may lack the admin's setting, and a retry must get its first outcome.
    if log.write.options.mode == Mode::Commit {
        log.check_leader()?;
        let (decided, _) = Box::pin(log.handle.outcome(log.write.id, log.sender.time_left())).await?;
        if decided.is_some() {
            return Ok(());
        }
    } else {
        let _ = Box::pin(log.handle.barrier(CATCH_UP_TIMEOUT.min(log.sender.time_left()))).await;
    }
    check()
}

impl Bounds<'_> {
    pub(super) fn check(&self, document: &Document) -> Result<(), WriteError> {
        self.check_length(document.format, document.size_bytes, 0)?;
        check_stored(document, 0)
    }

    pub(super) fn check_rollback(&self, document: &Document) -> Result<(), WriteError> {
        self.check_length(document.format, document.size_bytes, SWITCH_HEADROOM_BYTES)?;
        check_stored(document, SWITCH_HEADROOM_BYTES)
    }

    /// A switch passes whatever the setting is, and so does a change that does not lengthen the document. The edit has
    /// held both against the highest bound.
    pub(super) fn check_edit(&self, edited: &Edited, only_switches: bool) -> Result<(), WriteError> {
        if only_switches {
            check_stored(&edited.document, SWITCH_HEADROOM_BYTES)
        } else if edited.new.document().len() <= edited.old.document().len() {
            check_stored(&edited.document, 0)
        } else {
            self.check(&edited.document)
        }
    }

    /// Tells the operator that a write has passed the bound of its environment.
    pub(super) fn warning(&self, document: &Document) -> Option<Finding> {
        let limit = self.limit(document.format);
        (document.size_bytes > limit).then(|| {
            let text = format!(
                "the document has {} bytes, and {} takes {limit}: changes that lengthen it are refused{}",
                document.size_bytes,
                self.at,
                if self.takes_large { "" } else { ", and SDKs on gRPC stop updating at 4 MiB" }
            );
            Finding::warning(rule::DOCUMENT_TOO_LARGE, text)
        })
    }

    fn limit(&self, format: Format) -> u64 {
        let served_bytes = if self.takes_large { MAX_LARGE_DOCUMENT_BYTES } else { MAX_DOCUMENT_BYTES };
        max_document_bytes(format, served_bytes) as u64
    }

    fn check_length(&self, format: Format, bytes: u64, headroom_bytes: usize) -> Result<(), WriteError> {
        let at = self.at;
        let limit = self.limit(format);
        if bytes <= limit + headroom_bytes as u64 {
            return Ok(());
        }
        let highest = max_document_bytes(format, MAX_LARGE_DOCUMENT_BYTES);
        if bytes > (highest + headroom_bytes) as u64 {
            return Err(too_large(format!(
                "{bytes} bytes, and a {format} document has {highest} bytes at most: split it over several environments"
            )));
        }
        let create = match (self.project_exists, self.exists) {
            (false, _) => {
                format!("`meridian project create {}`, `meridian env create {at}` and ", at.project)
            }
            (true, false) => format!("`meridian env create {at}` and "),
            (true, true) => String::new(),
        };
        Err(too_large(format!(
            "{bytes} bytes, and {at} takes {limit} bytes at most, because SDKs on gRPC stop updating above 4 MiB: split \
             it, or let an admin run {create}`meridian env set {at} --large-documents on`"
        )))
    }
}

/// This bound is the same in all environments.
pub(super) fn check_stored(document: &Document, headroom_bytes: usize) -> Result<(), WriteError> {
    let bytes = document.stored.len();
    if bytes <= MAX_STORED_BYTES + headroom_bytes {
        return Ok(());
    }
    Err(too_large(format!(
        "it compresses to {bytes} bytes, and the log takes {MAX_STORED_BYTES} bytes at most: move ids into ID lists, or \
         split it over several environments"
    )))
}

fn too_large(text: String) -> WriteError {
    WriteError::InvalidDocument(vec![Finding::error(rule::DOCUMENT_TOO_LARGE, text)])
}
