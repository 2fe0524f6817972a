//! Configuration errors.

use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Problem {
    /// For example `founders[1].zone`. `None` if the problem concerns a whole file.
    pub key: Option<String>,
    /// The shortened value. `None` if it is missing or could be a secret.
    pub value: Option<String>,
    /// The file, variable or flag that set the value.
    pub origin: Option<String>,
    /// The mistake and its remedy.
    pub problem: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.key, &self.origin) {
            (Some(key), origin) => {
                f.write_str(key)?;
                if let Some(value) = &self.value {
                    write!(f, " = {value}")?;
                }
                if let Some(origin) = origin {
                    write!(f, " (from {origin})")?;
                }
            }
            (None, Some(origin)) => f.write_str(origin)?,
            (None, None) => f.write_str("configuration")?,
        }
        write!(f, ": {}", self.problem)
    }
}

/// At least one problem. Displays one line for each.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .problems.iter().map(Problem::to_string).collect::<Vec<_>>().join("\n"))]
pub struct ConfigError {
    pub problems: Vec<Problem>,
}

impl ConfigError {
    /// A source that cannot be used at all.
    pub fn source(origin: impl fmt::Display, problem: impl Into<String>) -> Self {
        let origin = Some(origin.to_string());
        Self { problems: vec![Problem { key: None, value: None, origin, problem: problem.into() }] }
    }
}
