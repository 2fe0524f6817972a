//! The checks of a change that a caller can override.

use tonic::Request;

const METADATA_KEY: &str = "meridian-accept";

/// An effect that a change has only if the caller accepts it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Accept {
    /// It changes the format of the environment: clients that expect the old one get no more updates.
    Format,
    /// It makes the document empty or `null`.
    Emptied,
    /// A flagd rule refers to an evaluator that does not exist.
    UnknownEvaluator,
    /// It removes more than half of an ID list.
    Removal,
}

impl Accept {
    /// All of them.
    pub const ALL: &[Self] = &[Self::Format, Self::Emptied, Self::UnknownEvaluator, Self::Removal];

    /// The last part of the rule that it overrides, such as `format` for `change/format`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Format => "format",
            Self::Emptied => "emptied",
            Self::UnknownEvaluator => "unknown-evaluator",
            Self::Removal => "removal",
        }
    }

    /// The value that overrides a rule, given by its name or by the last part of that.
    pub fn of_rule(rule: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|accept| rule.rsplit('/').next() == Some(accept.as_str()))
    }

    pub(crate) fn add_to<T>(self, request: &mut Request<T>) {
        request
            .metadata_mut()
            .append(METADATA_KEY, tonic::metadata::MetadataValue::from_static(self.as_str()));
    }
}
