//! Finds what costs a typed provider the whole set, although the providers for Python and Node read it.

use crate::findings::rule::DOCUMENT_NOT_PORTABLE;
use crate::formats::Findings;
use crate::json::path::Path;
use crate::json::{Kind, Members, Node, find};

/// The defaults of Jackson, with which the provider for Java parses.
const MAX_NAME_CHARACTERS: usize = 50_000;
const MAX_DIGITS: usize = 1000;

/// Reads the text once, because a walk through the values would read each level again.
pub(super) fn check_lengths(set: Node<'_>, findings: &mut Findings) {
    let mut bytes = set.text().bytes();
    let mut string_bytes = 0;
    let mut digits = 0;
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => {
                let before = bytes.len();
                while bytes.find(|byte| matches!(byte, b'"' | b'\\')) == Some(b'\\') {
                    bytes.next();
                }
                string_bytes = (before - bytes.len()).saturating_sub(1);
            }
            b'0'..=b'9' => digits += 1,
            b',' => digits = 0,
            _ => {}
        }
        if digits > MAX_DIGITS || byte == b':' && string_bytes > MAX_NAME_CHARACTERS {
            let text = format_args!(
                "the provider for Java refuses the whole set for a name of over {MAX_NAME_CHARACTERS} characters, \
                 or a number of over {MAX_DIGITS} digits: shorten it"
            );
            return findings.warning(DOCUMENT_NOT_PORTABLE, &Path::Root, text);
        }
    }
}

/// `owner` is a flag or the set.
pub(super) fn check_metadata(owner: &Members<'_>, path: &Path<'_>, findings: &mut Findings) {
    let flags = if matches!(path, Path::Root) { "each flag that inherits it" } else { "this flag" };
    let path = path.key("metadata");
    for (key, value) in find(owner, "metadata").map_or_else(Vec::new, Node::members) {
        let is_whole_number = value.kind() == Kind::Number && !value.text().contains(['.', 'e', 'E']);
        if is_whole_number && value.text().parse::<i64>().is_err() {
            let text = format_args!(
                "does not fit into 64 bits, so the provider for Java fails on {flags}: put it in quotes"
            );
            findings.warning(DOCUMENT_NOT_PORTABLE, &path.key(&key), text);
        }
        if key == "flagSetId" && value.text() == r#""""# {
            let text = format_args!("is empty, so the provider for Go drops {flags}: remove it");
            findings.warning(DOCUMENT_NOT_PORTABLE, &path.key(&key), text);
        }
    }
}

/// Checks the members that flagd fills in itself, and reads as strings.
pub(super) fn check_strings(flag: &Members<'_>, path: &Path<'_>, findings: &mut Findings) {
    for key in ["source", "selector"] {
        if find(flag, key).is_some_and(|value| !matches!(value.kind(), Kind::String | Kind::Null)) {
            let text = format_args!(
                "\"{key}\" is not a string, for which typed providers refuse the whole set, so nodes do not serve it to providers: remove it"
            );
            findings.warning(DOCUMENT_NOT_PORTABLE, &path.key(key), text);
        }
    }
}
