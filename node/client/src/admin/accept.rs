//! The checks of a change that a caller can override.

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
    /// The document grows by more than its policy allows.
    Size,
    /// It removes many objects, or more than half of an ID list.
    Removed,
    /// It changes most objects.
    Changed,
    /// It makes a field empty or `null` in several objects.
    Blank,
    /// It leaves a reference to an object that does not exist.
    Reference,
    /// It breaks a flag, for example with an unknown operator or a value of another type.
    Fault,
    /// It removes a flag that SDKs asked for in the last hour.
    InUse,
    /// It removes more than half of an ID list. [`Accept::Removed`] includes this.
    Removal,
}

impl Accept {
    /// All of them.
    pub const ALL: &[Self] = &[
        Self::Format,
        Self::Emptied,
        Self::UnknownEvaluator,
        Self::Size,
        Self::Removed,
        Self::Changed,
        Self::Blank,
        Self::Reference,
        Self::Fault,
        Self::InUse,
        Self::Removal,
    ];

    /// The last part of the rule that it overrides, such as `format` for `change/format`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Format => "format",
            Self::Emptied => "emptied",
            Self::UnknownEvaluator => "unknown-evaluator",
            Self::Size => "size",
            Self::Removed => "removed",
            Self::Changed => "changed",
            Self::Blank => "blank",
            Self::Reference => "reference",
            Self::Fault => "fault",
            Self::InUse => "in-use",
            Self::Removal => "removal",
        }
    }

    /// Whether only a rollout policy refuses this.
    pub fn is_ordinary_work(self) -> bool {
        matches!(self, Self::Size | Self::Changed)
    }

    /// Whether this needs a reason under a rollout policy.
    pub fn is_policy_check(self) -> bool {
        !matches!(self, Self::Format | Self::Emptied | Self::UnknownEvaluator | Self::Removal)
    }

    /// The value that overrides a rule, given by its name or by the last part of that.
    pub fn of_rule(rule: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|accept| rule.rsplit('/').next() == Some(accept.as_str()))
    }
}
