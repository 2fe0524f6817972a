//! Reads the JSON in which a client-side SDK describes a user, for all protocols.
//!
//! Broken text in one attribute must not cost a user all flags. JavaScript writes half of an emoji as a lone
//! surrogate, which Rust's strings cannot hold. It becomes U+FFFD, as in Node when an SDK hashes it. So do bytes that are
//! not UTF-8. Nothing else is repaired, because that would be a guess.

use serde::de::DeserializeOwned;

/// The length of `\ud83d`.
const ESCAPE_BYTES: usize = 6;

/// Returns no error, because its text would quote personal data.
pub fn read_context<T: DeserializeOwned>(json: &[u8]) -> Option<T> {
    serde_json::from_slice(json).or_else(|_| serde_json::from_slice(&repaired(json))).ok()
}

fn repaired(json: &[u8]) -> Vec<u8> {
    let mut json = String::from_utf8_lossy(json).into_owned().into_bytes();
    let mut at = 0;
    while at < json.len() {
        at += match (escaped_unit(&json, at), escaped_unit(&json, at + ESCAPE_BYTES)) {
            (Some(0xd800..=0xdbff), Some(0xdc00..=0xdfff)) => 2 * ESCAPE_BYTES,
            (Some(0xd800..=0xdfff), _) => {
                json[at..at + ESCAPE_BYTES].copy_from_slice(br"\ufffd");
                ESCAPE_BYTES
            }
            // An escaped backslash does not begin an escape.
            _ if json[at] == b'\\' => 2,
            _ => 1,
        };
    }
    json
}

fn escaped_unit(json: &[u8], at: usize) -> Option<u16> {
    let digits = json.get(at..at + ESCAPE_BYTES)?.strip_prefix(br"\u")?;
    u16::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
}
