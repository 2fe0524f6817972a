//! Runs the shell commands of `follow`.

use std::path::Path;
use std::time::Duration;

use crate::output::Output;
use crate::shell::{self, Ended, Failure};
use crate::text::{clean, millis, span};

/// Stands for the path of the file in a command.
pub(super) const PLACEHOLDER: &str = "{}";

/// The words with which programs mark the line about a mistake, the gravest first.
const MARKERS: [&str; 4] = ["emerg", "fatal", "alert", "error"];

/// Runs `command`, if there is one. The error says in one line why it failed, and the log gets the rest of its output.
pub(super) async fn run(
    name: &str,
    command: Option<&str>,
    file: &Path,
    limit: Duration,
    log: Output,
) -> Result<(), String> {
    let Some(command) = command else { return Ok(()) };
    Err(match shell::run(name, command, &[PLACEHOLDER], &[file.as_os_str()], limit).await {
        Ok(ended) if ended.status.success() => return Ok(()),
        Ok(ended) => {
            if ended.output.contains('\n') {
                ended.output.lines().for_each(|line| log.warn(&format!("the {name} says: {line}")));
            }
            match cause(&ended) {
                Some(line) => format!("the {name} failed: {}", clean(line)),
                None => format!("the {name} failed with {}", ended.status),
            }
        }
        Err(Failure::CannotRun(error)) => format!("the {name} cannot run: {error}"),
        Err(Failure::TimedOut) => {
            format!("the {name} did not end within {}: see --{name}-timeout", span(millis(limit)))
        }
    })
}

/// The line that names the mistake. Many programs follow it with a summary, such as "test failed".
fn cause(ended: &Ended) -> Option<&str> {
    // An indented line quotes the file, or is part of a stack trace.
    let lines = || ended.output.lines().filter(|line| !line.starts_with(char::is_whitespace));
    let marked = MARKERS.iter().find_map(|marker| lines().find(|line| line.to_lowercase().contains(marker)));
    marked.or(ended.last_line())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::process::ExitStatus;

    use super::*;
    use crate::view::OutputFormat;

    const PATH: &str = r#"/a  b/it's "$HOME" *;.json"#;

    async fn failure(command: &str) -> String {
        run("check", Some(command), Path::new(PATH), Duration::from_secs(60), Output::new(OutputFormat::Text))
            .await
            .unwrap_err()
    }

    #[tokio::test]
    async fn follow_placeholder_is_one_word_in_any_quotes() {
        for word in ["x={}", "'x={}'", r#""x={}""#, "x='{}'", r#""x=$(printf %s {})""#] {
            let reason = failure(&format!(r#": \' "'"; printf '<%s>' {word}; false"#)).await;
            assert_eq!(reason, format!("the check failed: <x={PATH}>"), "{word}");
        }
    }

    #[tokio::test]
    async fn follow_failed_command_gives_its_output_or_its_status() {
        assert_eq!(failure("echo no port >&2; echo; false").await, "the check failed: no port");
        assert_eq!(failure("printf %9000s x; false").await, "the check failed: x");
        assert_eq!(failure("cat; exit 3").await, "the check failed with exit status: 3");
    }

    #[test]
    fn follow_reports_the_line_that_names_the_mistake() {
        for (before, expected, after) in [
            (
                "nginx: [warn] error_page is odd",
                "nginx: [emerg] unknown directive \"sendfiel\"",
                "nginx: test failed",
            ),
            ("[NOTICE] haproxy 2.6", "[ALERT] parsing [a.cfg:3]: unknown keyword", "[ALERT] Error(s) found"),
            ("Traceback:\n    raise ScannerError()", "yaml.ScannerError: no colon", "  in line 2"),
            ("checking app.conf", "the port must be a number", ""),
        ] {
            let output = [before, expected, after].join("\n").trim_end().to_owned();
            assert_eq!(cause(&Ended { status: ExitStatus::default(), output }), Some(expected));
        }
    }
}
