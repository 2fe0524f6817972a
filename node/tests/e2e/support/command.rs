//! Runs `meridian` commands and checks their output.

use std::fmt;
use std::process::Output;

use serde_json::Value;

use super::process::command_with;

/// The errors after which a command has changed nothing. Their times are fixed, and a busy machine exceeds them.
const LATE: [&str; 2] = ["cannot connect: no answer in time", "is not well: no answer within"];

/// The exit code of a write whose answer was lost.
const OUTCOME_UNKNOWN: i32 = 8;

/// A node that a test has frozen stays late.
const ATTEMPTS: u32 = 3;

#[derive(Debug)]
pub(crate) struct CommandOutput {
    invocation: Invocation,
    pub(crate) code: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

pub(crate) fn meridian(line: &[&str]) -> CommandOutput {
    meridian_with(&[], line)
}

/// Runs the command again if it gave up on a node that was late, as an operator would.
pub(crate) fn meridian_with(variables: &[(&str, &str)], line: &[&str]) -> CommandOutput {
    let invocation = Invocation {
        variables: variables.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect(),
        line: line.iter().map(|&word| word.to_owned()).collect(),
    };
    invocation
        .run()
        .again_while(|output| output.code != 0 && LATE.iter().any(|text| output.stderr.contains(text)))
}

struct Invocation {
    variables: Vec<(String, String)>,
    line: Vec<String>,
}

impl Invocation {
    fn run(self) -> CommandOutput {
        let variables = Vec::from_iter(self.variables.iter().map(|(name, value)| (&**name, &**value)));
        let Output { status, stdout, stderr } = command_with(&variables).args(&self.line).output().unwrap();
        CommandOutput {
            invocation: self,
            code: status.code().expect("no signal ended it"),
            stdout: String::from_utf8(stdout).unwrap(),
            stderr: String::from_utf8_lossy(&stderr).into_owned(),
        }
    }
}

/// Leaves the variables out, because they hold tokens.
impl fmt::Debug for Invocation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.line.join(" ").fmt(formatter)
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
        // A client drops the connection to a node that stalls. A refusal of its next attempt leaves the first one in doubt.
        let output = self.again_while(|output| output.code == OUTCOME_UNKNOWN && code != OUTCOME_UNKNOWN);
        assert_eq!(output.code, code, "{output:#?}");
        assert_eq!(output.stdout, "", "{output:#?}");
        for part in parts {
            assert!(output.stderr.contains(part), "{part:?} is not told: {output:#?}");
        }
        assert!(!output.stderr.contains("panicked"), "{output:#?}");
        output.stderr
    }

    fn again_while(mut self, is_late: impl Fn(&Self) -> bool) -> Self {
        for _ in 1..ATTEMPTS {
            if !is_late(&self) {
                break;
            }
            self = self.invocation.run();
        }
        self
    }
}
