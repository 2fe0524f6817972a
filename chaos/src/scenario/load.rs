//! Finds a scenario's file, and reads it with the documents that it names.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context as _;
use meridian_client::proto::text;
use tempfile::TempDir;

use super::{Document, DocumentFile, Scenario};
use crate::shipped::Shipped;
use crate::usage::UsageError;

/// A document that the run publishes in an environment of its own.
#[derive(Clone, Debug)]
pub(crate) struct Feed {
    pub(crate) document: Document,
    /// Without a counter, the document is published once and unchanged.
    pub(crate) has_counter: bool,
}

impl Scenario {
    /// Reads the file if `asked` ends with `.toml`, and otherwise the shipped scenario of that name. The file
    /// of a checkout goes first, so that a change to it needs no build.
    pub(crate) fn load(asked: &str) -> Result<Self, UsageError> {
        Self::read(Location::of(asked)?).map_err(UsageError::of)
    }

    pub(crate) fn name_of(asked: &str) -> String {
        path_of(asked).file_stem().unwrap_or_default().to_string_lossy().into_owned()
    }

    fn read(own: Location) -> anyhow::Result<Self> {
        let path = &own.path;
        let text = text::read_file(path).with_context(|| {
            format!(
                "cannot read {} (name a TOML file, or a scenario of `meridian-chaos list`)",
                path.display()
            )
        })?;
        let invalid = || format!("{} is not a valid scenario", path.display());
        let mut scenario = Self::parse(&text).with_context(invalid)?;
        scenario.name = Self::name_of(&path.to_string_lossy());
        let files = match &scenario.files_of {
            Some(other) if is_file(other) => Location::of(&path.with_file_name(other).to_string_lossy())?,
            Some(other) => Location::of(other).with_context(invalid)?,
            None => own.clone(),
        };
        scenario.files_of = Some(files.name);
        scenario._unpacked = files.unpacked;
        scenario.dir =
            std::path::absolute(files.path)?.parent().context("a file has a directory")?.to_owned();
        anyhow::ensure!(
            scenario.dir.is_dir(),
            "there is no directory {}: correct `files_of`",
            scenario.dir.display()
        );
        scenario.read_documents().with_context(invalid)?;
        Ok(scenario)
    }

    /// Applications share a feed if they have the same document, and agree on the counter.
    fn read_documents(&mut self) -> anyhow::Result<()> {
        #[derive(Clone, Copy, PartialEq)]
        struct Wanted<'a> {
            file: Option<&'a DocumentFile>,
            has_counter: bool,
        }
        let mut wanted = Vec::new();
        for application in &self.applications {
            let file = application.document.as_ref().or(self.document.as_ref());
            let own = Wanted { file, has_counter: application.observes };
            if !wanted.contains(&own) {
                wanted.push(own);
            }
            self.feed_of.extend(wanted.iter().position(|other| *other == own));
        }
        if self.document.is_some() && wanted.iter().all(|other| other.file != self.document.as_ref()) {
            wanted.push(Wanted { file: self.document.as_ref(), has_counter: false });
        }
        for Wanted { file, has_counter } in wanted {
            let document = file.map_or_else(|| Ok(Document::empty()), |file| file.read(&self.dir))?;
            if has_counter {
                document.with_counter(1)?;
            }
            self.feeds.push(Feed { document, has_counter });
        }
        Ok(())
    }
}

/// Where the file of a scenario is.
#[derive(Clone)]
struct Location {
    /// Finds the scenario from any directory.
    name: String,
    path: PathBuf,
    unpacked: Option<Arc<TempDir>>,
}

impl Location {
    fn of(asked: &str) -> Result<Self, UsageError> {
        let path = path_of(asked);
        if is_file(asked) {
            let absolute = std::path::absolute(&path).map_err(|error| UsageError::of(error.into()))?;
            return Ok(Self { name: absolute.display().to_string(), path, unpacked: None });
        }
        if path.exists() {
            return Ok(Self { name: asked.to_owned(), path, unpacked: None });
        }
        let file = format!("{asked}.toml");
        match Shipped::named(asked) {
            Ok(shipped) => Self::unpack(shipped).map_err(UsageError::of),
            Err(_) if Path::new(&file).exists() => {
                Err(UsageError(format!("there is no shipped scenario {asked:?}: write {file} for your file")))
            }
            Err(error) => Err(error),
        }
    }

    fn unpack(shipped: &Shipped) -> anyhow::Result<Self> {
        let dir =
            tempfile::tempdir().context("cannot make a temporary directory: set TMPDIR to a writable one")?;
        let path = shipped.write(dir.path())?;
        Ok(Self { name: shipped.name.to_owned(), path, unpacked: Some(Arc::new(dir)) })
    }
}

fn is_file(asked: &str) -> bool {
    Path::new(asked).extension().is_some_and(|ending| ending == "toml")
}

fn path_of(asked: &str) -> PathBuf {
    if is_file(asked) { asked.into() } else { Path::new("chaos/scenarios").join(format!("{asked}.toml")) }
}
