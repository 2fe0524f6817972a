//! A document of the user's, and the counter that the harness adds to it for applications that observe.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use bytes::Bytes;
use meridian_client::proto::documents::Format;
use meridian_client::proto::text;
use serde::Deserialize;
use serde_json::{Value, json};

/// The name of the counter in a document, and in an observation.
pub(crate) const COUNTER: &str = "meridian_chaos";

/// The formats to which the harness can add its counter.
const FORMATS: [Format; 3] = [Format::Json, Format::Statsig, Format::Flagd];

/// A document as a scenario names it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(untagged, deny_unknown_fields, expecting = "a file name, or { file = \"…\", format = \"…\" }")]
pub(crate) enum DocumentFile {
    /// The ending tells the format.
    Path(PathBuf),
    WithFormat {
        file: PathBuf,
        format: String,
    },
}

#[derive(Clone, Debug)]
pub(crate) struct Document {
    /// For messages.
    pub(crate) name: String,
    pub(crate) format: Format,
    pub(crate) bytes: Bytes,
}

impl DocumentFile {
    /// `dir` is the directory of the scenario's file.
    pub(super) fn read(&self, dir: &Path) -> anyhow::Result<Document> {
        let (file, format) = match self {
            Self::Path(file) => match file.to_str().and_then(Format::split_file_name) {
                Some((_, format)) if FORMATS.contains(&format) => (file, format),
                _ => (file, Format::Json),
            },
            Self::WithFormat { file, format } => {
                let known = FORMATS.map(Format::as_str).join(", ");
                let parsed = FORMATS.into_iter().find(|known| known.as_str() == format);
                (
                    file,
                    parsed.with_context(|| format!("there is no format {format:?}: write one of {known}"))?,
                )
            }
        };
        let path = dir.join(file);
        let text = text::read_file(&path).with_context(|| {
            format!(
                "cannot read the document {} (its path is relative to the scenario's file)",
                path.display()
            )
        })?;
        let bytes = Bytes::from(text);
        serde_json::from_slice::<serde::de::IgnoredAny>(&bytes)
            .with_context(|| format!("the document {} is not JSON", path.display()))?;
        Ok(Document { name: file.display().to_string(), format, bytes })
    }
}

impl Document {
    /// For an application without a document.
    pub(super) fn empty() -> Self {
        Self { name: "the empty document".to_owned(), format: Format::Json, bytes: "{}".into() }
    }

    /// Adds the counter in the form in which the format's SDKs evaluate a number.
    pub(crate) fn with_counter(&self, counter: u64) -> anyhow::Result<Bytes> {
        let mut document: Value = serde_json::from_slice(&self.bytes)?;
        let (place, mut object) = match self.format {
            Format::Json => ("", json!(counter)),
            Format::Flagd => (
                "/flags",
                json!({ "state": "ENABLED", "variants": { "now": counter }, "defaultVariant": "now" }),
            ),
            Format::Statsig => (
                "/dynamic_configs",
                json!({
                    "type": "dynamic_config", "entity": "dynamic_config", "salt": COUNTER, "enabled": true,
                    "idType": "userID", "rules": [], "defaultValue": { "counter": counter },
                }),
            ),
            other => bail!("{} is in the format {other}, which cannot take the counter", self.name),
        };
        match document.pointer_mut(place) {
            Some(Value::Object(objects)) => {
                objects.insert(COUNTER.to_owned(), object);
            }
            Some(Value::Array(flags)) if self.format == Format::Flagd => {
                object["key"] = COUNTER.into();
                flags.push(object);
            }
            _ => bail!(
                "{} has no object at \"{}\" that can take the counter: check that its format is {}, or remove \
                 `observes`",
                self.name,
                if place.is_empty() { "/" } else { place },
                self.format
            ),
        }
        Ok(serde_json::to_vec(&document)?.into())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn read(name: &str, text: &str) -> anyhow::Result<Document> {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(name), text).unwrap();
        DocumentFile::Path(name.into()).read(dir.path())
    }

    #[test]
    fn counter_joins_the_objects_of_each_format() {
        for (name, text, counter) in [
            ("a.json", "\u{feff}{\"own\": 1}\r\n", "/meridian_chaos"),
            ("a.flagd.json", r#"{"own": 1, "flags": {}}"#, "/flags/meridian_chaos/variants/now"),
            ("a.flagd.json", r#"{"own": 1, "flags": [{}]}"#, "/flags/1/variants/now"),
            (
                "a.statsig.json",
                r#"{"own": 1, "dynamic_configs": {}}"#,
                "/dynamic_configs/meridian_chaos/defaultValue/counter",
            ),
        ] {
            let document: Value =
                serde_json::from_slice(&read(name, text).unwrap().with_counter(7).unwrap()).unwrap();
            assert_eq!((document.pointer(counter), &document["own"]), (Some(&json!(7)), &json!(1)), "{name}");
        }
    }

    #[test]
    fn unusable_document_is_named() {
        assert!(read("a.json", "{").unwrap_err().to_string().contains("a.json is not JSON"));
        let list = read("a.json", "[]").unwrap().with_counter(1);
        assert!(list.unwrap_err().to_string().contains("a.json has no object"));
    }
}
