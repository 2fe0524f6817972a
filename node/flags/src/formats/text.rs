//! Any UTF-8 file. Only its application knows its syntax, so it has no objects (ADR 0061).

use meridian_model::document::Format;

use super::dialect::Dialect;
use super::{Findings, not_json, plain};
use crate::findings::rule;
use crate::json::path::Path;
use crate::objects::structure::Structure;

/// An index takes a text for one string of plain JSON.
pub(super) static DIALECT: Dialect = Dialect {
    structure: Structure { format: Format::Text, conditions: None, ..plain::DIALECT.structure },
    title: "a text file",
    empty: "",
    top_level: None,
    typed_values: None,
    values: |_| Vec::new(),
    ..plain::DIALECT
};

pub(super) fn check(document: &[u8], findings: &mut Findings) {
    if let Err(cause) = not_json::text(document) {
        findings.error(rule::TEXT_NOT_UTF8, &Path::Root, format_args!("{cause}"));
    } else if document.starts_with(b"version https://git-lfs.github.com/spec/") {
        let text = format_args!("this is a pointer of Git LFS: run `git lfs pull`");
        findings.error(rule::DOCUMENT_OTHER_FORMAT, &Path::Root, text);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_model::Format;
    use proptest::prelude::*;

    use crate::formats::{self, check};
    use crate::mitigation::Compass;
    use crate::objects::changed_ids;

    #[test]
    fn text_in_another_encoding_is_refused_with_its_name() {
        for (file, encoding) in [
            (&b"\xff\xfea\0"[..], "UTF-16"),
            (b"\0a\0b", "UTF-16"),
            (b"\xff\xfe\0\0a\0\0\0", "UTF-32"),
            (b"a\0\0\0b\0\0\0", "UTF-32"),
            (b"a\nK\xf6ln", "line 2 is not UTF-8 (byte 3 of the file), perhaps Windows-1252"),
        ] {
            let report = check(Format::Text, file);
            assert!(report.errors().any(|finding| finding.message.contains(encoding)), "{report:?}");
        }
    }

    const LIKE_JSON: &str = r#"(\{"a": ?(true|false)\}|[\[\]{}",:\\ \t\r\nü\x{feff}]){0,4}"#;

    proptest! {
        #[test]
        fn text_has_no_objects_and_each_of_its_bytes_counts(old in LIKE_JSON, new in LIKE_JSON) {
            prop_assert!(check(Format::Text, new.as_bytes()).findings().is_empty());
            let [before, after] = [&old, &new].map(|text| formats::index(Format::Text, text.clone().into()).unwrap());
            prop_assert!(after.objects().is_empty());
            prop_assert_eq!(changed_ids(&before, &after).is_empty(), old == new);
            prop_assert!(!Compass::new(&[]).is_mitigation(&before, &after));
        }
    }
}
