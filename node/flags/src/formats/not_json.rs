//! Names what a file is when it is not JSON, because a parser reports only where it stopped.

use super::syntax::MAX_LEVELS;

/// The document as text, or what it is instead.
pub(super) fn text(document: &[u8]) -> Result<&str, String> {
    let kind = match document {
        [0xff, 0xfe, 0, 0, ..]
        | [0, 0, 0xfe, 0xff, ..]
        | [1..=0xff, 0, 0, 0, ..]
        | [0, 0, 0, 1..=0xff, ..] => "UTF-32: save it as UTF-8",
        [0xff, 0xfe, ..]
        | [0xfe, 0xff, ..]
        | [1..=0xff, 0, 1..=0xff, 0, ..]
        | [0, 1..=0xff, 0, 1..=0xff, ..] => {
            "UTF-16, as `>` writes it in Windows PowerShell: save it as UTF-8"
        }
        [0x1f, 0x8b, ..] => "compressed with gzip: unpack it",
        [b'P', b'K', 3, 4, ..] => "a zip archive or an Office file: save it as plain text",
        _ if document.contains(&0) && std::str::from_utf8(document).is_err() => {
            "binary: publish it in base64, and decode it in `follow --check` or in your program"
        }
        _ => {
            return std::str::from_utf8(document).map_err(|error| {
                let at = error.valid_up_to();
                let line = document[..at].split(|byte| *byte == b'\n').count();
                format!(
                    "line {line} is not UTF-8 (byte {at} of the file), perhaps Windows-1252: save it as UTF-8"
                )
            });
        }
    };
    Err(format!("the file is {kind}"))
}

/// The cause of a syntax error, in the parser's words if no better ones are known.
pub(super) fn explain(text: &str, error: &serde_json::Error) -> String {
    if let Some(index) = text.lines().position(|line| line.starts_with("<<<<<<<")) {
        return format!("line {} begins a merge conflict: resolve it", index + 1);
    }
    if let Some(kind) = file_kind(text) {
        return format!("the file is {kind}");
    }
    if error.is_eof() {
        return format!("the file ends too early, so it is cut off or is missing a bracket: {error}");
    }
    // The column counts bytes from 1, and points at the byte that the parser refused.
    let line = text.split('\n').nth(error.line().saturating_sub(1)).unwrap_or_default();
    let rest = line.get(error.column().saturating_sub(1)..).unwrap_or_default();
    let parser = error.to_string();
    let begins = |starts: &[&str]| starts.iter().any(|start| rest.starts_with(start));
    let cause = if parser.starts_with("invalid escape") {
        "a backslash that begins no escape: write it twice"
    } else if parser.starts_with("recursion limit") {
        &format!("more than {MAX_LEVELS} levels of objects and arrays: flatten the document")
    } else if parser.starts_with("trailing characters") && begins(&["{", "["]) {
        "a second JSON value: publish one document"
    } else if let Some((_, cause)) = MISTAKES.iter().find(|(starts, _)| begins(starts)) {
        cause
    } else {
        return parser;
    };
    format!("line {} column {} has {cause}", error.line(), error.column())
}

const MISTAKES: [(&[&str], &str); 6] = [
    (&["//", "/*", "#"], "a comment, which JSON does not allow: remove it"),
    (&["'", "“", "”", "„", "‘", "’"], "a single or typographic quote: write \""),
    (
        &["\u{a0}", "\u{200b}", "\u{feff}"],
        "a no-break space, a zero-width space or a byte order mark: remove it",
    ),
    (&["\0", "\u{1a}"], "an invisible control character (NUL or Ctrl-Z): remove it"),
    (&["NaN", "Infinity"], "NaN or Infinity, which are not JSON numbers: write a number or null"),
    (&["True", "False", "None", "TRUE", "FALSE"], "a word in capitals: write true, false or null"),
];

fn file_kind(text: &str) -> Option<&'static str> {
    if text.trim().is_empty() {
        return Some("empty: check the command that wrote it");
    }
    let first = text.lines().map(str::trim).find(|line| !line.is_empty() && !line.starts_with('#'))?;
    let word = first.split(' ').next()?;
    Some(match word {
        _ if word.starts_with('<') => {
            "a web page or XML: download the raw file, and check that no login is needed"
        }
        _ if word.starts_with("```") => "Markdown: remove the lines with ```",
        "version" if first.contains("git-lfs") => "a pointer of Git LFS: run `git lfs pull`",
        _ if word == "---" || word.ends_with(':') && !word.starts_with(['{', '[', '"', '/']) => {
            "YAML, or begins with other text: write JSON; the `meridian` command converts YAML only for flagd"
        }
        _ => return None,
    })
}
