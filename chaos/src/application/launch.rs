//! Builds the commands of applications, and tests before a run whether they can start.

use std::ffi::OsString;
use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context as _;
use tokio::process::Command;

use crate::scenario::{Application, CommandLine};
use crate::tool;
use crate::usage::UsageError;

/// Importing an SDK takes seconds on a busy machine.
const PRECHECK_TIMEOUT: Duration = Duration::from_secs(60);

/// The kernel reads no more of a script's first line.
const FIRST_LINE_BYTES: u64 = 256;

pub(crate) struct Launch {
    /// The directory of the scenario's file.
    dir: PathBuf,
    python: PathBuf,
}

impl Launch {
    pub(crate) fn new(dir: &Path, python: &Path) -> anyhow::Result<Self> {
        // Links stay, because the interpreter of a virtual environment is one.
        let is_path = python.components().count() > 1;
        let python = if is_path { std::path::absolute(python)? } else { python.to_owned() };
        Ok(Self { dir: dir.to_owned(), python })
    }

    /// `launcher` is the command prefix of a host.
    pub(super) fn command(&self, launcher: Vec<OsString>, line: &CommandLine) -> Command {
        let mut words = launcher.into_iter().chain(line.words().into_iter().map(OsString::from));
        let mut command = tool::without_own_variables(words.next().expect("the scenario was validated"));
        // A run has no route to a proxy.
        for name in ["http_proxy", "https_proxy", "grpc_proxy", "all_proxy"] {
            command.env_remove(name).env_remove(name.to_uppercase());
        }
        command.args(words).current_dir(&self.dir).env("CHAOS_PYTHON", &self.python).stdin(Stdio::null());
        command
    }

    /// Fails if the program of an application is missing or cannot be executed.
    pub(crate) fn find(&self, application: &Application) -> Result<(), UsageError> {
        let Some(program) = application.command.program() else { return Ok(()) };
        let refuse =
            |problem: String| Err(UsageError(format!("the application {}: {problem}", application.name)));
        if !program.contains('/') {
            if tool::exists(program) {
                return Ok(());
            }
            return refuse(format!(
                "{program} is not on PATH, which sudo resets: install it, or write its path, such as ./{program}"
            ));
        }
        let path: PathBuf = self.dir.join(program).components().collect();
        let shown = path.display();
        let Some(metadata) = path.metadata().ok().filter(|metadata| metadata.is_file()) else {
            return refuse(format!(
                "there is no file {shown}: write a path that is relative to the scenario's file"
            ));
        };
        if metadata.permissions().mode() & 0o111 == 0 {
            return refuse(format!("{shown} is not executable: run `chmod +x {shown}`"));
        }
        if is_windows_script(&path) {
            return refuse(format!(
                "{shown} has Windows line ends or a byte order mark: run `dos2unix {shown}`"
            ));
        }
        Ok(())
    }

    /// Fails with the output of the application's precheck, if that fails.
    pub(crate) async fn precheck(&self, application: &Application) -> anyhow::Result<()> {
        let Some(line) = &application.precheck else { return Ok(()) };
        let failed = || format!("the precheck of the application {} failed", application.name);
        let output =
            tool::output(self.command(Vec::new(), line), PRECHECK_TIMEOUT).await.with_context(failed)?;
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).trim().to_owned();
        anyhow::ensure!(output.status.success(), "{} ({}): {said}", failed(), output.status);
        Ok(())
    }
}

fn is_windows_script(path: &Path) -> bool {
    let mut start = Vec::new();
    // An unreadable program fails when it starts.
    let _ = File::open(path).and_then(|file| file.take(FIRST_LINE_BYTES).read_to_end(&mut start));
    let line = start.split(|byte| *byte == b'\n').next().unwrap_or_default();
    line.starts_with("\u{feff}#!".as_bytes()) || line.starts_with(b"#!") && line.ends_with(b"\r")
}
