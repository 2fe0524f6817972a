//! Reads the file of `meridian mirror run --config`.

use std::path::{Path, PathBuf};

use serde::Deserialize;

use super::source::{Source, SourceArgs};
use crate::error::{CommandError, Kind};
use crate::flags::up_to_an_hour;
use crate::format::DocumentFormat;
use crate::input;
use crate::names::EnvironmentName;

/// Holds thousands of mirrors.
const MAX_BYTES: u64 = 1 << 20;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    mirror: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    environment: String,
    #[serde(deserialize_with = "crate::format::deserialize")]
    from: DocumentFormat,
    url: Option<String>,
    key_file: Option<PathBuf>,
    ca_file: Option<PathBuf>,
    header_file: Option<PathBuf>,
    interval: Option<String>,
}

/// Paths in the file begin at its directory.
pub(super) fn read(path: &Path) -> Result<Vec<(EnvironmentName, Source)>, CommandError> {
    let name = path.to_string_lossy();
    let wrong = |text: String| CommandError::new(Kind::Usage, text).about(&name);
    let text =
        input::text_file(&name, MAX_BYTES, wrong)?.ok_or_else(|| wrong("it is too long".to_owned()))?;
    // The whole error would quote a line, which may have a misplaced key.
    let file: File = toml::from_str(&text).map_err(|error| {
        let line = error.span().map_or(1, |span| text[..span.start].matches('\n').count() + 1);
        wrong(format!("line {line}: {}", error.message()))
    })?;
    let directory = path.parent().unwrap_or(path);
    let beside = |file: Option<PathBuf>| file.map(|file| directory.join(file));
    let source = |entry: Entry| {
        let at = entry.environment.parse::<EnvironmentName>().map_err(|error| wrong(error.to_string()))?;
        let interval = entry.interval.as_deref().map(up_to_an_hour).transpose();
        let located = |url: String| {
            if url.contains("://") { url } else { directory.join(url).to_string_lossy().into_owned() }
        };
        let args = SourceArgs {
            url: entry.url.map(located),
            key_file: beside(entry.key_file),
            ca_file: beside(entry.ca_file),
            header_file: beside(entry.header_file),
            interval: interval.map_err(|why| wrong(format!("the interval of {at}: {why}")))?,
        };
        let source = Source::new(entry.from, args).map_err(|error| error.about(&format!("{name}: {at}")))?;
        Ok((at, source))
    };
    if file.mirror.is_empty() {
        return Err(wrong("it has no table [[mirror]]".to_owned()));
    }
    file.mirror.into_iter().map(source).collect()
}
