//! Renders a document as the data of a server-sent event.
//!
//! The client joins the lines with line feeds. That changes other line endings, which JSON ignores.

use bytes::Bytes;

pub fn render(document: &[u8]) -> Bytes {
    const FIELD: &[u8] = b"data: ";
    let mut event = Vec::with_capacity(document.len() + 64);
    let mut rest = document;
    loop {
        let end = rest.iter().position(|byte| matches!(byte, b'\n' | b'\r')).unwrap_or(rest.len());
        let (line, after) = rest.split_at(end);
        event.extend_from_slice(FIELD);
        event.extend_from_slice(line);
        event.push(b'\n');
        match after {
            [] => break,
            [b'\r', b'\n', after @ ..] | [_, after @ ..] => rest = after,
        }
    }
    event.push(b'\n');
    event.into()
}

/// Renders a text as one JSON string, which keeps its line endings.
pub(super) fn render_quoted(text: &[u8]) -> Bytes {
    render(serde_json::Value::from(String::from_utf8_lossy(text)).to_string().as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_prefixes_every_line_with_data() {
        for (document, expected) in [
            ("{}", "data: {}\n\n"),
            ("", "data: \n\n"),
            ("{\n  \"id\": 1\n}\n", "data: {\ndata:   \"id\": 1\ndata: }\ndata: \n\n"),
            ("[1,\r\n2,\r3]", "data: [1,\ndata: 2,\ndata: 3]\n\n"),
            ("\n\n", "data: \ndata: \ndata: \n\n"),
        ] {
            assert_eq!(render(document.as_bytes()), expected, "{document:?}");
        }
    }
}
