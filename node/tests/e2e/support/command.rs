//! Runs `meridian` commands and checks their output.

use std::process::Output;

use serde_json::Value;

use super::process::command_with;

/// The errors after which a command has changed nothing. Their times are fixed, and a busy machine exceeds them.
const LATE: [&str; 2] = ["cannot connect: no answer in time", "is not well: no answer within"];

/// A node that a test has frozen stays late.
const ATTEMPTS: u32 = 3;

#[derive(Debug)]
pub(crate) struct CommandOutput {
    #[expect(dead_code, reason = "shown by Debug when a test fails")]
    line: String,
    pub(crate) code: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

pub(crate) fn meridian(line: &[&str]) -> CommandOutput {
    meridian_with(&[], line)
}

/// Runs the command again if it gave up on a node that was late, as an operator would.
pub(crate) fn meridian_with(variables: &[(&str, &str)], line: &[&str]) -> CommandOutput {
    for _ in 1..ATTEMPTS {
        let output = run_once(variables, line);
        if output.code == 0 || !LATE.iter().any(|text| output.stderr.contains(text)) {
            return output;
        }
    }
    run_once(variables, line)
}

fn run_once(variables: &[(&str, &str)], line: &[&str]) -> CommandOutput {
    let Output { status, stdout, stderr } = command_with(variables).args(line).output().unwrap();
    CommandOutput {
        line: line.join(" "),
        code: status.code().expect("no signal ended it"),
        stdout: String::from_utf8(stdout).unwrap(),
        stderr: String::from_utf8_lossy(&stderr).into_owned(),
    }
}

impl CommandOutput {
    /// Asserts success and returns stdout.
    #[track_caller]
    pub(crate) fn ok(self) -> String {
        assert_eq!(self.code, 0, "{self:#?}");
        self.stdout
    }

    /// Asserts success, and each of `parts` on stdout.
    #[track_caller]
    pub(crate) fn says(self, parts: &[&str]) -> String {
        assert!(parts.iter().all(|part| self.stdout.contains(part)), "{parts:?} is not told: {self:#?}");
        self.ok()
    }

    /// Asserts success and parses the single line of stdout.
    #[track_caller]
    pub(crate) fn json(self) -> Value {
        let stdout = self.ok();
        assert_eq!(stdout.lines().count(), 1, "{stdout}");
        serde_json::from_str(&stdout).unwrap()
    }

    /// Asserts this exit code, an empty stdout, and each of `parts` on stderr.
    #[track_caller]
    pub(crate) fn fails(self, code: i32, parts: &[&str]) -> String {
        assert_eq!(self.code, code, "{self:#?}");
        assert_eq!(self.stdout, "", "{self:#?}");
        for part in parts {
            assert!(self.stderr.contains(part), "{part:?} is not told: {self:#?}");
        }
        assert!(!self.stderr.contains("panicked"), "{self:#?}");
        self.stderr
    }
}
