//! Runs `meridian` commands and checks their output.

use std::process::Output;

use serde_json::Value;

use super::process::command_with;

#[derive(Debug)]
pub(crate) struct CommandOutput {
    #[expect(dead_code, reason = "a failed assertion prints it")]
    line: String,
    pub(crate) code: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

pub(crate) fn meridian(line: &[&str]) -> CommandOutput {
    meridian_with(&[], line)
}

pub(crate) fn meridian_with(variables: &[(&str, &str)], line: &[&str]) -> CommandOutput {
    let Output { status, stdout, stderr } = command_with(variables, line).output().unwrap();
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
