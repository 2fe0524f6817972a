//! Deleted environments and projects, and what stays of a purged name (ADR 0030).

use std::fmt;

use crate::ids::{EnvironmentRef, Name, NameError, Version};

/// An environment or a project, with all rows that belong to it. The order is that of the encoded row keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner {
    pub project: Name,
    /// `None` for the project itself.
    pub environment: Option<Name>,
}

impl Owner {
    /// An empty `environment` stands for the project.
    pub fn parse(project: &str, environment: &str) -> Result<Self, NameError> {
        let environment = (!environment.is_empty()).then(|| environment.parse()).transpose()?;
        Ok(Self { project: project.parse()?, environment })
    }

    pub fn at(&self) -> Option<EnvironmentRef> {
        Some(EnvironmentRef { project: self.project.clone(), environment: self.environment.clone()? })
    }

    /// Empty for a project.
    pub fn environment_name(&self) -> &str {
        self.environment.as_ref().map_or("", Name::as_str)
    }

    pub fn noun(&self) -> &'static str {
        if self.environment.is_some() { "environment" } else { "project" }
    }

    /// The command line that does `verb` to it, such as `meridian env purge shop/old`.
    pub fn command(&self, verb: &str) -> String {
        format!("meridian {} {verb} {self}", if self.environment.is_some() { "env" } else { "project" })
    }
}

impl From<&Name> for Owner {
    fn from(project: &Name) -> Self {
        Self { project: project.clone(), environment: None }
    }
}

impl From<&EnvironmentRef> for Owner {
    fn from(at: &EnvironmentRef) -> Self {
        Self { project: at.project.clone(), environment: Some(at.environment.clone()) }
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.environment {
            Some(environment) => write!(f, "{}/{environment}", self.project),
            None => self.project.fmt(f),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Deletion {
    pub time_ms: u64,
    pub by: String,
    pub reason: String,
    /// The first tick at or after this time purges the rows. A jump of the clock moves it along.
    pub kept_until_ms: u64,
}

/// The numbers that clients may still hold of a purged environment. A new one of that name continues above them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Purged {
    pub version: Version,
    /// The newest time of a release or of a list's file.
    pub last_time_ms: u64,
    pub purged_at_ms: u64,
}

impl Purged {
    /// The first version of a new environment, or 0 if any will do.
    pub fn version_floor(self) -> Version {
        if self.version == 0 { 0 } else { self.version.saturating_add(1) }
    }

    pub(crate) fn merge(self, other: Self) -> Self {
        Self {
            version: self.version.max(other.version),
            last_time_ms: self.last_time_ms.max(other.last_time_ms),
            purged_at_ms: self.purged_at_ms.max(other.purged_at_ms),
        }
    }
}
