//! Embeds a document in a line of JSON.

use bytes::Bytes;
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;

use crate::format::DocumentFormat;

/// The bytes of a release.
pub(super) struct Content {
    pub(super) bytes: Bytes,
    /// As in `Release.format`.
    pub(super) format: i32,
}

impl Serialize for Content {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if DocumentFormat::from_proto(self.format).is_some_and(DocumentFormat::is_opaque) {
            serializer.serialize_str(&String::from_utf8_lossy(&self.bytes))
        } else {
            embedded(&self.bytes, serializer)
        }
    }
}

/// Serializes a document without its white space. Numbers keep their spelling and keys their order. Invalid
/// JSON becomes a string, so that the line stays valid.
fn embedded<S: Serializer>(document: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
    let parsed = serde_json::from_slice::<&RawValue>(document);
    match parsed.and_then(|json| RawValue::from_string(without_layout(json.get()))) {
        Ok(json) => json.serialize(serializer),
        Err(_) => serializer.serialize_str(&String::from_utf8_lossy(document)),
    }
}

/// Drops the white space between the tokens of valid JSON.
fn without_layout(json: &str) -> String {
    let mut in_string = false;
    let mut escaped = false;
    let keep = |c: &char| {
        if in_string {
            in_string = escaped || *c != '"';
            escaped = !escaped && *c == '\\';
            return true;
        }
        in_string = *c == '"';
        !c.is_ascii_whitespace()
    };
    json.chars().filter(keep).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn check(document: &[u8], expected: &str) {
        let mut line = Vec::new();
        embedded(&Bytes::copy_from_slice(document), &mut serde_json::Serializer::new(&mut line)).unwrap();
        assert_eq!(String::from_utf8(line).unwrap(), expected);
    }

    #[test]
    fn embedded_json_drops_only_white_space() {
        check(b"{\n  \"b\" : [ 1.10, 1e400 ],\r\n\t\"a\": null }\n", r#"{"b":[1.10,1e400],"a":null}"#);
        check(br#" { "a \" b" : " \\" , "c" : "  \\\" d" } "#, r#"{"a \" b":" \\","c":"  \\\" d"}"#);
        check(b"123456789012345678901234567890", "123456789012345678901234567890");
    }

    #[test]
    fn embedded_non_json_becomes_string() {
        check(b"a: 1\n", r#""a: 1\n""#);
        check(b"\xff", "\"\u{fffd}\"");
        check(b"", "\"\"");
    }
}
