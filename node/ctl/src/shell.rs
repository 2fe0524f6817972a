//! Runs an operator's shell command, with bounds on its time and output. The shell never parses its arguments.

use std::ffi::OsStr;
use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{ChildStdout, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::time::timeout;

/// Holds the whole of any usual output.
const MAX_TAIL_BYTES: usize = 4_096;

/// The wait for the rest of the output. A daemon that the command started may keep the pipe open.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct Ended {
    pub(crate) status: ExitStatus,
    /// The end of stdout and stderr. Empty after a success, because reading it can take [`OUTPUT_TIMEOUT`].
    pub(crate) output: String,
}

impl Ended {
    pub(crate) fn last_line(&self) -> Option<&str> {
        self.output.lines().last().map(str::trim)
    }
}

pub(crate) enum Failure {
    CannotRun(io::Error),
    TimedOut,
}

/// Each of `placeholders` in `command` stands for the argument at its place. Dropping the future kills the command.
pub(crate) async fn run(
    name: &str,
    command: &str,
    placeholders: &[&str],
    arguments: &[&OsStr],
    limit: Duration,
) -> Result<Ended, Failure> {
    run_with_input(name, command, placeholders, arguments, None, limit).await
}

/// Like [`run`], with a text on stdin, which the command need not read.
pub(crate) async fn run_with_input(
    name: &str,
    command: &str,
    placeholders: &[&str],
    arguments: &[&OsStr],
    stdin: Option<String>,
    limit: Duration,
) -> Result<Ended, Failure> {
    let (input, output) = relay().map_err(Failure::CannotRun)?;
    let mut child = Command::new("/bin/sh")
        .args(["-c", &format!("exec 2>&1\n{}", with_arguments(command, placeholders)), name])
        .args(arguments)
        .stdin(if stdin.is_some() { Stdio::piped() } else { Stdio::null() })
        .stdout(input)
        .process_group(0)
        .spawn()
        .map_err(Failure::CannotRun)?;
    let mut group = Group(child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)));
    if let Some((mut pipe, text)) = child.stdin.take().zip(stdin) {
        tokio::spawn(async move { timeout(limit, pipe.write_all(text.as_bytes())).await });
    }
    let (sender, tail) = watch::channel(Vec::new());
    let reader = tokio::spawn(keep_tail(output, sender));
    let status = timeout(limit, child.wait()).await.map_err(|_| Failure::TimedOut)?;
    group.0.take();
    let status = status.map_err(Failure::CannotRun)?;
    if status.success() {
        return Ok(Ended { status, output: String::new() });
    }
    let _ = timeout(OUTPUT_TIMEOUT, reader).await;
    let output = String::from_utf8_lossy(&tail.borrow()).trim_end().to_owned();
    Ok(Ended { status, output })
}

/// Waits for SIGINT or SIGTERM, and returns the exit code that a shell gives it. A command has a process group of its
/// own, so it would outlive a caller that the signal ends.
pub async fn interrupted() -> u8 {
    let (Ok(mut interrupt), Ok(mut terminate)) =
        (signal(SignalKind::interrupt()), signal(SignalKind::terminate()))
    else {
        return std::future::pending().await;
    };
    tokio::select! {
        _ = interrupt.recv() => 130,
        _ = terminate.recv() => 143,
    }
}

/// Kills an unfinished command together with its children.
struct Group(Option<Pid>);

impl Drop for Group {
    fn drop(&mut self) {
        if let Some(leader) = self.0 {
            let _ = kill_process_group(leader, Signal::KILL);
        }
    }
}

/// Starts a process that passes output on, and discards it once this process has ended. A daemon that a command
/// starts inherits the output, and would die of a pipe without a reader. The relay ends with its last writer.
fn relay() -> io::Result<(Stdio, ChildStdout)> {
    let mut relay = Command::new("/bin/sh")
        .args(["-c", "PATH=$PATH:/usr/bin:/bin; cat; exec cat >/dev/null"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .process_group(0)
        .spawn()?;
    let input = relay.stdin.take().expect("stdin is piped").try_into()?;
    Ok((input, relay.stdout.take().expect("stdout is piped")))
}

/// Reads until the pipe closes, because a daemon would block on a full pipe.
async fn keep_tail(mut pipe: ChildStdout, tail: watch::Sender<Vec<u8>>) {
    let mut buffer = [0; MAX_TAIL_BYTES];
    while let Ok(count @ 1..) = pipe.read(&mut buffer).await {
        tail.send_modify(|tail| {
            tail.extend(&buffer[..count]);
            tail.drain(..tail.len().saturating_sub(MAX_TAIL_BYTES));
        });
    }
}

/// Replaces each placeholder by the shell's argument, quoted to suit its place. `${name}` stays a variable.
fn with_arguments(command: &str, placeholders: &[&str]) -> String {
    let (mut script, mut open) = (String::new(), Vec::new());
    let mut characters = command.chars();
    loop {
        let (rest, inside) = (characters.as_str(), open.last().copied());
        let is_variable = inside != Some('\'') && script.ends_with('$') && !script.ends_with("\\$");
        let found = (1..).zip(placeholders).find_map(|(number, it)| Some((number, rest.strip_prefix(it)?)));
        if !is_variable && let Some((number, after)) = found {
            script.push_str(&match inside {
                Some('\'') => format!(r#"'"${number}"'"#),
                Some('"') => format!("${{{number}}}"),
                _ => format!(r#""${number}""#),
            });
            characters = after.chars();
            continue;
        }
        let Some(character) = characters.next() else { return script };
        script.push(character);
        match (inside, character) {
            (Some('\''), '\'') | (Some('"'), '"') | (Some('('), ')') => drop(open.pop()),
            (Some('\''), _) => {}
            (_, '\\') => script.extend(characters.next()),
            (Some('"'), '(') if script.ends_with("$(") => open.push(character),
            (None | Some('('), '\'' | '"' | '(') => open.push(character),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[tokio::test]
    async fn arguments_stay_text_and_variables_stay_variables() {
        let command = r#"b=own; printf '<%s>' {a} "{b} ${b}" 'x{a="1"}{b}'; false"#;
        let arguments = ["$(echo 1); *", "it's"].map(OsStr::new);
        let ended =
            run("test", command, &["{a}", "{b}"], &arguments, Duration::from_secs(60)).await.ok().unwrap();
        assert_eq!(ended.last_line().unwrap(), r#"<$(echo 1); *><it's own><x{a="1"}it's>"#);
    }
}
