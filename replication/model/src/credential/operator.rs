//! Operators stored in the cluster, and their roles. A node's configuration can name further operators.

use std::fmt;
use std::sync::Arc;

use super::grant::Reach;
use super::{Grant, Narrowing, Scope};
use crate::bounds;
use crate::ids::{EnvironmentRef, KeyHash, KeyId, Name, beginning_of};
use crate::issuer::SignedIn;
use crate::row::RowKey;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Role {
    /// May only replicate the state to an edge. Of the other roles, only [`Role::Admin`] includes this.
    Edge,
    /// May read configs, releases and status.
    Reader,
    /// May also publish and roll back.
    Publisher,
    /// May do everything.
    Admin,
}

impl Role {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Edge => "edge",
            Self::Reader => "reader",
            Self::Publisher => "publisher",
            Self::Admin => "admin",
        }
    }

    /// Whether this role has all rights of `other`.
    pub fn includes(self, other: Self) -> bool {
        match self {
            Self::Edge => other == Self::Edge,
            Self::Reader => other == Self::Reader,
            Self::Publisher => matches!(other, Self::Reader | Self::Publisher),
            Self::Admin => true,
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A stored operator. The token is never stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operator {
    pub hash: KeyHash,
    pub name: String,
    /// Visible start of the token, for recognition.
    pub prefix: String,
    pub role: Role,
    /// Sorted. Empty for all projects and the cluster.
    pub projects: Vec<Name>,
    pub narrowing: Narrowing,
    pub created_at_ms: u64,
    /// The first tick at or after this time removes the operator.
    pub expires_at_ms: Option<u64>,
    /// The token from which this one comes by rotations since state version 4.
    pub first_token: Option<KeyId>,
    /// Its holder cannot move the expiry to a later time.
    pub keeps_end: bool,
    /// An admin's rotation can. From state version 9 on.
    pub is_extendable: bool,
    pub signed_in: Option<Arc<SignedIn>>,
}

impl Operator {
    /// Names the operator across the rotations of its token, and across sign-ins.
    pub fn principal(&self) -> String {
        match &self.signed_in {
            Some(signed_in) => signed_in.principal.to_string(),
            None => self.first_token.unwrap_or(self.hash.id()).to_string(),
        }
    }

    /// Whether the operator has `role` in all of `project`. `None` means the cluster, which requires an operator
    /// without a project list.
    pub fn may(&self, role: Role, project: Option<&Name>) -> bool {
        let reach = self.reach(role);
        self.role.includes(role)
            && project.map_or(reach.projects.is_empty(), |project| reach.has_project(project))
    }

    /// Whether the operator has `role` in `project`, or in some of its environments.
    pub fn may_within(&self, role: Role, project: &Name) -> bool {
        self.role.includes(role) && self.reach(role).has_part_of(project)
    }

    pub fn may_in(&self, role: Role, at: &EnvironmentRef) -> bool {
        self.role.includes(role) && self.reach(role).has_environment(at)
    }

    /// Where a person reads, if that is more than where they have their role.
    pub fn reading(&self) -> Option<&Grant> {
        self.signed_in.as_ref()?.reading.as_ref()
    }

    /// The projects in which the token can open a stream. Empty for all.
    pub(crate) fn readable_projects(&self) -> &[Name] {
        self.reach(Role::Reader).projects
    }

    fn reach(&self, role: Role) -> Reach<'_> {
        match self.reading() {
            Some(reading) if role == Role::Reader => reading.reach(),
            _ => Reach { projects: &self.projects, narrowing: &self.narrowing },
        }
    }

    pub fn may_in_scope(&self, role: Role, scope: &Scope) -> bool {
        match scope {
            Scope::Project(project) => self.may(role, Some(project)),
            Scope::Environment(at) => self.may_in(role, at),
        }
    }

    /// Empty for the whole cluster.
    pub fn scopes(&self) -> Vec<Scope> {
        self.narrowing.scopes(&self.projects)
    }

    pub(crate) fn row_key(&self) -> RowKey {
        if self.narrowing.is_empty() {
            RowKey::Operator(self.hash)
        } else {
            RowKey::NarrowOperator(self.hash)
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} cannot be an operator's name: use 1 to {max} characters, with no space at the ends and none that cannot be seen",
    max = bounds::MAX_OPERATOR_NAME_CHARACTERS
)]
pub struct OperatorNameError(String);

pub fn parse_operator_name(name: &str) -> Result<String, OperatorNameError> {
    let characters = name.chars().take(bounds::MAX_OPERATOR_NAME_CHARACTERS + 1).count();
    let fits = (1..=bounds::MAX_OPERATOR_NAME_CHARACTERS).contains(&characters);
    if fits && name.trim() == name && !name.chars().any(char::is_control) {
        Ok(name.to_owned())
    } else {
        Err(OperatorNameError(beginning_of(name)))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn operator_rights_follow_role_and_projects() {
        let [shop, web]: [Name; 2] = ["shop", "web"].map(|name| name.parse().unwrap());
        let of = |role, projects: &[&Name]| Operator {
            hash: KeyHash([0; 32]),
            name: "ada".to_owned(),
            prefix: String::new(),
            role,
            projects: projects.iter().map(|name| (*name).clone()).collect(),
            narrowing: Narrowing::default(),
            created_at_ms: 0,
            expires_at_ms: None,
            first_token: None,
            keeps_end: false,
            is_extendable: false,
            signed_in: None,
        };
        let check = |operator: &Operator, role, project, expected| {
            assert_eq!(operator.may(role, project), expected, "{operator:?} as {role} in {project:?}");
        };
        let everywhere = of(Role::Publisher, &[]);
        check(&everywhere, Role::Reader, Some(&shop), true);
        check(&everywhere, Role::Publisher, None, true);
        check(&everywhere, Role::Admin, Some(&shop), false);
        let scoped = of(Role::Admin, &[&shop]);
        check(&scoped, Role::Admin, Some(&shop), true);
        check(&scoped, Role::Reader, Some(&web), false);
        check(&scoped, Role::Reader, None, false);
        // The edge role is disjoint from reader and publisher.
        let edge = of(Role::Edge, &[]);
        for role in [Role::Reader, Role::Publisher, Role::Admin] {
            check(&edge, role, Some(&shop), false);
            check(&of(role, &[]), Role::Edge, None, role == Role::Admin);
        }
        check(&edge, Role::Edge, None, true);
        check(&of(Role::Edge, &[&shop]), Role::Edge, Some(&web), false);
    }

    #[test]
    fn operator_name_must_be_short_and_printable() {
        for good in ["a", "Ada Lovelace", "ci@web", &"ä".repeat(64)] {
            assert_eq!(parse_operator_name(good).unwrap(), good);
        }
        for bad in ["", " ", " ada", "ada\n", "a\u{1b}[2Jb", &"x".repeat(65), &"x".repeat(10 << 20)] {
            assert!(parse_operator_name(bad).unwrap_err().to_string().len() < 400, "{bad:.20?}");
        }
    }
}
