//! Prints a result as text or JSON, and draws it on request.

use std::io::Write as _;
use std::path::PathBuf;

use anyhow::Context as _;
use meridian_ctl::OutputFormat;
use meridian_load::plot::{self, Panel};
use serde::Serialize;

#[derive(Clone, Debug, clap::Args)]
pub(super) struct Output {
    /// Also draw the result as an SVG
    #[arg(long, value_name = "FILE")]
    plot: Option<PathBuf>,
}

impl Output {
    /// Draws first, so that the file exists when a script sees the text.
    pub(super) fn show(
        &self,
        format: OutputFormat,
        report: &impl Serialize,
        text: String,
        panels: &[Panel],
    ) -> anyhow::Result<()> {
        if let Some(file) = &self.plot {
            let drawn = std::fs::write(file, plot::lines(panels));
            drawn.with_context(|| format!("cannot write {}", file.display()))?;
        }
        let text = match format {
            OutputFormat::Text => text,
            OutputFormat::Json => serde_json::to_string(report)?,
        };
        writeln!(std::io::stdout(), "{text}").context("cannot print the result")
    }
}
