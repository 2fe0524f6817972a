//! Whether applications still use a flag.

use meridian_proto::admin_v2;
use serde::Serialize;

#[derive(Serialize)]
pub struct FlagUse {
    pub id: String,
    pub verdict: UseVerdict,
    pub why: String,
    pub last_used_ms: Option<u64>,
    /// What it has given everybody throughout the period.
    pub only_value: Option<String>,
}

/// The likeliest candidates for a clean-up come first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum UseVerdict {
    NotSeen,
    MaybeInPages,
    NoEvidence,
    Used,
}

impl From<admin_v2::FlagUse> for FlagUse {
    fn from(flag: admin_v2::FlagUse) -> Self {
        Self {
            verdict: match flag.verdict() {
                admin_v2::UseVerdict::Used => UseVerdict::Used,
                admin_v2::UseVerdict::NotSeen => UseVerdict::NotSeen,
                admin_v2::UseVerdict::MaybeInPages => UseVerdict::MaybeInPages,
                _ => UseVerdict::NoEvidence,
            },
            id: flag.id,
            why: flag.why,
            last_used_ms: Some(flag.last_used_ms).filter(|time_ms| *time_ms > 0),
            only_value: Some(flag.only_value).filter(|value| !value.is_empty()),
        }
    }
}
