//! Runs system tools.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};

/// Returns stdout, or stderr as the error.
pub(crate) fn run(name: &str, with: impl FnOnce(&mut Command) -> &mut Command) -> anyhow::Result<String> {
    let output = with(&mut Command::new(name)).output().with_context(|| format!("cannot run {name}"))?;
    ensure!(output.status.success(), "{name}: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

pub(crate) fn exists(name: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|dir| Path::new(&dir).join(name).is_file())
}
