//! The target applications to which an SDK key is bound.

use std::fmt;
use std::sync::Arc;

use crate::bounds::{MAX_TARGET_NAME_BYTES, MAX_TARGETS_PER_KEY};
use crate::ids::beginning_of;

/// A sorted set of target names that is never empty. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Targets(Arc<[String]>);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TargetsError {
    #[error("{0} targets were given: name 1 to {MAX_TARGETS_PER_KEY}")]
    Count(usize),
    #[error(
        "{0:?} is not the name of a target: use 1 to {MAX_TARGET_NAME_BYTES} bytes, as in `targetAppIDs` or `flagSetId`"
    )]
    Name(String),
}

impl Targets {
    pub fn new(names: impl IntoIterator<Item: Into<String>>) -> Result<Self, TargetsError> {
        let mut names: Vec<String> = names.into_iter().map(Into::into).collect();
        if let Some(name) = names.iter().find(|name| !(1..=MAX_TARGET_NAME_BYTES).contains(&name.len())) {
            return Err(TargetsError::Name(beginning_of(name)));
        }
        names.sort_unstable();
        names.dedup();
        match names.len() {
            1..=MAX_TARGETS_PER_KEY => Ok(Self(names.into())),
            count => Err(TargetsError::Count(count)),
        }
    }

    pub fn names(&self) -> &[String] {
        &self.0
    }

    pub fn contains(&self, name: &str) -> bool {
        self.0.iter().any(|own| own == name)
    }
}

/// Audit records contain this text, so it is hashed state.
impl fmt::Display for Targets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_ignore_order_and_respect_bounds() {
        assert_eq!(Targets::new(["web", "iOS", "web"]).map(|it| it.to_string()).as_deref(), Ok("iOS, web"));
        for (count, is_valid) in [(0, false), (8, true), (9, false)] {
            assert_eq!(Targets::new((0..count).map(|n| format!("app{n}"))).is_ok(), is_valid, "{count}");
        }
        for (bytes, is_valid) in [(0, false), (64, true), (65, false)] {
            assert_eq!(Targets::new(["x".repeat(bytes)]).is_ok(), is_valid, "{bytes}");
        }
    }
}
