//! The comparisons of an attribute, with their words.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Operator {
    IsOneOf,
    IsNoneOf,
    Contains,
    ContainsNone,
    StartsWith,
    StartsWithNone,
    EndsWith,
    EndsWithNone,
    Matches,
    Equals,
    Below,
    AtMost,
    Above,
    AtLeast,
    VersionIs,
    VersionIsNot,
    VersionBelow,
    VersionAtMost,
    VersionAbove,
    VersionAtLeast,
    VersionSameMajor,
    VersionSameMinor,
    Before,
    After,
    IsTrue,
    IsFalse,
    IsSet,
    IsNotSet,
    InIdList,
    NotInIdList,
}

/// The values of an operator. Only `Texts` are several.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Takes {
    Texts,
    Text,
    Number,
    Version,
    Time,
    Nothing,
}

impl Operator {
    const OPPOSITES: [(Self, Self); 4] = [
        (Self::IsOneOf, Self::IsNoneOf),
        (Self::Contains, Self::ContainsNone),
        (Self::StartsWith, Self::StartsWithNone),
        (Self::EndsWith, Self::EndsWithNone),
    ];

    /// What stands between the attribute and the values.
    pub fn words(self) -> &'static str {
        self.row().0
    }

    pub fn takes(self) -> Takes {
        self.row().1
    }

    /// `None` unless it takes texts.
    pub(crate) fn opposite(self) -> Option<Self> {
        let both_ways = Self::OPPOSITES.into_iter().flat_map(|(yes, no)| [(yes, no), (no, yes)]);
        both_ways.into_iter().find(|(from, _)| *from == self).map(|(_, to)| to)
    }

    /// Whether it holds if none of its texts fits.
    pub(crate) fn is_negative(self) -> bool {
        Self::OPPOSITES.iter().any(|(_, no)| *no == self)
    }

    fn row(self) -> (&'static str, Takes) {
        match self {
            Self::IsOneOf => ("is one of", Takes::Texts),
            Self::IsNoneOf => ("is none of", Takes::Texts),
            Self::Contains => ("contains", Takes::Texts),
            Self::ContainsNone => ("does not contain", Takes::Texts),
            Self::StartsWith => ("starts with", Takes::Texts),
            Self::StartsWithNone => ("does not start with", Takes::Texts),
            Self::EndsWith => ("ends with", Takes::Texts),
            Self::EndsWithNone => ("does not end with", Takes::Texts),
            Self::Matches => ("matches the pattern", Takes::Text),
            Self::Equals => ("is the number", Takes::Number),
            Self::Below => ("is below", Takes::Number),
            Self::AtMost => ("is at most", Takes::Number),
            Self::Above => ("is above", Takes::Number),
            Self::AtLeast => ("is at least", Takes::Number),
            Self::VersionIs => ("is version", Takes::Version),
            Self::VersionIsNot => ("is a version other than", Takes::Version),
            Self::VersionBelow => ("is below version", Takes::Version),
            Self::VersionAtMost => ("is at most version", Takes::Version),
            Self::VersionAbove => ("is above version", Takes::Version),
            Self::VersionAtLeast => ("is at least version", Takes::Version),
            Self::VersionSameMajor => ("has the major version of", Takes::Version),
            Self::VersionSameMinor => ("has the major and minor version of", Takes::Version),
            Self::Before => ("is before", Takes::Time),
            Self::After => ("is after", Takes::Time),
            Self::IsTrue => ("is true", Takes::Nothing),
            Self::IsFalse => ("is false", Takes::Nothing),
            Self::IsSet => ("is set", Takes::Nothing),
            Self::IsNotSet => ("is not set", Takes::Nothing),
            Self::InIdList => ("is in the ID list", Takes::Text),
            Self::NotInIdList => ("is not in the ID list", Takes::Text),
        }
    }
}
