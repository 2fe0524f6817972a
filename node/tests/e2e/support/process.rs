//! A running `meridian`.

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process, test_kill_process};

use super::{SOON, eventually, pause, stretched};

/// The default of `--deadline`.
const COMMAND_DEADLINE: Duration = Duration::from_secs(10);

/// Killed on drop.
pub(crate) struct Process {
    child: Child,
    stdin: Option<ChildStdin>,
    stdout: Option<BufReader<ChildStdout>>,
    stderr: Option<JoinHandle<String>>,
    /// The lines of stderr so far.
    said: Arc<Mutex<String>>,
}

impl Process {
    pub(crate) fn start<'a>(arguments: impl IntoIterator<Item = &'a str>) -> Self {
        Self::start_with(&[], arguments)
    }

    pub(crate) fn start_with<'a>(
        variables: &[(&str, &str)],
        arguments: impl IntoIterator<Item = &'a str>,
    ) -> Self {
        let mut child = command_with(variables)
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let stderr = child.stderr.take().unwrap();
        let said = Arc::<Mutex<String>>::default();
        Self {
            said: said.clone(),
            stdin: child.stdin.take(),
            stdout: child.stdout.take().map(BufReader::new),
            stderr: Some(std::thread::spawn(move || read_all(stderr, &said))),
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

    pub(crate) fn wait(&mut self, within: Duration) -> ExitStatus {
        eventually("the process ends", within, || self.child.try_wait().unwrap())
    }

    /// Waits for the exit and returns stderr.
    pub(crate) fn stderr(&mut self, within: Duration) -> String {
        self.wait(within);
        self.stderr.take().expect("asked for once").join().unwrap()
    }

    /// Waits until the running process has written this to stderr.
    pub(crate) fn wait_says(&self, text: &str) {
        eventually(text, SOON, || self.said.lock().unwrap().contains(text).then_some(()));
    }

    /// The lines of stderr so far.
    pub(crate) fn said(&self) -> String {
        self.said.lock().unwrap().clone()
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
        let began = Instant::now();
        while matches!(self.child.try_wait(), Ok(None)) && began.elapsed() < stretched(within) {
            pause(began);
        }
    }

    pub(crate) fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Process {
    /// Prints the process's stderr if the test has failed.
    fn drop(&mut self) {
        self.kill();
        if let Some(stderr) = self.stderr.take_if(|_| std::thread::panicking()) {
            println!("process {} said:\n{}", self.pid(), stderr.join().unwrap_or_default());
        }
    }
}

/// The program under test, without inherited `MERIDIAN_*` variables and without the user's contexts. Benchmarks name an
/// optimized build.
pub(crate) fn command() -> Command {
    let program = std::env::var_os("BINARY_UNDER_TEST");
    let mut command = Command::new(program.unwrap_or(env!("CARGO_BIN_EXE_meridian").into()));
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"MERIDIAN_"))
    {
        command.env_remove(name);
    }
    command.env("XDG_CONFIG_HOME", "/dev/null");
    command
}

/// A command that calls nodes waits longer for them on an overloaded machine.
pub(super) fn command_with(variables: &[(&str, &str)]) -> Command {
    let mut command = command();
    if variables.iter().any(|(name, _)| *name == "MERIDIAN_ENDPOINTS") {
        command.env("MERIDIAN_DEADLINE", format!("{}s", stretched(COMMAND_DEADLINE).as_secs()));
    }
    command.envs(variables.iter().copied());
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

fn read_all(stderr: ChildStderr, said: &Mutex<String>) -> String {
    for line in BufReader::new(stderr).split(b'\n').map_while(Result::ok) {
        *said.lock().unwrap() += &format!("{}\n", String::from_utf8_lossy(&line));
    }
    said.lock().unwrap().clone()
}
