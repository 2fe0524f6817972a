//! The file that `object get` writes and `object set` reads: `{"version": 42, "gate/checkout": {…}}`. The
//! objects stay text, so that no number is rounded.

use std::fmt;
use std::io::{self, Write};

use bytes::Bytes;
use meridian_client::proto::admin::object_change::Change;
use meridian_client::proto::admin::{ChangeObjectsRequest, ObjectChange};
use serde::Deserializer as _;
use serde::de::{MapAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::error::{CommandError, Kind};
use crate::input;
use crate::text::clean_json;

/// What a node takes in one request, less the other fields.
const MAX_FILE_BYTES: u64 = 8_000_000;

/// `objects` are ids with indented JSON.
pub(super) fn write<'a>(
    version: u64,
    objects: impl Iterator<Item = (&'a str, &'a str)>,
    to: &mut dyn Write,
) -> io::Result<()> {
    write!(to, "{{\n  \"version\": {version}")?;
    for (id, text) in objects {
        write!(to, ",\n  {}", clean_json(&format!("{}: {}", Value::from(id), text.replace('\n', "\n  "))))?;
    }
    writeln!(to, "\n}}")
}

/// The changes in a file, and the version that they are based on.
pub(super) fn read(path: &str, change: fn(Bytes) -> Change) -> Result<ChangeObjectsRequest, CommandError> {
    let refused = |problem: &str, hint: &str| {
        CommandError::new(Kind::DocumentRefused, format!("{path:?} {problem}"))
            .reason("invalid-document")
            .hint(hint)
    };
    let text = input::file(path, MAX_FILE_BYTES)?;
    let text = text.ok_or_else(|| {
        refused(&format!("holds more than {MAX_FILE_BYTES} bytes"), "change fewer objects at once")
    })?;
    if text.starts_with(b"\xff\xfe") {
        return Err(refused("is UTF-16, as `>` writes it in Windows PowerShell", "save it as UTF-8"));
    }
    let mut reader = serde_json::Deserializer::from_slice(&text);
    let request = reader.deserialize_map(Changes(change)).and_then(|request| reader.end().map(|()| request));
    let form = r#"write {"TYPE/NAME": {…}}, as `meridian object get` prints it without --output json"#;
    let request = request.map_err(|error| refused(&format!("is not a file of objects: {error}"), form))?;
    if request.changes.iter().map(|change| &*change.id).eq(["release", "objects"]) {
        return Err(refused("is the output of `--output json`", form));
    }
    Ok(request)
}

/// Keeps the order of the ids, and an id that is there twice, which the leader refuses.
struct Changes(fn(Bytes) -> Change);

impl<'de> Visitor<'de> for Changes {
    type Value = ChangeObjectsRequest;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object with ids as keys")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut file: A) -> Result<Self::Value, A::Error> {
        let mut request = ChangeObjectsRequest::default();
        while let Some(id) = file.next_key::<String>()? {
            if id == "version" {
                request.based_on_version = file.next_value()?;
            } else {
                let json = file.next_value::<&RawValue>()?.get().to_owned();
                request.changes.push(ObjectChange { id, change: Some(self.0(json.into())) });
            }
        }
        Ok(request)
    }
}
