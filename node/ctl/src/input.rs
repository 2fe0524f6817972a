//! Bounded reads from files and stdin.

mod kubernetes;
mod yaml;

use std::fs::File;
use std::io::{self, ErrorKind, Read};

use bytes::Bytes;
use meridian_client::Secret;
use meridian_client::proto::formats::MAX_LARGE_DOCUMENT_BYTES;
use meridian_client::proto::{reason, text};

use crate::error::{CommandError, Kind};
use crate::format::DocumentFormat;

/// No environment takes a larger document, so it is refused before it is sent.
const MAX_DOCUMENT_BYTES: u64 = MAX_LARGE_DOCUMENT_BYTES as u64;

/// Well over the longest secret, with its line end.
const MAX_SECRET_BYTES: u64 = 1_024;

/// Holds ten of the largest documents: a file given by mistake does not fill the memory.
const MAX_PLAN_BYTES: u64 = 10 * MAX_DOCUMENT_BYTES;

/// The document in this file, or on stdin for `-`, as the cluster will store it.
pub(crate) fn document(path: &str, format: DocumentFormat) -> Result<Bytes, CommandError> {
    let document = if format.is_opaque() {
        exact_file(path, MAX_DOCUMENT_BYTES).map_err(|error| unreadable(path, &error))?
    } else {
        text_file(path, MAX_DOCUMENT_BYTES, |why| refused(format!("{path:?}: {why}")))?
            .map(String::into_bytes)
    };
    converted(path, document.ok_or_else(|| too_large(path))?, format)
}

/// Fails unless the operator answers yes on a terminal. `hint` names the option that answers in advance.
pub(crate) fn confirm(question: &str, hint: &str) -> Result<(), CommandError> {
    use io::{IsTerminal as _, Write as _};
    if !io::stdin().is_terminal() {
        return Err(CommandError::local("nothing was done: there is no terminal to confirm on").hint(hint));
    }
    let _ = write!(io::stderr(), "{question} [y/N] ");
    let mut answer = String::new();
    if io::stdin().read_line(&mut answer).is_ok() && matches!(answer.trim(), "y" | "Y" | "yes") {
        Ok(())
    } else {
        Err(CommandError::local("nothing was done: you did not agree"))
    }
}

/// Converts YAML and Kubernetes resources, if the format takes them. `path` names the document in errors.
pub(crate) fn converted(
    path: &str,
    document: Vec<u8>,
    format: DocumentFormat,
) -> Result<Bytes, CommandError> {
    let ([_, ..], Ok(text)) = (format.yaml_endings(), std::str::from_utf8(&document)) else {
        return Ok(document.into());
    };
    let json = if yaml::is_flag_set(path, text) {
        yaml::to_json(text).map_err(|cause| refused(format!("the YAML in {path:?} is refused: {cause}")))?
    } else {
        text.to_owned()
    };
    let json = match kubernetes::flag_set(&json) {
        Ok(found) => found.unwrap_or(json),
        Err(error) => return Err(refused(format!("{path:?} {error}")).hint(error.hint())),
    };
    (json.len() as u64 <= MAX_DOCUMENT_BYTES).then(|| json.into()).ok_or_else(|| too_large(path))
}

pub(crate) fn refused(message: String) -> CommandError {
    CommandError::new(Kind::DocumentRefused, message).reason(reason::INVALID_DOCUMENT)
}

fn too_large(path: &str) -> CommandError {
    refused(format!("{path:?} holds more than {MAX_DOCUMENT_BYTES} bytes, which is the limit of a document"))
        .hint("whitespace counts, so remove any indentation first. If it is still too large, split it over several environments")
}

/// Reads the output of `plan --output json` from a file, or from stdin for `-`.
pub(crate) fn plan<T>(path: &str, parse: fn(&str) -> serde_json::Result<T>) -> Result<T, CommandError> {
    let bytes = exact_file(path, MAX_PLAN_BYTES).map_err(|error| unreadable(path, &error))?;
    let bytes = bytes.ok_or_else(|| {
        CommandError::local(format!("{path:?} is over {MAX_PLAN_BYTES} bytes: is it a plan?"))
    })?;
    let text = text::decode(&bytes).map_err(|error| CommandError::local(format!("{path:?}: {error}")))?;
    parse(&text).map_err(|error| {
        CommandError::local(format!("{path:?} is not a plan: {error}")).hint(
            "make one with `meridian plan DIR --output json`; it says nothing when the command line is wrong",
        )
    })
}

/// Reads a file, or stdin for `-`. Returns `None` if its text exceeds `limit` bytes. `not_text` makes the error for a
/// file that cannot be decoded, because the exit code depends on what the file is for.
pub(crate) fn text_file(
    path: &str,
    limit: u64,
    not_text: impl FnOnce(String) -> CommandError,
) -> Result<Option<String>, CommandError> {
    match open(path).and_then(|from| text::read(from, limit)) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == ErrorKind::FileTooLarge => Ok(None),
        Err(error) if error.kind() == ErrorKind::InvalidData => Err(not_text(error.to_string())),
        Err(error) => Err(unreadable(path, &error)),
    }
}

/// Like [`text_file`], but byte for byte.
fn exact_file(path: &str, limit: u64) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = Vec::new();
    open(path)?.take(limit + 1).read_to_end(&mut bytes)?;
    Ok((bytes.len() as u64 <= limit).then_some(bytes))
}

fn open(path: &str) -> io::Result<Box<dyn Read>> {
    Ok(match path {
        "-" => Box::new(io::stdin().lock()),
        path => Box::new(File::open(path)?),
    })
}

fn unreadable(path: &str, error: &io::Error) -> CommandError {
    CommandError::local(format!("cannot read {path:?}: {error}"))
        .hint("name a file that exists and that you may read, or - for stdin")
}

/// A secret given on the command line, or on stdin for `-`.
pub(crate) fn secret(given: &Secret) -> Result<Secret, CommandError> {
    if given.expose() != "-" {
        return Ok(given.clone());
    }
    let text = text::read(io::stdin().lock(), MAX_SECRET_BYTES)
        .map_err(|error| CommandError::local(format!("cannot read the secret from stdin: {error}")))?;
    Ok(text.trim().into())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::exit;

    #[test]
    fn document_over_size_bound_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("document.json");
        let path = path.to_str().unwrap();
        for (size, fits) in [(0, true), (MAX_DOCUMENT_BYTES, true), (MAX_DOCUMENT_BYTES + 1, false)] {
            std::fs::write(path, vec![b' '; size as usize]).unwrap();
            match document(path, DocumentFormat::Json) {
                Ok(document) => assert!(fits && document.len() as u64 == size, "{size}"),
                Err(problem) => assert!(!fits && problem.exit_code() == exit::DOCUMENT_REFUSED, "{size}"),
            }
        }
    }

    #[test]
    fn document_unreadable_names_path() {
        let folder = tempfile::tempdir().unwrap();
        let absent = folder.path().join("absent.json");
        for path in [absent.as_path(), folder.path()] {
            let path = path.to_str().unwrap();
            let problem = document(path, DocumentFormat::Json).unwrap_err();
            assert_eq!(problem.exit_code(), exit::FAILED);
            assert!(problem.text().contains(path), "{}", problem.text());
        }
    }
}
