//! Validates documents off the async threads. A validation ends when its request does.

use std::sync::Arc;

use bytes::Bytes;
use meridian_flags::findings::Finding;
use meridian_flags::formats::change::Content;
use meridian_flags::formats::{self, Options};
use meridian_flags::objects::STOP_RECORD;
use meridian_model::id_list::IdListName;
use meridian_model::state::Directory;
use meridian_model::{Document, Format};
use meridian_proto::formats::without_byte_order_mark;

use super::documents::Documents;
use super::log::Log;
use super::size::admit_length;
use super::targets::{review_targets, reviews_targets};
use super::{ListChange, LostDocument, Mode, NamedChange, To, Write, WriteError};

/// Publishes up to this size are validated on the request's task, which takes less than a millisecond. Flag sets
/// are not, because their references can stand for megabytes.
const MAX_INLINE_BYTES: usize = 16 << 10;

/// A document that has passed the rules of its format.
pub(super) struct Valid {
    pub(super) document: Document,
    pub(super) content: Content,
    pub(super) warnings: Vec<Finding>,
    pub(super) has_stop_records: bool,
    pub(super) has_faults: bool,
}

/// What a write asks for, after a document has passed the rules of its format.
pub(super) enum Validated<'a> {
    Document(Valid),
    Objects { changes: &'a [NamedChange], format: Option<Format> },
    Rollback(To),
    List(&'a IdListName, &'a ListChange),
    Reconciliation(Option<&'a LostDocument>),
    Schemas,
}

pub(super) async fn validate(
    log: &Log<'_>,
    documents: &Documents<'_>,
    format: Format,
    plain: &Bytes,
) -> Result<Valid, WriteError> {
    let plain =
        &if format.is_opaque() { plain.clone() } else { plain.slice_ref(without_byte_order_mark(plain)) };
    admit_length(log, format, plain.len()).await?;
    let options = &log.write.options;
    let directory = &log.view().directory;
    let id_lists = id_lists(log.write, directory);
    let mut valid =
        if options.mode == Mode::Commit && !formats::expands(format) && plain.len() <= MAX_INLINE_BYTES {
            seal(
                format,
                plain,
                Options { accepted: &options.accepted, id_lists: &id_lists, is_cancelled: &|| false },
            )?
        } else {
            // This future is dropped when the client leaves or its deadline passes.
            let waiting = Arc::new(());
            let request = Arc::downgrade(&waiting);
            let accepted = options.accepted.clone();
            let plain = plain.clone();
            documents
                .run(move || {
                    let is_cancelled = &|| request.strong_count() == 0;
                    seal(format, &plain, Options { accepted: &accepted, id_lists: &id_lists, is_cancelled })
                })
                .await?
        };
    documents.keep_sent(valid.document.digest, plain.clone());
    if reviews_targets(log.write, directory, format, plain) {
        valid
            .warnings
            .extend(Box::pin(review_targets(documents, log.write, directory, &valid.document)).await?);
    }
    Ok(valid)
}

pub(super) fn id_lists(write: &Write, directory: &Directory) -> Vec<IdListName> {
    directory.id_lists_of(&write.at).map(|(list, _)| list.name.clone()).collect()
}

fn seal(format: Format, plain: &Bytes, options: Options<'_>) -> Result<Valid, WriteError> {
    // Sealing comes first, because it takes a fraction of the time of the rules.
    let document = Document::seal(format, plain.clone());
    super::size::check_stored(&document, 0)?;
    let report = formats::check_with(format, plain, options).ok_or(WriteError::Interrupted)?;
    if !report.is_accepted() {
        return Err(WriteError::InvalidDocument(report.errors().cloned().collect()));
    }
    let warnings = report.findings().to_vec();
    // Plain JSON and text have no such record.
    let has_stop_records =
        format.has_flags() && str::from_utf8(plain).is_ok_and(|text| text.contains(STOP_RECORD));
    Ok(Valid {
        document,
        content: report.content,
        warnings,
        has_stop_records,
        has_faults: !report.faults.is_empty(),
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn document_is_sealed_or_refused_whole() {
        let options = Options { accepted: &Default::default(), id_lists: &[], is_cancelled: &|| false };
        let valid = seal(Format::Json, &"{\"a\":1}".into(), options).unwrap();
        assert_eq!(valid.document.open().unwrap(), "{\"a\":1}");
        assert!(valid.warnings.is_empty());
        for (format, document) in [(Format::Json, "{\"a\":"), (Format::Statsig, "{}"), (Format::Flagd, "{}")]
        {
            let refused = seal(format, &document.to_owned().into(), options).err().unwrap();
            assert!(matches!(refused, WriteError::InvalidDocument(_)));
            assert!(refused.to_string().starts_with("the document is refused: error at $"), "{refused}");
        }
    }
}
