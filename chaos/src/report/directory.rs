//! The report directory. From the start of a run on, no file in it gives the verdict of an earlier run.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::lchown;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use super::{Cause, Unjudged};
use crate::recording;

const JSON: &str = "report.json";
const HTML: &str = "report.html";
const JUNIT: &str = "junit.xml";
const MARKDOWN: &str = "summary.md";
const TIMELINE: &str = "timeline.svg";

/// Keeps the history of the run before, because a mistyped command must not cost an hour's evidence.
const PREVIOUS_HISTORY: &str = "history.previous.jsonl";

pub(crate) struct Directory {
    path: PathBuf,
    /// The directories that the run had to make.
    made: Vec<PathBuf>,
    /// The entries that were there before the run.
    found: BTreeSet<PathBuf>,
}

/// The texts of all reports.
pub(super) struct Files<'a> {
    pub(super) json: String,
    pub(super) html: String,
    pub(super) junit: String,
    pub(super) markdown: String,
    /// `None` if there is no history to draw.
    pub(super) timeline: Option<&'a str>,
}

impl Directory {
    pub(crate) fn has_reports(path: &Path) -> bool {
        path.join(JSON).exists()
    }

    /// Writes reports that stay true if the run is killed.
    pub(crate) fn open(path: &Path, scenario: &str) -> anyhow::Result<Self> {
        let made = path.ancestors().take_while(|dir| !dir.exists()).map(Path::to_owned).collect();
        let open = || {
            fs::create_dir_all(path)?;
            let history = path.join(recording::FILE);
            if history.exists() {
                fs::rename(history, path.join(PREVIOUS_HISTORY))?;
            }
            let found = entries(path);
            let why = "the run has not ended, or was killed";
            Unjudged { scenario, verdict: Cause::Inconclusive, why }.write(path)?;
            anyhow::Ok(Self { path: path.to_owned(), made, found })
        };
        open().with_context(|| {
            let stale = if Self::has_reports(path) { ", whose reports are of an earlier run" } else { "" };
            format!(
                "cannot write to {}{stale} (use sudo, or name another directory with --report)",
                path.display()
            )
        })
    }

    /// Gives what the run made to the caller of sudo, because a later step of a CI job must be able to remove it.
    pub(crate) fn close(self) {
        let id = |name| std::env::var(name).ok()?.parse().ok();
        let (Some(user), group) = (id("SUDO_UID"), id("SUDO_GID")) else { return };
        for path in entries(&self.path).difference(&self.found).chain(&self.made) {
            // Some file systems have no owners.
            let _ = lchown(path, Some(user), group);
        }
    }
}

impl Files<'_> {
    pub(super) fn write(&self, dir: &Path) -> anyhow::Result<()> {
        let chart = dir.join(TIMELINE);
        match self.timeline {
            Some(svg) => fs::write(&chart, svg),
            None if chart.exists() => fs::remove_file(&chart),
            None => Ok(()),
        }
        .with_context(|| format!("cannot write {}", chart.display()))?;
        // CI reads JUnit, so it is the last to turn green.
        for (name, text) in
            [(JSON, &self.json), (HTML, &self.html), (MARKDOWN, &self.markdown), (JUNIT, &self.junit)]
        {
            let file = dir.join(name);
            fs::write(&file, text).with_context(|| format!("cannot write {}", file.display()))?;
        }
        Ok(())
    }
}

fn entries(dir: &Path) -> BTreeSet<PathBuf> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}
