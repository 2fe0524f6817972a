//! Runs the shell commands of `follow`, with bounds on their time and output.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::AsyncReadExt as _;
use tokio::process::{ChildStdout, Command};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::text::{clean, millis, span};

/// Holds the last line of any usual output.
const MAX_TAIL_BYTES: usize = 4_096;

/// The wait for the rest of the output. A daemon that the command started may keep the pipe open.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs `command`, if there is one. The error says why it failed, with the last line of its output.
pub(super) async fn run(
    name: &str,
    command: Option<&str>,
    file: &Path,
    limit: Duration,
) -> Result<(), String> {
    let Some(command) = command else { return Ok(()) };
    let cannot_run = |error| format!("the {name} cannot run: {error}");
    let mut child = Command::new("/bin/sh")
        .args(["-c", &format!("exec 2>&1\n{}", with_argument(command)), name])
        .arg(file)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .process_group(0)
        .spawn()
        .map_err(cannot_run)?;
    let mut group = Group(child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)));
    let (sender, tail) = watch::channel(Vec::new());
    let reader = tokio::spawn(keep_tail(child.stdout.take().expect("stdout is piped"), sender));
    let Ok(status) = timeout(limit, child.wait()).await else {
        return Err(format!("the {name} did not end within {}: see --{name}-timeout", span(millis(limit))));
    };
    group.0.take();
    let status = status.map_err(cannot_run)?;
    if status.success() {
        return Ok(());
    }
    let _ = timeout(OUTPUT_TIMEOUT, reader).await;
    let output = String::from_utf8_lossy(&tail.borrow()).into_owned();
    Err(match output.trim_end().lines().last() {
        Some(line) => format!("the {name} failed: {}", clean(line.trim())),
        None => format!("the {name} failed with {status}"),
    })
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

/// Reads until the pipe closes, because a daemon that writes to a pipe without a reader dies.
async fn keep_tail(mut pipe: ChildStdout, tail: watch::Sender<Vec<u8>>) {
    let mut buffer = [0; MAX_TAIL_BYTES];
    while let Ok(count @ 1..) = pipe.read(&mut buffer).await {
        tail.send_modify(|tail| {
            tail.extend(&buffer[..count]);
            tail.drain(..tail.len().saturating_sub(MAX_TAIL_BYTES));
        });
    }
}

/// Replaces each `{}` by the shell's first argument, quoted to suit its place. The shell never parses the path.
fn with_argument(command: &str) -> String {
    let (mut script, mut open) = (String::new(), Vec::new());
    let mut characters = command.chars().peekable();
    while let Some(character) = characters.next() {
        let inside = open.last().copied();
        if character == '{' && characters.next_if_eq(&'}').is_some() {
            script.push_str(match inside {
                Some('\'') => r#"'"$1"'"#,
                Some('"') => "${1}",
                _ => r#""$1""#,
            });
            continue;
        }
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
    script
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const PATH: &str = r#"/a  b/it's "$HOME" *;.json"#;

    async fn failure(command: &str) -> String {
        run("check", Some(command), Path::new(PATH), Duration::from_secs(60)).await.unwrap_err()
    }

    #[tokio::test]
    async fn follow_placeholder_is_one_word_in_any_quotes() {
        for word in ["x={}", "'x={}'", r#""x={}""#, "x='{}'", r#""x=$(printf %s {})""#] {
            let reason = failure(&format!(r#": \' "'"; printf '<%s>' {word}; false"#)).await;
            assert_eq!(reason, format!("the check failed: <x={PATH}>"), "{word}");
        }
    }

    #[tokio::test]
    async fn follow_failed_command_gives_its_last_line() {
        assert_eq!(failure("seq 100000; echo no port >&2; echo; false").await, "the check failed: no port");
        assert_eq!(failure("cat; exit 3").await, "the check failed with exit status: 3");
    }
}
