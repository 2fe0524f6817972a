//! Numbered JSON documents with random filler that hardly compresses.

use bytes::{Bytes, BytesMut};

const BEGIN: &[u8] = br#"{"number":"#;
const NUMBER_BYTES: usize = 20;
const MIDDLE: &[u8] = br#","fill":""#;
const END: &[u8] = br#""}"#;

/// A document without its number. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Document(Bytes);

impl Document {
    /// Exceeds `size_bytes` only if that is too small for the fixed parts.
    pub fn new(size_bytes: usize) -> Self {
        let mut text = [BEGIN, &[b' '; NUMBER_BYTES], MIDDLE].concat();
        let filled = size_bytes.saturating_sub(END.len()).max(text.len());
        text.resize_with(filled, || printable(fastrand::u8(..)));
        text.extend(END);
        Self(text.into())
    }

    pub fn numbered(&self, number: u64) -> Bytes {
        let mut text = BytesMut::from(&*self.0);
        let digits = format!("{number:>NUMBER_BYTES$}");
        text[BEGIN.len()..][..NUMBER_BYTES].copy_from_slice(digits.as_bytes());
        text.freeze()
    }

    /// Reads the number back from the result of [`Self::numbered`].
    pub fn number(text: &[u8]) -> Option<u64> {
        let digits = text.get(BEGIN.len()..BEGIN.len() + NUMBER_BYTES)?;
        std::str::from_utf8(digits).ok()?.trim().parse().ok()
    }
}

/// Maps a byte to one of 92 ASCII characters that need no escape in a JSON string.
fn printable(byte: u8) -> u8 {
    match b'#' + byte % 92 {
        b'\\' => b'!',
        character => character,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn document_is_json_and_returns_its_number() {
        let document = Document::new(1_024);
        for number in [0, 7, u64::MAX] {
            let text = document.numbered(number);
            assert_eq!(text.len(), 1_024);
            let value: serde_json::Value = serde_json::from_slice(&text).unwrap();
            assert_eq!(value["number"].as_u64(), Some(number));
            assert_eq!(Document::number(&text), Some(number));
        }
        assert_eq!(Document::number(b"{}"), None);
        serde_json::from_slice::<serde_json::Value>(&Document::new(0).numbered(1)).unwrap();
    }
}
