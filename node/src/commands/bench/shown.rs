//! How every result is shown: as text or JSON on stdout, and as a picture where one was asked for.

use std::io::Write as _;
use std::path::PathBuf;

use anyhow::Context as _;
use meridian_ctl::OutputFormat;
use meridian_load::plot::{self, Panel};
use serde::Serialize;

/// What every measurement takes.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct Picture {
    /// Draw the result too, as an SVG
    #[arg(long, value_name = "FILE")]
    plot: Option<PathBuf>,
}

impl Picture {
    /// Draws first: whoever waits for the text finds the picture there.
    pub(super) fn show(
        &self,
        format: OutputFormat,
        report: &impl Serialize,
        text: impl FnOnce() -> String,
        panels: impl FnOnce() -> Vec<Panel>,
    ) -> anyhow::Result<()> {
        if let Some(file) = &self.plot {
            let drawn = std::fs::write(file, plot::lines(&panels()));
            drawn.with_context(|| format!("cannot write {}", file.display()))?;
        }
        let text = match format {
            OutputFormat::Text => text(),
            OutputFormat::Json => serde_json::to_string(report)?,
        };
        writeln!(std::io::stdout(), "{text}").context("cannot print the result")
    }
}
