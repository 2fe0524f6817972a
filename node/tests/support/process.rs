//! A running `meridian`.

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process, test_kill_process};

use super::turn::{runs_alone, wait_for_turn};
use super::wait::{Transcript, pause};
use super::{NO_PAUSES, SOON, patience, until};

/// Killed on drop.
pub(crate) struct Process {
    child: Child,
    stdin: Option<ChildStdin>,
    stdout: Option<BufReader<ChildStdout>>,
    stderr: Option<JoinHandle<()>>,
    transcript: Arc<Transcript>,
}

impl Process {
    pub(crate) fn start<'a>(arguments: impl IntoIterator<Item = &'a str>) -> Self {
        Self::start_with(&[], arguments)
    }

    /// Starts a daemon that stops when its stdin closes. `variables` override the builder's `settings`.
    pub(super) fn start_daemon<'a>(
        settings: &[(String, String)],
        variables: &[(&str, &str)],
        arguments: impl IntoIterator<Item = &'a str>,
    ) -> Self {
        let settings: Vec<_> = settings.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        Self::start_with(
            &[&settings, variables].concat(),
            arguments.into_iter().chain(["--until-stdin-closes"]),
        )
    }

    pub(crate) fn start_with<'a>(
        variables: &[(&str, &str)],
        arguments: impl IntoIterator<Item = &'a str>,
    ) -> Self {
        let line = Vec::from_iter(arguments);
        let mut child = command_with(variables, &line)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let stderr = child.stderr.take().unwrap();
        let transcript = Transcript::watched(line[0]);
        Self {
            transcript: transcript.clone(),
            stdin: child.stdin.take(),
            stdout: child.stdout.take().map(BufReader::new),
            stderr: Some(std::thread::spawn(move || transcript.record(stderr))),
            child,
        }
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// The next line of stdout; `None` at its end.
    pub(crate) fn line(&mut self) -> Option<String> {
        let mut line = String::new();
        let read = self.stdout.as_mut().unwrap().read_line(&mut line).unwrap();
        (read > 0).then(|| line.trim_end().to_owned())
    }

    pub(crate) fn json_line(&mut self) -> serde_json::Value {
        serde_json::from_str(&self.line().expect("the process prints another line")).unwrap()
    }

    /// Waits for the exit, and returns the exit code and all remaining output.
    pub(crate) fn finish(mut self) -> (i32, String) {
        let code = self.wait(SOON).code().expect("no signal ended it");
        (code, self.stderr(SOON) + &self.rest())
    }

    /// Everything that is left to read on stdout.
    pub(crate) fn rest(&mut self) -> String {
        let mut rest = String::new();
        self.stdout.as_mut().unwrap().read_to_string(&mut rest).unwrap();
        rest
    }

    #[track_caller]
    pub(crate) fn wait(&mut self, within: Duration) -> ExitStatus {
        self.wait_quietly(within).expect("the process ends in time")
    }

    /// Does not fail when another process ends, because a test may wait for several.
    fn wait_quietly(&mut self, within: Duration) -> Option<ExitStatus> {
        self.transcript.expect_end();
        let began = Instant::now();
        while self.child.try_wait().ok()?.is_none() && began.elapsed() < within {
            pause(began);
        }
        self.child.try_wait().ok()?
    }

    /// Waits for the exit and returns stderr.
    pub(crate) fn stderr(&mut self, within: Duration) -> String {
        self.wait(within);
        self.stderr.take().expect("asked for once").join().unwrap();
        self.said()
    }

    /// Waits until the running process has written this to stderr.
    #[track_caller]
    pub(crate) fn wait_says(&self, text: &str) {
        until(text, || self.said().contains(text));
    }

    /// The lines of stderr so far.
    pub(crate) fn said(&self) -> String {
        self.transcript.text()
    }

    pub(crate) fn close_stdin(&mut self) {
        self.stdin = None;
    }

    pub(crate) fn stop(&mut self, within: Duration) -> ExitStatus {
        signal(self.pid(), Signal::TERM);
        self.wait(within)
    }

    /// Stops the process without panicking, because the test may already be unwinding.
    pub(crate) fn stop_quietly(&mut self, within: Duration) {
        self.close_stdin();
        self.wait_quietly(within);
    }

    pub(crate) fn kill(&mut self) {
        self.transcript.expect_end();
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Process {
    /// Prints the process's stderr if the test has failed.
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking()
            && let Some(stderr) = self.stderr.take()
        {
            let _ = stderr.join();
            println!("process {} said:\n{}", self.pid(), self.said());
        }
    }
}

/// The program under test, without inherited `MERIDIAN_*` variables and without the user's contexts. Benchmarks name an
/// optimized build.
pub(crate) fn command() -> Command {
    wait_for_turn();
    let program = std::env::var_os("BINARY_UNDER_TEST");
    let mut command = Command::new(program.unwrap_or(env!("CARGO_BIN_EXE_meridian").into()));
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"MERIDIAN_"))
    {
        command.env_remove(name);
    }
    command.env("XDG_CONFIG_HOME", "/dev/null");
    command.env("XDG_STATE_HOME", env!("CARGO_TARGET_TMPDIR")).env_remove("STATE_DIRECTORY");
    command.envs(runs_alone().then_some(NO_PAUSES));
    command
}

/// Only a command that calls nodes gets [`patience`], because the help shows the values of variables.
pub(super) fn command_with(variables: &[(&str, &str)], line: &[&str]) -> Command {
    let mut command = command();
    let names_nodes = |(name, _): &(&str, &str)| ["MERIDIAN_ENDPOINTS", "XDG_CONFIG_HOME"].contains(name);
    if variables.iter().any(names_nodes) || line.contains(&"--endpoints") || line.contains(&"--admin") {
        command.envs(patience());
    }
    command.envs(variables.iter().copied()).args(line);
    command
}

pub(crate) fn signal(pid: u32, signal: Signal) {
    kill_process(Pid::from_raw(pid.try_into().unwrap()).unwrap(), signal).unwrap();
}

/// A zombie counts as dead.
pub(crate) fn is_alive(pid: u32) -> bool {
    let exists = test_kill_process(Pid::from_raw(pid.try_into().unwrap()).unwrap()).is_ok();
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    // The state is the first word after the name, which stands in parentheses.
    let has_ended = stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('Z'));
    exists && !has_ended
}
