//! The file that `flag get` writes and `flag set` reads:
//! `{"version": 42, "version_of": "shop/live", "gate/checkout": {…}}`. The objects stay text, so that no number is rounded.

use std::fmt;
use std::io::{self, Write};

use bytes::Bytes;
use meridian_client::proto::admin::ObjectChange;
use meridian_client::proto::admin::object_change::Change;
use serde::Deserializer as _;
use serde::de::{Error as _, MapAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::error::CommandError;
use crate::input;
use crate::names::EnvironmentName;
use crate::text::clean_json;

/// What a node takes in one request, less the other fields.
const MAX_FILE_BYTES: u64 = 8_000_000;

/// `objects` are ids with indented JSON.
pub(super) fn write<'a>(
    at: &EnvironmentName,
    version: u64,
    objects: impl Iterator<Item = (&'a str, &'a str)>,
    to: &mut dyn Write,
) -> io::Result<()> {
    write!(to, "{{\n  \"version\": {version},\n  \"version_of\": \"{at}\"")?;
    for (id, text) in objects {
        write!(to, ",\n  {}", clean_json(&format!("{}: {}", Value::from(id), text.replace('\n', "\n  "))))?;
    }
    writeln!(to, "\n}}")
}

#[derive(Debug, Default)]
pub(super) struct File {
    pub(super) changes: Vec<ObjectChange>,
    /// The version that the objects are from. 0 if the file does not say.
    pub(super) version: u64,
    /// The environment in which that number counts.
    pub(super) version_of: Option<String>,
}

pub(super) fn read(path: &str, change: fn(Bytes) -> Change) -> Result<File, CommandError> {
    let refused = |problem: &str, hint: &str| input::refused(format!("{path:?} {problem}")).hint(hint);
    let text = input::text_file(path, MAX_FILE_BYTES, |why| input::refused(format!("{path:?}: {why}")))?;
    let text = text.ok_or_else(|| {
        refused(&format!("holds more than {MAX_FILE_BYTES} bytes"), "change fewer objects in one command")
    })?;
    let mut reader = serde_json::Deserializer::from_str(&text);
    let request = reader.deserialize_map(Changes(change)).and_then(|request| reader.end().map(|()| request));
    let form = r#"write {"TYPE/NAME": {…}}, as `meridian flag get` prints it without --output json"#;
    let request = request.map_err(|error| match Cause::of(&text, &error) {
        Some(Cause { problem, hint }) => refused(&problem, hint),
        None => refused(&format!("is not a file of objects: {error}"), form),
    })?;
    if request.changes.iter().map(|change| &*change.id).eq(["release", "objects"]) {
        return Err(refused("is the output of `--output json`", form));
    }
    Ok(request)
}

/// Why a file is not JSON, because the parser reports only where it stopped.
struct Cause {
    problem: String,
    hint: &'static str,
}

impl Cause {
    fn of(text: &str, error: &serde_json::Error) -> Option<Self> {
        let cause = |problem: &str, hint| Some(Self { problem: problem.to_owned(), hint });
        let first = text.lines().map(str::trim).find(|line| !line.is_empty() && !line.starts_with('#'));
        let first = first.unwrap_or_default();
        let word = first.split(' ').next().unwrap_or_default();
        // The column counts bytes from 1, and points at the byte that the parser refused.
        let line = text.split('\n').nth(error.line().saturating_sub(1)).unwrap_or_default();
        let rest = line.get(error.column().saturating_sub(1)..).unwrap_or_default();
        let begins =
            |starts: &[&str]| error.is_syntax() && starts.iter().any(|start| rest.starts_with(start));
        let has = |what: &str| format!("has {what} in line {}", error.line());
        if text.trim().is_empty() {
            cause("is empty", "check the command that wrote it")
        } else if text.lines().any(|line| line.starts_with("<<<<<<<")) {
            cause("has a merge conflict", "resolve it")
        } else if word.starts_with("```") {
            cause("is Markdown", "remove the lines with ```")
        } else if word == "---" || word.ends_with(':') && !word.starts_with(['{', '[', '/']) {
            cause("is YAML, or begins with other text", r#"write JSON: {"TYPE/NAME": {…}}"#)
        } else if begins(&["//", "/*", "#"]) {
            cause(&has("a comment"), "remove it, because JSON does not allow comments")
        } else if begins(&["'", "“", "”", "„", "‘", "’"]) {
            cause(&has("a single or typographic quote"), "write \"")
        } else if begins(&["True", "False", "None", "TRUE", "FALSE"]) {
            cause(&has("a word in capitals"), "write true, false or null")
        } else {
            None
        }
    }
}

/// Keeps the order of the ids, and an id that is there twice, which the leader refuses.
struct Changes(fn(Bytes) -> Change);

impl<'de> Visitor<'de> for Changes {
    type Value = File;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object with ids as keys")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut file: A) -> Result<Self::Value, A::Error> {
        let mut request = File::default();
        let mut has_version = false;
        while let Some(id) = file.next_key::<String>()? {
            if id == "version" {
                // The later one would hide a conflict of the objects that were read with the earlier one.
                let version: u64 = file.next_value()?;
                if std::mem::replace(&mut has_version, true) && version != request.version {
                    return Err(A::Error::custom("it has two different versions"));
                }
                request.version = version;
            } else if id == "version_of" {
                request.version_of = Some(file.next_value()?);
            } else {
                let json = file.next_value::<&RawValue>()?.get().to_owned();
                request.changes.push(ObjectChange { id, change: Some(self.0(json.into())) });
            }
        }
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn file_of_objects_names_why_it_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("objects.json");
        let rows: &[(&[u8], &str)] = &[
            (b"\n", "is empty"),
            (b"// off for INC-1\n{}", "a comment in line 1"),
            (b"# off for INC-1\n{}", "a comment in line 1"),
            (b"{\r\n\"flag/a\": {\"url\": \"http://b\", // why\r\n\"c\": 1}}", "a comment in line 2"),
            (b"{\"flag/a\": {\"state\": 1 // why\n}}", "a comment in line 1"),
            (b"```json\n{}\n```", "is Markdown"),
            (b"# ours\nflag/a:\n  state: DISABLED", "is YAML"),
            (b"\"flag/a\":\n  state: DISABLED", "is YAML"),
            (b"{'flag/a': 1}", "quote in line 1"),
            (b"{\"entry/a\": {\"enabled\": False}}", "a word in capitals"),
            (b"{\n<<<<<<< HEAD\n}", "a merge conflict"),
            (b"{\"entry/Z\xfcrich\": 1}", "is not UTF-8"),
            (b"{\"version\": \"4\"}", "is not a file of objects: invalid type"),
            (b"{\"version\": 4, \"flag/a\": 1, \"version\": 9}", "two different versions"),
        ];
        for (text, expected) in rows {
            std::fs::write(&path, text).unwrap();
            let problem = read(path.to_str().unwrap(), Change::Put).unwrap_err().text();
            assert!(problem.contains(expected), "{expected}: {problem}");
        }
    }
}
