//! Runs system tools.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};

/// Returns stdout, or stderr as the error.
pub(crate) fn run(name: &str, with: impl FnOnce(&mut Command) -> &mut Command) -> anyhow::Result<String> {
    let output = with(&mut Command::new(name)).output().with_context(|| format!("cannot run {name}"))?;
    ensure!(output.status.success(), "{name}: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Runs a program that may hang.
pub(crate) async fn output(mut command: tokio::process::Command, limit: Duration) -> anyhow::Result<Output> {
    let name = command.as_std().get_program().display().to_string();
    let output = tokio::time::timeout(limit, command.stdin(Stdio::null()).output()).await;
    let output = output.ok().with_context(|| format!("{name} did not end within {limit:?}"))?;
    output.with_context(|| format!("cannot run {name}"))
}

/// Returns a command that dies with its handle. It lacks the caller's `MERIDIAN_` variables, because they would
/// override a node's configuration, or name another cluster.
pub(crate) fn without_own_variables(program: impl AsRef<OsStr>) -> tokio::process::Command {
    let mut command = tokio::process::Command::new(program);
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"MERIDIAN_"))
    {
        command.env_remove(name);
    }
    command.kill_on_drop(true);
    command
}

pub(crate) fn exists(name: &str) -> bool {
    on_path(name).is_some()
}

pub(crate) fn on_path(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).map(|dir| dir.join(name)).find(|file| file.is_file())
}
