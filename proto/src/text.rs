//! Text as all of Meridian's programs read it from people and show it to them.
//!
//! Files, stdin and the bodies of requests are UTF-8, or UTF-16 with a byte order mark, as Windows PowerShell saves it. The
//! mark is dropped. Stored documents and the format `text` are never decoded, because each of their bytes counts.

use std::borrow::Cow;
use std::fs;
use std::io::{self, ErrorKind, Read};
use std::path::Path;
use std::time::Duration;

use chrono::{DateTime, Utc};
use encoding_rs::UTF_8;
use unicode_width::UnicodeWidthStr;

/// Fails with [`ErrorKind::InvalidData`]. The error names the line and never quotes it, because it may hold a secret.
pub fn decode(bytes: &[u8]) -> io::Result<Cow<'_, str>> {
    let (text, encoding, is_malformed) = UTF_8.decode(bytes);
    let line = |at: usize| text[..at].split('\n').count();
    // UTF-16 without a mark is often valid UTF-8, with a NUL beside each letter.
    let problem = if let Some(at) = text.find('\0') {
        format!(
            "line {} has a NUL character, as archives, workbooks and UTF-16 without a byte order mark do",
            line(at)
        )
    } else if is_malformed {
        let at = text.find(char::REPLACEMENT_CHARACTER).unwrap_or_default();
        format!("line {} is not {}", line(at), encoding.name())
    } else {
        return Ok(text);
    };
    Err(io::Error::new(ErrorKind::InvalidData, format!("{problem}: save it as plain text in UTF-8")))
}

/// Like [`decode`], but replaces invalid bytes.
pub fn decode_lossy(bytes: &[u8]) -> Cow<'_, str> {
    UTF_8.decode(bytes).0
}

/// Reads and [decodes](decode). Fails with [`ErrorKind::FileTooLarge`] if the text has over `max_bytes` in UTF-8.
pub fn read(from: impl Read, max_bytes: u64) -> io::Result<String> {
    let too_large = || io::Error::new(ErrorKind::FileTooLarge, format!("it is over {max_bytes} bytes"));
    // UTF-16 takes at most twice the bytes of UTF-8, and two for its mark.
    let max_encoded_bytes = 2 * max_bytes + 2;
    let mut bytes = Vec::new();
    if from.take(max_encoded_bytes + 1).read_to_end(&mut bytes)? as u64 > max_encoded_bytes {
        return Err(too_large());
    }
    let text = decode(&bytes)?;
    if text.len() as u64 > max_bytes {
        return Err(too_large());
    }
    Ok(text.into_owned())
}

/// Reads and [decodes](decode) a file of any size.
pub fn read_file(path: impl AsRef<Path>) -> io::Result<String> {
    Ok(decode(&fs::read(path)?)?.into_owned())
}

/// Refuses no bytes, because PEM may have remarks in any encoding between its sections.
pub fn read_pem(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    Ok(decode_lossy(&fs::read(path)?).into_owned().into_bytes())
}

/// Unix milliseconds in whole seconds, which print like `2026-11-22 00:05:09 UTC`.
pub fn utc(ms: u64) -> DateTime<Utc> {
    /// The end of the year 9999, after which the printed form changes.
    const MAX_S: u64 = 253_402_300_799;
    DateTime::UNIX_EPOCH + Duration::from_secs((ms / 1_000).min(MAX_S))
}

/// The columns that a text takes in a terminal.
pub fn width(text: &str) -> usize {
    UnicodeWidthStr::width(text)
}

/// Fills a cell with spaces up to this [`width`]. `{cell:columns$}` would count characters instead.
pub fn pad(cell: &str, columns: usize) -> String {
    cell.to_owned() + &" ".repeat(columns.saturating_sub(width(cell)))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// UTF-8 without and with a mark, and UTF-16 in both byte orders.
    fn saved(text: &str) -> [Vec<u8>; 4] {
        let marked = format!("\u{feff}{text}");
        let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect();
        [text.into(), marked.clone().into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
    }

    #[test]
    fn text_is_the_same_in_each_encoding() {
        for text in ["", "Köln\r\n東京 🚀 \u{fffd}\n"] {
            for bytes in saved(text) {
                assert_eq!(decode(&bytes).unwrap(), text, "{bytes:?}");
            }
        }
    }

    #[test]
    fn invalid_text_is_refused_with_its_line_and_cause() {
        for (bytes, cause) in [
            (&b"a\r\nK\xf6ln"[..], "line 2 is not UTF-8"),
            (b"\xef\xbb\xbf\xff", "line 1 is not UTF-8"),
            (b"\xff\xfea\0\n\0b", "line 2 is not UTF-16LE"),
            (b"\xfe\xff\xd8\x3d\0a", "line 1 is not UTF-16BE"),
            (b"a\0b\0", "line 1 has a NUL"),
            (b"\xff\xfe\0\0a\0\0\0", "line 1 has a NUL"),
            (b"PK\x03\x04\x14\0\xff", "workbooks"),
        ] {
            let error = decode(bytes).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidData);
            assert!(error.to_string().contains(cause), "{bytes:?}: {error}");
        }
    }

    #[test]
    fn bound_counts_the_bytes_of_utf8() {
        for text in ["abcdef", "東京"] {
            for bytes in saved(text) {
                assert_eq!(read(&bytes[..], 6).unwrap(), text);
                assert_eq!(read(&bytes[..], 5).unwrap_err().kind(), ErrorKind::FileTooLarge, "{bytes:?}");
            }
        }
        assert_eq!(read(io::repeat(0), 6).unwrap_err().kind(), ErrorKind::FileTooLarge);
    }

    #[test]
    fn pem_may_have_remarks_in_another_encoding() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, b"# K\xf6ln\n-----BEGIN").unwrap();
        assert!(read_pem(&file).unwrap().ends_with(b"\n-----BEGIN"));
    }

    #[test]
    fn utc_formats_dates_across_leap_years() {
        for (ms, written) in [
            (0, "1970-01-01 00:00:00 UTC"),
            (951_827_696_789, "2000-02-29 12:34:56 UTC"),
            (1_709_251_199_999, "2024-02-29 23:59:59 UTC"),
            (1_795_305_909_000, "2026-11-22 00:05:09 UTC"),
            (4_107_542_400_000, "2100-03-01 00:00:00 UTC"),
            (u64::MAX, "9999-12-31 23:59:59 UTC"),
        ] {
            assert_eq!(utc(ms).to_string(), written);
        }
    }
}
