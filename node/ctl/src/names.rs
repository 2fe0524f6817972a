//! Parses names on the command line. It checks only their shape, because the cluster validates them.

use std::ffi::OsStr;
use std::fmt;
use std::marker::PhantomData;
use std::str::FromStr;

use clap::builder::{TypedValueParser, ValueParserFactory};
use clap::error::ErrorKind;

/// The name of a project, or the id of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name(String);

/// One environment, written `PROJECT/ENV`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EnvironmentName {
    pub project: Name,
    pub environment: Name,
}

/// Why a text is not a name. Quotes at most the beginning of what was given.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    #[error("a name is missing: {0:?}")]
    Empty(String),
    #[error("{shown:?}… is too long for a name: {length} bytes, and at most {MAX_NAME_BYTES} may be")]
    TooLong { shown: String, length: usize },
    #[error("{0:?} is not a name: spaces, slashes and control characters cannot be in one")]
    Characters(String),
    #[error("{0:?} is not an environment: write PROJECT/ENV, for example shop/production")]
    NoEnvironment(String),
}

/// Exceeds the cluster's bound. It only keeps megabytes off the wire.
const MAX_NAME_BYTES: usize = 256;

/// Keeps an error short when the input is huge.
const MAX_QUOTED_CHARS: usize = 60;

pub(crate) fn beginning(text: &str) -> String {
    text.chars().take(MAX_QUOTED_CHARS).collect()
}

impl Name {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl EnvironmentName {
    /// The project and the environment, as requests carry them.
    pub(crate) fn parts(&self) -> (String, String) {
        (self.project.to_string(), self.environment.to_string())
    }
}

impl FromStr for Name {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Self, NameError> {
        if text.is_empty() {
            Err(NameError::Empty(String::new()))
        } else if text.len() > MAX_NAME_BYTES {
            Err(NameError::TooLong { shown: beginning(text), length: text.len() })
        } else if text.contains(|c: char| c.is_whitespace() || c.is_control() || c == '/') {
            Err(NameError::Characters(beginning(text)))
        } else {
            Ok(Self(text.to_owned()))
        }
    }
}

impl FromStr for EnvironmentName {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Self, NameError> {
        let (project, environment) =
            text.split_once('/').ok_or_else(|| NameError::NoEnvironment(beginning(text)))?;
        if project.is_empty() || environment.is_empty() {
            return Err(NameError::Empty(beginning(text)));
        }
        Ok(Self { project: project.parse()?, environment: environment.parse()? })
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for EnvironmentName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.project, self.environment)
    }
}

/// Where a role holds: `PROJECT` or `PROJECT/ENV`.
pub(crate) fn scope(text: &str) -> Result<String, NameError> {
    if text.contains('/') {
        text.parse::<EnvironmentName>().map(|at| at.to_string())
    } else {
        text.parse::<Name>().map(|project| project.to_string())
    }
}

/// Parses by [`FromStr`]. Unlike clap's parser it does not quote the whole value in an error.
#[derive(Clone)]
pub struct Parsed<T>(PhantomData<fn() -> T>);

impl<T> Parsed<T> {
    pub(crate) fn new() -> Self {
        Self(PhantomData)
    }
}

impl<T> TypedValueParser for Parsed<T>
where
    T: FromStr<Err: fmt::Display> + Clone + Send + Sync + 'static,
{
    type Value = T;

    fn parse_ref(
        &self,
        command: &clap::Command,
        arg: Option<&clap::Arg>,
        value: &OsStr,
    ) -> Result<T, clap::Error> {
        let parsed = match value.to_str() {
            Some(text) => text.parse().map_err(|error: T::Err| error.to_string()),
            None => Err("it is not UTF-8".to_owned()),
        };
        parsed.map_err(|why| {
            let arg = arg.map(|arg| format!("{arg}: ")).unwrap_or_default();
            clap::Error::raw(ErrorKind::ValueValidation, format!("{arg}{why}\n")).with_cmd(command)
        })
    }
}

impl ValueParserFactory for Name {
    type Parser = Parsed<Self>;

    fn value_parser() -> Self::Parser {
        Parsed::new()
    }
}

impl ValueParserFactory for EnvironmentName {
    type Parser = Parsed<Self>;

    fn value_parser() -> Self::Parser {
        Parsed::new()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn environment_name_round_trips() {
        let name: EnvironmentName = "shop/production".parse().unwrap();
        assert_eq!((name.project.as_str(), name.environment.as_str()), ("shop", "production"));
        assert_eq!(name.to_string(), "shop/production");
    }

    #[test]
    fn name_invalid_gives_distinct_errors() {
        for (text, expected) in [
            ("shop", "write PROJECT/ENV"),
            ("", "write PROJECT/ENV"),
            ("shop/", "a name is missing"),
            ("/live", "a name is missing"),
            ("shop/li ve", "spaces, slashes"),
            ("shop/live/eu", "spaces, slashes"),
            ("shop\0/live", "spaces, slashes"),
            ("shop/\u{1b}[31m", "spaces, slashes"),
        ] {
            let error = text.parse::<EnvironmentName>().unwrap_err().to_string();
            assert!(error.contains(expected), "{text:?}: {error}");
            assert!(!error.contains(char::is_control), "{text:?} is quoted raw");
        }
    }

    #[test]
    fn name_huge_gives_short_error() {
        let huge = "x".repeat(10 << 20);
        for text in [huge.clone(), format!("{huge}/live"), format!("shop/{huge}")] {
            let error = text.parse::<EnvironmentName>().unwrap_err().to_string();
            assert!(error.len() < 200, "{} bytes", error.len());
        }
    }
}
