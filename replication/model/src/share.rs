//! The bounds that projects share, and how much of each a project may take (ADR 0031).

use crate::bounds;

/// A kind of thing that has a bound in the cluster. The order is stored in refusals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shared {
    /// Has no shares, because only a cluster admin creates projects.
    Projects,
    Environments,
    Tokens,
    Quotas,
    Lists,
    Ids,
    Rollouts,
}

impl Shared {
    pub const ALL: [Self; 7] = [
        Self::Projects,
        Self::Environments,
        Self::Tokens,
        Self::Quotas,
        Self::Lists,
        Self::Ids,
        Self::Rollouts,
    ];

    pub fn limit(self) -> usize {
        match self {
            Self::Projects => bounds::MAX_PROJECTS,
            Self::Environments => bounds::MAX_ENVIRONMENTS,
            Self::Tokens => bounds::MAX_OPERATORS,
            Self::Quotas => bounds::MAX_QUOTA_OVERRIDES,
            Self::Lists => bounds::MAX_ID_LISTS,
            Self::Ids => bounds::MAX_LISTED_IDS,
            Self::Rollouts => bounds::MAX_RUNNING_ROLLOUTS,
        }
    }

    /// The `what` of a refusal. Never reword it, because refusals are hashed.
    pub fn noun(self) -> &'static str {
        match self {
            Self::Projects => "projects",
            Self::Environments => "environments",
            Self::Tokens => "operators",
            Self::Quotas => "limits of their own",
            Self::Lists => "lists",
            Self::Ids => "ids in all lists",
            Self::Rollouts => "running rollouts",
        }
    }

    /// The most that a project may hold after it has added `growth`, if the other projects leave `available`.
    pub(crate) fn share(self, growth: usize, available: usize) -> usize {
        if self == Self::Ids && growth <= bounds::MAX_SMALL_IDS {
            bounds::max_share_for_small_ids(available)
        } else {
            bounds::max_share(available)
        }
    }
}
