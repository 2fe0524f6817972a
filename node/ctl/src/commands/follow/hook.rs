//! Runs the shell commands of `follow`.

use std::path::Path;
use std::time::Duration;

use crate::shell::{self, Ended, Failure};
use crate::text::{clean, millis, span};

/// Runs `command`, if there is one. The error says why it failed, with the last line of its output.
pub(super) async fn run(
    name: &str,
    command: Option<&str>,
    file: &Path,
    limit: Duration,
) -> Result<(), String> {
    let Some(command) = command else { return Ok(()) };
    Err(match shell::run(name, command, &["{}"], &[file.as_os_str()], limit).await {
        Ok(Ended { status, .. }) if status.success() => return Ok(()),
        Ok(Ended { last_line: Some(line), .. }) => format!("the {name} failed: {}", clean(&line)),
        Ok(Ended { status, last_line: None }) => format!("the {name} failed with {status}"),
        Err(Failure::CannotRun(error)) => format!("the {name} cannot run: {error}"),
        Err(Failure::TimedOut) => {
            format!("the {name} did not end within {}: see --{name}-timeout", span(millis(limit)))
        }
    })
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
