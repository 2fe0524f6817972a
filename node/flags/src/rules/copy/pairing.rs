//! Finds the rule of the destination that each rule of the source stands for.

use std::collections::{BTreeSet, HashSet};

use super::own::Key;
use crate::rule_model::Rule;

/// What a rule of the source is in the destination. A number is the position of a rule there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// It has the same conditions and values, at any percentages.
    Same(usize),
    /// The destination gives the same users a value of its own.
    Overruled(usize),
    /// It has taken the place of a rule that came from the source, and asks about the same attributes.
    Changed(usize),
    /// It has taken the place of a rule that came from the source, and may be about other users.
    Unrelated(usize),
    New,
    /// It names users.
    List,
}

impl Standing {
    pub(super) fn position(self) -> Option<usize> {
        match self {
            Self::Same(it) | Self::Overruled(it) | Self::Changed(it) | Self::Unrelated(it) => Some(it),
            Self::New | Self::List => None,
        }
    }
}

/// One for each rule of the source. `own` has the ids of the destination's own rules.
pub(super) fn standings(
    source: &[(&Rule, Key)],
    present: &[(&Rule, Key)],
    own: &HashSet<String>,
) -> Vec<Standing> {
    let mut standings: Vec<_> =
        source.iter().map(|(rule, _)| if rule.is_list { Standing::List } else { Standing::New }).collect();
    let mut free: Vec<_> = (0..present.len()).filter(|position| !present[*position].0.is_list).collect();
    // The surest sign comes first.
    for sign in [Sign::Everything, Sign::Users, Sign::Id, Sign::Attributes, Sign::Order] {
        for ((rule, key), standing) in source.iter().zip(&mut standings) {
            if *standing != Standing::New {
                continue;
            }
            let standing_at = |position: &usize| {
                let (other, other_key) = present[*position];
                let is_own = own.contains(&other.id);
                let standing = match sign {
                    Sign::Everything if *key == other_key => Standing::Same,
                    Sign::Users if key.users == other_key.users && is_own => Standing::Overruled,
                    _ if is_own => return None,
                    Sign::Users if key.users == other_key.users => Standing::Changed,
                    Sign::Id if rule.id == other.id && !rule.id.starts_with('#') => Standing::Changed,
                    Sign::Attributes if attributes(rule) == attributes(other) => Standing::Changed,
                    Sign::Order => Standing::Unrelated,
                    _ => return None,
                };
                Some(standing(*position))
            };
            *standing = free.iter().find_map(standing_at).unwrap_or(Standing::New);
            free.retain(|position| Some(*position) != standing.position());
        }
    }
    standings
}

/// What two rules have in common.
#[derive(Clone, Copy)]
enum Sign {
    Everything,
    Users,
    Id,
    Attributes,
    Order,
}

fn attributes(rule: &Rule) -> BTreeSet<Option<&str>> {
    rule.conditions.iter().filter(|it| !it.is_guard).map(|it| it.test.attribute_name()).collect()
}
